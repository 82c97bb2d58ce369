//! Orders with a price: holds, payments, cancellations and refunds.

use business::{CommandOutcome, Reason, Refusal};
use commerce_rules::CommandKind as Asked;
use commerce_rules::notification::{Notice, NotificationKind};
use commerce_rules::payment::{
    Outcome, PayWork, PaymentAuthorization, PaymentState, RefundOutcome, ResolvePayment, SettlePayment, SettleRefund,
};
use commerce_rules::sale::{self, CancelOrder, CloseSale, CommandKind, Item, Order, OrderState, PayOrder};
use commerce_rules::triggers::Purpose;
use prost::Message;
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_4, LEVEL_0_5};

use crate::world::*;

const PRICE: u64 = 1_000;
const MINUTE: u64 = 60_000;
const WON: i64 = PRICE as i64;

pub fn product(stock: u32) -> Item {
    Item { price_won: PRICE, pay_within: 5 * MINUTE, ..coupon(stock) }
}

pub fn pay(world: &mut World, id: &str, key: &str, won: u64) -> Result<CommandOutcome<sale::Answer>, Refusal> {
    let payment = PaymentAuthorization {
        provider: "toss".into(),
        payment_key: key.into(),
        order_id: format!("spring={id}"),
        amount_won: won,
    };
    let units = world.order(id).units;
    let codes = (0..units).map(|_| world.draw()).collect();
    world.ask(CommandKind::PayOrder(PayOrder {
        sale: "spring".into(),
        order: id.into(),
        payment: Some(payment),
        codes,
    }))
}

/// Pays an order, with a successful capture.
pub fn capture(world: &mut World, id: &str) {
    let won = world.order(id).price_won;
    pay(world, id, id, won).expect("asked for");
    provider(world, Purpose::ConfirmPayment, Outcome::Captured, won);
}

pub fn cancel(world: &mut World, id: &str) -> Result<CommandOutcome<sale::Answer>, Refusal> {
    world.ask(CommandKind::CancelOrder(CancelOrder { sale: "spring".into(), order: id.into(), ..Default::default() }))
}

/// Completes the confirmation or query that is due with a result from the provider.
pub fn provider(world: &mut World, purpose: Purpose, outcome: Outcome, captured_won: u64) {
    let work = world.due(purpose).remove(0);
    let payment = PayWork::decode(work.payload.clone()).expect("work").payment;
    let settle = SettlePayment {
        payment,
        outcome: outcome.into(),
        captured_won,
        error: "REJECT".into(),
        ..SettlePayment::default()
    };
    world.done(&work, Some(Asked::SettlePayment(settle)));
}

fn refund(world: &mut World, outcome: RefundOutcome) {
    let work = world.due(Purpose::Refund).remove(0);
    let payment = "spring=order-1".to_owned();
    world.done(
        &work,
        Some(Asked::SettleRefund(SettleRefund { payment, outcome: outcome.into(), ..Default::default() })),
    );
}

/// Returns a world with an unpaid order.
fn placed(stock: u32) -> World {
    let mut world = World::open(product(stock));
    let answered = world.place(order("order-1", "kim")).expect("placed");
    assert_eq!(crate::world::placed(&answered).state(), OrderState::Pending);
    world
}

/// Returns a world with an order whose payment is being confirmed.
fn paying(stock: u32) -> World {
    let mut world = placed(stock);
    pay(&mut world, "order-1", "key", PRICE).expect("asked for");
    world
}

fn paid(stock: u32) -> World {
    let mut world = paying(stock);
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Completed, [0, 0, WON, 0]));
    world
}

pub fn units(world: &World) -> (u32, u32) {
    (world.counts().held_units, world.counts().sold_units)
}

fn vouchers(order: &Order) -> Vec<sale::VoucherState> {
    order.vouchers.iter().map(|voucher| voucher.state_ignoring_postponement(Timestamp::from_millis(OPENS))).collect()
}

#[test]
fn a_payment_that_was_captured_completes_the_order() {
    let mut world = paying(1);
    assert_eq!((units(&world), world.counts().pending_orders), ((1, 0), 1));
    let drawn = world.order("order-1").vouchers[0].code.clone().expect("a code").hash;
    assert_eq!(sale::voucher_by_code_hash(&world.store, SHOP, &drawn).expect("read"), None, "nobody has paid for it");
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    let order = world.order("order-1");
    assert_eq!((order.state(), vouchers(&order)), (OrderState::Completed, vec![sale::VoucherState::Issued]));
    assert_eq!((units(&world), world.counts().pending_orders, world.money()), ((0, 1), 0, [0, 0, WON, 0]));
    assert!(sale::voucher_by_code_hash(&world.store, SHOP, &drawn).expect("read").is_some());
    assert!(pay(&mut world, "order-1", "key", PRICE).expect("the same").replayed);
    assert_eq!(pay(&mut world, "order-1", "other", PRICE).expect_err("paid").reason_name, "WRONG_STATE");
    // No trigger is left that would end the order.
    world.now += DAY;
    assert!(world.due(Purpose::EndOrderHold).is_empty());
}

