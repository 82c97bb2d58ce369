//! Refunds at a provider that honours idempotency keys and ignores the deprecated `refundableAmount`.

use commerce_handlers::{RefundPart, RefundPayment};
use executor_runtime::{Delivery, Handler, Outcome};
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::toss::{NAME, NewPayment};
use jiff::SignedDuration;
use proto::payment::v1::refund_outcome::Kind;
use proto::payment::v1::{RefundOutcome, RefundWork};

use crate::payments::{WON, refunded};
use crate::world::*;

fn payment(order: &str) -> NewPayment {
    NewPayment { ignores_refundable_amount: true, ..NewPayment::new(order, WON) }
}

fn part(whole: &RefundWork, part: u32, amount_won: u64, balance_won: u64) -> RefundWork {
    RefundWork { part, amount_won, balance_won, idempotency_key: format!("refund-{part}"), ..whole.clone() }
}

async fn attempt(world: &World, work: &RefundWork, attempt: u32) -> Outcome {
    RefundPart::new(world.services.payments.clone()).handle(delivery("payment.refund-part", work, attempt)).await
}

/// The provider rejects a refund within a second of the previous one. This moves its clock by `hours`.
fn move_clock(world: &World, hours: i64) {
    world.fakes.toss().clock().advance(SignedDuration::from_hours(hours));
}

async fn fail_next_cancel(world: &World, status: u16, code: &str) {
    world.switch(Switch::new(NAME, Mode::Fail(Failure::new(status, code))).call("cancel").reach(Reach::Next(1))).await;
}

#[tokio::test]
async fn a_partial_refund_keeps_its_key_while_it_is_in_flight() {
    let world = World::open().await;
    let work = part(&world.captured_as(payment("order-1")).await, 1, 2_000, WON);
    world.fakes.toss().stall_next();
    retry(attempt(&world, &work, 1).await);
    // These errors come from a gateway, and prove nothing about the first request.
    for (number, (status, code)) in (2..).zip([(429, "TOO_MANY_REQUESTS"), (401, "UNAUTHORIZED_KEY"), (502, "")]) {
        fail_next_cancel(&world, status, code).await;
        retry(attempt(&world, &work, number).await);
    }
    for number in [5, 80] {
        assert!(retry(attempt(&world, &work, number).await).1.contains("IDEMPOTENT_REQUEST_PROCESSING"));
    }
    assert_eq!(world.ledger().3, 0);
    world.fakes.toss().finish_stalled();
    assert_eq!(refunded(&attempt(&world, &work, 80).await), Kind::Done);
    assert_eq!(world.ledger(), (1, WON, 1, 2_000));
}

#[tokio::test]
async fn a_stored_rejection_leads_to_a_new_key_that_then_stays() {
    let world = World::open().await;
    let whole = world.captured_as(payment("order-1")).await;
    assert_eq!(refunded(&attempt(&world, &part(&whole, 1, 2_000, WON), 1).await), Kind::Done);
    let work = part(&whole, 2, 2_000, 8_000);
    move_clock(&world, -1);
    for number in [1, 2] {
        assert!(retry(attempt(&world, &work, number).await).1.contains("FORBIDDEN_CONSECUTIVE_REQUEST"));
    }
    move_clock(&world, 2);
    world.fakes.toss().stall_next();
    retry(attempt(&world, &work, 3).await);
    assert!(retry(attempt(&world, &work, 4).await).1.contains("IDEMPOTENT_REQUEST_PROCESSING"));
    world.fakes.toss().finish_stalled();
    assert_eq!(refunded(&attempt(&world, &work, 5).await), Kind::Done);
    assert_eq!(world.ledger(), (1, WON, 2, 4_000));
}

#[tokio::test]
async fn an_internal_error_that_persists_goes_to_manual_review() {
    let world = World::open().await;
    let work = part(&world.captured_as(payment("order-1")).await, 1, 2_000, WON);
    fail_next_cancel(&world, 500, "FAILED_REFUND_PROCESS").await;
    retry(attempt(&world, &work, 12).await);
    fail_next_cancel(&world, 500, "FAILED_REFUND_PROCESS").await;
    let outcome: RefundOutcome = result(&attempt(&world, &work, 13).await);
    assert_eq!((outcome.kind(), world.ledger().3), (Kind::Refused, 0));
    assert!(outcome.error.starts_with("ask the provider") && outcome.error.contains("FAILED_REFUND_PROCESS"));
}

#[tokio::test]
async fn a_slow_full_refund_takes_effect_once() {
    let world = World::open().await;
    let work = world.captured_as(payment("order-1")).await;
    world.fakes.toss().stall_next();
    retry(world.refund(&work, 1).await);
    assert_eq!(refunded(&world.refund(&work, 2).await), Kind::Done);
    move_clock(&world, 1);
    world.fakes.toss().finish_stalled();
    assert_eq!(world.ledger(), (1, WON, 1, WON));
}

/// A requeue changes only the generation, and an interruption only the token.
#[tokio::test]
async fn a_full_refund_that_repeats_its_attempt_number_does_not_get_old_errors() {
    let world = World::open().await;
    let token = Some(proto::v1::FencingToken { epoch: 1, term: 1, counter: 2 });
    for (order, generation, token) in [("order-1", 8, None), ("order-2", 7, token)] {
        let work = world.captured_as(payment(order)).await;
        world.by_hand(&work.payment_key, 3_000).await;
        move_clock(&world, -1);
        assert!(retry(world.refund(&work, 1).await).1.contains("FORBIDDEN_CONSECUTIVE_REQUEST"));
        move_clock(&world, 2);
        let again =
            proto::v1::Delivery { generation, token, ..delivery("payment.refund", &work, 1).as_proto().clone() };
        let outcome = RefundPayment::new(world.services.payments.clone()).handle(Delivery::from_proto(again)).await;
        assert_eq!(refunded(&outcome), Kind::Done);
    }
    assert_eq!(world.ledger().3, 2 * WON);
}

#[tokio::test]
async fn refunds_carry_their_share_of_the_tax_free_amount() {
    let world = World::open().await;
    let refunded_tax_free = || world.fakes.toss().ledger(1).payments[0].refunded_tax_free_won;
    for (tax_free_amount, sums) in [(WON, [3_333, 6_666, WON]), (1_000, [333, 666, 1_000]), (0, [0, 0, 0])] {
        let new = NewPayment { tax_free_amount, ..payment(&format!("order-{tax_free_amount}")) };
        let whole = world.captured_as(new).await;
        let parts = [part(&whole, 1, 3_333, WON), part(&whole, 2, 3_333, 6_667), part(&whole, 3, 3_334, 3_334)];
        for (work, sum) in parts.iter().zip(sums) {
            move_clock(&world, 1);
            assert_eq!((refunded(&attempt(&world, work, 1).await), refunded_tax_free()), (Kind::Done, sum));
        }
    }
    let whole = world.captured_as(NewPayment { tax_free_amount: 4_000, ..payment("order-whole") }).await;
    assert_eq!((refunded(&world.refund(&whole, 1).await), refunded_tax_free()), (Kind::Done, 4_000));
}
