//! What apply does with a trigger whose deadline passes.

use scheduler::command::*;
use scheduler::lane::{Class, LaneId, TopicId};
use scheduler::record::default_topic_settings;
use scheduler::reply::TriggerStatus::{Aborted, DeadLettered, Fired, Retrying};
use scheduler::reply::{Refusal, Reply, TriggerStatus};
use scheduler::upgrade::LEVEL_0_7;
use scheduler::{read, verify};

use crate::machine::harness::*;
use crate::machine::split::children_match;

/// Returns a job that is due at 10 s, with a deadline of 30 s.
fn job() -> Schedule {
    Schedule { dead_letter_lateness_ms: 20_000, ..schedule("a", 10_000) }
}

fn with(job: Schedule) -> Partition {
    let mut partition = Partition::default();
    partition.at(10_000, vec![CommandKind::Schedule(job)]);
    partition.at(10_001, Vec::new());
    partition
}

fn skip_late(id: &str) -> CommandKind {
    let command = SkipLate { namespace: NAMESPACE.into(), id: id.into(), generation: 0, was_never_delivered: true };
    CommandKind::SkipLate(command)
}

fn retry_after(partition: &Partition, retry_after_ms: u64, snooze: bool) -> CommandKind {
    let view = partition.get("a").unwrap();
    let delivery = report("a", view.generation, view.failed_attempts + 1);
    CommandKind::Retry(Retry { delivery, error: "no answer".into(), retry_after_ms, snooze, ..Retry::default() })
}

fn requeue(keeps_deadline: bool) -> CommandKind {
    CommandKind::Requeue(Requeue { namespace: NAMESPACE.into(), id: "a".into(), keeps_deadline, ..Requeue::default() })
}

fn set_default(version: u64, deadline_ms: u64) -> CommandKind {
    let settings = Some(TopicSettings { deadline_ms, ..default_topic_settings() });
    CommandKind::SetTopic(SetTopic { namespace: NAMESPACE.into(), topic: "mail".into(), version, settings })
}

#[track_caller]
fn assert_ended(partition: &Partition, state: TriggerStatus, error: &str) {
    let view = partition.get("a").unwrap();
    assert_eq!((view.state, &*view.last_error), (state, error));
    assert_eq!(view.is_expired(), state == Aborted);
    let expired = read::expired_count(&partition.store, LaneId::new(TopicId(0), Class::Normal)).unwrap();
    assert_eq!(expired, u64::from(state == Aborted));
    verify::check_rows(&partition.store, &mut |problem| panic!("{problem:#?}")).unwrap();
    children_match(&partition.store).unwrap();
}

#[test]
fn a_job_that_only_waited_ends_quietly_and_counts_from_its_requested_time() {
    let mut partition = Partition::default();
    let replies = partition.at(30_000, vec![CommandKind::Schedule(job()), skip_late("a")]);
    assert!(matches!(replies[1], Reply::Refused(Refusal::Invalid { .. })), "{replies:?}");
    let reply = partition.one(30_001, skip_late("a"));
    assert_eq!(receipt(&reply).attempt, 0, "it was never delivered");
    assert_ended(&partition, Aborted, "too late");
}

#[test]
fn below_level_8_a_past_due_time_counts_as_the_present() {
    let mut partition = Partition::default();
    partition.apply_bytes(1, entry_at_level(LEVEL_0_7, 40_000, vec![CommandKind::Schedule(job())])).unwrap();
    partition.apply_bytes(2, entry_at_level(LEVEL_0_7, 60_000, vec![skip_late("a")])).unwrap();
    assert_eq!(partition.get("a").unwrap().state, Fired);
    partition.apply_bytes(3, entry_at_level(LEVEL_0_7, 60_001, vec![skip_late("a")])).unwrap();
    assert_ended(&partition, DeadLettered, "too late");
}

#[test]
fn a_retry_or_a_snooze_beyond_the_deadline_ends_the_job_at_once() {
    for (snooze, state, error) in [(false, DeadLettered, "no answer"), (true, Aborted, "too late")] {
        let mut partition = with(job());
        let reply = partition.one(20_000, retry_after(&partition, 10_000, snooze));
        assert_eq!(receipt(&reply).outcome, Retrying);

        let mut partition = with(job());
        let reply = partition.one(20_000, retry_after(&partition, 10_001, snooze));
        assert!(matches!(&reply, Reply::OutcomeDecided(receipt) if receipt.attempt == 1), "{reply:?}");
        assert_ended(&partition, state, error);
    }
}

#[test]
fn a_deadline_hides_no_failure() {
    for (snooze, state) in [(false, DeadLettered), (true, Aborted)] {
        let mut partition = with(job());
        partition.one(20_000, retry_after(&partition, 1, snooze));
        partition.one(30_001, skip_late("a"));
        assert_ended(&partition, state, "too late");
    }
}

#[test]
fn a_job_that_others_rely_on_becomes_a_dead_letter() {
    let keyed = |strict| {
        let concurrency = Some(Concurrency { key: "a".into(), limit: 1, strict });
        Schedule { links: Some(Box::new(Links { concurrency, ..Links::default() })), ..job() }
    };
    let occurrence = Schedule { is_dead_letter_when_late: true, ..job() };
    for (job, state) in [(keyed(false), Aborted), (keyed(true), DeadLettered), (occurrence, DeadLettered)] {
        let mut partition = with(job);
        partition.one(30_001, skip_late("a"));
        assert_ended(&partition, state, "too late");
    }
}

#[test]
fn only_a_single_requeue_moves_the_deadline() {
    let deadline = |partition: &Partition| partition.get("a").unwrap().deadline.unwrap().as_millis();
    let mut partition = with(job());
    partition.one(20_000, retry_after(&partition, 60_000, false));
    partition.one(30_000, requeue(true));
    assert_eq!(deadline(&partition), 30_000);
    partition.one(30_001, skip_late("a"));
    assert_ended(&partition, DeadLettered, "too late");

    assert!(matches!(partition.one(30_001, requeue(true)), Reply::Refused(Refusal::Invalid { .. })));
    partition.one(50_000, requeue(false));
    assert_eq!(deadline(&partition), 70_000);
}

#[test]
fn a_topics_default_binds_the_callers_jobs_that_have_no_deadline() {
    let cases = [
        (schedule("plain", 10_000), true),
        (schedule("bosingak.series.{daily}.2027-02-14T00:00", 10_000), true),
        (schedule("bosingak.debounce.{cart}.1", 10_000), true),
        (Schedule { dead_letter_lateness_ms: 60_000, ..schedule("patient", 10_000) }, false),
        (Schedule { ignores_default_deadline: true, ..schedule("backfill", 10_000) }, false),
        (schedule("bosingak.gift.{g}.send", 10_000), false),
    ];
    for (job, expires) in cases {
        let id = job.id.clone();
        let mut partition = with(job);
        partition.at(11_001, vec![set_default(1, 1_000), skip_late(&id)]);
        assert_eq!(partition.get(&id).unwrap().state, if expires { Aborted } else { Fired }, "{id}");
    }
}
