//! Work that never started goes back without using an attempt.

use scheduler::dispatcher::{Config, Delivery, Hello, OutcomeVerdict, SessionId, WorkResult};
use scheduler::lane::{Class, LaneId};
use scheduler::record::{AttemptHistory, Meta};

use super::world::{World, held, ids, nothing, of, release};

/// Returns a world in which the triggers a to e of one shard have fired.
fn backlog() -> World {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "send");
    for id in ["a", "b", "c", "d", "e"] {
        w.schedule(topic, Class::Normal, 2_000, id, "one-shard");
    }
    w.advance(2_000);
    w
}

#[test]
fn released_work_keeps_its_attempt_and_its_place_in_the_shard() {
    let mut w = backlog();
    let session = w.open("e", "shop", &["send"], 3);
    let first = of(&w.poll(), session);
    w.report(session, &first[1..], release());
    assert!(w.poll().is_empty() && w.proposals.is_empty(), "a release needs no log entry");
    assert!(w.results.iter().all(|(_, result)| result.verdict == OutcomeVerdict::Accepted));
    w.complete(session, &first[..1]);
    w.d.grant_credit(w.now(), session, 2);
    let again = w.poll();
    assert_eq!(ids(&again), ["b", "c", "d"]);
    let facts: Vec<_> = again.iter().map(|(_, delivery)| (delivery.row.attempt, delivery.is_certainly_first)).collect();
    assert_eq!(facts, [(1, false), (1, false), (1, true)]);

    w.results.clear();
    w.report(session, &first[1..2], release());
    assert!(w.poll().is_empty(), "a repeated release does not end the newer lease");
    assert_eq!(w.results[0].1.verdict, OutcomeVerdict::Superseded);
}

/// Returns the ids of the deliveries whose handlers must check whether the work is done.
fn in_doubt(deliveries: &[Delivery]) -> Vec<&str> {
    let doubtful =
        deliveries.iter().filter(|delivery| !delivery.is_certainly_first && !delivery.has_no_earlier_effect(None));
    doubtful.filter(|delivery| !delivery.is_untouched).map(|delivery| &*delivery.row.id).collect()
}

/// Releases deliveries with the guarantee, and returns all that follow.
fn release_all(w: &mut World, session: SessionId, deliveries: &[Delivery]) -> Vec<Delivery> {
    w.report(session, deliveries, release());
    w.d.grant_credit(w.now(), session, 5);
    of(&w.poll(), session)
}

/// Fails if one doubtful row puts others of its lane in doubt, or if a later guarantee lifts the doubt.
#[test]
fn only_a_release_without_the_guarantee_leaves_its_row_in_doubt() {
    let mut w = backlog();
    let session = w.open("e", "shop", &["send"], 5);
    let mut delivered = of(&w.poll(), session);
    w.report(session, &[delivered.remove(3)], WorkResult::Release { no_effect: false });
    for _ in 0..2 {
        delivered = release_all(&mut w, session, &delivered);
        assert_eq!((delivered.len(), in_doubt(&delivered)), (5, vec!["d"]));
        assert!(delivered.iter().all(|delivery| !delivery.is_certainly_first));
    }
    w.report(session, &delivered[..1], WorkResult::Fail { error: "never".into() });
    w.complete(session, &delivered[1..]);
    w.settle();
    assert!(!format!("{:?}", w.d).contains("NoEffect"), "ended rows are forgotten");
}

#[test]
fn a_release_does_not_lift_the_doubt_of_a_lost_stream_or_an_earlier_leader() {
    for has_new_leader in [false, true] {
        let mut w = backlog();
        let hello = Hello { process_or_poll_id: 7, ..w.hello("e", "shop", &["send"], 1) };
        w.open_with(hello.clone());
        assert_eq!(ids(&w.poll()), ["a"]);
        if has_new_leader {
            w.new_term();
            w.wait(500);
        }
        let session = w.open_with(hello).session;
        let delivered = of(&w.poll(), session);
        assert_eq!(in_doubt(&release_all(&mut w, session, &delivered)), ["a"]);
    }
}

