//! A job that must run alone goes only to an executor that is idle.

use scheduler::command::TopicSettings;
use scheduler::dispatcher::IdleDemand::{self, Drain, Wanted};
use scheduler::dispatcher::Occupancy::{self, Busy, Idle};
use scheduler::dispatcher::{Delivery, Hello, SessionId, WaitCause};
use scheduler::lane::{Class, TopicId};

use super::store::SUSPECT;
use super::world::{World, ids, of, release, with_topic};

const MINUTE: u64 = 60_000;

fn hello(w: &World, executor: &str) -> Hello {
    Hello { accepts_offers: true, reports_occupancy: true, ..w.hello(executor, "shop", &["send"], 8) }
}

/// Returns a world in which suspects wait, and two executors that were asked once for their occupancy.
fn with_suspects(count: usize) -> (World, TopicId, [SessionId; 2]) {
    let (mut w, topic) = with_topic();
    for number in 0..count {
        w.schedule(topic, Class::Normal, 2_000, &format!("{SUSPECT}-{number}"), "");
    }
    w.advance(2_000);
    let sessions = ["a", "b"].map(|executor| w.open_with(hello(&w, executor)).session);
    (0..3).for_each(|_| assert_eq!(w.poll(), []));
    assert_eq!(w.asked_for_occupancy, sessions.map(|session| (session, false)));
    (w, topic, sessions)
}

fn report(w: &mut World, session: SessionId, occupancy: Occupancy) -> (Vec<Delivery>, IdleDemand) {
    w.d.report_occupancy(session, occupancy);
    let deliveries = of(&w.settle(), session);
    (deliveries, w.idle_demands.pop().expect("each report gets a response"))
}

fn report_busy<const N: usize>(w: &mut World, sessions: [SessionId; N]) -> [IdleDemand; N] {
    sessions.map(|session| report(w, session, Busy).1)
}

#[test]
fn each_idle_report_brings_one_suspect_and_other_jobs_overtake_the_rest() {
    let (mut w, topic, [a, b]) = with_suspects(2);
    let lane = &w.status().lanes[0];
    assert_eq!((lane.ready_rows_in_memory, lane.wait_cause), (2, Some(WaitCause::NoCredit)));
    w.schedule(topic, Class::Normal, 2_000, "urgent", "");
    assert_eq!(ids(&w.poll()), ["urgent"]);
    assert_eq!(report(&mut w, a, Busy), (vec![], Wanted));
    w.d.resize_session(b, 0, 8);
    for demand in [Wanted, IdleDemand::None] {
        let (jobs, response) = report(&mut w, b, Idle);
        assert_eq!((jobs.len(), jobs[0].is_offer, response), (1, true, demand));
    }
    assert_eq!(report(&mut w, a, Idle), (vec![], IdleDemand::None));
}

#[test]
fn a_released_suspect_waits_again_and_no_floor_passes_it() {
    let (mut w, _, [a, b]) = with_suspects(1);
    let (jobs, _) = report(&mut w, a, Idle);
    w.report(a, &jobs, release());
    w.d.raise_floors();
    (0..2).for_each(|_| assert_eq!(w.settle(), []));
    assert_eq!(w.asked_for_occupancy[2..], [(a, false)]);
    assert_eq!(report(&mut w, b, Idle).0[0].row, jobs[0].row);
}

#[test]
fn a_poll_that_reports_takes_no_ordinary_work_and_a_pause_ends_the_demand() {
    let (mut w, topic, sessions) = with_suspects(2);
    sessions.into_iter().for_each(|session| w.d.close_session(session));
    w.schedule(topic, Class::High, 2_000, "ordinary", "");
    let poll = Hello { is_poll: true, occupancy: Some(Idle), ..hello(&w, "c") };
    w.open_with(poll.clone());
    assert_eq!(ids(&w.poll()), ["suspect-0"]);
    w.pause(topic, true);
    w.open_with(poll);
    assert_eq!(w.poll(), []);
    assert_eq!(w.idle_demands, [Wanted, IdleDemand::None]);
}

#[test]
fn executors_that_do_not_report_get_suspects_within_their_credit() {
    let (mut w, ..) = with_suspects(5);
    w.open("without offers", "shop", &["send"], 2);
    assert_eq!(w.poll().len(), 2);
    w.open_with(Hello { run_alone_exempt_topics: vec!["send".into()], ..hello(&w, "built-in") });
    assert_eq!(w.poll().len(), 3);
}

