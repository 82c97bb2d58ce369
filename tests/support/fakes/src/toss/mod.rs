//! A fake of Toss Payments, following <https://docs.tosspayments.com/reference> (version 2022-11-16). It covers what a
//! merchant's server needs: confirm, query by payment key or order, cancel, Basic authentication, idempotency keys and
//! error codes.
//!
//! | route | |
//! |---|---|
//! | `POST /v1/payments/confirm` | `{paymentKey, orderId, amount}` |
//! | `GET /v1/payments/{paymentKey}`, `GET /v1/payments/orders/{orderId}` | |
//! | `POST /v1/payments/{paymentKey}/cancel` | `{cancelReason, cancelAmount?, taxFreeAmount?, refundableAmount?}` |
//! | `GET /v1/transactions` | `startDate`, `endDate`, `startingAfter?`, `limit?` |
//! | `POST /fake/toss/payments` | [`NewPayment`]: a customer pays in the browser; returns `{paymentKey}` |
//! | `GET /fake/toss/ledger?limit=` | [`Ledger`], with the newest `limit` payments (default 1,000) |
//!
//! Switches can select the calls `confirm`, `query`, `cancel` and `transactions`. An injected error acts like one from
//! a gateway in front of the provider: it is not stored for the idempotency key. With `slow`, a key counts as in flight
//! until its first response has been sent.

mod book;
mod ledger;
mod replies;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde_json::{Value, json};

pub use ledger::{Entry, Ledger, NewPayment, PayError};

use crate::clock::Clock;
use crate::control::{Parsed, refusal};
use crate::provider::Provider;
use crate::switches::{Failure, Pause};
use book::{Amounts, Answer, Book, Page};
use replies::{KEPT_FOR, Replies};

/// The provider's name in switches and on the command line.
pub const NAME: &str = "toss";
/// The merchant's default secret key.
pub const SECRET_KEY: &str = "test_sk_of_the_fakes";
/// The documented maximum length of an idempotency key.
const IDEMPOTENCY_KEY_CHARS_MAX: usize = 300;
/// The default number of payments in a response of the ledger route.
const LEDGER_LIMIT: usize = 1_000;

/// The fake Toss Payments. Clones share their state.
#[derive(Clone)]
pub struct Toss(Arc<Inner>);

struct Inner {
    authorization: String,
    clock: Clock,
    state: Mutex<Store>,
}

#[derive(Default)]
struct Store {
    book: Book,
    replies: Replies,
    is_next_stalled: bool,
    /// Requests that are in flight and have had no effect yet, with their paths and keys.
    stalled: Vec<(String, Action)>,
}

type Action = Box<dyn FnOnce(&mut Book, Timestamp) -> Answer + Send>;

impl Toss {
    pub(crate) fn new(secret_key: &str) -> Self {
        let authorization = format!("Basic {}", BASE64_STANDARD.encode(format!("{secret_key}:")));
        Toss(Arc::new(Inner { authorization, clock: Clock::default(), state: Mutex::default() }))
    }

    /// Simulates a customer who pays in the browser, and returns the payment key. The payment then waits for the
    /// merchant to confirm it.
    pub fn pay(&self, order_id: &str, amount_won: u64) -> Result<String, PayError> {
        self.pay_as(NewPayment::new(order_id, amount_won))
    }

    /// Like [`Toss::pay`], with options for unusual cases.
    pub fn pay_as(&self, new: NewPayment) -> Result<String, PayError> {
        self.store().book.pay(new, self.now())
    }

    /// Simulates the customer's deposit into an order's virtual account. Returns false if none waits for a deposit.
    pub fn deposit(&self, order_id: &str) -> bool {
        self.store().book.deposit(order_id, self.now())
    }

    /// Keeps the next POST with a new idempotency key in flight, without any effect, until [`Toss::finish_stalled`].
    /// The caller gets a gateway timeout.
    pub fn stall_next(&self) {
        self.store().is_next_stalled = true;
    }

    /// Carries out the stalled requests, and stores their responses.
    pub fn finish_stalled(&self) {
        let mut store = self.store();
        let stalled = std::mem::take(&mut store.stalled);
        for (call, act) in stalled {
            let answer = act(&mut store.book, self.now());
            store.replies.finish(&call, &answer, Instant::now());
        }
    }

    /// Returns the clock for sessions, refunds and their deadlines. It is separate from that of the message providers.
    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Returns the totals, with the newest `limit` payments.
    pub fn ledger(&self, limit: usize) -> Ledger {
        self.store().book.ledger(limit)
    }

    pub(crate) fn provider(&self) -> Provider {
        let api = Router::new()
            .route("/v1/payments/confirm", post(confirm))
            .route("/v1/payments/{payment_key}", get(by_key))
            .route("/v1/payments/orders/{order_id}", get(by_order))
            .route("/v1/payments/{payment_key}/cancel", post(cancel))
            .route("/v1/transactions", get(transactions))
            .route_layer(middleware::from_fn_with_state(self.clone(), authorized))
            .with_state(self.clone());
        let control = Router::new()
            .route("/fake/toss/payments", post(pay))
            .route("/fake/toss/ledger", get(ledger))
            .with_state(self.clone());
        Provider { name: NAME, api, control, call_of, failure }
    }

    fn now(&self) -> Timestamp {
        self.0.clock.now()
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.0.state.lock()
    }