#[test]
fn a_declined_payment_gives_the_unit_back_at_once() {
    let mut world = paying(1);
    assert_eq!(world.place(order("order-2", "lee")).expect_err("held").reason_name, "SOLD_OUT");
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Declined, 0);
    let order_1 = world.order("order-1");
    assert_eq!((order_1.state(), order_1.vouchers.len()), (OrderState::Failed, 0));
    assert_eq!(order_1.events.last().expect("said").what, "not paid: REJECT");
    assert_eq!((units(&world), world.counts().failed_orders), ((0, 0), 1));
    assert!(world.place(order("order-2", "lee")).is_ok());
    assert_eq!(pay(&mut world, "order-1", "key-2", PRICE).expect_err("over").reason_name, "WRONG_STATE");
}

#[test]
fn an_unpaid_order_ends_to_the_millisecond() {
    let mut world = placed(1);
    let end = OPENS + 5 * MINUTE;
    world.now = end - 1;
    assert_eq!(world.place(order("order-2", "kim")).expect_err("one each").reason_name, "LIMIT_REACHED");
    assert!(world.due(Purpose::EndOrderHold).is_empty());
    world.now = end;
    assert_eq!(world.order("order-1").state_at(Timestamp::from_millis(end)), OrderState::Failed);
    let late = pay(&mut world, "order-1", "key", PRICE).expect_err("over");
    assert_eq!(reason(&late, "expiredAt"), ("TOO_LATE", end.to_string()));
    // The user's limit is free at once, but the unit only after the hold's trigger has run.
    assert_eq!(world.place(order("order-2", "kim")).expect_err("still held").reason_name, "SOLD_OUT");
    world.run_internal();
    assert_eq!((units(&world), world.counts().failed_orders), ((0, 0), 1));
    assert!(world.place(order("order-2", "kim")).is_ok());
}

/// Fails if a hold that ends during a payment frees a unit that is then paid for.
#[test]
fn an_order_that_is_being_paid_does_not_end() {
    let mut world = paying(1);
    world.now += DAY;
    world.run_internal();
    assert_eq!((world.order("order-1").state(), units(&world)), (OrderState::Pending, (1, 0)));
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Unknown, 0);
    assert_eq!(cancel(&mut world, "order-1").expect_err("being paid").reason_name, "WRONG_STATE");
    world.now += 10_000;
    provider(&mut world, Purpose::QueryPayment, Outcome::Captured, PRICE);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Completed, [0, 0, WON, 0]));
}

/// Fails if the end of the hold withdraws a payment that may have been captured, or a show that has begun is paid for.
#[test]
fn a_confirmation_is_repeated_while_the_vouchers_could_be_used() {
    for (starts_at, is_repeated) in [(0, true), (OPENS + 4 * MINUTE, false)] {
        let mut world = World::open(Item { starts_at, ..product(1) });
        world.place(order("order-1", "kim")).expect("placed");
        pay(&mut world, "order-1", "key", PRICE).expect("asked for");
        provider(&mut world, Purpose::ConfirmPayment, Outcome::Unknown, 0);
        world.now += 5 * MINUTE;
        let query = world.due(Purpose::QueryPayment).remove(0);
        let (payment, outcome) = ("spring=order-1".to_owned(), Outcome::Unknown.into());
        let uncaptured = SettlePayment { payment, outcome, awaits_capture: true, ..SettlePayment::default() };
        world.done(&query, Some(Asked::SettlePayment(uncaptured)));
        assert_eq!(world.due(Purpose::ConfirmPayment).len(), usize::from(is_repeated));
        if is_repeated {
            let end = commerce_rules::triggers::id("spring=order-1", Purpose::EndOrderHold, 1);
            assert!(sale::find_capture_trigger_to_withdraw(&world.store, SHOP, &end).expect("read").is_none());
            world.run_internal();
            provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE);
            assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Completed, [0, 0, WON, 0]));
        }
    }
}

#[test]
fn a_wrong_amount_is_refunded_and_the_unit_is_free() {
    let mut world = paying(1);
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE - 1);
    assert_eq!((world.order("order-1").state(), units(&world)), (OrderState::Failed, (0, 0)));
    assert_eq!(world.money(), [0, WON - 1, 0, 0]);
    refund(&mut world, RefundOutcome::Done);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Failed, [0, 0, 0, WON - 1]));
}

