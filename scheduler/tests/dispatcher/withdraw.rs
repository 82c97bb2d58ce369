//! Only work that no executor can have received may be withdrawn, and only work that no executor holds may be replaced.

use scheduler::dispatcher::{Config, Holding, OutcomeReporterId, TriggerGeneration, Withdrawal, WorkResult};
use scheduler::lane::{Class, Generation};
use scheduler::upgrade::{LEVEL_0_7, LEVEL_0_8};

use super::store::REFUSED;
use super::world::{World, ids, of, retry};

fn fired() -> (World, Generation) {
    let mut w = World::new(Config::default());
    let topic = w.topic("shop", "pay");
    let generation = w.schedule(topic, Class::High, 2_000, "a", "");
    w.advance(2_000);
    (w, generation)
}

fn withdraw(w: &mut World, generation: Generation, business: &'static [u8]) -> bool {
    let withdrawal =
        Withdrawal { namespace: "shop".into(), id: "a".into(), generation, business_command: business.into() };
    w.d.withdraw_if_never_delivered(withdrawal, &w.store).unwrap()
}

#[test]
fn undelivered_work_is_withheld_until_the_log_has_completed_it() {
    let (mut w, generation) = fired();
    assert!(withdraw(&mut w, generation, b"nothing"));
    w.open("e", "shop", &["pay"], 4);
    assert!(w.poll().is_empty());
    assert!(Withdrawal::is_withdrawal_command(&w.proposals[0].1));
    w.refuse();
    w.wait(100);
    assert!(w.settle().is_empty());
    assert_eq!((w.status().unfinished_delivery_count, &w.store.completed), (0, &vec![generation]));
}

#[test]
fn work_that_was_ever_delivered_is_not_withdrawn() {
    for outcome in [None, Some(WorkResult::Release { no_effect: false }), Some(retry())] {
        let (mut w, generation) = fired();
        let session = w.open("e", "shop", &["pay"], 1);
        let delivered = of(&w.poll(), session);
        if let Some(outcome) = outcome {
            w.report(session, &delivered, outcome);
        }
        w.d.close_session(session);
        w.settle();
        assert!(!withdraw(&mut w, generation, b"nothing"));
    }
}

#[test]
fn work_that_fired_under_an_earlier_leader_is_not_withdrawn() {
    let (mut w, generation) = fired();
    w.new_term();
    assert!(!withdraw(&mut w, generation, b"nothing"));
}

#[test]
fn work_whose_withdrawal_is_rejected_is_delivered() {
    let (mut w, generation) = fired();
    assert!(withdraw(&mut w, generation, REFUSED));
    w.settle();
    w.open("e", "shop", &["pay"], 4);
    assert_eq!(ids(&w.poll()), ["a"]);
}

fn trigger(generation: Generation) -> TriggerGeneration {
    TriggerGeneration { namespace: "shop".into(), id: "a".into(), generation }
}

fn holding(w: &World, generation: Generation) -> Holding {
    w.d.holding(w.now(), &trigger(generation), &w.store).unwrap()
}

fn replace(w: &mut World, generation: Generation) -> bool {
    w.d.replace_unless_held(w.now(), OutcomeReporterId::Call(1), trigger(generation), "end".into(), &w.store).unwrap()
}

#[test]
fn waiting_work_is_withheld_during_its_replacement_and_delivered_if_that_does_nothing() {
    let (mut w, generation) = fired();
    assert!(replace(&mut w, generation));
    w.open("e", "shop", &["pay"], 4);
    assert!(w.poll().is_empty());
    assert_eq!(ids(&w.settle()), ["a"]);
    assert_eq!(w.results[0].0, OutcomeReporterId::Call(1));
}

#[test]
fn work_is_not_replaced_while_an_executor_holds_it() {
    let (mut w, generation) = fired();
    let session = w.open("e", "shop", &["pay"], 1);
    let delivered = of(&w.poll(), session);
    assert_eq!((holding(&w, generation), replace(&mut w, generation)), (Holding::Held, false));
    w.report(session, &delivered, retry());
    assert_eq!((holding(&w, generation), replace(&mut w, generation)), (Holding::Unknown, false));
    w.settle();
    assert!(replace(&mut w, generation));
}

#[test]
fn a_new_leader_replaces_earlier_work_only_after_its_grace_period() {
    let (mut w, generation) = fired();
    w.new_term();
    assert_eq!((holding(&w, generation), replace(&mut w, generation)), (Holding::Unknown, false));
    w.wait(w.config.failover_grace.as_millis());
    assert!(matches!(holding(&w, generation), Holding::AwaitsExecutor(_)));
}

#[test]
fn only_a_fired_retry_without_a_lease_is_postponed() {
    let (mut w, generation) = fired();
    let postpone =
        |w: &mut World| w.d.postpone_retry_unless_held(w.now(), None, trigger(generation), &w.store).unwrap();
    w.d.set_feature_level(LEVEL_0_8);
    assert!(!postpone(&mut w), "it is a first attempt");
    let session = w.open("e", "shop", &["pay"], 1);
    let delivered = of(&w.poll(), session);
    w.report(session, &delivered, retry());
    w.d.close_session(session);
    w.settle();
    w.advance(62_000);

    w.d.set_feature_level(LEVEL_0_7);
    assert!(!postpone(&mut w), "a node of the last release would halt");
    w.d.set_feature_level(LEVEL_0_8);
    assert!(postpone(&mut w));
    w.open("f", "shop", &["pay"], 1);
    assert!(w.poll().is_empty(), "it is withheld");
    assert_eq!(ids(&w.settle()), ["a"]);
    assert!(!postpone(&mut w), "an executor holds it");
}
