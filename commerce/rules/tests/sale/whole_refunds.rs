//! Payments that can only be refunded as a whole, or only until a deadline.

use commerce_rules::CommandKind as Asked;
use commerce_rules::payment::RefundObstacle::{DeadlinePassed, WholeOnly};
use commerce_rules::payment::RefundOutcome::{Done, Refused};
use commerce_rules::payment::{
    self, Outcome, Payment, RefundState, ResolveRefund, RetryRefund, SettlePayment, SettleRefund,
};
use commerce_rules::sale::{self, CancelOrder, Item, OrderState, PlaceOrder};
use commerce_rules::triggers::Purpose;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_7};

use crate::adjustments::refund;
use crate::paid::{pay, product};
use crate::refunds::{bought, cancel, provider, some, ticket};
use crate::world::*;

const PAYMENT: &str = "spring=order-1";

/// Returns a world with an order of two units for 1,000 won each, whose capture reported these limits.
fn paid_at(level: u32, whole_refund_only: bool, refundable_until: u64) -> World {
    let mut world = World::at_level(level);
    world.put(vec![Item { user_limit: 2, ..product(2) }]).expect("put");
    world.now = OPENS;
    world.place(PlaceOrder { units: 2, ..order("order-1", "kim") }).expect("placed");
    pay(&mut world, "order-1", "key", 2_000).expect("asked for");
    let (payment, outcome) = (PAYMENT.into(), Outcome::Captured.into());
    let settle = SettlePayment {
        payment,
        outcome,
        captured_won: 2_000,
        whole_refund_only,
        refundable_until,
        ..SettlePayment::default()
    };
    let work = world.due(Purpose::ConfirmPayment).remove(0);
    world.done(&work, Some(Asked::SettlePayment(settle)));
    world
}

fn payment(world: &World) -> Payment {
    payment::get(&world.store, SHOP, PAYMENT).expect("read").expect("there")
}

fn needs_review(world: &World) -> bool {
    let is_listed = !sale::orders_in_review(&world.store, SHOP, "", 1).expect("read").is_empty();
    assert_eq!(world.order("order-1").attention, is_listed);
    is_listed
}

fn report(part: u32, outcome: payment::RefundOutcome, error: &str) -> Asked {
    Asked::SettleRefund(SettleRefund { payment: PAYMENT.into(), part, outcome: outcome.into(), error: error.into() })
}

fn assert_is_refunded_at_once(world: &mut World, won: u64) {
    assert!(!needs_review(world));
    assert_eq!(provider(world, Done), (0, won, 0));
    assert_eq!((world.order("order-1").state(), world.money()), (OrderState::Refunded, [0, 0, 0, won as i64]));
    assert_eq!((payment(world).refunded_won(), world.due(Purpose::Refund).len()), (won, 0));
}

#[test]
fn the_whole_is_refunded_whether_the_part_fails_before_or_after_the_rest_is_owed() {
    for (is_reported, fails_first) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = paid_at(FEATURE_LEVEL, is_reported, 0);
        cancel(&mut world, some(1, 1)).expect("cancelled");
        if fails_first {
            provider(&mut world, Refused);
            assert!(needs_review(&world));
        }
        cancel(&mut world, some(1, 2)).expect("cancelled");
        if !fails_first {
            assert_eq!(provider(&mut world, Refused), (1, 1_000, 2_000));
        }
        for late in [Done, Refused] {
            assert!(world.command(report(1, late, "")).expect("known").replayed);
        }
        assert_is_refunded_at_once(&mut world, 2_000);
    }
}

#[test]
fn each_refund_is_listed_and_level_7_knows_only_the_newest() {
    for (level, unlisted) in [(FEATURE_LEVEL, 0), (LEVEL_0_7, 1)] {
        let mut world = paid_at(level, false, 0);
        let mut expected = Vec::new();
        for request in 1..=2 {
            world.now += 1_000;
            cancel(&mut world, some(1, request)).expect("cancelled");
            provider(&mut world, Done);
            expected.push(payment::CompletedRefund { at: payment(&world).refunded_at, won: 1_000 });
        }
        assert_eq!(payment(&world).completed_refunds(), expected[unlisted..]);
    }
}

#[test]
fn a_payment_lists_only_its_newest_refunds() {
    let mut world = paid_at(FEATURE_LEVEL, false, 0);
    for won in 1..=51 {
        refund(&mut world, won.into(), won).expect("granted");
        provider(&mut world, Done);
    }
    let listed = payment(&world).completed_refunds();
    assert_eq!(Vec::from_iter(listed.iter().map(|refund| refund.won)), Vec::from_iter(2..=51));
}

