//! Refund terms, partial refunds and gift cards.

use business::Refusal;
use bytes::Bytes;
use commerce_rules::CommandKind as Asked;
use commerce_rules::payment::{Outcome, RefundOutcome, RefundWork, RetryRefund, SettleRefund};
use commerce_rules::sale::{
    CancelOrder, CommandKind, GiftCardTerms, Item, OrderState, PlaceOrder, RefundStep, ReturnVoucher, UseVoucher,
};
use commerce_rules::triggers::Purpose;
use prost::Message;

use crate::paid::{self, capture, product};
use crate::world::*;

pub const HOUR: u64 = 3_600_000;

/// Returns a timestamp in March 2027, Seoul time.
pub fn march(day: u64, hour: u64, minute: u64) -> u64 {
    OPENS - 12 * HOUR + (day - 1) * DAY + hour * HOUR + minute * 60_000
}

pub fn bought(item: Item, units: u32) -> World {
    let mut world = World::open(Item { user_limit: 5, ..item });
    world.place(PlaceOrder { units, ..order("order-1", "kim") }).expect("placed");
    capture(&mut world, "order-1");
    world
}

/// Cancels the order, and returns its total refund so far.
pub fn cancel(world: &mut World, how: CancelOrder) -> Result<u64, Refusal> {
    let answered =
        world.ask(CommandKind::CancelOrder(CancelOrder { sale: "spring".into(), order: "order-1".into(), ..how }))?;
    Ok(placed(&answered).refund_won)
}

pub fn some(units: u32, request: u8) -> CancelOrder {
    CancelOrder { units, request_id: Bytes::from(vec![request; 16]), ..CancelOrder::default() }
}

/// Completes the one refund in flight. Returns its number, its amount and the balance that it expects.
pub fn provider(world: &mut World, outcome: RefundOutcome) -> (u32, u64, u64) {
    let [work] = &world.due(Purpose::Refund)[..] else { panic!("one refund at a time") };
    let RefundWork { payment, part, amount_won, balance_won, .. } =
        RefundWork::decode(work.payload.clone()).expect("work");
    assert_eq!(work.topic, if part == 0 { "payment.refund" } else { "payment.refund-part" });
    world.done(
        work,
        Some(Asked::SettleRefund(SettleRefund { payment, part, outcome: outcome.into(), error: String::new() })),
    );
    (part, amount_won, balance_won)
}

pub fn ticket(price_won: u64, steps: &[(u32, u32)]) -> Item {
    let refund_steps = steps.iter().map(|&(days_before, percent)| RefundStep { days_before, percent }).collect();
    Item { price_won, starts_at: march(31, 19, 0), refund_steps, valid_days: 1, ..product(5) }
}

#[test]
fn steps_count_calendar_days_and_are_those_of_the_purchase() {
    for (at, won) in [
        (march(21, 23, 59), 100_000),
        (march(22, 0, 0), 90_000),
        (march(23, 23, 59), 90_000),
        (march(26, 23, 59), 80_000),
        (march(30, 23, 59), 70_000),
        (march(31, 12, 0), 10_000),
    ] {
        let mut world = bought(ticket(100_000, &[(10, 100), (7, 90), (3, 80), (1, 70), (0, 10)]), 1);
        world.put(vec![ticket(100_000, &[(0, 1)])]).expect("changed");
        world.now = at;
        assert_eq!(cancel(&mut world, CancelOrder::default()), Ok(won));
        assert_eq!(provider(&mut world, RefundOutcome::Done).1, won);
        assert_eq!(
            (world.order("order-1").state(), world.money()),
            (OrderState::Refunded, [0, 0, 100_000 - won as i64, won as i64])
        );
    }
    assert_eq!(cancel(&mut bought(ticket(999, &[(0, 10)]), 1), CancelOrder::default()), Ok(100), "rounded up");
}

#[test]
fn after_the_last_step_only_the_business_can_refund() {
    for (steps, at) in [(&[][..], march(31, 19, 0)), (&[(1, 70)], march(31, 0, 0))] {
        let mut world = bought(ticket(1_000, steps), 1);
        world.now = at;
        assert_eq!(refused(cancel(&mut world, CancelOrder::default())), "TOO_LATE");
        world.ask(using(&world.order("order-1"), 0)).expect("valid at the show");
        assert_eq!(cancel(&mut world, CancelOrder { in_full: true, ..CancelOrder::default() }), Ok(1_000));
    }
    let mut world = World::open(Item { starts_at: OPENS, ..product(1) });
    assert_eq!(refused(world.place(order("order-1", "kim"))), "CLOSED");
}

#[test]
fn tickets_follow_a_show_that_is_postponed() {
    let item = ticket(1_000, &[(10, 100), (1, 70)]);
    let mut world = bought(item.clone(), 2);
    world.put(vec![Item { starts_at: item.starts_at + 30 * DAY, ..item }]).expect("moved");
    world.now = item.starts_at + 5 * DAY;
    assert_eq!(cancel(&mut world, some(1, 1)), Ok(1_000));
    world.now = item.starts_at + 30 * DAY;
    world.ask(using(&world.order("order-1"), 0)).expect("valid at the show");
}

