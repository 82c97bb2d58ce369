//! The handlers that capture, query and refund payments.

use std::time::{Duration, SystemTime};

use commerce_handlers::{ConfirmPayment, QueryPayment, RefundPart, RefundPayment};
use executor_runtime::{Delivery, Handler, Outcome};
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::toss::{NAME, NewPayment};
use jiff::{SignedDuration, Timestamp};
use proto::payment::v1::payment_outcome::Kind;
use proto::payment::v1::{PayWork, PaymentOutcome, RefundOutcome, RefundWork, refund_outcome};
use providers::payment::{Cancel, CancelOutcome, PaymentProvider};
use providers::toss::{self, Toss};

use crate::waits::{Redeliveries, Wait, wait_of};
use crate::world::*;

pub const WON: u64 = 10_000;

impl World {
    fn order(&self, new: NewPayment) -> PayWork {
        let order_id = new.order_id.clone();
        let payment_key = self.fakes.toss().pay_as(new).expect("a payment");
        PayWork {
            payment: "gift-1".into(),
            provider: "toss".into(),
            payment_key,
            amount_won: WON,
            idempotency_key: format!("default/{order_id}/1/confirm"),
            order_id,
        }
    }

    async fn confirm(&self, work: &PayWork, attempt: u32) -> Outcome {
        ConfirmPayment::new(self.services.payments.clone()).handle(delivery("payment.confirm", work, attempt)).await
    }

    async fn query(&self, work: &PayWork, attempt: u32) -> Outcome {
        QueryPayment::new(self.services.payments.clone()).handle(delivery("payment.query", work, attempt)).await
    }

    pub async fn refund(&self, work: &RefundWork, attempt: u32) -> Outcome {
        RefundPayment::new(self.services.payments.clone()).handle(delivery("payment.refund", work, attempt)).await
    }

    /// Captures a payment, and returns the payload of its refund.
    async fn captured(&self, order: &str) -> RefundWork {
        self.captured_as(NewPayment::new(order, WON)).await
    }

    pub async fn captured_as(&self, new: NewPayment) -> RefundWork {
        let order = new.order_id.clone();
        let work = self.order(new);
        assert_eq!(kind(&self.confirm(&work, 1).await), Kind::Captured);
        RefundWork {
            payment: work.payment,
            provider: work.provider,
            payment_key: work.payment_key,
            amount_won: WON,
            reason: "the gift was cancelled".into(),
            idempotency_key: format!("default/{order}/1/refund"),
            ..Default::default()
        }
    }

    /// Makes a manual refund, as in the provider's console.
    pub async fn by_hand(&self, payment_key: &str, amount_won: u64) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), fakes::toss::SECRET_KEY).expect("written");
        let mut config = toss::Config::new(file.path());
        config.endpoint.base_url = self.fakes.url_of(NAME);
        let request = Cancel {
            payment_key: payment_key.into(),
            reason: "by hand".into(),
            amount_won,
            balance_won: None,
            idempotency_key: format!("by-hand-{amount_won}"),
        };
        let toss = Toss::new(&config).expect("settings");
        assert!(matches!(toss.cancel(request).await, CancelOutcome::Done { .. }));
        // The provider rejects another refund within a second.
        self.fakes.toss().clock().advance(SignedDuration::from_secs(1));
    }

    /// Returns the number of captures, their total, the number of refunds, and their total.
    pub fn ledger(&self) -> (u64, u64, u64, u64) {
        let ledger = self.fakes.toss().ledger(0);
        (ledger.captures, ledger.captured_won, ledger.refunds, ledger.refunded_won)
    }
}

fn kind(outcome: &Outcome) -> Kind {
    let outcome: PaymentOutcome = result(outcome);
    assert_eq!(outcome.payment, "gift-1");
    outcome.kind()
}

pub fn refunded(outcome: &Outcome) -> refund_outcome::Kind {
    result::<RefundOutcome>(outcome).kind()
}

#[tokio::test]
async fn a_capture_is_reported_with_its_amount() {
    let world = World::open().await;
    let work = world.order(NewPayment::new("order-1", WON));
    for attempt in [1, 2] {
        let outcome: PaymentOutcome = result(&world.confirm(&work, attempt).await);
        assert_eq!((outcome.kind(), outcome.captured_won, outcome.method.as_str()), (Kind::Captured, WON, "카드"));
    }
    let less = world.order(NewPayment { captures: Some(WON - 1), ..NewPayment::new("order-2", WON) });
    let outcome: PaymentOutcome = result(&world.confirm(&less, 1).await);
    assert_eq!((outcome.kind(), outcome.captured_won), (Kind::Captured, WON - 1));
    assert_eq!(world.ledger(), (2, 2 * WON - 1, 0, 0));
}