#[test]
fn a_closed_sale_keeps_orders_that_are_being_paid() {
    let mut world = paying(2);
    world.ask(CommandKind::Close(CloseSale { sale: "spring".into() })).expect("closed");
    assert_eq!(world.place(order("order-2", "lee")).expect_err("closed").reason_name, "CLOSED");
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    assert_eq!(world.order("order-1").state(), OrderState::Completed);
}

#[test]
fn a_late_buyer_learns_when_units_may_return() {
    let mut world = World::open(product(2));
    world.place(order("order-1", "kim")).expect("placed");
    world.now += MINUTE;
    world.place(order("order-2", "lee")).expect("placed");
    let refusal = world.place(order("order-3", "park")).expect_err("all held");
    assert_eq!(reason(&refusal, "held"), ("SOLD_OUT", "2".to_owned()));
    let earliest = |world: &World| {
        let now = Timestamp::from_millis(world.now);
        let at = sale::earliest_hold_end(&world.store, SHOP, "spring", "coupon", now).expect("read");
        at.map(|at| at.as_millis() - OPENS)
    };
    assert_eq!(earliest(&world), Some(5 * MINUTE));
    for (id, next) in [("order-1", Some(6 * MINUTE)), ("order-2", None)] {
        pay(&mut world, id, id, PRICE).expect("asked for");
        assert_eq!(earliest(&world), next, "what is being paid has no end");
    }
}

#[test]
fn a_provider_that_was_not_reached_leaves_the_order_as_it_was() {
    for (passed, state) in [(MINUTE, OrderState::Pending), (5 * MINUTE, OrderState::Failed)] {
        let mut world = paying(1);
        let before = world.order("order-1");
        world.now += passed;
        provider(&mut world, Purpose::ConfirmPayment, Outcome::NotReached, 0);
        let after = world.order("order-1");
        assert_eq!((after.state(), after.expires_at), (state, before.expires_at), "after {passed} ms");
        assert_eq!(units(&world).0, u32::from(state == OrderState::Pending));
        let again = pay(&mut world, "order-1", "key", PRICE);
        assert_eq!(again.is_ok(), state == OrderState::Pending, "{again:?}");
        if again.is_ok() {
            provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE);
            assert_eq!(world.order("order-1").state(), OrderState::Completed);
        }
    }
}

#[test]
fn a_capture_after_an_operator_failed_the_payment_is_refunded() {
    let mut world = paying(1);
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Unknown, 0);
    let resolve = |world: &mut World| {
        let payment = "spring=order-1".to_owned();
        world.command(Asked::ResolvePayment(ResolvePayment {
            payment,
            operator: "lee".into(),
            ..ResolvePayment::default()
        }))
    };
    assert_eq!(resolve(&mut world).expect_err("programs still ask").reason(), Reason::WrongState);
    while world.now < OPENS + 10 * MINUTE {
        world.now += 5 * MINUTE;
        provider(&mut world, Purpose::QueryPayment, Outcome::Unknown, 0);
    }
    let payment = resolve(&mut world).expect("ten minutes are enough").payment.expect("the payment");
    assert_eq!((payment.state(), payment.may_still_be_captured), (PaymentState::Fail, true));
    assert_eq!((world.order("order-1").state(), units(&world)), (OrderState::Failed, (0, 0)));
    assert!(world.place(order("order-2", "lee")).is_ok());
    // The queries continue, even after a dead letter.
    world.now += 60 * MINUTE;
    let query = world.due(Purpose::QueryPayment).remove(0);
    world.fail(&query);
    for (outcome, money) in [(Outcome::Unknown, [0; 4]), (Outcome::Captured, [0, WON, 0, 0])] {
        world.now += 60 * MINUTE;
        provider(&mut world, Purpose::QueryPayment, outcome, PRICE);
        assert_eq!(world.money(), money);
    }
    refund(&mut world, RefundOutcome::Done);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Failed, [0, 0, 0, WON]));
}

#[test]
fn an_order_keeps_the_price_it_was_placed_at() {
    let mut world = placed(2);
    world.put(vec![Item { price_won: 2 * PRICE, ..product(2) }]).expect("put");
    let refusal = pay(&mut world, "order-1", "key", 2 * PRICE).expect_err("another price");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "amount_won"));
    pay(&mut world, "order-1", "key", PRICE).expect("asked for");
    let work = PayWork::decode(world.due(Purpose::ConfirmPayment).remove(0).payload).expect("work");
    assert_eq!((work.amount_won, work.order_id.as_str()), (PRICE, "spring=order-1"));
}

