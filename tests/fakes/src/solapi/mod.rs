//! SOLAPI as published at <https://docs.solapi.com>, as far as a sender of messages sees it: signatures, AlimTalk, SMS
//! and LMS, one or many in a call, the list, and reports.
//!
//! | route | |
//! |---|---|
//! | `POST /messages/v4/send` | `{message: {to, country, from, type, text, subject, kakaoOptions, replacements, customFields}}` |
//! | `POST /messages/v4/send-many/detail` | `{messages: [...], allowDuplicates, showMessageList}`: 1 to 10,000 of them |
//! | `GET /messages/v4/list?to=&messageId=&messageIds=["…"]&startDate=&limit=&startKey=` | newest first |
//! | `GET /messages/v4/groups/{id}` | the status and the log of the group that a call created |
//! | `POST /fake/solapi/limits` | `{quota?, failsLater?, sendCalls?, readCalls?}`: see [`Limits`] |
//! | `POST /fake/solapi/templates` | `{templateId, content, title?}`: an approved text; `#{name}` in it is a gap |
//! | `POST /fake/solapi/results` | `{to, type?, statusCode, atOnce?}`: how messages to this number end from now on; 4000 unless said |
//! | `POST /fake/solapi/reports` | `{url, copies}`: where reports are posted, each this many times (1..=10); `{url: null}` ends that |
//!
//! A template that was not given is taken too and shown as a list of what goes into it, so that a demo needs no console; of one that
//! was given, every gap has to be filled (1043). Calls in switches are `send`, of one or many, and `list`, for every read.
//! Messages arrive at once, and not at all
//! where a result other than 4000 was asked for.
//!
//! An AlimTalk that fails after it was taken is replaced by a text message at once, unless `disableSms` forbids it: by the first of
//! `replacements`, or else its own text. That is a message of its own, with its own result, in the list (`replacement: true`) and the
//! inbox. It is not published how the list shows one; nobody should need more of it than type, status and `customFields`.
//!
//! How SOLAPI itself answers to what fails after the request was understood is not published for single messages; here it is
//! 200 with the `statusCode`, as in its list. A result is seen in the list alone, or, with `atOnce`, in the answer too. With a status of
//! 1xxx in the answer the message was never taken: it is not listed, and nothing replaces it.
//!
//! The list takes both ends of a time or neither: what one end alone means is not published, so nobody may rely on it.

mod check;
mod control;
mod limits;
mod list;
mod report;
mod send;
mod sign;
mod store;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use jiff::Timestamp;
use serde_json::json;

use crate::inbox::Inbox;
use crate::provider::Provider;
use crate::switches::Failure;
use report::Reporter;
use store::Books;

pub use limits::Limits;

/// Its name in switches and on the command line.
pub const NAME: &str = "solapi";
/// The API key it knows.
pub const API_KEY: &str = "FAKEAPIKEY";
/// The API secret that belongs to it.
pub const API_SECRET: &str = "secret_of_the_fakes";
/// The only number that is registered to send from.
pub const SENDER: &str = "0212345678";
/// The only Kakao channel.
pub const PF_ID: &str = "KA01PF_fakes";

/// The calling code of Korea, where a message goes unless it says otherwise.
const KOREA: &str = "82";

/// SOLAPI, its messages in memory. Clones are the same provider.
#[derive(Clone)]
pub struct Solapi(Arc<Inner>);

struct Inner {
    state: Mutex<Books>,
    inbox: Inbox,
    reporter: Reporter,
}

impl Solapi {
    /// Reports are posted by a task of the current runtime, which ends with the last clone.
    pub(crate) fn new(inbox: Inbox) -> Self {
        Solapi(Arc::new(Inner { state: Mutex::default(), inbox, reporter: Reporter::start() }))
    }

    pub(crate) fn provider(&self) -> Provider {
        let api = Router::new()
            .route("/messages/v4/send", post(send::send))
            .route("/messages/v4/send-many/detail", post(send::send_many))
            .route("/messages/v4/list", get(list::list))
            .route("/messages/v4/groups/{id}", get(list::group))
            .route_layer(middleware::from_fn_with_state(self.clone(), limited))
            .route_layer(middleware::from_fn_with_state(self.clone(), signed))
            .with_state(self.clone());
        Provider { name: NAME, api, control: control::router(self.clone()), call_of, failure }
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        // A panic in between would be a bug of the fake, and the next answer shows it.
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn call_of(method: &Method, _: &str) -> &'static str {
    if method == Method::GET { "list" } else { "send" }
}

/// The wait is in the header X-Retry-After.
fn failure(failure: &Failure) -> Response {
    let mut response = failure.response(Json(json!({ "errorCode": failure.code, "errorMessage": failure.message })));
    if let Some(wait) = response.headers_mut().remove("retry-after") {
        response.headers_mut().insert("x-retry-after", wait);
    }
    response
}

async fn limited(State(solapi): State<Solapi>, request: Request, next: Next) -> Response {
    let admitted = solapi.books().usage.admit(request.method() == Method::GET, Instant::now());
    match admitted {
        Ok(()) => next.run(request).await,
        Err(seconds) => failure(&Failure::new(429, "TooManyRequests").retry_after(seconds)),
    }
}

fn error(status: u16, code: &str, message: &str) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, Json(json!({ "errorCode": code, "errorMessage": message }))).into_response()
}

async fn signed(State(solapi): State<Solapi>, request: Request, next: Next) -> Response {
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let checked = solapi.books().signatures.check(header, Timestamp::now());
    match checked {
        Ok(()) => next.run(request).await,
        Err((code, message)) => error(403, code, message),
    }
}
