//! Operators' commands for payments and refunds that need manual review.

use business::{Reason, Refusal};
use commerce_rules::CommandKind;
use commerce_rules::gift::State;
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::{
    Outcome, PaymentState, RefundOutcome, RefundState, RefundWork, ResolvePayment, ResolveRefund, RetryRefund,
};
use commerce_rules::triggers::Purpose;
use prost::Message;

use crate::world::*;

const WON: i64 = PRICE as i64;

/// Returns a world with a payment that was queried for a day without a result.
fn unknown() -> World {
    let mut world = World::default();
    let send_at = world.now + 3 * DAY;
    world.ask(CommandKind::Reserve(reserve("g1", send_at))).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    while !world.gift("g1").needs_review {
        world.provider(Purpose::QueryPayment, Outcome::Unknown, 0);
    }
    assert_eq!(world.told(), [NotificationKind::Attention]);
    world
}

/// Returns a world with a cancelled gift whose refund the provider has rejected.
fn refused() -> World {
    let mut world = World::with_gift(World::paid);
    world
        .ask(CommandKind::Cancel(commerce_rules::gift::Cancel { gift_id: "g1".into(), ..Default::default() }))
        .expect("cancelled");
    world.told();
    world.refund("g1", RefundOutcome::Refused);
    assert_eq!((world.told(), world.money()), (vec![NotificationKind::Attention], [0, WON, 0, 0]));
    world
}

fn event_texts(world: &World) -> Vec<String> {
    world.gift("g1").events.into_iter().map(|event| event.description).collect()
}

fn states(refusal: &Refusal) -> (Reason, &str, &str, &str) {
    let (found, wanted) = refusal.current_and_target_state_names();
    (refusal.reason(), &refusal.field, found, wanted)
}

#[test]
fn an_operator_resolves_a_payment_as_captured_or_not() {
    for (captured, won, state, money, news) in [
        (true, 0, State::Reserved, [WON, 0, 0, 0], NotificationKind::Reserved),
        (true, PRICE, State::Reserved, [WON, 0, 0, 0], NotificationKind::Reserved),
        (false, 0, State::Failed, [0; 4], NotificationKind::Declined),
    ] {
        let mut world = unknown();
        let reply = world.ask(CommandKind::ResolvePayment(resolve("g1", captured, won))).expect("resolved");
        let gift = world.gift("g1");
        assert_eq!((gift.state(), gift.needs_review, world.money()), (state, false, money));
        assert_eq!((reply.payment, world.told()), (Some(world.payment("g1")), vec![news]));
        let who = if captured {
            "lee says that the payment was captured"
        } else {
            "lee says that the payment was not captured"
        };
        assert!(event_texts(&world).contains(&who.to_owned()), "{:?}", event_texts(&world));
    }
}

/// Fails if the ledger records the price instead of the captured amount.
#[test]
fn a_wrong_captured_amount_is_refunded() {
    let mut world = unknown();
    world.ask(CommandKind::ResolvePayment(resolve("g1", true, PRICE + 1))).expect("resolved");
    assert_eq!((world.state("g1"), world.money()), (State::Failed, [0, WON + 1, 0, 0]));
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, WON + 1]));
}

#[test]
fn the_payment_of_another_owner_settles_nothing() {
    let mut world = unknown();
    for payment_key in ["", "key-g2"] {
        let command = ResolvePayment { payment_key: payment_key.into(), ..resolve("g1", true, 0) };
        let refusal = world.ask(CommandKind::ResolvePayment(command)).expect_err("another payment's");
        assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "payment_key"));
        assert!(refusal.expected.contains("key-g1"), "{refusal}");
    }
    let refusal = world.ask(CommandKind::ResolvePayment(resolve("g1", true, u64::MAX))).expect_err("no amount");
    assert_eq!(refusal.field, "captured_won");
    assert!(world.gift("g1").needs_review, "it waits as before");
}

#[test]
fn money_that_was_given_back_by_other_means_is_back() {
    let mut world = refused();
    let reply = world.ask(CommandKind::ResolveRefund(resolve_refund("g1"))).expect("resolved");
    let gift = world.gift("g1");
    assert_eq!((gift.state(), gift.needs_review, world.money()), (State::Refunded, false, [0, 0, 0, WON]));
    assert_eq!((reply.payment, world.told()), (Some(world.payment("g1")), vec![NotificationKind::Refunded]));
    assert!(
        event_texts(&world).contains(&"lee gave the money back: transferred to an account".to_owned()),
        "{:?}",
        event_texts(&world)
    );
}

