//! Switches that make a provider slow, failing or unreachable. They select calls by counting, not at random, so runs
//! are repeatable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The longest delay that a switch can cause.
const WAIT_MAX: Duration = Duration::from_secs(3_600);
/// The maximum size of a request body that a switch reads.
pub(crate) const BODY_BYTES_MAX: usize = 15 << 20;
/// Shares are stored as whole millionths.
const MILLION: u64 = 1_000_000;

/// The behaviour of a provider for the selected calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "mode", rename_all = "snake_case")]
pub enum Mode {
    /// Handles the call normally.
    #[default]
    Ok,
    /// Handles the call at once, but delays the response.
    Slow {
        /// The delay in milliseconds.
        ms: u64,
    },
    /// Responds with an error, without handling the call.
    Fail(Failure),
    /// Neither handles the call nor responds. The connection stays open.
    Timeout,
    /// Handles the call, then resets the connection instead of responding.
    ResetAfterAccept,
    /// Closes the provider's own port. On the shared port, resets the connection.
    Refuse,
}

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Failure {
    /// The status, from 400 to 599.
    pub status: u16,
    /// The provider's error code.
    pub code: String,
    /// The error text.
    pub message: String,
    /// The value of the `Retry-After` header, in seconds.
    pub retry_after: Option<u64>,
}

impl Failure {
    /// Creates an error with this status and code.
    pub fn new(status: u16, code: &str) -> Self {
        Failure { status, code: code.to_owned(), message: "switched to fail".to_owned(), retry_after: None }
    }

    /// Adds a `Retry-After` header.
    pub fn retry_after(mut self, seconds: u64) -> Self {
        self.retry_after = Some(seconds);
        self
    }

    /// Builds the response with this body.
    pub fn response(&self, body: impl IntoResponse) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, body).into_response();
        if let Some(seconds) = self.retry_after {
            response.headers_mut().insert("retry-after", seconds.into());
        }
        response
    }
}

/// The calls that a switch selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    #[default]
    All,
    /// This many calls per million, evenly spaced: 500,000 selects every second call.
    Millionths(u64),
    /// This many calls from now on.
    Next(u64),
}

/// The setting of one provider's switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Switch {
    /// The provider's name.
    pub provider: String,
    #[serde(flatten)]
    pub mode: Mode,
    /// The kind of call that it applies to, such as `confirm`. `None` means all kinds.
    pub call: Option<String>,
    /// The calls of that kind that it selects.
    pub reach: Reach,
}

impl Switch {
    /// Creates a switch that applies to all calls of a provider.
    pub fn new(provider: &str, mode: Mode) -> Self {
        Switch { provider: provider.to_owned(), mode, call: None, reach: Reach::All }
    }

    /// Limits the switch to some of the calls.
    pub fn reach(mut self, reach: Reach) -> Self {
        self.reach = reach;
        self
    }

    /// Limits the switch to one kind of call.
    pub fn call(mut self, call: &str) -> Self {
        self.call = Some(call.to_owned());
        self
    }
}

/// A switch as JSON, for `POST /fake/switches`:
/// `{"provider":"toss","mode":"fail","status":429,"code":"TOO_MANY","retry_after":3,"call":"confirm","next":2}`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
    /// The provider's name.
    pub provider: String,
    /// `ok`, `slow`, `fail`, `timeout`, `reset_after_accept` or `refuse`.
    pub mode: String,
    /// With `slow`: 1..=3,600,000 milliseconds.
    pub ms: Option<u64>,
    /// With `fail`: 400..=599.
    pub status: Option<u16>,
    /// With `fail`: the provider's error code.
    pub code: Option<String>,
    /// With `fail`: the error text.
    pub message: Option<String>,
    /// With `fail`: seconds in a Retry-After header.
    pub retry_after: Option<u64>,
    /// The kind of call. Default: all kinds.
    pub call: Option<String>,
    /// The share of calls, from 0 to 1. Default: all. Not allowed with `next` or `refuse`.
    pub share: Option<f64>,
    /// The number of calls from now on. Not allowed with `share` or `refuse`.
    pub next: Option<u64>,
}

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct Error {
    pub field: &'static str,
    /// A description of the expected value.
    pub message: String,
}

