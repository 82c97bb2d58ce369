//! Tests the Toss Payments adapter over real sockets, against a fake that can be slow, faulty or down.

mod provider;

use std::time::Duration;

use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::toss::{NAME, NewPayment};

use crate::payment::{
    Cancel, CancelOutcome, Captured, Confirm, ConfirmOutcome, INVALID_ARGUMENT, PaymentProvider, PaymentRef,
    QueryOutcome,
};
use crate::toss;
use provider::{Shop, WON, key_file};

fn done(outcome: ConfirmOutcome) -> Captured {
    match outcome {
        ConfirmOutcome::Done(captured) => captured,
        other => panic!("not captured: {other:?}"),
    }
}

fn declined(outcome: ConfirmOutcome) -> String {
    match outcome {
        ConfirmOutcome::Declined { code, .. } => code,
        other => panic!("not declined: {other:?}"),
    }
}

fn unknown(outcome: ConfirmOutcome) -> String {
    match outcome {
        ConfirmOutcome::Unknown { error } => error,
        other => panic!("not unknown: {other:?}"),
    }
}

fn open(outcome: QueryOutcome) -> String {
    match outcome {
        QueryOutcome::Open { status } => status,
        other => panic!("not open: {other:?}"),
    }
}

#[tokio::test]
async fn a_payment_is_captured_found_and_captured_once() {
    let (shop, confirm) = Shop::with_order().await;
    assert_eq!(open(shop.query(&confirm).await), "IN_PROGRESS");
    let captured = done(shop.confirm(&confirm).await);
    assert_eq!((captured.amount_won, captured.method.as_str()), (WON, "카드"));
    // A retry returns the same capture, with the same key or with a new one.
    assert_eq!(done(shop.confirm(&confirm).await), captured);
    let again = Confirm { idempotency_key: "order-1/2".into(), ..confirm.clone() };
    assert_eq!(done(shop.confirm(&again).await), captured);
    assert_eq!(shop.query(&confirm).await, QueryOutcome::Done(captured.clone()));
    let by_order = shop.toss.query(PaymentRef::Order("order-1".into())).await;
    assert_eq!(by_order, QueryOutcome::Done(captured));
    assert_eq!(shop.toss.query(PaymentRef::Order("order-2".into())).await, QueryOutcome::NotFound);
    assert_eq!(shop.captured(), (1, WON));
}

#[tokio::test]
async fn a_declined_payment_has_its_code() {
    let shop = Shop::open().await;
    let new = NewPayment { decline: Some("REJECT_CARD_PAYMENT".into()), ..NewPayment::new("order-1", WON) };
    let confirm = shop.order_of(new);
    assert_eq!(declined(shop.confirm(&confirm).await), "REJECT_CARD_PAYMENT");
    assert_eq!(shop.query(&confirm).await, QueryOutcome::Ended { status: "ABORTED".into() });
    // A retry with a new key is declined, not unknown.
    let again = Confirm { idempotency_key: "order-1/2".into(), ..confirm };
    assert_eq!(declined(shop.confirm(&again).await), "ABORTED");

    let late = shop.order_of(NewPayment { expired: true, ..NewPayment::new("order-2", WON) });
    assert_eq!(declined(shop.confirm(&late).await), "EXPIRED");
    assert_eq!(shop.query(&late).await, QueryOutcome::Ended { status: "EXPIRED".into() });

    let more = shop.order("order-3");
    let more = Confirm { amount_won: WON + 1, ..more };
    assert_eq!(declined(shop.confirm(&more).await), "INVALID_REQUEST");
    assert_eq!(shop.captured(), (0, 0));
}

#[tokio::test]
async fn another_amount_is_never_done() {
    let shop = Shop::open().await;
    let confirm = shop.order_of(NewPayment { captures: Some(WON - 1), ..NewPayment::new("order-1", WON) });
    for key in ["order-1/1", "order-1/2"] {
        let confirm = Confirm { idempotency_key: key.into(), ..confirm.clone() };
        let ConfirmOutcome::Mismatch(mismatch) = shop.confirm(&confirm).await else { panic!("a mismatch") };
        assert!(mismatch.is_ours());
        assert_eq!((mismatch.captured.amount_won, mismatch.asked_amount_won), (WON - 1, WON));
    }
}

