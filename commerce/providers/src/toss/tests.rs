use std::time::{Duration, SystemTime};

use proptest::prelude::*;
use serde_json::{Value, json};

use super::responses::{self, InconclusiveError, OutcomeOrQuery};
use super::*;
use crate::payment::Captured;

const WON: u64 = 10_000;

fn asked() -> Confirm {
    Confirm {
        payment_key: "key-1".into(),
        order_id: "order-1".into(),
        amount_won: WON,
        idempotency_key: "order-1/1".into(),
    }
}

fn refund_request() -> Cancel {
    Cancel {
        payment_key: "key-1".into(),
        reason: "no longer wanted".into(),
        amount_won: 4_000,
        balance_won: None,
        idempotency_key: "order-1/refund/1".into(),
    }
}

fn approved_at() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)
}

fn captured() -> Captured {
    Captured {
        payment_key: "key-1".into(),
        order_id: "order-1".into(),
        amount_won: WON,
        method: "카드".into(),
        approved_at: approved_at(),
    }
}

/// Returns a captured payment with these fields replaced.
fn payment(changes: Value) -> Value {
    let mut payment = json!({
        "paymentKey": "key-1",
        "orderId": "order-1",
        "status": "DONE",
        "currency": "KRW",
        "method": "카드",
        "totalAmount": WON,
        "balanceAmount": WON,
        "approvedAt": "2027-01-15T17:00:00+09:00",
        "lastTransactionKey": "t-1",
        "cancels": null,
    });
    for (field, value) in changes.as_object().expect("fields") {
        payment[field] = value.clone();
    }
    payment
}

/// Returns a payment with one refund of 4,000 won, in which these fields are replaced.
fn refunded(changes: Value) -> Value {
    let mut refund = json!({
        "cancelAmount": 4_000,
        "canceledAt": "2027-01-15T17:00:00+09:00",
        "transactionKey": "t-2",
        "cancelStatus": "DONE",
    });
    for (field, value) in changes.as_object().expect("fields") {
        refund[field] = value.clone();
    }
    let fields = json!({
        "status": "PARTIAL_CANCELED",
        "balanceAmount": 6_000,
        "lastTransactionKey": "t-2",
        "cancels": [refund],
    });
    payment(fields)
}

fn answer(status: u16, body: &Value) -> Result<HttpResponse, NoResponse> {
    Ok(HttpResponse { status, retry_after: None, body: body.to_string().into_bytes() })
}

fn error(status: u16, code: &str) -> Result<HttpResponse, NoResponse> {
    answer(status, &json!({"code": code, "message": "because"}))
}

/// Returns the name of the outcome's variant.
fn confirm_kind(outcome: &ConfirmOutcome) -> &'static str {
    match outcome {
        ConfirmOutcome::Done(_) => "done",
        ConfirmOutcome::Mismatch(_) => "mismatch",
        ConfirmOutcome::Declined { .. } => "declined",
        ConfirmOutcome::NotReached { .. } => "not reached",
        ConfirmOutcome::Later { .. } => "later",
        ConfirmOutcome::Unknown { .. } => "unknown",
    }
}

fn confirm_word(answer: Result<HttpResponse, NoResponse>) -> &'static str {
    match responses::interpret_confirm(&asked(), answer) {
        OutcomeOrQuery::Outcome(outcome) => confirm_kind(&outcome),
        OutcomeOrQuery::Query(inconclusive) if inconclusive.is_rejected => "no",
        OutcomeOrQuery::Query(_) => "query",
    }
}

fn cancel_word(answer: Result<HttpResponse, NoResponse>) -> &'static str {
    match responses::interpret_cancel(&refund_request(), answer) {
        OutcomeOrQuery::Outcome(CancelOutcome::Done { .. }) => "done",
        OutcomeOrQuery::Outcome(CancelOutcome::AlreadyDone) => "already",
        OutcomeOrQuery::Outcome(CancelOutcome::Refused { .. }) => "refused",
        OutcomeOrQuery::Outcome(CancelOutcome::Later { .. }) => "later",
        OutcomeOrQuery::Outcome(CancelOutcome::Unknown { .. }) => "unknown",
        OutcomeOrQuery::Query(_) => "query",
    }
}

