//! Toss Payments: <https://docs.tosspayments.com/reference>, version 2022-11-16.
//!
//! | call | request |
//! |---|---|
//! | confirm | `POST /v1/payments/confirm` `{paymentKey, orderId, amount}` |
//! | query | `GET /v1/payments/{paymentKey}`, `GET /v1/payments/orders/{orderId}` |
//! | cancel | `POST /v1/payments/{paymentKey}/cancel` `{cancelReason, cancelAmount?, taxFreeAmount?, …}` |
//! | transactions | `GET /v1/transactions?startDate&endDate&startingAfter&limit` |
//!
//! Toss Payments calls a capture *confirm*, and a refund *cancel*. So the trait's `confirm` and `capture` make the same
//! call, as do `cancel` and `refund`. The second method of each pair only handles more details.
//!
//! Requests use Basic authentication, with the secret key as the user and an empty password. An `Idempotency-Key` has
//! at most 300 characters, and its response is replayed for 15 days. Its scope is the secret key, the method and the
//! path. So if one key is used to confirm two payments, the second response is about the first payment, which the
//! adapter detects ([`Captured::judge`](super::payment::Captured::judge)).
//!
//! Errors are classified by their code (see `codes.rs`), never by the HTTP status alone. A rejection is followed by a
//! query, because it describes only this attempt: an earlier attempt whose response was lost may have captured or
//! refunded the payment. The state of the payment decides the outcome.
//!
//! Toss Payments advises a read timeout of 60 s, because it waits for card companies and banks
//! (<https://docs.tosspayments.com/resources/glossary/timeout>).
//!
//! A refund without `cancelAmount` returns the whole balance, and some payment methods support only that.
//! `refundableAmount` is deprecated. It is still sent as a second safeguard, but nothing relies on it.

mod codes;
mod responses;
mod transactions;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures::future::BoxFuture;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use reqwest::RequestBuilder;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use serde_json::{Value, json};
use tokio::time::Instant;

// `is_configuration` recognizes the error codes that are about the merchant's settings.
pub use self::codes::is_configuration;
use self::responses::{InconclusiveError, OutcomeOrQuery};
pub use self::transactions::Transaction;
use crate::endpoint::{Endpoint, HttpResponse, NoResponse};
use crate::payment::{
    Balance, Cancel, CancelOutcome, CaptureResponse, Captured, Confirm, ConfirmOutcome, INVALID_ARGUMENT,
    PaymentProvider, PaymentRef, QueryOutcome, RefundResponse,
};
use crate::{EndpointConfig, Error, Secret};

/// The public address of the Toss Payments API.
pub const BASE_URL: &str = "https://api.tosspayments.com";

const TIMEOUT: Duration = Duration::from_secs(60);
const IDEMPOTENCY_KEY_CHARS_MAX: usize = 300;
const PAYMENT_KEY_CHARS_MAX: usize = 200;
const REASON_CHARS_MAX: usize = 200;
/// A capture shows for this long that the account works.
const HEALTHY_AFTER_CAPTURE: Duration = Duration::from_secs(300);

/// The settings of a Toss Payments account.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address of the API and the time limit of one call. Default: [`BASE_URL`] and 60 s.
    pub endpoint: EndpointConfig,
    /// A file that contains only the secret key, such as `live_sk_…` or the payment widget's `live_gsk_…`.
    pub secret_key_file: PathBuf,
}

impl Config {
    /// Creates settings with the public address of Toss Payments and the key in this file.
    pub fn new(secret_key_file: impl Into<PathBuf>) -> Self {
        let endpoint = EndpointConfig { timeout: TIMEOUT, ..EndpointConfig::new(BASE_URL) };
        Config { endpoint, secret_key_file: secret_key_file.into() }
    }
}

/// A payment provider for one Toss Payments account. Clones share their connections.
#[derive(Clone)]
pub struct Toss {
    endpoint: Endpoint,
    authorization: HeaderValue,
    last_capture_at: Arc<Mutex<Option<Instant>>>,
}