/// Fails if an already processed payment is accepted without checking its order.
#[tokio::test]
async fn the_payment_of_another_order_pays_for_nothing() {
    let shop = Shop::open().await;
    let theirs = shop.order("order-1");
    done(shop.confirm(&theirs).await);
    let ours = Confirm { order_id: "order-2".into(), idempotency_key: "order-2/1".into(), ..theirs };
    assert_eq!(declined(shop.confirm(&ours).await), "ALREADY_PROCESSED_PAYMENT");
    // A key that was used for another payment gets the response about that payment.
    let mine = Confirm { idempotency_key: "order-1/1".into(), ..shop.order("order-3") };
    assert!(unknown(shop.confirm(&mine).await).contains("another payment"));
    assert_eq!(shop.captured(), (1, WON));
}

#[tokio::test]
async fn a_forbidden_request_blames_the_account_only_after_a_query() {
    let shop = Shop::open().await;
    let account_error = |outcome| match outcome {
        ConfirmOutcome::Later { error, .. } => shop.toss.account_error_code(&error.message).map(str::to_owned),
        other => panic!("not retried: {other:?}"),
    };
    let forbid = async |call: &str| {
        let forbidden = Mode::Fail(Failure::new(403, "FORBIDDEN_REQUEST"));
        shop.switch(Switch::new(NAME, forbidden).call(call).reach(Reach::Next(1))).await;
    };
    let blamed = Some("FORBIDDEN_REQUEST".to_owned());
    let ours = shop.order("order-1");
    let with_key = |key: &str| Confirm { payment_key: key.into(), idempotency_key: key.into(), ..ours.clone() };

    // The buyer passes the key of another order. If the query fails, the cause stays open.
    let theirs = with_key(&shop.order("order-2").payment_key);
    assert_eq!(declined(shop.confirm(&theirs).await), "FORBIDDEN_REQUEST");
    let outage = Mode::Fail(Failure::new(500, "COMMON_ERROR"));
    shop.switch(Switch::new(NAME, outage).call("query").reach(Reach::Next(1))).await;
    assert_eq!(account_error(shop.confirm(&theirs).await), None);

    // The payment is the right one, or the account has none and has captured nothing.
    for confirm in [ours.clone(), with_key("unknown-1")] {
        forbid("confirm").await;
        assert_eq!(account_error(shop.confirm(&confirm).await), blamed);
    }
    done(shop.confirm(&Confirm { idempotency_key: "order-1/2".into(), ..ours.clone() }).await);
    forbid("confirm").await;
    assert_eq!(declined(shop.confirm(&with_key("unknown-2")).await), "FORBIDDEN_REQUEST");

    forbid("cancel").await;
    let refund = Cancel {
        payment_key: ours.payment_key.clone(),
        reason: "cancelled".into(),
        amount_won: WON,
        balance_won: Some(WON),
        idempotency_key: "order-1/refund".into(),
    };
    let CancelOutcome::Later { error, .. } = shop.toss.cancel(refund).await else { panic!("not retried") };
    assert_eq!(shop.toss.account_error_code(&error.message), blamed.as_deref());
}

/// Fails if the payment stays unknown, because its query would then close the other order's virtual account.
#[tokio::test]
async fn the_virtual_account_of_another_order_is_declined() {
    let shop = Shop::open().await;
    let theirs = shop.order_of(NewPayment { method: Some("가상계좌".into()), ..NewPayment::new("order-1", WON) });
    unknown(shop.confirm(&theirs).await);
    let ours = Confirm { order_id: "order-2".into(), idempotency_key: "order-2/1".into(), ..theirs };
    assert_eq!(declined(shop.confirm(&ours).await), "ALREADY_PROCESSED_PAYMENT");
}

#[tokio::test]
async fn a_slow_capture_is_unknown_and_then_found() {
    let (shop, confirm) = Shop::with_order().await;
    shop.switch(Switch::new(NAME, Mode::Slow { ms: 600_000 }).call("confirm").reach(Reach::Next(1))).await;
    assert_eq!(unknown(shop.confirm(&confirm).await), "no response within 2s");
    shop.until_captured(WON).await;
    // The first request is still in flight, so its key has no stored response.
    assert!(unknown(shop.confirm(&confirm).await).contains("IDEMPOTENT_REQUEST_PROCESSING"));
    let QueryOutcome::Done(captured) = shop.query(&confirm).await else { panic!("captured") };
    assert_eq!(done(captured.judge(&confirm)).amount_won, WON);
}

