//! A leader hands its leases to its successor.

use scheduler::command::{CommandKind, TopicSettings};
use scheduler::dispatcher::{Delivery, Handover, Hello, OutcomeReporterId, OutcomeVerdict};
use scheduler::lane::Class;

use super::world::{World, held, ids, of, outcome, release, success, world};

const INSTANCE: u64 = 7;

/// Returns a world in which the process `INSTANCE` of the executor `e` has held the jobs a and b for ten seconds.
fn two_running(settings: TopicSettings) -> (World, Vec<Delivery>) {
    let mut w = world();
    let topic = w.topic_with("shop", "send", TopicSettings { lease_ms: 30_000, ..settings });
    for id in ["a", "b"] {
        w.schedule(topic, Class::Normal, 2_000, id, "");
    }
    w.advance(2_000);
    let session = w.open_with(hello(&w, INSTANCE, &[])).session;
    let running = of(&w.poll(), session);
    assert_eq!(running.len(), 2);
    w.wait(10_000);
    (w, running)
}

fn hello(w: &World, instance: u64, listed: &[Delivery]) -> Hello {
    let held_leases = listed.iter().map(held).collect();
    Hello { process_or_poll_id: instance, held_leases, ..w.hello("e", "shop", &["send"], 10) }
}

fn end_term(w: &mut World) -> Handover {
    let leases = w.d.handover(w.now()).unwrap();
    w.new_term();
    leases
}

fn adopt(w: &mut World, leases: &Handover) -> usize {
    w.d.accept_handover(w.now(), leases.clone(), &w.store).unwrap()
}

fn hand_over(w: &mut World) -> usize {
    let leases = end_term(w);
    adopt(w, &leases)
}

/// Waits, and returns the id and the attempt of each delivery that follows.
fn delivered_after(w: &mut World, ms: u64) -> Vec<(String, u32)> {
    w.wait(ms);
    w.settle().into_iter().map(|(_, delivery)| (delivery.row.id.to_string(), delivery.row.attempt)).collect()
}

#[test]
fn a_lease_keeps_its_deadline_through_moves_and_then_uses_no_attempt() {
    let (mut w, _) = two_running(TopicSettings::default());
    for _ in 0..3 {
        assert_eq!(hand_over(&mut w), 2);
        // Without an instance, a hello does not prove that the work never arrived.
        w.open_with(hello(&w, 0, &[]));
        assert_eq!(delivered_after(&mut w, 5_000), []);
    }
    assert_eq!(delivered_after(&mut w, 4_999), []);
    assert_eq!(delivered_after(&mut w, 1), [("a".into(), 1), ("b".into(), 1)]);
    assert_eq!(w.status().lost_lease_count, 0);
}

#[test]
fn a_lease_that_was_renewed_or_listed_uses_its_attempt() {
    for is_listed in [false, true] {
        let (mut w, running) = two_running(TopicSettings::default());
        hand_over(&mut w);
        if is_listed {
            assert_eq!(w.open_with(hello(&w, 0, &running[..1])).adopted.len(), 1);
        } else {
            assert_eq!(w.d.extend_leases(w.now(), vec![held(&running[0])]).extended.len(), 1);
        }
        w.wait(30_000);
        w.poll();
        let failed: Vec<_> = w.proposals.iter().filter_map(|(_, command)| command.delivery()).collect();
        assert_eq!(failed.iter().map(|delivery| &*delivery.id).collect::<Vec<_>>(), ["a"]);
    }
}

#[test]
fn work_that_its_process_does_not_list_returns_after_the_grace_period() {
    for is_hello_first in [false, true] {
        let (mut w, running) = two_running(TopicSettings::default());
        let leases = end_term(&mut w);
        if !is_hello_first {
            adopt(&mut w, &leases);
        }
        w.open_with(hello(&w, INSTANCE, &running[..1]));
        assert_eq!(adopt(&mut w, &leases), 0);
        assert_eq!(delivered_after(&mut w, 500), [("b".into(), 1)]);
    }
}