fn query_word(answer: Result<HttpResponse, NoResponse>) -> &'static str {
    match responses::interpret_query(&PaymentRef::Key("key-1".into()), answer) {
        QueryOutcome::Done(_) => "done",
        QueryOutcome::Cancelled { .. } => "cancelled",
        QueryOutcome::Open { .. } => "open",
        QueryOutcome::Ended { .. } => "ended",
        QueryOutcome::NotFound => "not found",
        QueryOutcome::Unknown { .. } => "unknown",
    }
}

#[test]
fn a_confirm_is_judged_by_payment_and_code() {
    for (changes, word) in [
        (json!({}), "done"),
        (json!({"method": null}), "done"),
        (json!({"totalAmount": 9_999}), "mismatch"),
        (json!({"orderId": "order-2"}), "mismatch"),
        (json!({"paymentKey": "key-2"}), "unknown"),
        (json!({"currency": "USD"}), "unknown"),
        (json!({"currency": null}), "unknown"),
        (json!({"totalAmount": "10000"}), "unknown"),
        (json!({"totalAmount": -10_000}), "unknown"),
        (json!({"approvedAt": null}), "unknown"),
        (json!({"approvedAt": "yesterday"}), "unknown"),
        (json!({"status": "WAITING_FOR_DEPOSIT"}), "unknown"),
        (json!({"status": "ABORTED"}), "unknown"),
        (json!({"status": "PARTIAL_CANCELED"}), "unknown"),
    ] {
        assert_eq!(confirm_word(answer(200, &payment(changes.clone()))), word, "{changes}");
    }
    for (status, code, word) in [
        (400, "ALREADY_PROCESSED_PAYMENT", "query"),
        (400, "PROVIDER_ERROR", "unknown"),
        (400, "CARD_PROCESSING_ERROR", "unknown"),
        (409, "IDEMPOTENT_REQUEST_PROCESSING", "unknown"),
        (500, "FAILED_INTERNAL_SYSTEM_PROCESSING", "unknown"),
        (500, "UNKNOWN_PAYMENT_ERROR", "unknown"),
        (403, "REJECT_CARD_PAYMENT", "no"),
        (404, "NOT_FOUND_PAYMENT_SESSION", "query"),
        (404, "NOT_FOUND_PAYMENT", "query"),
        (400, "DUPLICATED_REQUEST", "query"),
        (401, "UNAUTHORIZED_KEY", "later"),
        (400, "MAINTAINED_METHOD", "later"),
        (403, "FORBIDDEN_CONSECUTIVE_REQUEST", "later"),
        (400, "NOT_AVAILABLE_BANK", "later"),
        // The code decides, whatever the status.
        (500, "REJECT_CARD_PAYMENT", "no"),
        (429, "PROVIDER_ERROR", "unknown"),
        // Codes that the adapter does not know.
        (429, "SLOW_DOWN", "later"),
        (400, "BRAND_NEW", "query"),
        (503, "BRAND_NEW", "unknown"),
        (302, "BRAND_NEW", "unknown"),
        // No code at all.
        (403, "", "unknown"),
        (403, "<html>", "unknown"),
    ] {
        assert_eq!(confirm_word(error(status, code)), word, "{status} {code}");
    }
    assert_eq!(confirm_word(Err(NoResponse::NotReached("refused".into()))), "not reached");
    assert_eq!(confirm_word(Err(NoResponse::MayHaveArrived("reset".into()))), "unknown");
    assert_eq!(confirm_word(answer(201, &payment(json!({})))), "unknown");
}

#[test]
fn retry_after_is_forwarded() {
    let busy = HttpResponse { status: 429, retry_after: Some(Duration::from_secs(7)), body: b"slow down".to_vec() };
    let OutcomeOrQuery::Outcome(ConfirmOutcome::Later { after, .. }) =
        responses::interpret_confirm(&asked(), Ok(busy.clone()))
    else {
        panic!("later")
    };
    assert_eq!(after, Some(Duration::from_secs(7)));
    let OutcomeOrQuery::Outcome(CancelOutcome::Later { after, .. }) =
        responses::interpret_cancel(&refund_request(), Ok(busy))
    else {
        panic!("later")
    };
    assert_eq!(after, Some(Duration::from_secs(7)));
}

fn inconclusive(code: &str, is_rejected: bool) -> InconclusiveError {
    InconclusiveError { code: code.into(), message: String::new(), is_rejected }
}