#[test]
fn a_new_leader_doubts_only_work_that_fired_earlier_or_came_from_a_backup() {
    for (epoch, expected) in [(1, vec!["fired"]), (2, vec!["fired", "old"])] {
        let mut w = World::new(Config::default());
        let topic = w.topic("shop", "send");
        w.schedule(topic, Class::Normal, 3_000, "old", "one-shard");
        w.store.index = Meta::log_index_before_epoch(2);
        w.new_term_in_epoch(epoch);
        w.schedule(topic, Class::Normal, 2_000, "fired", "one-shard");
        w.schedule(topic, Class::Normal, 3_000, "new", "one-shard");
        w.advance(2_000);
        w.new_term_in_epoch(epoch);
        w.advance(3_000);
        let session = w.open("e", "shop", &["send"], 5);
        let delivered = of(&w.poll(), session);
        assert_eq!((delivered.len(), in_doubt(&delivered)), (3, expected));
        w.report(session, &delivered[2..], WorkResult::Release { no_effect: false });
        assert!(in_doubt(&release_all(&mut w, session, &delivered[..2])).contains(&"new"));
    }
}

#[test]
fn work_is_inherited_until_this_leader_has_a_doubt_of_its_own() {
    let mut w = backlog();
    let session = w.open("e", "shop", &["send"], 5);
    assert!(!of(&w.poll(), session)[0].is_in_doubt_only_by_failover(None));
    w.new_term();
    w.wait(500);
    let session = w.open("e", "shop", &["send"], 5);
    let mut delivered = of(&w.poll(), session);
    w.report(session, &[delivered.remove(3)], WorkResult::Release { no_effect: false });
    let again = release_all(&mut w, session, &delivered);
    let inherited: Vec<bool> = again.iter().map(|delivery| delivery.is_in_doubt_only_by_failover(None)).collect();
    assert_eq!(inherited, [true, true, true, false, true]);

    let retry = Delivery { lane: LaneId::new(again[0].lane.topic(), Class::Retry), ..again[0].clone() };
    for no_effect in [false, true] {
        assert_eq!(
            retry.is_in_doubt_only_by_failover(Some(&AttemptHistory { no_effect, ..AttemptHistory::default() })),
            no_effect
        );
    }
}

#[test]
fn a_second_process_with_the_same_name_leaves_the_first_its_leases() {
    for (has_crashed, returns) in [(true, false), (false, false), (false, true)] {
        let mut w = backlog();
        let first = Hello { process_or_poll_id: 7, ..w.hello("e", "shop", &["send"], 1) };
        let session = w.open_with(first.clone()).session;
        let lease = held(&of(&w.poll(), session)[0]);
        if has_crashed {
            w.d.close_session(session);
        }
        for _ in 0..2 {
            let session = w.open_with(Hello { process_or_poll_id: 8, ..first.clone() }).session;
            w.d.drain_session(session);
        }
        w.poll();
        assert_eq!(w.proposals.len(), usize::from(has_crashed));
        if returns {
            assert_eq!(w.open_with(Hello { held_leases: vec![lease], ..first }).adopted.len(), 1);
        } else {
            w.wait(31_000);
            w.poll();
            assert_eq!(w.proposals.len(), 1);
        }
    }
}

#[test]
fn work_lost_with_a_stream_uses_an_attempt_only_if_the_process_is_new() {
    for (instance, attempts_used) in [(7, 0), (8, 1), (0, 1)] {
        let mut w = backlog();
        let hello = Hello { process_or_poll_id: 7, ..w.hello("e", "shop", &["send"], 2) };
        let session = w.open_with(hello.clone()).session;
        let delivered = of(&w.poll(), session);
        w.open_with(Hello { process_or_poll_id: instance, held_leases: vec![held(&delivered[0])], ..hello });
        let again = w.poll();
        assert_eq!(w.proposals.len(), attempts_used, "instance {instance}");
        assert_eq!(ids(&again), [if attempts_used == 0 { "b" } else { "c" }]);
    }
}