#[test]
fn a_release_counts_although_it_arrives_before_the_handover() {
    let (mut w, running) = two_running(TopicSettings::default());
    let leases = end_term(&mut w);
    w.d.report_outcomes(w.now(), OutcomeReporterId::Call(1), &"e".into(), vec![outcome(&running[1], release())]);
    assert_eq!(adopt(&mut w, &leases), 1);
    w.open("other", "shop", &["send"], 10);
    assert_eq!(delivered_after(&mut w, 500), [("b".into(), 1)]);
}

#[test]
fn a_late_handover_loses_to_a_redelivery() {
    let (mut w, running) = two_running(TopicSettings::default());
    let leases = end_term(&mut w);
    w.open("other", "shop", &["send"], 1);
    w.wait(500);
    let again = w.poll();
    assert_eq!(ids(&again), ["a"]);
    assert_eq!(adopt(&mut w, &leases), 1);
    let renewal = w.d.extend_leases(w.now(), vec![held(&running[0]), held(&running[1]), held(&again[0].1)]);
    assert_eq!(renewal.lost, [held(&running[0])]);
}

#[test]
fn an_outcome_that_was_undecided_can_be_reported_again() {
    let (mut w, running) = two_running(TopicSettings::default());
    let report = |w: &mut World, delivery: &Delivery| {
        w.d.report_outcomes(w.now(), OutcomeReporterId::Call(1), &"e".into(), vec![outcome(delivery, success())]);
        w.poll();
    };
    report(&mut w, &running[0]);
    w.apply_unknown();
    report(&mut w, &running[1]);
    assert_eq!(hand_over(&mut w), 1, "the log has completed a");
    w.open("other", "shop", &["send"], 10);
    assert_eq!(delivered_after(&mut w, 500), []);
    report(&mut w, &running[1]);
    w.settle();
    assert_eq!(w.results.last().map(|(_, result)| &result.verdict), Some(&OutcomeVerdict::Accepted));
    assert_eq!(w.status().unfinished_delivery_count, 0);
}

#[test]
fn the_maximum_run_time_continues() {
    let (mut w, running) = two_running(TopicSettings { max_run_ms: 35_000, ..TopicSettings::default() });
    hand_over(&mut w);
    w.open_with(hello(&w, INSTANCE, &running));
    w.wait(25_000);
    w.poll();
    let overran =
        |command: &CommandKind| matches!(command, CommandKind::Retry(retry) if retry.error.contains("run time"));
    assert_eq!(w.proposals.iter().filter(|(_, command)| overran(command)).count(), 2);
}

#[test]
fn handed_over_leases_count_against_a_concurrency_limit() {
    let (mut w, _) = two_running(TopicSettings { concurrency_per_partition: 2, ..TopicSettings::default() });
    w.schedule(w.store.topics[0].id, Class::Normal, 2_000, "c", "");
    hand_over(&mut w);
    w.open("other", "shop", &["send"], 10);
    assert_eq!(delivered_after(&mut w, 19_000), []);
}

/// The leader's own executors end seat holds, which must not wait for a lease that has lost its executor.
#[test]
fn leases_of_built_in_executors_and_expired_leases_are_left_out() {
    let (mut w, _) = two_running(TopicSettings::default());
    let topic = w.topic("shop", "bosingak.internal");
    w.schedule(topic, Class::Normal, 2_000, "hold", "");
    w.open("bosingak.internal", "shop", &["bosingak.internal"], 1);
    assert_eq!(ids(&w.poll()), ["hold"]);
    assert_eq!(w.d.handover(w.now()).unwrap().leases.len(), 2);
    w.wait(20_000);
    assert_eq!(w.d.handover(w.now()), None);
}

#[test]
fn only_the_last_part_of_a_handover_ends_it() {
    let (w, _) = two_running(TopicSettings::default());
    let parts = |leases_max| {
        let parts = w.d.handover(w.now()).unwrap().into_parts(leases_max);
        parts.iter().map(|part| (part.leases.len(), part.end.is_some())).collect::<Vec<_>>()
    };
    assert_eq!(parts(1), [(1, false), (1, true)]);
    assert_eq!(parts(2), [(2, true)]);
}