#[test]
fn an_already_processed_payment_is_done_only_if_it_is_ours() {
    let settle = |found| {
        responses::confirm_outcome_after_query(&asked(), inconclusive("ALREADY_PROCESSED_PAYMENT", false), found)
    };
    assert_eq!(settle(QueryOutcome::Done(captured())), ConfirmOutcome::Done(captured()));
    let less = Captured { amount_won: 9_999, ..captured() };
    assert!(matches!(settle(QueryOutcome::Done(less)), ConfirmOutcome::Mismatch(mismatch) if mismatch.is_ours()));
    let other = Captured { order_id: "order-2".into(), ..captured() };
    assert!(matches!(settle(QueryOutcome::Done(other.clone())), ConfirmOutcome::Declined { .. }));
    let cancelled = |captured, remaining_won| QueryOutcome::Cancelled {
        captured,
        refunded_won: WON - remaining_won,
        remaining_won,
    };
    assert!(matches!(settle(cancelled(captured(), 0)), ConfirmOutcome::Declined { .. }));
    assert!(matches!(settle(cancelled(other, 1)), ConfirmOutcome::Declined { .. }));
    let ConfirmOutcome::Mismatch(part) = settle(cancelled(captured(), 1_000)) else { panic!("a part is left") };
    assert_eq!(part.captured.amount_won, 1_000);
    assert!(matches!(settle(QueryOutcome::Ended { status: "ABORTED".into() }), ConfirmOutcome::Declined { .. }));
    for found in [
        QueryOutcome::Open { status: "IN_PROGRESS".into() },
        QueryOutcome::NotFound,
        QueryOutcome::Unknown { error: "reset".into() },
    ] {
        assert!(matches!(settle(found.clone()), ConfirmOutcome::Unknown { .. }), "{found:?}");
    }
}

/// Fails if a rejection overrides the capture of an earlier attempt, or if nothing is ever declined.
#[test]
fn a_decline_counts_only_if_nothing_was_captured() {
    let settle = |code, is_rejected, found| match responses::confirm_outcome_after_query(
        &asked(),
        inconclusive(code, is_rejected),
        found,
    ) {
        ConfirmOutcome::Declined { code, .. } => code,
        other => confirm_kind(&other).to_owned(),
    };
    let (open, ended) =
        (|| QueryOutcome::Open { status: "IN_PROGRESS".into() }, || QueryOutcome::Ended { status: "ABORTED".into() });
    assert_eq!(settle("REJECT_CARD_PAYMENT", true, QueryOutcome::Done(captured())), "done");
    assert_eq!(settle("REJECT_CARD_PAYMENT", true, ended()), "REJECT_CARD_PAYMENT");
    assert_eq!(settle("INVALID_REQUEST", true, open()), "INVALID_REQUEST");
    assert_eq!(settle("REJECT_CARD_PAYMENT", true, QueryOutcome::Unknown { error: "reset".into() }), "unknown");
    assert_eq!(settle("DUPLICATED_REQUEST", false, open()), "unknown");
    assert_eq!(settle("NOT_FOUND_PAYMENT", false, QueryOutcome::NotFound), "NOT_FOUND_PAYMENT");
    assert_eq!(settle("BRAND_NEW", false, ended()), "ABORTED");
}

