//! How long a failing trigger is retried, and what its failures cost.

use scheduler::command::*;
use scheduler::read;
use scheduler::record::{default_retry_policy, default_topic_settings};
use scheduler::reply::{Refusal, Reply, TriggerStatus};
use scheduler::upgrade::{LEVEL_0_7, LEVEL_0_8};

use crate::machine::harness::*;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

fn with_job(retry: Option<RetryPolicy>) -> Partition {
    let mut partition = Partition::default();
    partition.one(0, CommandKind::Schedule(Schedule { retry, ..schedule("a", 0) }));
    partition
}

/// Reports the next attempt at its due time.
fn fail_next_attempt(partition: &mut Partition, command: Retry) -> Reply {
    let view = partition.get("a").unwrap();
    let delivery = report("a", view.generation, view.failed_attempts + 1);
    partition.one(view.retry_at.unwrap_or(view.due).as_millis(), CommandKind::Retry(Retry { delivery, ..command }))
}

/// Returns the number of attempts.
fn fail_until_dead(partition: &mut Partition, command: &Retry) -> u32 {
    while receipt(&fail_next_attempt(partition, command.clone())).outcome == TriggerStatus::Retrying {}
    partition.get("a").unwrap().failed_attempts
}

#[test]
fn by_default_a_job_is_retried_for_about_a_day() {
    let mut partition = with_job(None);
    assert_eq!(fail_until_dead(&mut partition, &Retry::default()), 36);
    let elapsed = partition.machine.watermark().as_millis();
    assert!((19 * HOUR..25 * HOUR).contains(&elapsed), "{elapsed} ms");
}

#[test]
fn five_crashes_end_a_job_unless_it_has_its_own_limit() {
    let crash = Retry { lease_expired: true, ..Retry::default() };
    let own_backoff = RetryPolicy { initial_backoff_ms: 5, ..RetryPolicy::default() };
    let own_limit = RetryPolicy { max_attempts: 9, ..RetryPolicy::default() };
    for (policy, attempts) in [(None, 5), (Some(own_backoff), 5), (Some(own_limit), 9)] {
        assert_eq!(fail_until_dead(&mut with_job(policy), &crash), attempts, "{policy:?}");
    }

    // Failures that the handler reports are no crashes.
    let mut partition = with_job(None);
    for _ in 0..7 {
        fail_next_attempt(&mut partition, Retry::default());
    }
    assert_eq!(fail_until_dead(&mut partition, &crash), 12);
}

#[test]
fn a_handlers_delay_is_kept_up_to_thirty_days() {
    let mut partition = with_job(None);
    let too_long = fail_next_attempt(&mut partition, Retry { retry_after_ms: 30 * DAY + 1, ..Retry::default() });
    assert!(matches!(too_long, Reply::Refused(Refusal::Invalid { field: "retry_after", .. })), "{too_long:?}");
    fail_next_attempt(&mut partition, Retry { retry_after_ms: 30 * DAY, ..Retry::default() });
    assert_eq!(partition.get("a").unwrap().retry_at.unwrap().as_millis(), 30 * DAY);
}

#[test]
fn a_repeated_error_is_stored_once_and_read_whole() {
    let [first, second, third] = ["가", "나", "다"].map(|text| text.repeat(1_024));
    let mut partition = with_job(None);
    // The second failure leaves the full list, although later ones refer to its error.
    let errors: Vec<&String> = [&first].into_iter().chain([&second; 6]).chain([&first, &third].repeat(3)).collect();
    for error in &errors {
        fail_next_attempt(&mut partition, Retry { error: error.to_string(), ..Retry::default() });
    }
    let read_errors = |partition: &Partition| {
        let view = read::add_history(&partition.store, partition.get("a").unwrap()).unwrap();
        Vec::from_iter(view.history.unwrap().failures.into_iter().map(|failure| failure.error))
    };
    let largest_row = |partition: &Partition| partition.store.rows().values().map(|row| row.len()).max().unwrap();
    let expected = Vec::from_iter(errors[..1].iter().chain(&errors[4..]).map(|error| error.to_string()));

    // Until the trigger ends, its row has a further copy of the latest error.
    assert_eq!(read_errors(&partition), expected);
    assert_eq!(largest_row(&partition) / first.len(), 4);
    partition.one(DAY, complete("a", partition.get("a").unwrap().generation, 14));
    assert_eq!(read_errors(&partition), expected);
    assert_eq!(largest_row(&partition) / first.len(), 3);
}

#[test]
fn level_8_gives_its_default_to_the_topics_that_nobody_configured() {
    let old_default = default_retry_policy(LEVEL_0_7);
    let job = |topic: &str| CommandKind::Schedule(Schedule { topic: topic.into(), ..schedule(topic, DAY) });
    let configure = |topic: &str| {
        let settings = Some(TopicSettings { retry: Some(old_default), ..default_topic_settings() });
        CommandKind::SetTopic(SetTopic { namespace: NAMESPACE.into(), topic: topic.into(), version: 1, settings })
    };
    let delete = DeleteTopic { namespace: NAMESPACE.into(), topic: "deleted".into(), version: 2, pause_stamp: 0 };
    let pause =
        SetPause { namespace: NAMESPACE.into(), topic: "paused".into(), stamp: 1, pause: Some(Default::default()) };
    let commands = vec![
        job("plain"),
        configure("configured"),
        configure("deleted"),
        CommandKind::DeleteTopic(delete),
        CommandKind::SetPause(pause),
    ];
    let attempts = |partition: &Partition| {
        let stored = read::topics(&partition.store).unwrap();
        assert!(stored.iter().eq(partition.machine.topics().iter()));
        Vec::from_iter(stored.iter().map(|topic| topic.settings.retry.unwrap().max_attempts))
    };

    let mut partition = Partition::default();
    partition.apply_bytes(1, entry_at_level(LEVEL_0_7, 10, commands)).unwrap();
    assert_eq!(attempts(&partition), [5, 5, 5, 5]);
    partition.apply_bytes(2, entry_at_level(LEVEL_0_8, 10, vec![job("deleted"), job("new")])).unwrap();
    assert_eq!(attempts(&partition), [36, 5, 36, 36, 36]);
}
