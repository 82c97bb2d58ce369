//! A last attempt is offered, and begins only with its claim.

use scheduler::command::{RetryPolicy, TopicSettings};
use scheduler::dispatcher::{Delivery, FiredRow, Hello};
use scheduler::lane::Class;

use super::world::{World, held, ids, of, world};

fn hello(w: &World) -> Hello {
    Hello { accepts_offers: true, ..w.hello("e", "shop", &["send"], 2) }
}

/// Returns a world in which an executor has received the triggers a and b, and has lost its stream.
fn delivered(max_attempts: u32, accepts_offers: bool) -> (World, Vec<Delivery>) {
    let mut w = world();
    let retry = Some(RetryPolicy { max_attempts, ..RetryPolicy::default() });
    let topic = w.topic_with("shop", "send", TopicSettings { lease_ms: 30_000, retry, ..TopicSettings::default() });
    for id in ["a", "b"] {
        w.schedule(topic, Class::Normal, 2_000, id, "one-shard");
    }
    w.advance(2_000);
    let session = w.open_with(Hello { accepts_offers, ..hello(&w) }).session;
    let deliveries = of(&w.poll(), session);
    w.d.close_session(session);
    (w, deliveries)
}

#[test]
fn only_a_last_attempt_is_offered_and_only_on_request() {
    for (max_attempts, accepts_offers, is_offer) in [(1, true, true), (2, true, false), (1, false, false)] {
        assert_eq!(delivered(max_attempts, accepts_offers).1[0].is_offer, is_offer);
    }
}

#[test]
fn a_crash_uses_an_attempt_only_of_a_claimed_offer() {
    for restart_after_ms in [0, 31_000] {
        let (mut w, offers) = delivered(1, true);
        w.d.claim_offers(w.now(), &[held(&offers[0])]);
        w.d.restart_max_run_time(w.now(), &[held(&offers[0]), held(&offers[1])]);
        w.wait(restart_after_ms);
        w.poll();
        w.open_with(hello(&w));
        let again = w.poll();
        assert_eq!(ids(&again), ["b"]);
        assert_eq!(again[0].1.row.attempt, 1);
        assert_eq!(w.proposals.len(), 1);
    }
}

#[test]
fn a_new_leader_adopts_only_the_waiting_work_of_a_poll_as_an_offer() {
    for (poll, accepts_offers, failures) in [(true, true, 0), (true, false, 1), (false, true, 1)] {
        let (mut w, offers) = delivered(1, true);
        w.new_term();
        let welcome =
            w.open_with(Hello { held_leases: vec![held(&offers[0])], is_poll: poll, accepts_offers, ..hello(&w) });
        assert_eq!(welcome.adopted.len(), 1);
        w.d.close_session(welcome.session);
        w.wait(31_000);
        w.poll();
        assert_eq!(w.proposals.len(), failures);
    }
}

#[test]
fn work_runs_alone_after_two_crashes_or_after_one_in_its_last_attempt() {
    let Delivery { row, topic, .. } = delivered(5, true).1.remove(0);
    for (attempt, max_attempts, expired_leases, runs_alone) in
        [(3, 0, 2, true), (4, 0, 1, false), (5, 0, 1, true), (5, 0, 0, false), (2, 2, 1, true), (5, 9, 1, false)]
    {
        let row = FiredRow { attempt, max_attempts, expired_leases, ..row.clone() };
        assert_eq!(row.runs_alone(&topic), runs_alone, "{row:?}");
    }
}