fn wrong<T>(field: &'static str, message: impl Into<String>) -> Result<T, Error> {
    Err(Error { field, message: message.into() })
}

impl Setting {
    /// Converts the setting. Fails if a field is invalid, missing, or does not apply to the mode.
    pub fn into_switch(self) -> Result<Switch, Error> {
        let given = [
            ("ms", self.ms.is_some(), "slow"),
            ("status", self.status.is_some(), "fail"),
            ("code", self.code.is_some(), "fail"),
            ("message", self.message.is_some(), "fail"),
            ("retry_after", self.retry_after.is_some(), "fail"),
        ];
        for (field, is_given, mode) in given {
            if is_given && self.mode != mode {
                return wrong(field, format!("only with mode {mode}, and the mode is {:?}", self.mode));
            }
        }
        let mode = match self.mode.as_str() {
            "ok" => Mode::Ok,
            "slow" => match self.ms {
                Some(ms @ 1..=3_600_000) => Mode::Slow { ms },
                other => {
                    return wrong("ms", format!("1..=3600000 milliseconds expected with mode slow, not {other:?}"));
                }
            },
            "fail" => {
                let Some(status @ 400..=599) = self.status else {
                    return wrong("status", format!("400..=599 expected with mode fail, not {:?}", self.status));
                };
                let Some(code) = self.code else { return wrong("code", "expected with mode fail") };
                let message = self.message.unwrap_or_else(|| "switched to fail".to_owned());
                Mode::Fail(Failure { status, code, message, retry_after: self.retry_after })
            }
            "timeout" => Mode::Timeout,
            "reset_after_accept" => Mode::ResetAfterAccept,
            "refuse" => Mode::Refuse,
            other => {
                return wrong("mode", format!("ok, slow, fail, timeout, reset_after_accept or refuse, not {other:?}"));
            }
        };
        let reach = match (self.share, self.next) {
            (None, None) => Reach::All,
            (None, Some(calls)) => Reach::Next(calls),
            (Some(share), None) if (0.0..=1.0).contains(&share) => {
                Reach::Millionths((share * MILLION as f64).round() as u64)
            }
            (Some(share), None) => return wrong("share", format!("0..=1 expected, not {share}")),
            (Some(_), Some(_)) => return wrong("share", "either share or next, not both"),
        };
        Ok(Switch { provider: self.provider, mode, call: self.call, reach })
    }
}

/// A switch with its call counts.
#[derive(Clone, Debug, Serialize)]
pub struct Status {
    /// The setting. [`Reach::Next`] holds the remaining count.
    #[serde(flatten)]
    pub switch: Switch,
    /// The number of calls of the matching kind since the switch was set.
    pub seen: u64,
    /// The number of those calls that were selected.
    pub hit: u64,
}

/// The switches of all providers. Clones share them.
#[derive(Clone)]
pub struct Switches(Arc<BTreeMap<&'static str, One>>);

struct One {
    status: Mutex<Status>,
    /// Whether the provider's own port should be open.
    wanted: watch::Sender<bool>,
    /// Whether it is open.
    actual: watch::Sender<bool>,
}

impl One {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }
}

impl Switches {
    pub(crate) fn new(providers: impl IntoIterator<Item = &'static str>) -> Self {
        let one = |provider| One {
            status: Mutex::new(Status { switch: Switch::new(provider, Mode::Ok), seen: 0, hit: 0 }),
            wanted: watch::Sender::new(true),
            actual: watch::Sender::new(true),
        };
        Switches(Arc::new(providers.into_iter().map(|provider| (provider, one(provider))).collect()))
    }

    /// Replaces a provider's switch, and returns when the new one applies to every call. For [`Mode::Refuse`], that is
    /// when the provider's own port is closed.
    ///
    /// Fails if the provider is unknown, or if `Refuse` is limited to some calls: a closed port affects all of them.
    pub async fn set(&self, switch: Switch) -> Result<(), Error> {
        let Some(one) = self.0.get(switch.provider.as_str()) else {
            let known: Vec<_> = self.0.keys().collect();
            return wrong("provider", format!("one of {known:?} expected, not {:?}", switch.provider));
        };
        let open = switch.mode != Mode::Refuse;
        if !open && (switch.reach != Reach::All || switch.call.is_some()) {
            return wrong(
                "mode",
                "refuse cannot be combined with share, next or call: a closed port affects all calls",
            );
        }
        let mut actual = one.actual.subscribe();
        *one.status() = Status { switch, seen: 0, hit: 0 };
        one.wanted.send_replace(open);
        // This cannot fail, because `self` owns the sender.
        let _ = actual.wait_for(|actual| *actual == open).await;
        Ok(())
    }