#[tokio::test]
async fn a_rejection_is_final_and_has_its_reason() {
    let world = World::open().await;
    let new = NewPayment { decline: Some("REJECT_CARD_PAYMENT".into()), ..NewPayment::new("order-1", WON) };
    let outcome: PaymentOutcome = result(&world.confirm(&world.order(new), 1).await);
    assert_eq!(outcome.kind(), Kind::Declined);
    assert!(outcome.error.starts_with("REJECT_CARD_PAYMENT: "), "{}", outcome.error);
    let elsewhere = PayWork { provider: "boss".into(), ..world.order(NewPayment::new("order-2", WON)) };
    let error = failure(world.confirm(&elsewhere, 1).await);
    assert_eq!(error, r#"provider: one of ["toss"] expected, not "boss""#);
}

/// Fails if a redelivery reports `NOT_REACHED`: a payment that a crashed executor captured would be lost.
#[tokio::test]
async fn only_a_first_delivery_reports_not_reached() {
    let world = World::open().await;
    let work = world.order(NewPayment::new("order-1", WON));
    world.switch(Switch::new(NAME, Mode::Refuse)).await;
    assert_eq!(kind(&world.confirm(&work, 1).await), Kind::NotReached);
    assert_eq!(kind(&world.confirm(&work, 2).await), Kind::Unknown);
    // A new leader, a throttle and an interrupted handler all repeat the attempt number.
    let again = ConfirmPayment::new(world.services.payments.clone());
    let outcome = again.handle(delivery_by("payment.confirm", &work, 1, false)).await;
    assert_eq!(kind(&outcome), Kind::Unknown);
    world.fakes.switches().reset(NAME).await.expect("a switch");
    assert_eq!(kind(&world.confirm(&work, 3).await), Kind::Captured);
}

fn failing(status: u16, code: &str, retry_after: Option<u64>) -> Switch {
    Switch::new(NAME, Mode::Fail(Failure { retry_after, ..Failure::new(status, code) }))
}

/// Fails if a throttle uses an attempt, or if it can hold an order's units for hours.
#[tokio::test]
async fn a_throttled_payment_uses_no_attempt_while_it_can_be_captured() {
    let world = World::open().await;
    let work = world.order(NewPayment::new("order-1", WON));
    let confirm = ConfirmPayment::new(world.services.payments.clone());
    let query = QueryPayment::new(world.services.payments.clone());
    let aged = |minutes: u64| {
        let fired = Some((SystemTime::now() - Duration::from_secs(60 * minutes)).into());
        Delivery::from_proto(proto::v1::Delivery { fired, ..delivery("payment", &work, 1).as_proto().clone() })
    };
    world.switch(failing(429, "TOO_MANY_REQUESTS", Some(7))).await;
    assert_eq!(wait_of(&confirm, aged(0)).await.0, Wait::Throttled(7));
    assert_eq!(wait_of(&query, aged(0)).await.0, Wait::Throttled(7));
    assert_eq!(wait_of(&confirm, aged(11)).await.0, Wait::AtLeast(7));
    assert_eq!(kind(&query.handle(aged(11)).await), Kind::Unknown);

    world.switch(failing(400, "MAINTAINED_METHOD", Some(7))).await;
    assert_eq!(wait_of(&confirm, aged(0)).await.0, Wait::AtLeast(7));
    assert_eq!(wait_of(&query, aged(0)).await.0, Wait::Throttled(7));
    world.switch(failing(400, "MAINTAINED_METHOD", Some(3_600))).await;
    assert_eq!(kind(&confirm.handle(aged(0)).await), Kind::Unknown);

    world.fakes.switches().reset(NAME).await.expect("a switch");
    assert_eq!(kind(&confirm.handle(aged(0)).await), Kind::Captured);
}

#[tokio::test]
async fn a_lost_response_is_unknown_and_then_found() {
    let world = World::open().await;
    let work = world.order(NewPayment::new("order-1", WON));
    world.switch(Switch::new(NAME, Mode::ResetAfterAccept).reach(Reach::Next(1))).await;
    assert_eq!(kind(&world.confirm(&work, 1).await), Kind::Unknown);
    let found: PaymentOutcome = result(&world.query(&work, 1).await);
    assert_eq!((found.kind(), found.captured_won), (Kind::Captured, WON));
}

/// Fails if a query does not show that a confirmation had no effect, so that it is never repeated.
#[tokio::test]
async fn a_query_reports_a_payment_that_still_awaits_its_capture() {
    let world = World::open().await;
    for (order, status, awaits_capture) in [("order-1", "READY", false), ("order-2", "IN_PROGRESS", true)] {
        let work = world.order(NewPayment { status: Some(status.into()), ..NewPayment::new(order, WON) });
        world.switch(failing(500, "FAILED_INTERNAL_SYSTEM_PROCESSING", None).reach(Reach::Next(1))).await;
        assert_eq!(kind(&world.confirm(&work, 1).await), Kind::Unknown);
        let found: PaymentOutcome = result(&world.query(&work, 1).await);
        assert_eq!((found.kind(), found.awaits_capture), (Kind::Unknown, awaits_capture), "{status}");
    }
    assert_eq!(world.ledger(), (0, 0, 0, 0));
}

/// The executor crashes between the capture and its report. A payment is captured only once, whatever the key.
#[tokio::test]
async fn an_executor_that_dies_after_the_capture_leaves_one() {
    let world = World::open().await;
    let work = world.order(NewPayment::new("order-1", WON));
    let slow = Mode::Slow { ms: 600_000 };
    world.switch(Switch::new(NAME, slow).call("confirm").reach(Reach::Next(1))).await;
    let confirm = ConfirmPayment::new(world.services.payments.clone());
    let first = working(&confirm, delivery("payment.confirm", &work, 1));
    until("it is captured", || world.ledger().1 == WON).await;
    die(first).await;
    assert_eq!(kind(&world.confirm(&work, 2).await), Kind::Captured);
    assert_eq!(world.ledger(), (1, WON, 0, 0));
}

#[tokio::test]
async fn a_query_reports_the_state_of_a_payment() {
    let world = World::open().await;
    let open = world.order(NewPayment::new("order-1", WON));
    assert_eq!(kind(&world.query(&open, 1).await), Kind::Unknown);
    let late = world.order(NewPayment { expired: true, ..NewPayment::new("order-2", WON) });
    world.confirm(&late, 1).await;
    assert_eq!(kind(&world.query(&late, 1).await), Kind::Declined);

    // An unknown payment key is declined at the fourth query. The others use no attempt.
    let forged = PayWork { payment_key: "pk_forged".into(), ..open.clone() };
    let query = QueryPayment::new(world.services.payments.clone());
    let mut deliveries = Redeliveries::starting_with(&delivery("payment.query", &forged, 4));
    // Earlier attempts and throttles do not count as queries.
    deliveries.0.snoozes = Some(5);
    for _ in 1..4 {
        assert_eq!(deliveries.run(&query).await, Ok(Wait::Throttled(60)));
    }
    assert_eq!(kind(&deliveries.run(&query).await.expect_err("a report")), Kind::Declined);

    // The payment of another order never counts as ours, even if it is captured.
    world.confirm(&open, 1).await;
    let theirs = PayWork { order_id: "order-9".into(), ..open.clone() };
    assert_eq!(kind(&world.query(&theirs, 1).await), Kind::Unknown);

    world.switch(Switch::new(NAME, Mode::Refuse)).await;
    assert_eq!(kind(&world.query(&open, 1).await), Kind::Unknown);
}

/// Fails if the report omits that a payment by phone bill cannot be refunded in the next month.
#[tokio::test]
async fn a_capture_reports_its_refund_deadline() {
    let world = World::open().await;
    // 2027-01-15 17:00 in Korea.
    world.fakes.toss().clock().set(Timestamp::constant(1_800_000_000, 0));
    let day_ms = 24 * 3_600_000;
    for (order, method, until) in [
        ("order-1", "카드", 0),
        ("order-2", "휴대폰", 1_800_000_000_000 - 17 * 3_600_000 + 17 * day_ms),
        ("order-3", "계좌이체", 1_800_000_000_000 + 180 * day_ms),
    ] {
        let work = world.order(NewPayment { method: Some(method.into()), ..NewPayment::new(order, WON) });
        for outcome in [world.confirm(&work, 1).await, world.query(&work, 1).await] {
            let outcome: PaymentOutcome = result(&outcome);
            // The provider's clock keeps running, so compare only minutes.
            assert_eq!(outcome.refundable_until_ms / 60_000, until / 60_000, "{method}");
        }
    }
}

/// Fails if a way of learning of a capture loses `isPartialCancelable`.
#[tokio::test]
async fn a_capture_reports_whether_only_the_whole_can_be_refunded() {
    let world = World::open().await;
    for (order, whole_refund_only) in [("order-1", false), ("order-2", true)] {
        let work = world.order(NewPayment { whole_refund_only, ..NewPayment::new(order, WON) });
        // The second confirmation is rejected, and finds the capture with a query.
        for outcome in [world.confirm(&work, 1).await, world.confirm(&work, 2).await, world.query(&work, 1).await] {
            let outcome: PaymentOutcome = result(&outcome);
            assert_eq!((outcome.kind(), outcome.whole_refund_only), (Kind::Captured, whole_refund_only));
        }
    }
}

/// Fails if a gift waits for a day for a deposit that may never come.
#[tokio::test]
async fn a_virtual_account_is_closed_and_the_payment_declined() {
    let world = World::open().await;
    let account = |order: &str| NewPayment { method: Some("가상계좌".into()), ..NewPayment::new(order, WON) };
    let work = world.order(account("order-1"));
    assert_eq!(kind(&world.confirm(&work, 1).await), Kind::Unknown);
    for attempt in [1, 2] {
        let outcome: PaymentOutcome = result(&world.query(&work, attempt).await);
        assert_eq!(outcome.kind(), Kind::Declined);
        assert!(!outcome.error.contains("선물"), "the payment may be an order's: {}", outcome.error);
    }
    assert!(!world.fakes.toss().deposit("order-1"), "nobody can pay into it any more");

    // A deposit that arrives before the account is closed counts.
    let paid = world.order(account("order-2"));
    world.confirm(&paid, 1).await;
    assert!(world.fakes.toss().deposit("order-2"));
    assert_eq!(kind(&world.query(&paid, 1).await), Kind::Captured);

    // If the account cannot be closed now, the payment is queried again.
    let busy = world.order(account("order-3"));
    world.confirm(&busy, 1).await;
    world.switch(Switch::new(NAME, Mode::Fail(Failure::new(500, "COMMON_ERROR"))).call("cancel")).await;
    assert_eq!(kind(&world.query(&busy, 1).await), Kind::Unknown);
}

/// Fails if manually refunded money still counts as captured.
#[tokio::test]
async fn a_query_sees_manual_refunds() {
    let world = World::open().await;
    let work = world.order(NewPayment::new("order-1", WON));
    world.confirm(&work, 1).await;
    world.by_hand(&work.payment_key, 3_000).await;
    let rest: PaymentOutcome = result(&world.query(&work, 1).await);
    assert_eq!((rest.kind(), rest.captured_won), (Kind::Captured, WON - 3_000));
    world.by_hand(&work.payment_key, WON - 3_000).await;
    assert_eq!(kind(&world.query(&work, 1).await), Kind::Declined);
}

#[tokio::test]
async fn a_repeated_refund_takes_effect_once() {
    let world = World::open().await;
    let work = world.captured("order-1").await;
    for attempt in [1, 1, 2, 3] {
        assert_eq!(refunded(&world.refund(&work, attempt).await), refund_outcome::Kind::Done);
    }
    assert_eq!(world.ledger(), (1, WON, 1, WON));

    let lost = world.captured("order-2").await;
    world.switch(Switch::new(NAME, Mode::ResetAfterAccept).call("cancel").reach(Reach::Next(1))).await;
    assert_eq!(refunded(&world.refund(&lost, 1).await), refund_outcome::Kind::Done);
    assert_eq!(world.ledger(), (2, 2 * WON, 2, 2 * WON));
}

#[tokio::test]
async fn an_executor_that_dies_after_the_refund_leaves_one() {
    let world = World::open().await;
    let work = world.captured("order-1").await;
    let slow = Mode::Slow { ms: 600_000 };
    world.switch(Switch::new(NAME, slow).call("cancel").reach(Reach::Next(1))).await;
    let refund = RefundPayment::new(world.services.payments.clone());
    let first = working(&refund, delivery("payment.refund", &work, 1));
    until("it is given back", || world.ledger().3 == WON).await;
    die(first).await;
    assert_eq!(refunded(&world.refund(&work, 2).await), refund_outcome::Kind::Done);
    assert_eq!(world.ledger(), (1, WON, 1, WON));
}

#[tokio::test]
async fn a_refund_waits_for_an_unavailable_provider() {
    let world = World::open().await;
    let work = world.captured("order-1").await;
    world.switch(Switch::new(NAME, Mode::Refuse)).await;
    for attempt in [1, 2] {
        retry(world.refund(&work, attempt).await);
    }
    world.fakes.switches().reset(NAME).await.expect("a switch");
    assert_eq!(refunded(&world.refund(&work, 3).await), refund_outcome::Kind::Done);
}

/// Fails if a delay replaces the trigger's backoff, which grows to an hour, or if a throttle uses an attempt. The 80
/// attempts would then last minutes instead of days.
#[tokio::test]
async fn a_provider_can_only_lengthen_the_backoff_of_a_refund() {
    let world = World::open().await;
    let whole = world.captured("order-1").await;
    let part = RefundWork { part: 1, amount_won: 2_000, balance_won: WON, ..whole.clone() };
    let of_whole = RefundPayment::new(world.services.payments.clone());
    let of_part = RefundPart::new(world.services.payments.clone());
    for (call, status, code, retry_after, expected) in [
        ("cancel", 500, "FAILED_INTERNAL_SYSTEM_PROCESSING", None, Wait::Backoff),
        ("cancel", 503, "COMMON_ERROR", Some(7), Wait::AtLeast(7)),
        ("cancel", 403, "MAINTAINED_METHOD", Some(7), Wait::AtLeast(7)),
        ("cancel", 429, "TOO_MANY_REQUESTS", Some(7), Wait::Throttled(7)),
        ("cancel", 429, "TOO_MANY_REQUESTS", None, Wait::Throttled(1)),
        ("query", 503, "COMMON_ERROR", Some(7), Wait::AtLeast(7)),
        ("query", 429, "TOO_MANY_REQUESTS", Some(7), Wait::Throttled(7)),
    ] {
        world.switch(failing(status, code, retry_after).call(call)).await;
        assert_eq!(wait_of(&of_whole, delivery("payment.refund", &whole, 1)).await.0, expected, "{call} {code}");
        assert_eq!(wait_of(&of_part, delivery("payment.refund-part", &part, 1)).await.0, expected, "{call} {code}");
    }
    world.fakes.switches().reset(NAME).await.expect("a switch");
    assert_eq!(refunded(&world.refund(&whole, 2).await), refund_outcome::Kind::Done);
}

/// Fails if the first attempt trusts the ledger instead of reading the balance.
#[tokio::test]
async fn a_refund_takes_manual_refunds_into_account() {
    let world = World::open().await;
    let work = world.captured("order-1").await;
    world.by_hand(&work.payment_key, 3_000).await;
    assert_eq!(refunded(&world.refund(&work, 1).await), refund_outcome::Kind::Done);
    assert_eq!(world.ledger(), (1, WON, 2, WON));

    // A balance above the ledger's needs manual review.
    let more = RefundWork { amount_won: WON - 1, ..world.captured("order-2").await };
    let outcome: RefundOutcome = result(&world.refund(&more, 1).await);
    assert_eq!(outcome.kind(), refund_outcome::Kind::Refused);
    assert_eq!(outcome.error, "10000 of 10000 won are left at the provider, 9999 in the ledger");
    assert_eq!(world.ledger().3, WON);
}

/// Fails if a partial refund is made twice after a lost response, or if a manual change of the balance is ignored.
#[tokio::test]
async fn a_partial_refund_is_made_once_and_checks_the_balance() {
    let world = World::open().await;
    let whole = world.captured("order-1").await;
    let refund = async |part: u32, balance_won: u64, attempt: u32| {
        world.fakes.toss().clock().advance(SignedDuration::from_secs(1));
        let work = RefundWork {
            part,
            balance_won,
            amount_won: 2_000,
            idempotency_key: format!("refund-{part}"),
            ..whole.clone()
        };
        RefundPart::new(world.services.payments.clone()).handle(delivery("payment.refund-part", &work, attempt)).await
    };
    world.switch(Switch::new(NAME, Mode::ResetAfterAccept).call("cancel").reach(Reach::Next(1))).await;
    for attempt in [1, 1, 2] {
        let outcome = result::<RefundOutcome>(&refund(1, 10_000, attempt).await);
        assert_eq!((outcome.kind(), outcome.part, world.ledger().3), (refund_outcome::Kind::Done, 1, 2_000));
    }
    let failing = |status, code| failing(status, code, None).call("cancel").reach(Reach::Next(1));
    world.switch(failing(500, "FAILED_INTERNAL_SYSTEM_PROCESSING")).await;
    retry(refund(2, 8_000, 1).await);
    assert_eq!(refunded(&refund(2, 8_000, 2).await), refund_outcome::Kind::Done);
    world.switch(failing(403, "EXCEED_MAX_REFUND_DUE")).await;
    assert_eq!(refunded(&refund(3, 6_000, 1).await), refund_outcome::Kind::Refused);
    world.by_hand(&whole.payment_key, 500).await;
    assert_eq!(refunded(&refund(3, 6_000, 2).await), refund_outcome::Kind::Refused);
    assert_eq!(world.ledger(), (1, WON, 3, 4_500));
}