/// Returns a world in which the second of two overdue suspects drains the first of three executors that do not report.
fn with_draining_offer() -> (World, Delivery) {
    let (mut w, topic) = with_topic();
    w.set(topic, TopicSettings { concurrency_per_partition: 4, lease_ms: 60 * MINUTE, ..TopicSettings::default() });
    for number in 0..2 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{SUSPECT}-{number}"), "");
    }
    w.advance(2_000);
    let [_, a, _] =
        ["c", "a", "b"].map(|name| w.open_with(Hello { reports_occupancy: false, ..hello(&w, name) }).session);
    let early: Vec<_> = (0..3).flat_map(|_| w.poll()).collect();
    assert!(matches!(&early[..], [(_, offer)] if !offer.blocks_other_starts), "{early:?}");
    w.wait(5 * MINUTE);
    let mut overdue = w.settle();
    assert!(matches!(&overdue[..], [(session, offer)] if *session == a && offer.blocks_other_starts), "{overdue:?}");
    w.revoked.clear();
    (w, overdue.remove(0).1)
}

#[test]
fn an_overdue_offer_stays_with_the_executor_that_all_partitions_choose() {
    let (mut w, _) = with_draining_offer();
    w.wait(10 * MINUTE);
    assert_eq!(w.settle(), []);
    assert!(w.revoked.is_empty(), "{:?}", w.revoked);
}

#[test]
fn an_overdue_offer_is_withdrawn_for_a_spare_executor_that_reports() {
    let (mut w, offer) = with_draining_offer();
    let spare = w.open_with(hello(&w, "spare")).session;
    assert_eq!(report(&mut w, spare, Idle), (vec![], Drain));
    w.settle();
    assert_eq!(w.revoked.len(), 1);
    // Both snoozes have ended by now.
    w.advance(w.now().time.as_millis() + 1);
    assert_eq!(w.settle(), []);
    let taken: Vec<Delivery> = (0..2).flat_map(|_| report(&mut w, spare, Idle).0).collect();
    assert!(taken.iter().any(|job| job.row.id == offer.row.id), "{taken:?}");
}

#[test]
fn one_executor_drains_after_five_minutes_and_another_if_that_does_not_finish() {
    let (mut w, _, [a, b]) = with_suspects(1);
    for (minutes, demands) in [(5, [Wanted, Wanted]), (11, [Drain, Wanted]), (1, [Wanted, Drain])] {
        for _ in 0..minutes * 60 {
            assert_eq!(report_busy(&mut w, [a, b]), demands);
            w.wait(1_000);
        }
    }
    assert_eq!(w.asked_for_occupancy[2..], [(a, true), (b, true)]);
    let (jobs, _) = report(&mut w, b, Idle);
    assert_eq!(report_busy(&mut w, [a, b]), [Wanted, Drain], "a would go on to the next partition, and drain too");
    w.complete(b, &jobs);
    w.settle();
    assert_eq!(report_busy(&mut w, [a, b]), [IdleDemand::None; 2]);
}

#[test]
fn a_drain_moves_away_from_a_silent_executor_and_to_an_idle_one() {
    let (mut w, _, [a, b]) = with_suspects(2);
    w.wait(5 * MINUTE);
    assert_eq!(report_busy(&mut w, [a, b]), [Drain, Wanted]);
    w.wait(5_000);
    assert_eq!(report_busy(&mut w, [b, a]), [Drain, Wanted]);
    assert_eq!(report(&mut w, a, Idle).1, Drain);
    assert_eq!(report_busy(&mut w, [b]), [Wanted]);
}

#[test]
fn the_only_executor_rests_between_two_drains() {
    let (mut w, _, [a, _]) = with_suspects(1);
    for (minutes, demand) in [(5, Drain), (11, Wanted), (4, Wanted), (1, Drain)] {
        w.wait(minutes * MINUTE);
        assert_eq!(report_busy(&mut w, [a]), [demand]);
    }
}

#[test]
fn a_free_slot_is_kept_for_an_idle_executor_for_two_seconds() {
    for (silence_ms, next_job) in [(1_999, "suspect-0"), (2_000, "second")] {
        let (mut w, topic, [a, b]) = with_suspects(1);
        w.set(topic, TopicSettings { concurrency_per_partition: 1, ..TopicSettings::default() });
        for id in ["first", "second"] {
            w.schedule(topic, Class::Normal, 2_000, id, "");
        }
        let (busy, first) = w.poll().remove(0);
        let idle = if busy == a { b } else { a };
        assert_eq!(report(&mut w, idle, Idle), (vec![], Wanted));
        w.complete(busy, &[first]);
        w.wait(silence_ms);
        let mut delivered = w.settle();
        w.d.report_occupancy(idle, Idle);
        delivered.extend(w.poll());
        assert_eq!(ids(&delivered), [next_job]);
    }
}