#[test]
fn waiving_the_fee_makes_the_refund_whole() {
    let mut world = bought(ticket(1_000, &[(0, 90)]), 1);
    cancel(&mut world, CancelOrder::default()).expect("cancelled");
    assert_eq!(provider(&mut world, Refused), (1, 900, 1_000));
    refund(&mut world, 99, 1).expect("granted");
    assert!(needs_review(&world) && world.due(Purpose::Refund).is_empty());
    refund(&mut world, 1, 2).expect("granted");
    assert_is_refunded_at_once(&mut world, 1_000);
}

#[test]
fn a_part_that_was_paid_by_other_means_is_not_refunded_again() {
    let mut world = paid_at(FEATURE_LEVEL, true, 0);
    cancel(&mut world, some(1, 1)).expect("cancelled");
    provider(&mut world, Refused);
    world.command(Asked::ResolveRefund(ResolveRefund { payment: PAYMENT.into(), ..Default::default() })).expect("paid");
    assert_eq!(payment(&world).refund_obstacle(1_000, Timestamp::from_millis(world.now)), Some(WholeOnly));
    cancel(&mut world, some(1, 2)).expect("cancelled");
    assert_eq!(provider(&mut world, Refused), (2, 1_000, 1_000));
    assert!(needs_review(&world) && world.due(Purpose::Refund).is_empty());
}

#[test]
fn a_rejected_full_refund_waits_for_an_operator() {
    let mut world = paid_at(FEATURE_LEVEL, true, 0);
    for request in [1, 2] {
        cancel(&mut world, some(1, request)).expect("cancelled");
    }
    assert_eq!([provider(&mut world, Refused).1, provider(&mut world, Refused).1], [1_000, 2_000]);
    assert!(needs_review(&world) && world.due(Purpose::Refund).is_empty());
    assert_eq!(payment(&world).total_owed_refund_won(), 2_000);
}

#[test]
fn parts_that_level_3_left_waiting_are_merged_by_a_retry() {
    let mut world = paid_at(LEVEL_0_3, true, CLOSES);
    assert_eq!((payment(&world).whole_refund_only, payment(&world).refundable_until), (false, 0));
    cancel(&mut world, some(1, 1)).expect("cancelled");
    provider(&mut world, Refused);
    cancel(&mut world, some(1, 2)).expect("cancelled");
    assert!(payment(&world).can_merge_into_full_refund() && world.due(Purpose::Refund).is_empty());
    world.level = FEATURE_LEVEL;
    world.command(Asked::RetryRefund(RetryRefund { payment: PAYMENT.into(), ..Default::default() })).expect("retried");
    assert_is_refunded_at_once(&mut world, 2_000);
}

#[test]
fn the_parts_of_a_wallet_are_never_merged() {
    let (id, refund) = (PAYMENT.into(), RefundState::Failed.into());
    let failed = Payment {
        id,
        refund,
        captured_won: 2,
        partial_refund_number: 1,
        partial_refund_won: 1,
        queued_refund_won: 1,
        ..Payment::default()
    };
    assert!(failed.can_merge_into_full_refund());
    assert!(!Payment { provider: payment::WALLET_PROVIDER.into(), ..failed }.can_merge_into_full_refund());
}

#[test]
fn obstacles_are_known_before_a_cancellation() {
    let obstacle = |world: &World, won, at| payment(world).refund_obstacle(won, Timestamp::from_millis(at));
    let mut world = paid_at(FEATURE_LEVEL, true, CLOSES);
    let found =
        [(0, CLOSES), (1_999, OPENS), (2_000, CLOSES - 1), (2_000, CLOSES)].map(|(won, at)| obstacle(&world, won, at));
    assert_eq!(found, [None, Some(WholeOnly), None, Some(DeadlinePassed)]);
    cancel(&mut world, some(1, 1)).expect("cancelled");
    assert_eq!([obstacle(&world, 900, OPENS), obstacle(&world, 1_000, OPENS)], [Some(WholeOnly), None]);

    // An executor of release 0.3.0 reports nothing with the capture.
    let mut world = paid_at(FEATURE_LEVEL, false, 0);
    cancel(&mut world, some(1, 1)).expect("cancelled");
    assert_eq!(obstacle(&world, 900, OPENS), None);
    world.command(report(1, Refused, "NOT_ALLOWED_PARTIAL_REFUND: no")).expect("rejected");
    assert_eq!(obstacle(&world, 900, OPENS), Some(WholeOnly));
    cancel(&mut world, some(1, 2)).expect("cancelled");
    assert!(payment(&world).rejects_partial_refunds() && payment(&world).error.is_empty());
}