    /// Restores a provider's normal behaviour. Fails if the provider is unknown.
    pub async fn reset(&self, provider: &str) -> Result<(), Error> {
        self.set(Switch::new(provider, Mode::Ok)).await
    }

    /// Returns all switches, sorted by provider name.
    pub fn list(&self) -> Vec<Status> {
        self.0.values().map(|one| one.status().clone()).collect()
    }

    /// Counts a call and returns the mode that applies to it, or [`Mode::Ok`] if the provider is unknown.
    ///
    /// A provider that does not use HTTP calls this itself.
    pub fn decide(&self, provider: &str, call: &str) -> Mode {
        let Some(one) = self.0.get(provider) else { return Mode::Ok };
        let mut status = one.status();
        if status.switch.call.as_deref().is_some_and(|only| only != call) {
            return Mode::Ok;
        }
        let before = status.seen;
        status.seen += 1;
        let is_hit = match &mut status.switch.reach {
            Reach::All => true,
            Reach::Next(0) => false,
            Reach::Next(left) => {
                *left -= 1;
                true
            }
            // Select the calls at which the integer part of calls × share increases.
            Reach::Millionths(share) => {
                let due = |calls: u64| u128::from(calls) * u128::from(*share) / u128::from(MILLION);
                due(before + 1) > due(before)
            }
        };
        if !is_hit {
            return Mode::Ok;
        }
        status.hit += 1;
        status.switch.mode.clone()
    }

    /// Returns the channels through which a provider's own port follows its switch.
    pub(crate) fn port_control(&self, provider: &str) -> PortControl {
        match self.0.get(provider) {
            Some(one) => PortControl { wanted: one.wanted.subscribe(), actual: one.actual.clone() },
            None => PortControl::always_open(),
        }
    }
}

/// The channels between a switch and a port.
pub(crate) struct PortControl {
    /// Whether the port should be open.
    pub(crate) wanted: watch::Receiver<bool>,
    /// Reports whether it is open.
    pub(crate) actual: watch::Sender<bool>,
}

impl PortControl {
    /// Returns the channels of a port that has no switch.
    pub(crate) fn always_open() -> Self {
        PortControl { wanted: watch::Sender::new(true).subscribe(), actual: watch::Sender::new(true) }
    }
}

/// A request extension: the response will be delayed by this much, and the request is in flight until then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause(pub(crate) Duration);

/// A response extension: reset the connection instead of sending the response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HangUp;

impl Mode {
    /// Applies this mode to a call.
    pub(crate) async fn carry_out(self, failure: fn(&Failure) -> Response, request: Request, next: Next) -> Response {
        match self {
            Mode::Ok => next.run(request).await,
            Mode::Slow { ms } => {
                let pause = Duration::from_millis(ms).min(WAIT_MAX);
                let response = whole(request, next, Some(Pause(pause))).await;
                tokio::time::sleep(pause).await;
                response
            }
            Mode::Fail(error) => {
                // Read the body first. Otherwise a client that is still writing sees a broken connection, not the
                // error.
                let _ = to_bytes(request.into_body(), BODY_BYTES_MAX).await;
                failure(&error)
            }
            Mode::Timeout => {
                // Read the body first. Only then does the server notice a client that disconnects.
                let _ = to_bytes(request.into_body(), BODY_BYTES_MAX).await;
                tokio::time::sleep(WAIT_MAX).await;
                hang_up()
            }
            Mode::ResetAfterAccept => {
                whole(request, next, None).await;
                hang_up()
            }
            Mode::Refuse => hang_up(),
        }
    }
}