#[tokio::test]
async fn a_capture_without_a_response_is_unknown_and_then_open() {
    let (shop, confirm) = Shop::with_order().await;
    shop.switch(Switch::new(NAME, Mode::Timeout).reach(Reach::Next(1))).await;
    assert_eq!(unknown(shop.confirm(&confirm).await), "no response within 2s");
    assert_eq!(open(shop.query(&confirm).await), "IN_PROGRESS");
    done(shop.confirm(&Confirm { idempotency_key: "order-1/2".into(), ..confirm }).await);
    assert_eq!(shop.captured(), (1, WON));
}

/// Fails if an error after the request was sent is classified as "not reached".
#[tokio::test]
async fn a_reset_is_unknown_and_then_found() {
    let (shop, confirm) = Shop::with_order().await;
    shop.switch(Switch::new(NAME, Mode::ResetAfterAccept).reach(Reach::Next(1))).await;
    unknown(shop.confirm(&confirm).await);
    assert!(matches!(shop.query(&confirm).await, QueryOutcome::Done(_)));
    assert_eq!(done(shop.confirm(&confirm).await).amount_won, WON);

    shop.switch(Switch::new(NAME, Mode::ResetAfterAccept).reach(Reach::Next(1))).await;
    let cancel = shop.refund(&confirm, WON, "refund/1");
    assert!(matches!(shop.cancel(&cancel).await, CancelOutcome::Unknown { .. }));
    let QueryOutcome::Cancelled { refunded_won, remaining_won, .. } = shop.query(&confirm).await else {
        panic!("given back")
    };
    assert_eq!((refunded_won, remaining_won), (WON, 0));
    assert!(matches!(shop.cancel(&cancel).await, CancelOutcome::Done { refunded_won: WON, .. }));
    assert_eq!((shop.captured(), shop.refunded()), ((1, WON), (1, WON)));
}

#[tokio::test]
async fn a_closed_port_was_certainly_not_reached() {
    let (shop, confirm) = Shop::with_order().await;
    shop.switch(Switch::new(NAME, Mode::Refuse)).await;
    assert!(matches!(shop.confirm(&confirm).await, ConfirmOutcome::NotReached { .. }));
    assert!(matches!(shop.query(&confirm).await, QueryOutcome::Unknown { .. }));
    let cancel = shop.refund(&confirm, WON, "refund/1");
    assert!(matches!(shop.cancel(&cancel).await, CancelOutcome::Later { after: None, .. }));
    shop.switch(Switch::new(NAME, Mode::Ok)).await;
    done(shop.confirm(&confirm).await);
}

#[tokio::test]
async fn server_errors_are_unknown_and_a_throttle_has_its_delay() {
    let (shop, confirm) = Shop::with_order().await;
    let fail = |failure| Switch::new(NAME, Mode::Fail(failure)).reach(Reach::Next(1));
    shop.switch(fail(Failure::new(400, "PROVIDER_ERROR"))).await;
    assert!(unknown(shop.confirm(&confirm).await).starts_with("HTTP 400 PROVIDER_ERROR"));
    shop.switch(fail(Failure::new(503, "BRAND_NEW"))).await;
    unknown(shop.confirm(&confirm).await);
    shop.switch(fail(Failure::new(400, "BRAND_NEW"))).await;
    assert!(unknown(shop.confirm(&confirm).await).contains("BRAND_NEW"));
    shop.switch(fail(Failure::new(429, "TOO_MANY_REQUESTS").retry_after(7))).await;
    let ConfirmOutcome::Later { after, .. } = shop.confirm(&confirm).await else { panic!("later") };
    assert_eq!(after, Some(Duration::from_secs(7)));
    shop.switch(fail(Failure::new(403, "FORBIDDEN_CONSECUTIVE_REQUEST"))).await;
    assert!(matches!(shop.confirm(&confirm).await, ConfirmOutcome::Later { after: None, .. }));
    done(shop.confirm(&confirm).await);
    shop.switch(fail(Failure::new(429, "TOO_MANY_REQUESTS").retry_after(7))).await;
    let cancel = shop.refund(&confirm, WON, "refund/1");
    assert!(matches!(shop.cancel(&cancel).await, CancelOutcome::Later { after: Some(_), .. }));
}