#[test]
fn a_cancelled_order_gives_units_and_money_back() {
    let mut world = placed(1);
    assert_eq!(crate::world::placed(&cancel(&mut world, "order-1").expect("cancelled")).state(), OrderState::Cancelled);
    assert_eq!((units(&world), world.counts().cancelled_orders, world.money()), ((0, 0), 1, [0; 4]));

    let mut world = paid(1);
    let code = world.order("order-1");
    assert!(!cancel(&mut world, "order-1").expect("cancelled").replayed);
    assert!(cancel(&mut world, "order-1").expect("cancelled before").replayed);
    assert_eq!((units(&world), world.money()), ((0, 0), [0, WON, 0, 0]));
    assert_eq!(
        reason(&world.ask(using(&code, 1)).expect_err("revoked"), "state"),
        ("WRONG_STATE", "REVOKED".to_owned())
    );
    assert!(world.place(order("order-2", "kim")).is_ok());
    refund(&mut world, RefundOutcome::Done);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Refunded, [0, 0, 0, WON]));

    let mut world = paid(1);
    let bought = world.order("order-1");
    world.ask(using(&bought, 1)).expect("used");
    assert_eq!(reason(&cancel(&mut world, "order-1").expect_err("used"), "state"), ("WRONG_STATE", "USED".to_owned()));
}

#[test]
fn a_payment_that_cannot_be_settled_needs_manual_review() {
    let waiting = |world: &World| sale::orders_in_review(&world.store, SHOP, "", 10).expect("read").len();
    let mut world = paid(1);
    cancel(&mut world, "order-1").expect("cancelled");
    refund(&mut world, RefundOutcome::Refused);
    assert_eq!((waiting(&world), world.order("order-1").attention), (1, true));
    let retry = commerce_rules::payment::RetryRefund {
        payment: "spring=order-1".into(),
        operator: "lee".into(),
        ..Default::default()
    };
    world.command(Asked::RetryRefund(retry)).expect("asked again");
    assert_eq!(waiting(&world), 0);
    let letter = world.due(Purpose::Refund).remove(0);
    world.fail(&letter);
    assert_eq!((waiting(&world), world.money()), (1, [0, WON, 0, 0]));

    // The executor may have confirmed the payment, so it is queried and not forgotten.
    let mut world = paying(1);
    let letter = world.due(Purpose::ConfirmPayment).remove(0);
    world.fail(&letter);
    assert_eq!((waiting(&world), world.order("order-1").state()), (0, OrderState::Pending));
    world.now += 5_000;
    provider(&mut world, Purpose::QueryPayment, Outcome::Captured, PRICE);
    assert_eq!(world.order("order-1").state(), OrderState::Completed);
}

#[test]
fn operators_are_notified_of_an_order_in_review_from_level_5_on() {
    for (level, expected) in [(LEVEL_0_4, 0), (LEVEL_0_5, 1)] {
        let mut world = World::at_level(level);
        world.put(vec![product(1)]).expect("put");
        world.now = OPENS;
        world.place(order("order-1", "kim")).expect("placed");
        capture(&mut world, "order-1");
        cancel(&mut world, "order-1").expect("cancelled");
        refund(&mut world, RefundOutcome::Refused);
        let due = world.due(Purpose::Notify);
        assert_eq!(due.len(), expected);
        for work in due {
            assert_eq!(work.topic, "notify.operator");
            let notice = Notice::decode(&work.payload[..]).expect("a notice");
            assert_eq!((notice.gift.as_str(), notice.news()), ("spring=order-1", NotificationKind::Attention));
            world.fail(&work);
        }
        assert!(world.due(Purpose::Notify).is_empty(), "a dead letter causes no further notification");
    }
}

#[test]
fn the_seller_is_notified_of_every_change() {
    let mut world = World::open(Item { topic: "orders".into(), ..product(1) });
    let mut told = Vec::new();
    let mut hear = |world: &mut World| {
        for work in world.due(Purpose::Notify) {
            assert_eq!(work.topic, "orders");
            let text = String::from_utf8(work.payload.to_vec()).expect("text");
            told.push(
                text.split("\"state\":\"ORDER_STATE_")
                    .nth(1)
                    .and_then(|rest| rest.split('"').next())
                    .map(str::to_owned),
            );
            world.done(&work, None);
        }
    };
    world.place(order("order-1", "kim")).expect("placed");
    hear(&mut world);
    pay(&mut world, "order-1", "key", PRICE).expect("asked for");
    provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    hear(&mut world);
    cancel(&mut world, "order-1").expect("cancelled");
    refund(&mut world, RefundOutcome::Done);
    hear(&mut world);
    assert_eq!(told.into_iter().flatten().collect::<Vec<_>>(), ["PENDING", "COMPLETED", "CANCELLED", "REFUNDED"]);
}

#[test]
fn requests_are_accounted_for() {
    let mut world = paid(3);
    world.place(order("order-2", "lee")).expect("placed");
    let counts = world.counts();
    assert_eq!(
        (counts.orders_placed, counts.completed_orders(), counts.pending_orders, counts.free_units(3)),
        (2, 1, 1, 1)
    );
}