/// Handles the request in a separate task, so that it completes even if the client disconnects.
async fn whole(request: Request, next: Next, pause: Option<Pause>) -> Response {
    let (mut parts, body) = request.into_parts();
    let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else { return hang_up() };
    if let Some(pause) = pause {
        parts.extensions.insert(pause);
    }
    let request = Request::from_parts(parts, Body::from(body));
    match tokio::spawn(next.run(request)).await {
        Ok(response) => response,
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

fn hang_up() -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    response.extensions_mut().insert(HangUp);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(text: &str) -> Result<Switch, Error> {
        serde_json::from_str::<Setting>(text).expect("JSON of a setting").into_switch()
    }

    fn hits(switches: &Switches, calls: usize) -> Vec<bool> {
        (0..calls).map(|_| switches.decide("toss", "confirm") != Mode::Ok).collect()
    }

    #[test]
    fn settings_are_parsed_and_rejected_by_field() {
        let fail =
            setting(r#"{"provider":"toss","mode":"fail","status":429,"code":"TOO_MANY","retry_after":3,"next":2}"#);
        let failure =
            Failure { status: 429, code: "TOO_MANY".into(), message: "switched to fail".into(), retry_after: Some(3) };
        assert_eq!(fail, Ok(Switch::new("toss", Mode::Fail(failure)).reach(Reach::Next(2))));
        let slow = setting(r#"{"provider":"toss","mode":"slow","ms":5,"share":0.25,"call":"query"}"#);
        let expected = Switch::new("toss", Mode::Slow { ms: 5 }).reach(Reach::Millionths(250_000)).call("query");
        assert_eq!(slow, Ok(expected));
        for (text, field) in [
            (r#"{"provider":"toss","mode":"sleepy"}"#, "mode"),
            (r#"{"provider":"toss","mode":"slow"}"#, "ms"),
            (r#"{"provider":"toss","mode":"slow","ms":0}"#, "ms"),
            (r#"{"provider":"toss","mode":"ok","ms":5}"#, "ms"),
            (r#"{"provider":"toss","mode":"fail","status":200,"code":"X"}"#, "status"),
            (r#"{"provider":"toss","mode":"fail","status":400}"#, "code"),
            (r#"{"provider":"toss","mode":"timeout","share":1.5}"#, "share"),
            (r#"{"provider":"toss","mode":"timeout","share":0.5,"next":1}"#, "share"),
        ] {
            assert_eq!(setting(text).expect_err(text).field, field, "{text}");
        }
        let unknown = serde_json::from_str::<Setting>(r#"{"provider":"toss","mode":"ok","shaer":1}"#);
        assert!(unknown.expect_err("an unknown field").to_string().contains("shaer"));
    }

    #[tokio::test]
    async fn affected_calls_are_counted() {
        let switches = Switches::new(["toss"]);
        assert_eq!(hits(&switches, 2), [false, false]);
        switches.set(Switch::new("toss", Mode::Timeout).reach(Reach::Next(2))).await.expect("a switch");
        assert_eq!(hits(&switches, 4), [true, true, false, false]);
        switches.set(Switch::new("toss", Mode::Timeout).reach(Reach::Millionths(250_000))).await.expect("a switch");
        let quarter = [false, false, false, true];
        assert_eq!(hits(&switches, 8), [quarter, quarter].concat());
        let status = &switches.list()[0];
        assert_eq!((status.seen, status.hit), (8, 2));
    }

    #[tokio::test]
    async fn other_calls_are_neither_hit_nor_counted() {
        let switches = Switches::new(["toss"]);
        let switch = Switch::new("toss", Mode::Timeout).reach(Reach::Next(1)).call("confirm");
        switches.set(switch).await.expect("a switch");
        assert_eq!(switches.decide("toss", "query"), Mode::Ok);
        assert_eq!(switches.decide("toss", "confirm"), Mode::Timeout);
        assert_eq!(switches.decide("toss", "confirm"), Mode::Ok);
    }

    #[tokio::test]
    async fn an_invalid_switch_is_rejected() {
        let switches = Switches::new(["toss"]);
        let refuse = Switch::new("toss", Mode::Refuse).reach(Reach::Next(1));
        assert_eq!(switches.set(refuse).await.expect_err("a part").field, "mode");
        assert_eq!(switches.reset("nobody").await.expect_err("a name").field, "provider");
        assert_eq!(switches.decide("toss", "confirm"), Mode::Ok);
    }
}