impl Toss {
    /// Validates the settings and reads the secret key. It makes no network call.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let secret = Secret::from_file("secret_key_file", &config.secret_key_file)?;
        let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("{}:", secret.expose())));
        let mut authorization = HeaderValue::try_from(basic)
            .map_err(|_| Error::invalid_setting("secret_key_file", "a key that fits into a header expected"))?;
        authorization.set_sensitive(true);
        Ok(Toss { endpoint: Endpoint::new(&config.endpoint)?, authorization, last_capture_at: Arc::default() })
    }

    async fn capture(self, request: Confirm) -> CaptureResponse {
        if let Err(message) = check_confirm(&request) {
            // Nothing was captured, so `whole_refund_only` is false.
            return CaptureResponse::new(
                ConfirmOutcome::Declined { code: INVALID_ARGUMENT.to_owned(), message },
                false,
            );
        }
        let body =
            json!({"paymentKey": request.payment_key, "orderId": request.order_id, "amount": request.amount_won});
        let response = self.post(&["v1", "payments", "confirm"], &request.idempotency_key, &body).await;
        let whole_refund_only = response.as_ref().is_ok_and(responses::is_whole_refund_only);
        match responses::interpret_confirm(&request, response) {
            OutcomeOrQuery::Outcome(outcome) => {
                if matches!(outcome, ConfirmOutcome::Done(_)) {
                    *self.last_capture_at.lock() = Some(Instant::now());
                }
                CaptureResponse::new(outcome, whole_refund_only)
            }
            OutcomeOrQuery::Query(inconclusive) => self.query_after_failed_capture(&request, inconclusive).await,
        }
    }

    /// Decides the outcome of a capture whose error has several meanings, from the state of the payment.
    async fn query_after_failed_capture(&self, request: &Confirm, mut error: InconclusiveError) -> CaptureResponse {
        let response = self.send(self.endpoint.get(&["v1", "payments", &request.payment_key])).await;
        let whole_refund_only = response.as_ref().is_ok_and(responses::is_whole_refund_only);
        let is_wrong_key = response.as_ref().is_ok_and(|found| responses::is_for_another_purchase(request, found));
        let queried = responses::interpret_query(&PaymentRef::Key(request.payment_key.clone()), response);

        error.is_rejected |= is_wrong_key;
        let may_be_account = error.code == codes::FORBIDDEN && !is_wrong_key;
        // A payment is not found if the secret key is another merchant's, but also if the buyer's payment key is.
        let has_account_worked = self.last_capture_at.lock().is_some_and(|at| at.elapsed() < HEALTHY_AFTER_CAPTURE);
        let retry = |error: String| ConfirmOutcome::Later { after: None, error: error.into() };
        let outcome = match queried {
            QueryOutcome::Open { .. } if may_be_account => retry(format!("{}: {}", error.code, error.message)),
            QueryOutcome::NotFound if may_be_account && !has_account_worked => {
                retry(format!("{}: the account does not have the payment", error.code))
            }
            // The text omits the capture's code, which would raise the account's alarm.
            QueryOutcome::Unknown { error } if may_be_account => {
                retry(format!("the capture was forbidden, and the query failed: {error}"))
            }
            queried => responses::confirm_outcome_after_query(request, error, queried),
        };
        CaptureResponse::new(outcome, whole_refund_only)
    }

    async fn query(self, payment: PaymentRef) -> QueryOutcome {
        self.query_with_details(payment).await.outcome
    }

    /// Returns the payment's state, and the details that a refund needs, such as its tax-free amount.
    async fn query_with_details(self, payment: PaymentRef) -> Balance {
        let path = match &payment {
            PaymentRef::Key(key) => check_payment_key(key).map(|()| vec!["v1", "payments", key]),
            PaymentRef::Order(order) => check_order_id(order).map(|()| vec!["v1", "payments", "orders", order]),
        };
        match path {
            Ok(path) => {
                let response = self.send(self.endpoint.get(&path)).await;
                let tax_free_won = response.as_ref().map_or(0, responses::tax_free_won);
                let retry_after = response.as_ref().ok().and_then(|response| response.retry_after);
                let whole_refund_only = response.as_ref().is_ok_and(responses::is_whole_refund_only);
                Balance {
                    outcome: responses::interpret_query(&payment, response),
                    tax_free_won,
                    retry_after,
                    whole_refund_only,
                }
            }
            // No query was sent, so no tax-free amount is known.
            Err(error) => Balance::new(QueryOutcome::Unknown { error: error.into() }, 0),
        }
    }

    async fn refund(self, request: Cancel, tax_free_won: u64) -> RefundResponse {
        if let Err(message) = check_cancel(&request) {
            // No request was sent, so Toss Payments has stored no response (`is_stored` is false).
            return RefundResponse::new(CancelOutcome::Refused { code: INVALID_ARGUMENT.to_owned(), message }, false);
        }
        let mut body = json!({"cancelReason": request.reason});
        // `balance_won` is the unrefunded amount that the caller expects. `None` accepts any.
        if request.balance_won != Some(request.amount_won) {
            body["cancelAmount"] = request.amount_won.into();
        }
        if tax_free_won > 0 {
            body["taxFreeAmount"] = tax_free_won.into();
        }
        if let Some(balance_won) = request.balance_won {
            body["refundableAmount"] = balance_won.into();
        }
        let path = ["v1", "payments", &request.payment_key, "cancel"];
        let response = self.post(&path, &request.idempotency_key, &body).await;
        // Toss Payments stores a final response, even an error, and replays it for the same idempotency key.
        let is_stored = response.as_ref().is_ok_and(responses::is_stored_for_replay);
        let retry_after = response.as_ref().ok().and_then(|response| response.retry_after);
        let outcome = match responses::interpret_cancel(&request, response) {
            OutcomeOrQuery::Outcome(outcome) => outcome,
            OutcomeOrQuery::Query(inconclusive) => {
                let queried = self.query(PaymentRef::Key(request.payment_key)).await;
                responses::cancel_outcome_after_query(inconclusive, queried)
            }
        };
        RefundResponse { outcome, is_stored, retry_after }
    }

    async fn post(&self, path: &[&str], idempotency_key: &str, body: &Value) -> Result<HttpResponse, NoResponse> {
        let request = self
            .endpoint
            .post(path)
            .header("idempotency-key", idempotency_key)
            .header(CONTENT_TYPE, "application/json")
            .body(body.to_string());
        self.send(request).await
    }

    async fn send(&self, request: RequestBuilder) -> Result<HttpResponse, NoResponse> {
        self.endpoint.send(request.header(AUTHORIZATION, self.authorization.clone())).await
    }
}

