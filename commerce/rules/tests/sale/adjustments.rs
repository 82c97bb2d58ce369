//! Quotes, cancellation terms, and an operator's refunds and extensions.

use business::Refusal;
use bytes::Bytes;
use commerce_rules::payment::RefundOutcome;
use commerce_rules::sale::{self, CancelOrder, CancelTerms, CommandKind, ExtendVoucher, Item, OrderState, RefundOrder};
use scheduler::time::Timestamp;

use crate::paid::product;
use crate::refunds::{bought, cancel, card, march, provider, some, spend, ticket};
use crate::world::*;

/// Returns the order's total refund.
pub fn refund(world: &mut World, won: u64, request: u8) -> Result<u64, Refusal> {
    let request = Bytes::from(vec![request; 16]);
    let command =
        RefundOrder { sale: "spring".into(), order: "order-1".into(), won, voucher_number: 0, request_id: request };
    Ok(placed(&world.ask(CommandKind::RefundOrder(command))?).refund_won)
}

fn extend(world: &mut World, until: u64) -> Result<bool, Refusal> {
    let command = ExtendVoucher {
        sale: "spring".into(),
        order: "order-1".into(),
        voucher_numbers: Vec::new(),
        valid_until: until,
    };
    Ok(world.ask(CommandKind::ExtendVoucher(command))?.replayed)
}

#[test]
fn the_quote_and_the_cancellation_follow_the_free_period_the_fee_and_the_steps() {
    for (not_cancellable, at, expected) in [
        (false, march(8, 23, 59), Ok(100_000)),
        (false, march(9, 0, 0), Ok(96_000)),
        (false, march(22, 0, 0), Ok(90_000)),
        (false, march(31, 0, 0), Err("TOO_LATE".to_owned())),
        (true, march(8, 23, 59), Ok(100_000)),
        (true, march(9, 0, 0), Err("NOT_CANCELLABLE".to_owned())),
    ] {
        let terms = Some(CancelTerms { free_days: Some(7), fee_won: 4_000, not_cancellable });
        let mut world = bought(Item { cancel_terms: terms, ..ticket(100_000, &[(10, 100), (1, 90)]) }, 1);
        world.now = at;
        let all = CancelOrder::default();
        let quote = sale::quote_cancellation(&world.order("order-1"), &all, Timestamp::from_millis(at), world.level);
        let quoted = quote.map(|quote| (quote.refund_won(), quote.fee_won)).map_err(|refusal| refusal.reason_name);
        assert_eq!(quoted, expected.clone().map(|won| (won, 100_000 - won)));
        assert_eq!(cancel(&mut world, all).map_err(|refusal| refusal.reason_name), expected);
        if expected.is_err() {
            assert_eq!(cancel(&mut world, CancelOrder { in_full: true, ..CancelOrder::default() }), Ok(100_000));
        }
    }
}

#[test]
fn the_quoted_fee_is_what_the_seller_keeps_after_an_earlier_refund() {
    for (refunded, expected) in [(100, (1_000, 900)), (600, (1_000, 400)), (1_200, (800, 0))] {
        let mut world = bought(ticket(1_000, &[(0, 50)]), 2);
        refund(&mut world, refunded, 1).expect("refunded");
        let now = Timestamp::from_millis(world.now);
        let quote = sale::quote_cancellation(&world.order("order-1"), &CancelOrder::default(), now, world.level)
            .expect("quoted");
        assert_eq!((quote.refund_won(), quote.fee_won), expected, "after a refund of {refunded}");
    }
}

#[test]
fn a_cancellation_with_another_refund_than_expected_changes_nothing() {
    let mut world = bought(ticket(1_000, &[(10, 100), (1, 90)]), 1);
    world.now = march(22, 0, 0);
    let expecting = |won| CancelOrder { expected_refund_won: Some(won), ..CancelOrder::default() };
    let refusal = cancel(&mut world, expecting(1_000)).expect_err("the step has changed");
    assert_eq!((reason(&refusal, "refundWon"), world.sold()), (("REFUND_CHANGED", "900".to_owned()), 1));
    assert_eq!(cancel(&mut world, expecting(900)), Ok(900));
}

#[test]
fn refunds_never_add_up_to_more_than_the_price() {
    let mut world = bought(product(2), 2);
    assert_eq!((refund(&mut world, 300, 1), refund(&mut world, 300, 1)), (Ok(300), Ok(300)));
    assert_eq!(refused(refund(&mut world, 301, 1)), "request_id");
    assert_eq!([refused(refund(&mut world, 1_701, 2)), refused(refund(&mut world, 0, 2))], ["amount_won"; 2]);
    assert_eq!(provider(&mut world, RefundOutcome::Done), (1, 300, 2_000));
    assert_eq!(world.order("order-1").state(), OrderState::Completed);
    assert_eq!((cancel(&mut world, some(1, 3)), cancel(&mut world, some(1, 4))), (Ok(1_300), Ok(2_000)));
    assert_eq!([(); 2].map(|()| provider(&mut world, RefundOutcome::Done).1), [1_000, 700]);
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Refunded, [0, 0, 0, 2_000]));
}

#[test]
fn an_operator_refunds_a_fee_but_nothing_of_an_unpaid_order() {
    let mut world = bought(ticket(1_000, &[(0, 90)]), 1);
    cancel(&mut world, CancelOrder::default()).expect("cancelled");
    provider(&mut world, RefundOutcome::Done);
    assert_eq!(refund(&mut world, 100, 1), Ok(1_000));
    assert_eq!(provider(&mut world, RefundOutcome::Done), (2, 100, 100));

    let mut world = World::open(product(1));
    world.place(order("order-1", "kim")).expect("placed");
    assert_eq!(refused(refund(&mut world, 100, 1)), "WRONG_STATE");
    cancel(&mut world, CancelOrder::default()).expect("cancelled");
    assert_eq!(refused(refund(&mut world, 100, 1)), "WRONG_STATE");
}

#[test]
fn a_refund_of_a_gift_card_comes_from_its_balance() {
    let mut world = card(50_000, 90);
    spend(&mut world, Some(10_000), 1).expect("spent");
    assert_eq!(refused(refund(&mut world, 40_001, 1)), "amount_won");
    assert_eq!(refund(&mut world, 15_000, 1), Ok(15_000));
    assert_eq!(refused(spend(&mut world, Some(25_001), 2)), "INSUFFICIENT_BALANCE");
    assert_eq!(refund(&mut world, 25_000, 2), Ok(40_000));
    assert_eq!((world.order("order-1").state(), world.sold()), (OrderState::Cancelled, 1));
}

#[test]
fn an_expired_voucher_is_extended_and_stays_so_when_its_show_moves() {
    let item = ticket(1_000, &[]);
    let mut world = bought(item.clone(), 1);
    assert_eq!(refused(extend(&mut world, item.starts_at)), "valid_until", "before its expiry");
    world.now = item.starts_at + 10 * DAY;
    let until = world.now + DAY;
    assert_eq!(refused(world.ask(using(&world.order("order-1"), 0))), "TOO_LATE");
    assert_eq!((extend(&mut world, until), extend(&mut world, until)), (Ok(false), Ok(true)));
    world.put(vec![Item { starts_at: item.starts_at - DAY, ..item }]).expect("moved");
    world.ask(using(&world.order("order-1"), 0)).expect("valid again");
    assert_eq!(refused(extend(&mut world, until + DAY)), "WRONG_STATE");
}
