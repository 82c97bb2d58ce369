//! Payments that have no result when their order's hold ends.

use commerce_rules::CommandKind as Asked;
use commerce_rules::payment::{self, Outcome, PaymentState, RefundState, ResolvePayment};
use commerce_rules::sale::{self, OrderState};
use commerce_rules::triggers::Purpose;
use prost::Message;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::paid::{pay, product, provider, units};
use crate::world::*;

const MINUTE: u64 = 60_000;
const PAYMENT: &str = "spring=order-1";

/// Returns a world at the end of the hold of an order whose payment has no result. The hold's trigger has not run.
fn overdue(level: u32) -> World {
    let mut world = World::at_level(level);
    world.put(vec![product(1)]).expect("put");
    world.now = OPENS;
    world.place(order("order-1", "kim")).expect("placed");
    pay(&mut world, "order-1", "key", 1_000).expect("begun");
    world.now += 5 * MINUTE;
    world
}

fn state(world: &World) -> Option<PaymentState> {
    payment::get(&world.store, SHOP, PAYMENT).expect("read").map(|payment| payment.state())
}

fn unknown(world: &World) -> Vec<String> {
    let found = payment::list_possibly_unknown(&world.store, SHOP, None, "", 10).expect("read");
    found.into_iter().map(|payment| payment.id).collect()
}

fn not_captured(request: u8) -> ResolvePayment {
    ResolvePayment {
        payment: PAYMENT.into(),
        operator: "lee".into(),
        request_id: vec![request; 16].into(),
        ..Default::default()
    }
}

#[test]
fn a_withdrawn_payment_fails_its_order_in_either_order_of_the_log() {
    for is_end_first in [false, true] {
        let mut world = overdue(FEATURE_LEVEL);
        let (confirm, end) = (world.due(Purpose::ConfirmPayment).remove(0), world.due(Purpose::EndOrderHold).remove(0));
        assert_eq!(sale::find_capture_trigger_to_withdraw(&world.store, SHOP, &confirm.id).expect("read"), None);
        let withdrawal =
            sale::find_capture_trigger_to_withdraw(&world.store, SHOP, &end.id).expect("read").expect("a withdrawal");
        assert_eq!(withdrawal.id, confirm.id);
        if is_end_first {
            world.run_internal();
        }
        world.done(&confirm, commerce_rules::Command::decode(withdrawal.business_command).expect("a command").kind);
        world.run_internal();
        assert_eq!((world.order("order-1").state(), units(&world), state(&world)), (OrderState::Failed, (0, 0), None));
        assert_eq!((world.counts().paying, unknown(&world).len()), (0, 0));
    }
}

#[test]
fn a_payment_that_is_being_queried_is_never_withdrawn() {
    let mut world = overdue(FEATURE_LEVEL);
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Unknown, 0);
    let end = world.due(Purpose::EndOrderHold).remove(0);
    assert_eq!(sale::find_capture_trigger_to_withdraw(&world.store, SHOP, &end.id).expect("read"), None);
    world.now += MINUTE;
    provider(&mut world, Purpose::QueryPayment, Outcome::NotReached, 0);
    assert_eq!(state(&world), Some(PaymentState::Unknown));
}

#[test]
fn a_payment_that_an_executor_may_have_becomes_unknown_and_can_still_succeed() {
    let mut world = overdue(FEATURE_LEVEL);
    world.run_internal();
    assert_eq!((state(&world), units(&world)), (Some(PaymentState::Unknown), (1, 0)));
    assert_eq!(unknown(&world), [PAYMENT]);
    world.now += MINUTE;
    assert!(world.due(Purpose::QueryPayment).is_empty(), "no query overtakes the confirmation");
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, 1_000);
    assert_eq!((world.order("order-1").state(), unknown(&world).len()), (OrderState::Completed, 0));
}

#[test]
fn an_operator_ends_it_even_if_the_hold_ended_before_the_upgrade() {
    for level in LEVEL_0_2..=FEATURE_LEVEL {
        let expected = if level == LEVEL_0_2 { PaymentState::InProgress } else { PaymentState::Unknown };
        let mut world = overdue(level);
        world.run_internal();
        assert_eq!(state(&world), Some(expected));
        assert_eq!(refused(world.command(Asked::ResolvePayment(not_captured(1)))), "payment", "too early");
        world.now += 5 * MINUTE;
        if level == LEVEL_0_2 {
            assert_eq!(refused(world.command(Asked::ResolvePayment(not_captured(1)))), "payment");
            world.level = FEATURE_LEVEL;
        }
        world.command(Asked::ResolvePayment(not_captured(1))).expect("resolved");
        assert_eq!((world.order("order-1").state(), units(&world)), (OrderState::Failed, (0, 0)));
        assert_eq!((world.counts().paying, unknown(&world).len()), (0, 0));

        assert!(world.command(Asked::ResolvePayment(not_captured(1))).expect("a repeat").replayed);
        let other = ResolvePayment { was_captured: true, payment_key: "key".into(), ..not_captured(1) };
        assert_eq!(refused(world.command(Asked::ResolvePayment(other))), "request_id");

        // An executor captures the money after all.
        provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, 1_000);
        let payment = payment::get(&world.store, SHOP, PAYMENT).expect("read").expect("a payment");
        assert_eq!((payment.refund(), world.money()), (RefundState::Requested, [0, 1_000, 0, 0]));
    }
}

#[test]
fn a_duplicate_payment_with_another_amount_is_rejected() {
    assert_eq!(refused(pay(&mut overdue(FEATURE_LEVEL), "order-1", "key", 999)), "amount_won");
    assert!(pay(&mut overdue(LEVEL_0_2), "order-1", "key", 999).expect("as released").replayed);
}