#[test]
fn a_query_is_judged_by_status_and_sums() {
    for (changes, word) in [
        (json!({}), "done"),
        (json!({"status": "PARTIAL_CANCELED", "balanceAmount": 6_000}), "cancelled"),
        (json!({"status": "CANCELED", "balanceAmount": 0}), "cancelled"),
        (json!({"status": "CANCELED", "approvedAt": null}), "ended"),
        (json!({"status": "READY", "approvedAt": null}), "open"),
        (json!({"status": "IN_PROGRESS", "approvedAt": null}), "open"),
        (json!({"status": "WAITING_FOR_DEPOSIT", "approvedAt": null}), "open"),
        (json!({"status": "ABORTED"}), "ended"),
        (json!({"status": "EXPIRED"}), "ended"),
        // Partial refunds have returned everything.
        (json!({"status": "PARTIAL_CANCELED", "balanceAmount": 0}), "cancelled"),
        (json!({"status": "CANCELED", "balanceAmount": 1}), "cancelled"),
        (json!({"status": "DONE", "balanceAmount": 6_000}), "cancelled"),
        // Impossible amounts.
        (json!({"status": "DONE", "balanceAmount": WON + 1}), "unknown"),
        (json!({"status": "CANCELED", "balanceAmount": WON}), "unknown"),
        (json!({"status": "PARTIAL_CANCELED", "balanceAmount": WON}), "unknown"),
        (json!({"status": "PARTIAL_CANCELED", "balanceAmount": WON + 1}), "unknown"),
        (json!({"status": "BRAND_NEW"}), "unknown"),
        (json!({"paymentKey": "key-2"}), "unknown"),
        (json!({"status": "DONE", "approvedAt": null}), "unknown"),
    ] {
        assert_eq!(query_word(answer(200, &payment(changes.clone()))), word, "{changes}");
    }
    for (status, code, word) in [
        (404, "NOT_FOUND_PAYMENT", "not found"),
        (404, "NOT_FOUND", "not found"),
        // A 404 from a proxy proves nothing about the payment.
        (404, "NO_SUCH_ROUTE", "unknown"),
        (404, "", "unknown"),
        (401, "UNAUTHORIZED_KEY", "unknown"),
        (429, "SLOW_DOWN", "unknown"),
        (500, "FAILED_PAYMENT_INTERNAL_SYSTEM_PROCESSING", "unknown"),
    ] {
        assert_eq!(query_word(error(status, code)), word, "{status} {code}");
    }
    let by_order = PaymentRef::Order("order-1".into());
    assert_eq!(responses::interpret_query(&by_order, answer(200, &payment(json!({})))), QueryOutcome::Done(captured()));
    let other = responses::interpret_query(&by_order, answer(200, &payment(json!({"orderId": "order-2"}))));
    assert!(matches!(other, QueryOutcome::Unknown { .. }));
}

#[test]
fn a_cancel_is_judged_by_refund_and_code() {
    for (changes, word) in [
        (json!({}), "done"),
        (json!({"cancelStatus": null}), "done"),
        (json!({"cancelAmount": 4_001}), "unknown"),
        (json!({"cancelStatus": "IN_PROGRESS"}), "unknown"),
        (json!({"canceledAt": "soon"}), "unknown"),
    ] {
        assert_eq!(cancel_word(answer(200, &refunded(changes.clone()))), word, "{changes}");
    }
    assert_eq!(cancel_word(answer(200, &payment(json!({})))), "unknown");
    let other = {
        let mut other = refunded(json!({}));
        other["paymentKey"] = "key-2".into();
        other
    };
    assert_eq!(cancel_word(answer(200, &other)), "unknown");
    for (status, code, word) in [
        (400, "ALREADY_CANCELED_PAYMENT", "query"),
        (400, "ALREADY_REFUND_PAYMENT", "query"),
        (403, "NOT_CANCELABLE_AMOUNT", "query"),
        (403, "NOT_CANCELABLE_PAYMENT", "query"),
        (400, "REFUND_REJECTED", "query"),
        (404, "NOT_FOUND_PAYMENT", "unknown"),
        (400, "ALREADY_REFUNDING_PAYMENT", "unknown"),
        (403, "MAINTAINED_METHOD", "later"),
        (403, "EXCEED_MAX_REFUND_AMOUNT", "later"),
        (403, "FORBIDDEN_CONSECUTIVE_REQUEST", "later"),
        (401, "UNAUTHORIZED_KEY", "later"),
        (400, "NOT_MATCHES_REFUNDABLE_AMOUNT", "unknown"),
        (400, "PROVIDER_ERROR", "unknown"),
        (500, "FAILED_REFUND_PROCESS", "unknown"),
        (429, "SLOW_DOWN", "later"),
        (400, "BRAND_NEW", "unknown"),
        (503, "BRAND_NEW", "unknown"),
        (400, "", "unknown"),
    ] {
        assert_eq!(cancel_word(error(status, code)), word, "{status} {code}");
    }
    assert_eq!(cancel_word(Err(NoResponse::NotReached("refused".into()))), "later");
    assert_eq!(cancel_word(Err(NoResponse::MayHaveArrived("reset".into()))), "unknown");
}