#[tokio::test]
async fn a_payment_is_refunded_once() {
    let (shop, confirm) = Shop::with_order().await;
    let early = shop.refund(&confirm, WON, "refund/0");
    assert!(
        matches!(shop.cancel(&early).await, CancelOutcome::Refused { code, .. } if code == "NOT_CANCELABLE_PAYMENT")
    );
    done(shop.confirm(&confirm).await);
    let cancel = shop.refund(&confirm, WON, "refund/1");
    let first = shop.cancel(&cancel).await;
    assert!(matches!(first, CancelOutcome::Done { refunded_won: WON, .. }), "{first:?}");
    assert_eq!(shop.cancel(&cancel).await, first);
    assert_eq!(shop.cancel(&shop.refund(&confirm, WON, "refund/2")).await, CancelOutcome::AlreadyDone);
    // Another confirmation does not capture a refunded payment again.
    let again = Confirm { idempotency_key: "order-1/2".into(), ..confirm };
    assert_eq!(declined(shop.confirm(&again).await), "ALREADY_PROCESSED_PAYMENT");
    assert_eq!(shop.refunded(), (1, WON));
}

#[tokio::test]
async fn parts_are_refunded_until_nothing_is_left() {
    let (shop, confirm) = Shop::with_order().await;
    done(shop.confirm(&confirm).await);
    let part = |won, key| shop.refund(&confirm, won, key);
    assert!(matches!(shop.cancel(&part(4_000, "refund/1")).await, CancelOutcome::Done { refunded_won: 4_000, .. }));
    let QueryOutcome::Cancelled { refunded_won, remaining_won, .. } = shop.query(&confirm).await else {
        panic!("a part")
    };
    assert_eq!((refunded_won, remaining_won), (4_000, 6_000));
    // An amount above the balance is rejected. A repeated part with a new key is detected by its expected balance.
    shop.a_second_passes();
    let more = shop.cancel(&part(6_001, "refund/2")).await;
    assert!(matches!(more, CancelOutcome::Refused { code, .. } if code == "NOT_CANCELABLE_AMOUNT"));
    let twice = Cancel { balance_won: Some(WON), ..part(4_000, "refund/3") };
    assert!(matches!(shop.cancel(&twice).await, CancelOutcome::Unknown { .. }));
    assert_eq!(shop.refunded(), (1, 4_000));
    let rest = Cancel { balance_won: Some(6_000), ..part(6_000, "refund/4") };
    assert!(matches!(shop.cancel(&rest).await, CancelOutcome::Done { refunded_won: 6_000, .. }));
    shop.a_second_passes();
    assert_eq!(shop.cancel(&part(1, "refund/5")).await, CancelOutcome::AlreadyDone);
    let QueryOutcome::Cancelled { remaining_won: 0, .. } = shop.query(&confirm).await else { panic!("all of it") };
    assert_eq!(shop.refunded(), (2, WON));
}

/// Fails if a refund in progress, or an unknown code, is reported as `Refused`: an operator would refund a second time.
#[tokio::test]
async fn a_refund_is_refused_only_when_the_money_is_still_there() {
    let (shop, confirm) = Shop::with_order().await;
    done(shop.confirm(&confirm).await);
    let cancel = |key: &str| shop.refund(&confirm, WON, key);
    for (status, code) in [(400, "ALREADY_REFUNDING_PAYMENT"), (400, "BRAND_NEW"), (404, "NOT_FOUND_PAYMENT")] {
        shop.switch(Switch::new(NAME, Mode::Fail(Failure::new(status, code))).reach(Reach::Next(1))).await;
        let outcome = shop.cancel(&cancel(code)).await;
        assert!(matches!(&outcome, CancelOutcome::Unknown { error } if error.contains(code)), "{outcome:?}");
    }
    for code in ["MAINTAINED_METHOD", "EXCEED_MAX_REFUND_AMOUNT", "EXCEED_CANCEL_LIMIT"] {
        shop.switch(Switch::new(NAME, Mode::Fail(Failure::new(403, code))).reach(Reach::Next(1))).await;
        let outcome = shop.cancel(&cancel(code)).await;
        assert!(matches!(outcome, CancelOutcome::Later { .. }), "{code}: {outcome:?}");
    }
    let refuse = || Switch::new(NAME, Mode::Fail(Failure::new(403, "NOT_CANCELABLE_PAYMENT"))).reach(Reach::Next(1));
    shop.switch(refuse()).await;
    let outcome = shop.cancel(&cancel("refused")).await;
    assert!(matches!(&outcome, CancelOutcome::Refused { code, .. } if code == "NOT_CANCELABLE_PAYMENT"), "{outcome:?}");
    assert!(matches!(shop.cancel(&cancel("refund")).await, CancelOutcome::Done { .. }));
    // The same code, for a payment that is already refunded.
    shop.switch(refuse()).await;
    assert_eq!(shop.cancel(&cancel("again")).await, CancelOutcome::AlreadyDone);
    assert_eq!(shop.refunded(), (1, WON));
}