    /// Handles a POST. The first request with an idempotency key runs `act`, and later ones get the same response.
    fn once(
        &self,
        path: &str,
        headers: &HeaderMap,
        pause: Option<Extension<Pause>>,
        act: impl FnOnce(&mut Book, Timestamp) -> Answer + Send + 'static,
    ) -> Response {
        let mut store = self.store();
        let Some(key) = headers.get("idempotency-key") else {
            return respond(act(&mut store.book, self.now()));
        };
        let key = String::from_utf8_lossy(key.as_bytes());
        if key.chars().count() > IDEMPOTENCY_KEY_CHARS_MAX {
            return respond(Answer::error(400, "INVALID_IDEMPOTENCY_KEY", "멱등키는 300자 이하여야 합니다."));
        }
        let (now, call) = (Instant::now(), format!("{path} {key}"));
        if let Some(answer) = store.replies.of(&call, now) {
            return respond(answer);
        }
        if std::mem::take(&mut store.is_next_stalled) {
            let timeout = Answer { status: 504, body: Value::Null };
            store.replies.keep(call.clone(), &timeout, now, now + KEPT_FOR);
            store.stalled.push((call, Box::new(act)));
            return respond(timeout);
        }
        let answer = act(&mut store.book, self.now());
        let pause = pause.map_or(Duration::ZERO, |Extension(Pause(pause))| pause);
        store.replies.keep(call, &answer, now, now + pause);
        respond(answer)
    }
}

fn call_of(method: &Method, path: &str) -> &'static str {
    match (method, path) {
        (_, "/v1/transactions") => "transactions",
        (&Method::GET, _) => "query",
        (_, "/v1/payments/confirm") => "confirm",
        _ => "cancel",
    }
}

fn failure(error: &Failure) -> Response {
    error.response(Json(json!({"code": error.code, "message": error.message})))
}

fn respond(answer: Answer) -> Response {
    (StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), Json(answer.body))
        .into_response()
}

async fn authorized(State(toss): State<Toss>, request: Request, next: Next) -> Response {
    let given = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let decoded = given
        .and_then(|text| text.strip_prefix("Basic "))
        .and_then(|text| BASE64_STANDARD.decode(text).ok())
        .and_then(|bytes| String::from_utf8(bytes).ok());
    match decoded {
        Some(text) if text.ends_with(':') => {}
        _ => {
            let message = "잘못된 요청입니다. ':' 를 포함해 인코딩해주세요.";
            return respond(Answer::error(403, "INCORRECT_BASIC_AUTH_FORMAT", message));
        }
    }
    if given != Some(toss.0.authorization.as_str()) {
        let message = "인증되지 않은 시크릿 키 혹은 클라이언트 키 입니다.";
        return respond(Answer::error(401, "UNAUTHORIZED_KEY", message));
    }
    next.run(request).await
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfirmBody {
    payment_key: String,
    order_id: String,
    amount: u64,
}

async fn confirm(
    State(toss): State<Toss>,
    headers: HeaderMap,
    pause: Option<Extension<Pause>>,
    body: Bytes,
) -> Response {
    toss.once("confirm", &headers, pause, move |book, now| match serde_json::from_slice::<ConfirmBody>(&body) {
        Ok(body) => book.confirm(&body.payment_key, &body.order_id, body.amount, now),
        Err(_) => Answer::invalid_request(),
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CancelBody {
    cancel_reason: String,
    cancel_amount: Option<u64>,
    refundable_amount: Option<u64>,
    #[serde(default)]
    tax_free_amount: u64,
}

async fn cancel(
    State(toss): State<Toss>,
    Path(payment_key): Path<String>,
    headers: HeaderMap,
    pause: Option<Extension<Pause>>,
    body: Bytes,
) -> Response {
    let path = format!("cancel {payment_key}");
    toss.once(&path, &headers, pause, move |book, now| match serde_json::from_slice::<CancelBody>(&body) {
        Ok(body) => {
            let amounts =
                Amounts { refund: body.cancel_amount, balance: body.refundable_amount, tax_free: body.tax_free_amount };
            book.cancel(&payment_key, &body.cancel_reason, amounts, now)
        }
        Err(_) => Answer::invalid_request(),
    })
}

async fn by_key(State(toss): State<Toss>, Path(payment_key): Path<String>) -> Response {
    respond(toss.store().book.by_key(&payment_key, toss.now()))
}

async fn by_order(State(toss): State<Toss>, Path(order_id): Path<String>) -> Response {
    respond(toss.store().book.by_order(&order_id, toss.now()))
}

async fn transactions(State(toss): State<Toss>, Query(page): Query<Page>) -> Response {
    respond(toss.store().book.transactions(&page))
}

async fn pay(State(toss): State<Toss>, Parsed(new): Parsed<NewPayment>) -> Response {
    match toss.pay_as(new) {
        Ok(payment_key) => (StatusCode::CREATED, Json(json!({"paymentKey": payment_key}))).into_response(),
        Err(error) => refusal(error.status(), error.field(), &error.to_string()),
    }
}

#[derive(Deserialize)]
struct LedgerQuery {
    limit: Option<usize>,
}

async fn ledger(State(toss): State<Toss>, Query(query): Query<LedgerQuery>) -> Json<Value> {
    Json(json!(toss.ledger(query.limit.unwrap_or(LEDGER_LIMIT))))
}