#[test]
fn a_payment_after_the_start_of_the_show_is_refunded() {
    let starts_at = OPENS + 60_000;
    let mut world = World::open(Item { starts_at, price_won: 1_000, ..product(1) });
    assert_eq!(placed(&world.place(order("order-1", "kim")).expect("placed")).expires_at, starts_at);
    paid::pay(&mut world, "order-1", "key", 1_000).expect("asked for");
    world.now = starts_at;
    paid::provider(&mut world, Purpose::ConfirmPayment, Outcome::Captured, 1_000);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Failed, [0, 1_000, 0, 0]));
}

#[test]
fn an_order_is_refunded_though_its_last_unit_gives_nothing_back() {
    let mut world = bought(ticket(1_000, &[(10, 100), (0, 0)]), 2);
    cancel(&mut world, some(1, 1)).expect("cancelled");
    provider(&mut world, RefundOutcome::Done);
    world.now = march(30, 0, 0);
    assert_eq!((cancel(&mut world, some(1, 2)), world.order("order-1").state()), (Ok(1_000), OrderState::Refunded));
}

#[test]
fn one_refund_is_in_flight_and_the_rest_is_added_up() {
    let mut world = bought(Item { price_won: 10_000, ..product(5) }, 5);
    assert_eq!(
        [1, 1, 2, 3].map(|request| cancel(&mut world, some(1, request)).expect("cancelled")),
        [10_000, 10_000, 20_000, 30_000]
    );
    assert_eq!((world.sold(), refused(cancel(&mut world, some(3, 4))).as_str()), (2, "units"));
    assert_eq!(provider(&mut world, RefundOutcome::Done), (1, 10_000, 50_000));
    let payment = "spring=order-1".to_owned();
    let late =
        SettleRefund { payment: payment.clone(), part: 1, outcome: RefundOutcome::Done.into(), error: String::new() };
    assert!(world.command(Asked::SettleRefund(late)).expect("known").replayed);
    assert_eq!(provider(&mut world, RefundOutcome::Refused), (2, 20_000, 40_000));
    cancel(&mut world, CancelOrder::default()).expect("the rest");
    world.command(Asked::RetryRefund(RetryRefund { payment, ..RetryRefund::default() })).expect("asked again");
    for expected in [(2, 20_000, 40_000), (3, 20_000, 20_000)] {
        assert_eq!(world.order("order-1").state(), OrderState::Cancelled);
        assert_eq!(provider(&mut world, RefundOutcome::Done), expected);
    }
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Refunded, [0, 0, 0, 50_000]));
}

pub fn card(price_won: u64, expired_percent: u32) -> World {
    let card = Some(GiftCardTerms { full_within_days: 7, spent_percent: 60, expired_percent });
    bought(Item { price_won, gift_card: card, ..product(1) }, 1)
}

/// Spends from the gift card, or without an amount undoes the use. Returns the balance.
pub fn spend(world: &mut World, won: Option<u64>, request: u8) -> Result<u64, Refusal> {
    let CommandKind::UseVoucher(command) = using(&world.order("order-1"), request) else { panic!("a use") };
    let answered = world.ask(match won {
        Some(amount_won) => CommandKind::UseVoucher(UseVoucher { amount_won, ..command }),
        None => CommandKind::ReturnVoucher(ReturnVoucher {
            code_hash: command.code_hash,
            use_request_id: command.request_id,
            ..Default::default()
        }),
    })?;
    Ok(placed(&answered).vouchers[0].balance_won())
}

#[test]
fn a_gift_card_is_spent_once_for_each_request() {
    let mut world = card(50_000, 90);
    for (won, request, expected) in [
        (Some(20_000), 1, "30000"),
        (Some(20_000), 1, "30000"),
        (Some(100), 1, "request_id"),
        (Some(0), 2, "amount_won"),
        (Some(30_001), 2, "INSUFFICIENT_BALANCE"),
        (Some(30_000), 2, "0"),
        (Some(1), 3, "WRONG_STATE"),
        (None, 0, "use_id"),
        (None, 1, "20000"),
        (None, 1, "20000"),
        (Some(1), 3, "19999"),
    ] {
        let answer = spend(&mut world, won, request);
        assert_eq!(answer.clone().map_or_else(|_| refused(answer), |balance| balance.to_string()), expected);
    }
}

#[test]
fn a_gift_card_is_refunded_unused_within_a_week_or_when_sixty_percent_are_spent() {
    let (mut new, mut world) = (card(50_000, 90), card(50_000, 90));
    (new.now, world.now) = (march(8, 23, 59), march(9, 0, 0));
    assert_eq!(cancel(&mut new, CancelOrder::default()), Ok(50_000));
    for (won, request) in [(29_999, 1), (1, 2)] {
        assert_eq!(refused(cancel(&mut world, CancelOrder::default())), "WRONG_STATE");
        spend(&mut world, Some(won), request).expect("spent");
    }
    assert_eq!(cancel(&mut world, CancelOrder::default()), Ok(20_000));
    assert_eq!([refused(spend(&mut world, Some(1), 3)), refused(spend(&mut world, None, 1))], ["WRONG_STATE"; 2]);
}

#[test]
fn most_of_an_expired_gift_card_is_refunded() {
    for (price, percent, won) in [(50_000, 90, 45_000), (100_000, 95, 95_000)] {
        let mut world = card(price, percent);
        world.now += 31 * DAY;
        cancel(&mut world, CancelOrder::default()).expect("cancelled");
        assert_eq!(provider(&mut world, RefundOutcome::Refused), (1, won, price));
        assert_eq!(commerce_rules::sale::orders_in_review(&world.store, SHOP, "", 9).expect("read").len(), 1);
    }
}
