//! Tests of Abort: what the receipt may claim, and how the executor is notified.

use scheduler::command::Abort;
use scheduler::dispatcher::{Config, OutcomeReporterId, WorkResult};
use scheduler::lane::{Class, Generation};

use super::world::{World, held, ids, of};

fn fired() -> (World, Generation) {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "send");
    let generation = w.schedule(topic, Class::Normal, 2_000, "a", "");
    w.advance(2_000);
    (w, generation)
}

fn abort(w: &mut World, generation: Generation) {
    let command = Abort { namespace: "shop".into(), id: "a".into(), ..Abort::default() };
    w.d.abort(OutcomeReporterId::Call(1), command, generation, &w.store).unwrap();
}

fn is_never_delivered(w: &World) -> bool {
    let (_, result) =
        w.results.iter().find(|(to, _)| *to == OutcomeReporterId::Call(1)).expect("the abort has a result");
    result.receipt.as_ref().expect("a receipt").attempt == 0
}

#[test]
fn undelivered_work_is_withheld_until_the_log_has_decided() {
    let (mut w, generation) = fired();
    abort(&mut w, generation);
    w.open("e", "shop", &["send"], 4);
    assert!(w.poll().is_empty());
    w.refuse();
    w.wait(100);
    assert!(w.settle().is_empty());
    assert!(is_never_delivered(&w));
    assert_eq!((w.status().unfinished_delivery_count, w.revoked.len()), (0, 0));
}

#[test]
fn running_work_is_revoked_and_may_have_run() {
    let (mut w, generation) = fired();
    let session = w.open("e", "shop", &["send"], 4);
    let delivered = of(&w.poll(), session);
    abort(&mut w, generation);
    w.settle();
    assert!(!is_never_delivered(&w));
    assert_eq!(w.revoked, [(session, held(&delivered[0]))]);
    assert_eq!(w.d.extend_leases(w.now(), vec![held(&delivered[0])]).lost.len(), 1);
    w.wait(60_000);
    assert!(w.poll().is_empty() && w.proposals.is_empty(), "no lease is left to expire");
}

#[test]
fn work_that_fired_under_an_earlier_leader_may_have_run() {
    let (mut w, generation) = fired();
    w.new_term();
    abort(&mut w, generation);
    w.settle();
    assert!(!is_never_delivered(&w));
}

#[test]
fn released_work_may_have_run() {
    let (mut w, generation) = fired();
    let session = w.open("e", "shop", &["send"], 1);
    let delivered = w.poll();
    assert_eq!(ids(&delivered), ["a"]);
    w.report(session, &of(&delivered, session), WorkResult::Release { no_effect: false });
    abort(&mut w, generation);
    w.settle();
    assert!(!is_never_delivered(&w));
}