#[test]
fn a_refund_is_done_only_with_the_expected_balance() {
    let judge = |balance_won| {
        responses::interpret_cancel(
            &Cancel { balance_won: Some(balance_won), ..refund_request() },
            answer(200, &refunded(json!({}))),
        )
    };
    assert!(matches!(judge(WON), OutcomeOrQuery::Outcome(CancelOutcome::Done { .. })));
    let error = "4000 won were refunded, but 6000 are left instead of 10000".to_owned();
    assert_eq!(judge(WON + 4_000), OutcomeOrQuery::Outcome(CancelOutcome::Unknown { error }));
}

#[test]
fn only_final_responses_of_the_provider_count_as_stored() {
    for (status, code, expected) in [
        (403, "FORBIDDEN_CONSECUTIVE_REQUEST", true),
        (500, "FAILED_REFUND_PROCESS", true),
        (409, "IDEMPOTENT_REQUEST_PROCESSING", false),
        (429, "FORBIDDEN_CONSECUTIVE_REQUEST", false),
        (401, "UNAUTHORIZED_KEY", false),
        (504, "", false),
        (200, "", false),
    ] {
        assert_eq!(
            responses::is_stored_for_replay(&error(status, code).expect("a response")),
            expected,
            "{status} {code}"
        );
    }
}

#[test]
fn the_newest_refund_is_ours() {
    let mut twice = refunded(json!({}));
    let older = json!({"cancelAmount": 1_000, "canceledAt": "2027-01-15T16:00:00+09:00", "transactionKey": "t-0"});
    let newer = twice["cancels"][0].clone();
    for cancels in [json!([older, newer]), json!([newer, older])] {
        twice["cancels"] = cancels;
        let OutcomeOrQuery::Outcome(outcome) = responses::interpret_cancel(&refund_request(), answer(200, &twice))
        else {
            panic!("it says")
        };
        assert_eq!(outcome, CancelOutcome::Done { refunded_won: 4_000, at: approved_at() });
    }
    // Without a transaction key, the last refund in the list is used.
    twice["lastTransactionKey"] = Value::Null;
    assert_eq!(cancel_word(answer(200, &twice)), "unknown");
}

#[test]
fn a_query_decides_whether_a_rejected_refund_was_made() {
    let settle = |found| responses::cancel_outcome_after_query(inconclusive("NOT_CANCELABLE_AMOUNT", true), found);
    let cancelled = |remaining_won| QueryOutcome::Cancelled {
        captured: captured(),
        refunded_won: WON - remaining_won,
        remaining_won,
    };
    assert_eq!(settle(cancelled(0)), CancelOutcome::AlreadyDone);
    assert!(matches!(settle(cancelled(1)), CancelOutcome::Refused { .. }));
    assert!(matches!(settle(QueryOutcome::Done(captured())), CancelOutcome::Refused { .. }));
    for found in [QueryOutcome::NotFound, QueryOutcome::Unknown { error: "reset".into() }] {
        assert!(matches!(settle(found), CancelOutcome::Unknown { .. }));
    }
    // The code claims a full refund, and the query must confirm it.
    let settle = |found| responses::cancel_outcome_after_query(inconclusive("ALREADY_CANCELED_PAYMENT", false), found);
    assert_eq!(settle(cancelled(0)), CancelOutcome::AlreadyDone);
    assert!(matches!(settle(cancelled(1)), CancelOutcome::Unknown { .. }));
}

#[test]
fn requests_are_checked_field_by_field() {
    assert_eq!(check_confirm(&asked()), Ok(()));
    assert_eq!(check_cancel(&refund_request()), Ok(()));
    let long = "k".repeat(301);
    for (request, field) in [
        (Confirm { payment_key: String::new(), ..asked() }, "payment_key"),
        (Confirm { payment_key: "..".into(), ..asked() }, "payment_key"),
        (Confirm { payment_key: "a/b".into(), ..asked() }, "payment_key"),
        (Confirm { payment_key: "k".repeat(201), ..asked() }, "payment_key"),
        (Confirm { order_id: "short".into(), ..asked() }, "order_id"),
        (Confirm { order_id: "주문번호하나둘".into(), ..asked() }, "order_id"),
        (Confirm { amount_won: 0, ..asked() }, "amount_won"),
        (Confirm { idempotency_key: String::new(), ..asked() }, "idempotency_key"),
        (Confirm { idempotency_key: long, ..asked() }, "idempotency_key"),
        (Confirm { idempotency_key: "a\r\nb".into(), ..asked() }, "idempotency_key"),
    ] {
        let message = check_confirm(&request).expect_err(field);
        assert!(message.starts_with(field), "{message}");
    }
    for (request, field) in [
        (Cancel { reason: String::new(), ..refund_request() }, "reason"),
        (Cancel { reason: "이".repeat(201), ..refund_request() }, "reason"),
        (Cancel { amount_won: 0, ..refund_request() }, "amount_won"),
        (Cancel { balance_won: Some(3_999), ..refund_request() }, "balance_won"),
    ] {
        let message = check_cancel(&request).expect_err(field);
        assert!(message.starts_with(field), "{message}");
    }
}

