//! A fake of SOLAPI, following <https://docs.solapi.com>. It covers what a sender needs: signatures, AlimTalk, SMS and
//! LMS, single and batch sends, the message list, and delivery reports.
//!
//! | route | |
//! |---|---|
//! | `POST /messages/v4/send` | `{message: {to, country, from, type, text, subject, kakaoOptions, …}}` |
//! | `POST /messages/v4/send-many/detail` | `{messages: [...], allowDuplicates, showMessageList}`: 1 to 10,000 |
//! | `GET /messages/v4/list?to=&messageId=&messageIds=["…"]&groupId=&startDate=&limit=&startKey=` | newest first |
//! | `GET /messages/v4/groups/{id}` | the status and the log of the group that a call created |
//! | `POST /fake/solapi/limits` | `{quota?, failsLater?, sendCalls?, readCalls?}`: see [`Limits`] |
//! | `POST /fake/solapi/templates` | `{templateId, content, title?, buttons?: [{buttonName, linkMo}]}` |
//! | `POST /fake/solapi/results` | `{to, type?, statusCode, atOnce?}`: see [`Solapi::end_with`] |
//! | `POST /fake/solapi/replacements` | `{form}`: `secondMessage`, `newType` or `sameType`; see [`ReplacementForm`] |
//! | `POST /fake/solapi/reports` | `{url, copies}`: posts each report 1 to 10 times; `{url: null}` stops that |
//!
//! Switches can select the calls `send` (single or batch) and `list` (every read). A message is delivered at once with
//! status 4000, unless a test has configured another result. Then it is not delivered.
//!
//! An unknown template is accepted and shown as a list of its variables, so that demos need no setup. For a registered
//! template, a message has one of the two forms in SOLAPI's examples: `variables` for all placeholders, including those
//! of the buttons, or the finished `text` with `buttons`.
//!
//! If an accepted AlimTalk fails, a text message replaces it at once, unless `disableSms` is set. The text is the first
//! of `replacements`, or else the AlimTalk's own. The replacement has its own result. The list shows it with
//! `replacement: true`, by default as a second message.
//!
//! Where SOLAPI's documentation is silent, the fake behaves as follows:
//!
//! - A replacement that the balance does not cover (2230) is not listed. A number abroad gets only a given replacement.
//! - Callers should rely only on the type, status and `customFields` of a listed replacement.
//! - A well-formed single message that fails gets HTTP 200 with a `statusCode`. If that is 1xxx, the message was not
//!   accepted: it is neither listed nor replaced.
//! - `variables` with `buttons` is rejected (1044) if the template was registered with a list of buttons. Otherwise it
//!   is accepted, because settings without the field `link` send that form.
//! - The list requires both `startDate` and `endDate`, or neither.

mod check;
mod control;
mod limits;
mod list;
mod report;
mod send;
mod sign;
mod store;

use std::sync::Arc;
use std::time::Instant;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use serde_json::json;

use crate::inbox::Inbox;
use crate::provider::Provider;
use crate::switches::{BODY_BYTES_MAX, Failure};
use report::Reporter;
use store::Store;

pub use limits::Limits;
pub use store::ReplacementForm;

/// The provider's name in switches and on the command line.
pub const NAME: &str = "solapi";
/// The only valid API key.
pub const API_KEY: &str = "FAKEAPIKEY";
/// The secret of [`API_KEY`].
pub const API_SECRET: &str = "secret_of_the_fakes";
/// The only registered sender number.
pub const SENDER: &str = "0212345678";
/// The only Kakao channel.
pub const PF_ID: &str = "KA01PF_fakes";

/// Korea's calling code, which is the default country of a message.
const KOREA: &str = "82";

/// The fake SOLAPI. Clones share their state.
#[derive(Clone)]
pub struct Solapi(Arc<Inner>);

struct Inner {
    state: Mutex<Store>,
    inbox: Inbox,
    reporter: Reporter,
}

impl Solapi {
    /// Creates the fake, and spawns the task that posts reports. The task ends when the last clone is dropped.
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
            .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .with_state(self.clone());
        Provider { name: NAME, api, control: control::router(self.clone()), call_of, failure }
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.0.state.lock()
    }
}

fn call_of(method: &Method, _: &str) -> &'static str {
    if method == Method::GET { "list" } else { "send" }
}

/// Builds an error response. SOLAPI puts the retry delay in the header `X-Retry-After`.
fn failure(failure: &Failure) -> Response {
    let mut response = failure.response(Json(json!({ "errorCode": failure.code, "errorMessage": failure.message })));
    if let Some(wait) = response.headers_mut().remove("retry-after") {
        response.headers_mut().insert("x-retry-after", wait);
    }
    response
}

async fn limited(State(solapi): State<Solapi>, request: Request, next: Next) -> Response {
    let admitted = solapi.store().usage.admit(request.method() == Method::GET, Instant::now());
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
    let checked = solapi.store().signatures.check(header, Timestamp::now());
    match checked {
        Ok(()) => next.run(request).await,
        Err((code, message)) => error(403, code, message),
    }
}