impl PaymentProvider for Toss {
    fn name(&self) -> &'static str {
        "toss"
    }

    fn confirm(&self, request: Confirm) -> BoxFuture<'static, ConfirmOutcome> {
        let capture = self.clone().capture(request);
        Box::pin(async move { capture.await.outcome })
    }

    fn capture(&self, request: Confirm) -> BoxFuture<'static, CaptureResponse> {
        Box::pin(self.clone().capture(request))
    }

    fn query(&self, payment: PaymentRef) -> BoxFuture<'static, QueryOutcome> {
        Box::pin(self.clone().query(payment))
    }

    fn cancel(&self, request: Cancel) -> BoxFuture<'static, CancelOutcome> {
        // No part of the amount is tax-free.
        let refund = self.clone().refund(request, 0);
        Box::pin(async move { refund.await.outcome })
    }

    fn query_balance(&self, payment_key: String) -> BoxFuture<'static, Balance> {
        Box::pin(self.clone().query_with_details(PaymentRef::Key(payment_key)))
    }

    fn refund(&self, request: Cancel, tax_free_won: u64) -> BoxFuture<'static, RefundResponse> {
        Box::pin(self.clone().refund(request, tax_free_won))
    }

    fn account_error_code<'a>(&self, error: &'a str) -> Option<&'a str> {
        error.split([' ', ':']).find(|word| codes::is_about_account(word))
    }

    fn waits_for_deposit(&self, status: &str) -> bool {
        status == "WAITING_FOR_DEPOSIT"
    }

    fn awaits_capture(&self, status: &str) -> bool {
        status == "IN_PROGRESS"
    }

    /// A payment by phone bill can be refunded until the end of its month in Korean time, and a bank transfer for 180
    /// days.
    fn refundable_until(&self, captured: &Captured) -> Option<SystemTime> {
        let paid_at = Timestamp::try_from(captured.approved_at).ok()?.to_zoned(TimeZone::fixed(Offset::constant(9)));
        let until = match captured.method.as_str() {
            "휴대폰" => paid_at.last_of_month().and_then(|day| day.tomorrow()).and_then(|day| day.start_of_day()),
            "계좌이체" => paid_at.checked_add(SignedDuration::from_hours(180 * 24)),
            _ => return None,
        };
        until.ok().map(|until| until.timestamp().into())
    }
}

impl fmt::Debug for Toss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Toss").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

fn check_confirm(request: &Confirm) -> Result<(), String> {
    check_payment_key(&request.payment_key)?;
    check_order_id(&request.order_id)?;
    check_amount("amount_won", request.amount_won)?;
    check_idempotency_key(&request.idempotency_key)
}

fn check_cancel(request: &Cancel) -> Result<(), String> {
    check_payment_key(&request.payment_key)?;
    if !(1..=REASON_CHARS_MAX).contains(&request.reason.chars().count()) {
        return Err(format!("reason: 1..={REASON_CHARS_MAX} characters expected"));
    }
    check_amount("amount_won", request.amount_won)?;
    match request.balance_won {
        Some(balance_won) if balance_won < request.amount_won => {
            Err(format!("balance_won: expected at least the refund's {} won, not {balance_won}", request.amount_won))
        }
        _ => check_idempotency_key(&request.idempotency_key),
    }
}

fn check_payment_key(key: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_=~".contains(&byte);
    if (1..=PAYMENT_KEY_CHARS_MAX).contains(&key.len()) && key.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!("payment_key: 1..={PAYMENT_KEY_CHARS_MAX} letters, digits, '-', '_', '=' and '~' expected"))
}

/// Checks the documented format of `orderId`.
fn check_order_id(id: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_=".contains(&byte);
    if (6..=64).contains(&id.len()) && id.bytes().all(is_allowed) {
        return Ok(());
    }
    let id = super::truncate_for_error(id);
    Err(format!("order_id: Toss Payments needs an id of 6 to 64 letters, digits, '-', '_' or '=', not {id:?}"))
}

fn check_amount(field: &str, won: u64) -> Result<(), String> {
    if won > 0 { Ok(()) } else { Err(format!("{field}: at least 1 won expected")) }
}

fn check_idempotency_key(key: &str) -> Result<(), String> {
    if (1..=IDEMPOTENCY_KEY_CHARS_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    Err(format!("idempotency_key: 1..={IDEMPOTENCY_KEY_CHARS_MAX} visible ASCII characters expected"))
}

#[cfg(test)]
mod tests;