/// Fails if a retry reuses the idempotency key, for which the provider would repeat its rejection.
#[test]
fn a_refund_is_retried_on_every_request() {
    let mut world = refused();
    let mut keys = Vec::new();
    for outcome in [RefundOutcome::Refused, RefundOutcome::Done] {
        let reply = world.ask(CommandKind::RetryRefund(retry_refund("g1"))).expect("asked for");
        assert_eq!(reply.payment.map(|payment| payment.refund()), Some(RefundState::Requested));
        assert!(!world.gift("g1").needs_review, "it is the provider's turn");
        assert_eq!(world.money(), [0, WON, 0, 0], "it is still on its way");
        let work = RefundWork::decode(world.wait_for(Purpose::Refund).payload).expect("work");
        assert_eq!((work.amount_won, work.reason.as_str()), (PRICE, "the sender took the gift back"));
        keys.push(work.idempotency_key);
        world.refund("g1", outcome);
        let news =
            if outcome == RefundOutcome::Done { NotificationKind::Refunded } else { NotificationKind::Attention };
        assert_eq!(world.told(), [news]);
    }
    let first = format!("{SHOP}/g1/{}/refund", world.payment("g1").created_generation);
    assert!(keys[0] != keys[1] && keys.iter().all(|key| key.starts_with(&format!("{first}/"))), "{keys:?}");
    assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, WON]));
    let asked = event_texts(&world).into_iter().filter(|what| what == "lee has the provider asked for the money again");
    assert_eq!(asked.count(), 2);
}

/// The executors crashed. The dead letter of the first attempt remains, and does not affect the retry.
#[test]
fn a_dead_lettered_refund_can_be_retried() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, 1);
    world.all_die(Purpose::Refund);
    assert_eq!((world.gift("g1").needs_review, world.payment("g1").refund()), (true, RefundState::Failed));
    world.ask(CommandKind::RetryRefund(retry_refund("g1"))).expect("asked for");
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, 1]));
}

/// Fails if a duplicate changes anything, or is rejected because of what the first request did.
#[test]
fn a_duplicate_request_gets_the_first_reply() {
    let mut world = unknown();
    let captured =
        CommandKind::ResolvePayment(ResolvePayment { request_id: request(1), ..resolve("g1", true, PRICE + 1) });
    let first = world.ask(captured.clone()).expect("resolved");
    world.refund("g1", RefundOutcome::Refused);
    let retry = CommandKind::RetryRefund(RetryRefund { request_id: request(2), ..retry_refund("g1") });
    let second = world.ask(retry.clone()).expect("asked for");
    world.refund("g1", RefundOutcome::Refused);
    let back = CommandKind::ResolveRefund(ResolveRefund { request_id: request(3), ..resolve_refund("g1") });
    let third = world.ask(back.clone()).expect("resolved");
    let (gift, payment, money) = (world.gift("g1"), world.payment("g1"), world.money());
    for (command, reply) in [(captured, first), (retry, second), (back, third)] {
        let again = world.ask(command).expect("repeated");
        assert_eq!(
            (again.replayed, again.log_index, again.decided_at_ms),
            (true, reply.log_index, reply.decided_at_ms)
        );
        assert_eq!(again.payment.as_ref(), Some(&payment));
    }
    assert_eq!((world.gift("g1"), world.payment("g1"), world.money()), (gift, payment, money));
    let other = CommandKind::RetryRefund(RetryRefund { request_id: request(3), ..retry_refund("g1") });
    assert_eq!(world.ask(other).expect_err("used by another command").field, "request_id");
}

/// Fails if an operator can resolve what is still handled automatically, or has ended.
#[test]
fn resolving_without_need_is_rejected_with_both_states() {
    let mut world = World::default();
    let check = |world: &mut World, payment: PaymentState, refund: RefundState| {
        for (command, what, found, wanted) in [
            (CommandKind::ResolvePayment(resolve("g1", true, 0)), "payment", payment.name(), "DONE"),
            (CommandKind::ResolvePayment(resolve("g1", false, 0)), "payment", payment.name(), "FAIL"),
            (CommandKind::ResolveRefund(resolve_refund("g1")), "refund", refund.name(), "DONE"),
            (CommandKind::RetryRefund(retry_refund("g1")), "refund", refund.name(), "REQUESTED"),
        ] {
            let refusal = world.ask(command).expect_err("nobody is needed");
            assert_eq!(states(&refusal), (Reason::WrongState, what, found, wanted));
            let text = refusal.to_string();
            assert!(text.contains(what) && text.contains(found) && text.contains(wanted), "{text}");
        }
    };
    let missing = world.ask(CommandKind::ResolvePayment(resolve("g1", true, 0))).expect_err("none");
    assert_eq!((missing.reason(), missing.field.as_str()), (Reason::NotFound, "payment"));
    world.reserved("g1");
    check(&mut world, PaymentState::InProgress, RefundState::None);
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    check(&mut world, PaymentState::Unknown, RefundState::None);
    world.provider(Purpose::QueryPayment, Outcome::Captured, PRICE + 1);
    check(&mut world, PaymentState::Fail, RefundState::Requested);
    world.refund("g1", RefundOutcome::Done);
    check(&mut world, PaymentState::Fail, RefundState::Done);
}