/// Fails if the rejection of a retry hides an earlier capture: the customer would pay for a gift that is never
/// reserved.
#[tokio::test]
async fn a_payment_is_declined_only_when_a_query_confirms_it() {
    let shop = Shop::open().await;
    let codes = [
        (400, "DUPLICATED_REQUEST"),
        (404, "NOT_FOUND_PAYMENT_SESSION"),
        (404, "NOT_FOUND_PAYMENT"),
        (400, "INVALID_REQUEST"),
        (400, "BRAND_NEW"),
    ];
    for (number, (status, code)) in codes.into_iter().enumerate() {
        let confirm = shop.order(&format!("order-{number}"));
        done(shop.confirm(&confirm).await);
        shop.switch(Switch::new(NAME, Mode::Fail(Failure::new(status, code))).reach(Reach::Next(1))).await;
        let again = Confirm { idempotency_key: format!("order-{number}/2"), ..confirm };
        assert_eq!(done(shop.confirm(&again).await).amount_won, WON, "{code}");
    }
}

/// Fails if a full refund has an amount. Some payment methods treat that as a partial refund, which they do not
/// support.
#[tokio::test]
async fn a_whole_refund_names_no_amount() {
    let shop = Shop::open().await;
    let confirm = shop.order_of(NewPayment { whole_refund_only: true, ..NewPayment::new("order-1", WON) });
    done(shop.confirm(&confirm).await);
    let whole = Cancel { balance_won: Some(WON), ..shop.refund(&confirm, WON, "refund/1") };
    let outcome = shop.cancel(&whole).await;
    assert!(matches!(outcome, CancelOutcome::Done { refunded_won: WON, .. }), "{outcome:?}");
}

#[tokio::test]
async fn a_wrong_secret_key_is_retried_and_never_shown() {
    let (shop, confirm) = Shop::with_order().await;
    let (_file, config) = shop.config("test_sk_of_somebody_else");
    let stranger = toss::Toss::new(&config).expect("settings are right");
    let outcome = stranger.confirm(confirm.clone()).await;
    assert!(!format!("{outcome:?} {stranger:?} {config:?}").contains("somebody_else"));
    // A mistyped secret key must not decline a customer's payment.
    assert!(
        matches!(&outcome, ConfirmOutcome::Later { error, .. } if error.message.contains("UNAUTHORIZED_KEY")),
        "{outcome:?}"
    );
    done(shop.confirm(&confirm).await);
    // Nor must it fail a refund permanently.
    let outcome = stranger.cancel(shop.refund(&confirm, WON, "refund/1")).await;
    assert!(matches!(outcome, CancelOutcome::Later { .. }), "{outcome:?}");
}

#[tokio::test]
async fn an_invalid_request_is_not_sent() {
    let shop = Shop::open().await;
    let confirm = Confirm { payment_key: "../orders".into(), ..shop.order("order-1") };
    assert_eq!(declined(shop.confirm(&confirm).await), INVALID_ARGUMENT);
    let outcome = shop.query(&confirm).await;
    assert!(matches!(outcome, QueryOutcome::Unknown { error } if error.message.starts_with("payment_key")));
    let cancel = shop.refund(&confirm, WON, "refund/1");
    assert!(matches!(shop.cancel(&cancel).await, CancelOutcome::Refused { code, .. } if code == INVALID_ARGUMENT));
    assert_eq!(shop.fakes.switches().list()[0].seen, 0);
}