/// Generates the values that a field of a broken or hostile response may have.
fn anything() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        (WON - 1..=WON + 1).prop_map(Value::from),
        any::<f64>().prop_map(|number| json!(number)),
        ".{0,20}".prop_map(Value::from),
        prop_oneof![Just("DONE"), Just("CANCELED"), Just("key-1"), Just("order-1"), Just("KRW")].prop_map(Value::from),
        Just(json!([])),
        Just(json!({})),
    ]
}

/// Generates a payment with up to three fields replaced by arbitrary values.
fn payments() -> impl Strategy<Value = Vec<u8>> {
    let fields =
        ["paymentKey", "orderId", "status", "currency", "totalAmount", "balanceAmount", "approvedAt", "cancels"];
    let change = (proptest::sample::select(fields.to_vec()), anything());
    proptest::collection::vec(change, 0..=3).prop_map(|changes| {
        let mut payment = refunded(json!({}));
        payment["status"] = "DONE".into();
        for (field, value) in changes {
            payment[field] = value;
        }
        payment.to_string().into_bytes()
    })
}

fn bodies() -> impl Strategy<Value = Vec<u8>> {
    let codes =
        ["ALREADY_PROCESSED_PAYMENT", "PROVIDER_ERROR", "REJECT_CARD_PAYMENT", "NOT_FOUND_PAYMENT", "BRAND_NEW"];
    prop_oneof![
        4 => payments(),
        1 => proptest::collection::vec(any::<u8>(), 0..200),
        1 => (proptest::sample::select(codes.to_vec()), anything())
            .prop_map(|(code, message)| json!({"code": code, "message": message}).to_string().into_bytes()),
    ]
}

proptest! {
    // Only one in several hundred cases is a payment that is valid except for its amount.
    #![proptest_config(ProptestConfig::with_cases(8_192))]

    /// Fails if `responses::interpret_confirm` does not call `Captured::judge`.
    #[test]
    fn no_response_panics_or_is_done_without_the_amount(
        status in prop_oneof![4 => Just(200_u16), 1 => 100_u16..=599, 1 => any::<u16>()],
        body in bodies(),
    ) {
        let given = HttpResponse { status, retry_after: None, body: body.clone() };
        let read: Value = serde_json::from_slice(&body).unwrap_or_default();
        let is_asked = status == 200
            && read["status"] == "DONE"
            && read["currency"] == "KRW"
            && read["paymentKey"] == "key-1"
            && read["orderId"] == "order-1"
            && read["totalAmount"] == WON;
        match responses::interpret_confirm(&asked(), Ok(given.clone())) {
            OutcomeOrQuery::Outcome(ConfirmOutcome::Done(captured)) => {
                prop_assert!(is_asked, "{read}");
                prop_assert_eq!(captured.amount_won, WON);
            }
            OutcomeOrQuery::Outcome(ConfirmOutcome::Declined { .. }) => prop_assert_ne!(status, 200),
            _ => {}
        }
        match responses::interpret_cancel(&refund_request(), Ok(given.clone())) {
            OutcomeOrQuery::Outcome(CancelOutcome::Done { refunded_won, .. }) => prop_assert_eq!(refunded_won, 4_000),
            OutcomeOrQuery::Outcome(CancelOutcome::AlreadyDone | CancelOutcome::Refused { .. }) => {
                prop_assert_ne!(status, 200);
            }
            _ => {}
        }
        if let QueryOutcome::Cancelled { captured, refunded_won, remaining_won } =
            responses::interpret_query(&PaymentRef::Key("key-1".into()), Ok(given))
        {
            prop_assert_eq!(captured.amount_won, refunded_won + remaining_won);
        }
    }
}