#[test]
fn work_of_a_lost_poll_goes_to_the_next_poll_of_that_executor() {
    let mut w = backlog();
    let poll = |w: &mut World, executor: &str, instance: u64, lost_polls: Vec<u64>| {
        let hello = Hello {
            is_poll: true,
            process_or_poll_id: instance,
            lost_poll_ids: lost_polls,
            ..w.hello(executor, "shop", &["send"], 1)
        };
        let session = w.open_with(hello).session;
        let delivered = w.poll();
        w.d.close_session(session);
        (ids(&delivered).join(" "), delivered[0].1.row.attempt)
    };
    assert_eq!(poll(&mut w, "e", 1, vec![]), ("a".into(), 1));
    assert_eq!(poll(&mut w, "e", 0, vec![]), ("b".into(), 1));
    assert_eq!(poll(&mut w, "other", 2, vec![1]), ("c".into(), 1));
    assert_eq!(poll(&mut w, "e", 3, vec![0, 1]), ("a".into(), 1));
    assert_eq!(poll(&mut w, "e", 4, vec![0, 1]), ("d".into(), 1));
}

#[test]
fn a_lost_poll_whose_session_is_still_open_gets_no_more_work() {
    let mut w = backlog();
    let hello = Hello { is_poll: true, ..w.hello("e", "shop", &["send"], 100) };
    w.open_with(Hello { process_or_poll_id: 1, ..hello.clone() });
    let lost = w.poll();
    let next = w.open_with(Hello { process_or_poll_id: 2, lost_poll_ids: vec![1], ..hello }).session;
    assert_eq!(of(&w.poll(), next).len(), lost.len());
    assert_eq!(w.status().sessions.len(), 1);
}

#[test]
fn work_of_an_abandoned_poll_is_dispatched_again_at_once() {
    let mut w = backlog();
    let session = w.open_with(Hello { is_poll: true, ..w.hello("e", "shop", &["send"], 2) }).session;
    assert_eq!(ids(&w.poll()), ["a", "b"]);
    w.d.abandon_poll(w.now(), session);
    w.open("f", "shop", &["send"], 2);
    assert_eq!(ids(&w.poll()), ["a", "b"]);
    assert!(w.proposals.is_empty());
}

#[test]
fn the_first_credit_may_be_less_than_the_window() {
    let mut w = backlog();
    let session = w.open_with(Hello { reduced_initial_credit: 1, ..w.hello("e", "shop", &["send"], 4) }).session;
    assert_eq!(ids(&w.poll()), ["a"]);
    w.d.grant_credit(w.now(), session, 9);
    assert_eq!(ids(&w.poll()), ["b", "c", "d"]);
}

#[test]
fn a_session_can_raise_its_limit_and_withdraw_credit() {
    let mut w = backlog();
    let session = w.open("e", "shop", &["send"], 1);
    assert_eq!(ids(&w.poll()), ["a"]);
    w.d.resize_session(session, 5, 0);
    w.d.grant_credit(w.now(), session, 4);
    w.d.resize_session(session, 0, 2);
    assert_eq!(ids(&w.poll()), ["b", "c"]);
}

/// The leader of the intermediate term may have let another executor take the payment.
#[test]
fn nothing_was_done_counts_only_from_the_previous_term_or_this_one() {
    for (terms, is_believed) in [(1, true), (2, false)] {
        let mut w = backlog();
        let hello = w.hello("e", "shop", &["send"], 1);
        let session = w.open_with(hello.clone()).session;
        let delivered = of(&w.poll(), session);
        (0..terms).for_each(|_| w.new_term());
        let session = w.open_with(Hello { held_leases: vec![held(&delivered[0])], ..hello }).session;
        w.report(session, &delivered, nothing());
        w.d.grant_credit(w.now(), session, 1);
        w.wait(500);
        assert_eq!(ids(&w.settle()), [if is_believed { "b" } else { "a" }]);
        assert_eq!(
            w.results[0].1.verdict,
            if is_believed { OutcomeVerdict::Accepted } else { OutcomeVerdict::Superseded }
        );
    }
}