#[tokio::test]
async fn nonsense_is_unknown() {
    let payment = r#"{"paymentKey":"key-1","orderId":"order-1","status":"DONE","currency":"KRW","totalAmount":10000"#;
    let answers = [
        "HTTP/1.1 200 OK\r\ncontent-length: 15\r\n\r\n<html>hi</html>".to_owned(),
        "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n".to_owned(),
        "HTTP/1.1 204 No Content\r\n\r\n".to_owned(),
        "HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1:1/\r\ncontent-length: 0\r\n\r\n".to_owned(),
        "HTTP/1.1 403 Forbidden\r\ncontent-length: 9\r\n\r\nforbidden".to_owned(),
        "HTTP/1.1 502 Bad Gateway\r\ncontent-length: 2\r\n\r\n{}".to_owned(),
        // The response is truncated: its JSON, its body, or its headers.
        format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{payment}", payment.len()),
        format!("HTTP/1.1 200 OK\r\ncontent-length: 500\r\n\r\n{payment}"),
        "HTTP/1.1 200 OK\r\ncontent-le".to_owned(),
        // The response exceeds the size limit.
        format!("HTTP/1.1 200 OK\r\ncontent-length: 9000000\r\n\r\n{}", "x".repeat(9_000_000)),
        "220 mail.example ESMTP\r\n".to_owned(),
        String::new(),
    ];
    for answer in answers {
        let beginning: String = answer.chars().take(60).collect();
        let (toss, serving) = provider::responding_with(answer).await;
        let confirm = provider::confirm("key-1", "order-1");
        let outcome = toss.confirm(confirm.clone()).await;
        assert!(matches!(outcome, ConfirmOutcome::Unknown { .. }), "{beginning:?}: {outcome:?}");
        let outcome = toss.query(PaymentRef::Key("key-1".into())).await;
        assert!(matches!(outcome, QueryOutcome::Unknown { .. }), "{beginning:?}: {outcome:?}");
        let outcome = toss.cancel(provider::refund(&confirm, WON, "refund/1")).await;
        assert!(matches!(outcome, CancelOutcome::Unknown { .. }), "{beginning:?}: {outcome:?}");
        serving.abort();
    }
}

#[tokio::test]
async fn only_trusted_certificates_are_accepted() {
    let (shop, confirm) = Shop::with_order().await;
    let front = provider::TlsFront::before(shop.fakes.addr_of(NAME)).await;
    let (_file, mut config) = shop.config(fakes::toss::SECRET_KEY);
    config.endpoint.base_url = front.url();
    // Neither the system's roots nor another CA file trust the certificate.
    let other = provider::TlsFront::before(shop.fakes.addr_of(NAME)).await;
    for ca_file in [None, Some(other.ca_file())] {
        config.endpoint.ca_file = ca_file;
        let stranger = toss::Toss::new(&config).expect("settings are right");
        let outcome = stranger.confirm(confirm.clone()).await;
        assert!(matches!(outcome, ConfirmOutcome::NotReached { .. }), "{outcome:?}");
    }
    assert_eq!(shop.captured(), (0, 0));
    config.endpoint.ca_file = Some(front.ca_file());
    let friend = toss::Toss::new(&config).expect("settings are right");
    done(friend.confirm(confirm).await);
    assert_eq!(shop.captured(), (1, WON));
}

#[tokio::test]
async fn settings_are_refused_by_field() {
    let file = key_file("test_sk_1");
    let config = toss::Config::new(file.path());
    toss::Toss::new(&config).expect("the defaults are right");
    assert_eq!(config.endpoint.timeout.as_secs(), 60, "the read timeout that Toss Payments advises");
    let mut missing = config.clone();
    missing.secret_key_file = "/no/such/file".into();
    assert_eq!(toss::Toss::new(&missing).expect_err("no file").field, "secret_key_file");
    let mut plain = config.clone();
    plain.endpoint.base_url = "http://api.tosspayments.com".into();
    assert_eq!(toss::Toss::new(&plain).expect_err("in the open").field, "base_url");
    let mut strangers = config;
    strangers.endpoint.ca_file = Some(file.path().into());
    assert_eq!(toss::Toss::new(&strangers).expect_err("no certificate").field, "ca_file");
}
