//! Firebase Cloud Messaging (HTTP v1): push notifications for apps on Android, iOS and the web.
//!
//! The adapter relies on these parts of the documentation
//! ([send](https://firebase.google.com/docs/reference/fcm/rest/v1/projects.messages/send), [error
//! codes](https://firebase.google.com/docs/reference/fcm/rest/v1/ErrorCode), [sending at
//! scale](https://firebase.google.com/docs/cloud-messaging/scale-fcm), [service
//! accounts](https://developers.google.com/identity/protocols/oauth2/service-account)):
//!
//! - A request carries an OAuth 2 token that is valid for an hour. It is obtained with an assertion that is signed
//!   (RS256) with the key of a service account. The adapter caches it until shortly before it expires, and only one
//!   call at a time fetches the next one.
//! - There is no idempotency key and no way to look up a message. A notification carries [`tag`], the hash of our
//!   idempotency key, as Android's `tag` and as `apns-collapse-id`, so a duplicate replaces the original on the device.
//! - 404 `UNREGISTERED` means that the app was removed from the device. 429 `QUOTA_EXCEEDED` is retried after
//!   `Retry-After`, or after a minute. 503 `UNAVAILABLE` is a rejection because of load. After any other 5xx, the
//!   message may have been accepted.
//! - A sender waits at least 10 s for a response, and at least 10 s before it retries a failed request.
//! - The notification and its data may have 4,096 bytes together.

mod token;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Error;
use super::address::Address;
use super::endpoint::{Endpoint, EndpointConfig, HttpResponse, NoResponse};
use super::message::{
    Channel, FindOutcome, Idempotency, InvalidMessage, Message, MessageProvider, SendOutcome, first_non_blank_or,
    sanitize_provider_text, tag,
};
use token::{ServiceAccount, TokenCache, TokenError};

/// The size limit of a notification and its data together.
const PAYLOAD_BYTES_MAX: usize = 4_096;
/// How long to wait after 429 without Retry-After, as the provider's documentation asks.
const DEFAULT_WAIT_AFTER_429: Duration = Duration::from_secs(60);
/// The shortest wait before any failed request is retried.
#[doc(hidden)]
pub const RETRY_WAIT_MIN: Duration = Duration::from_secs(10);

/// The settings of a Firebase project.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address of the API and the time limit of one call. A send that first needs a token makes two calls. Token
    /// requests use the same settings, with the address in the service account file.
    pub endpoint: EndpointConfig,
    /// The JSON file of the service account, as downloaded from Google's console. It contains the project id, the key
    /// and the token address.
    pub service_account_file: PathBuf,
}

impl Config {
    /// Creates settings with the public address of FCM and a time limit of 10 s per call.
    pub fn new(service_account_file: impl Into<PathBuf>) -> Self {
        Config {
            endpoint: EndpointConfig::new("https://fcm.googleapis.com"),
            service_account_file: service_account_file.into(),
        }
    }
}

/// A provider of push notifications for one Firebase project. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Fcm(Arc<Project>);

#[derive(Debug)]
struct Project {
    endpoint: Endpoint,
    project_id: String,
    tokens: TokenCache,
}

impl Fcm {
    /// Validates the settings and reads the service account's key. It makes no network call.
    pub fn new(config: Config) -> Result<Self, Error> {
        let endpoint = Endpoint::new(&config.endpoint)?;
        let account = ServiceAccount::from_file(&config.service_account_file)?;
        let project_id = account.project_id().to_owned();
        Ok(Fcm(Arc::new(Project { endpoint, project_id, tokens: TokenCache::new(&config.endpoint, account)? })))
    }

    async fn send_once(&self, message: &Message) -> SendOutcome {
        let body = match request_body(message) {
            Ok(body) => body.to_string(),
            Err(invalid) => return invalid.into(),
        };
        let oauth_token = match self.0.tokens.get_or_fetch().await {
            Ok(token) => token,
            Err(TokenError::Refused { code, message }) => return SendOutcome::Rejected { code, message },
            Err(TokenError::Unavailable { retry_after: after, error }) => return SendOutcome::Later { after, error },
        };
        let endpoint = &self.0.endpoint;
        let request = endpoint.post(&["v1", "projects", &self.0.project_id, "messages:send"]);
        let request = request.bearer_auth(oauth_token.as_str()).header("content-type", "application/json");
        match endpoint.send(request.body(body)).await {
            Ok(response) => {
                let outcome = interpret_response(&response, &message.to);
                if response.status == 401 {
                    // The token was revoked before it expired. The next attempt fetches a new one.
                    self.0.tokens.invalidate(&oauth_token).await;
                }
                outcome
            }
            Err(NoResponse::NotReached(error)) => SendOutcome::Later { after: None, error: error.into() },
            Err(NoResponse::MayHaveArrived(error)) => SendOutcome::Unknown { error },
        }
    }
}

impl MessageProvider for Fcm {
    fn name(&self) -> &'static str {
        "fcm"
    }

    fn channel(&self) -> Channel {
        Channel::Push
    }

    fn idempotency(&self) -> Idempotency {
        Idempotency::None
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        Box::pin(self.send_once(message))
    }

    fn query<'a>(&'a self, _: &'a str, _: &'a Address, _: SystemTime) -> BoxFuture<'a, FindOutcome> {
        let reason = "FCM cannot look up messages; a duplicate replaces the original on the device";
        Box::pin(async move { FindOutcome::CannotTell { reason: reason.into() } })
    }

    /// Returns whether a rejection is caused by the sender's account or credentials, rather than by one message.
    fn is_about_account(&self, code: &str) -> bool {
        // The first codes are OAuth errors from the token request. The last one is about the APNs certificate or the
        // web push key.
        matches!(
            code,
            "invalid_grant"
                | "invalid_client"
                | "invalid_scope"
                | "unauthorized_client"
                | "access_denied"
                | "HTTP 401"
                | "HTTP 403"
                | "PERMISSION_DENIED"
                | "THIRD_PARTY_AUTH_ERROR"
        )
    }
}

fn request_body(message: &Message) -> Result<Value, InvalidMessage> {
    message.validate()?;
    let device_token = message.to.as_device().ok_or_else(|| {
        InvalidMessage::new("to", format!("a registration token is expected, not {}", message.to.describe_kind()))
    })?;
    let tag = tag(&message.idempotency_key);
    let notification = json!({ "title": message.title, "body": message.body });
    let mut data = json!({ "tag": tag, "language": message.language.tag() });
    if let Some(link) = &message.link {
        data["link"] = json!(link.url);
        data["link_label"] = json!(link.label);
    }
    let bytes = notification.to_string().len() + data.to_string().len();
    if bytes > PAYLOAD_BYTES_MAX {
        let expected = format!("title, body and link of at most {PAYLOAD_BYTES_MAX} bytes are expected, not {bytes}");
        return Err(InvalidMessage::new("body", expected));
    }
    let mut body = json!({ "message": {
        "token": device_token,
        "notification": notification,
        "data": data,
        "android": { "priority": "HIGH", "notification": { "tag": tag } },
        "apns": { "headers": { "apns-priority": "10", "apns-collapse-id": tag } },
    }});
    // Web push opens only https:// links, and FCM rejects others.
    if let Some(link) = message.link.as_ref().filter(|link| link.url.starts_with("https://")) {
        body["message"]["webpush"] = json!({ "fcm_options": { "link": link.url } });
    }
    Ok(body)
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    error: ErrorDetail,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ErrorDetail {
    message: Option<String>,
    status: Option<String>,
    details: Vec<Value>,
}

impl ErrorDetail {
    /// Returns FCM's own error code, which is more specific than the call's status, or else that status.
    fn code(&self) -> Option<&str> {
        let is_fcm_error = |detail: &&Value| {
            detail["@type"].as_str().is_some_and(|kind| kind.ends_with("google.firebase.fcm.v1.FcmError"))
        };
        let code = self.details.iter().find(is_fcm_error).and_then(|detail| detail["errorCode"].as_str());
        code.or(self.status.as_deref())
    }
}

fn interpret_response(response: &HttpResponse, to: &Address) -> SendOutcome {
    let status = response.status;
    let after = response.retry_after;
    if (200..300).contains(&status) {
        let body: Option<Value> = serde_json::from_slice(&response.body).ok();
        let message_id = body.as_ref().and_then(|body| body["name"].as_str()).filter(|name| !name.is_empty());
        return match message_id {
            Some(name) => SendOutcome::Accepted { provider_id: name.to_owned() },
            None => SendOutcome::Unknown { error: format!("HTTP {status} without a message id") },
        };
    }
    // If the body cannot be parsed, the HTTP status decides alone.
    let error_detail = serde_json::from_slice::<ErrorBody>(&response.body).unwrap_or_default().error;
    let text = sanitize_provider_text(
        &first_non_blank_or(
            &[error_detail.message.as_deref(), Some(&String::from_utf8_lossy(&response.body))],
            "no text",
        ),
        to,
    );
    let error = format!("HTTP {status}: {text}");
    let rejected = |code: &str| SendOutcome::Rejected { code: code.to_owned(), message: text.clone() };
    match (status, error_detail.code()) {
        (404, Some("UNREGISTERED")) => SendOutcome::Unregistered,
        (429, _) => SendOutcome::throttled(after.or(Some(DEFAULT_WAIT_AFTER_429)), error),
        (408 | 425, _) => SendOutcome::Later { after, error: error.into() },
        (503, Some("UNAVAILABLE")) => SendOutcome::Later { after, error: error.into() },
        // The APNs certificate or the web push key is invalid, so a new token would not help.
        (401, Some("THIRD_PARTY_AUTH_ERROR")) => rejected("THIRD_PARTY_AUTH_ERROR"),
        (401, _) => SendOutcome::Later { after, error: error.into() },
        (400..=499, code) => rejected(code.unwrap_or(&format!("HTTP {status}"))),
        _ => SendOutcome::Unknown { error },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{Language, Link};
    use proptest::prelude::*;

    fn message() -> Message {
        Message {
            to: Address::device("token-1").expect("a token"),
            title: "선물이 도착했어요".into(),
            body: "보신각님의 선물".into(),
            link: Some(Link { label: "선물 받기".into(), url: "https://gift.example/g/abc".into() }),
            template: None,
            idempotency_key: "gift-1".into(),
            language: Language::Korean,
        }
    }

    #[test]
    fn a_notification_replaces_itself() {
        let body = request_body(&message()).expect("valid");
        let message_ = &body["message"];
        assert_eq!(message_["token"], "token-1");
        assert_eq!(message_["android"]["notification"]["tag"], tag("gift-1"));
        assert_eq!(message_["apns"]["headers"]["apns-collapse-id"], tag("gift-1"));
        assert_eq!(message_["webpush"]["fcm_options"]["link"], "https://gift.example/g/abc");
        assert!(message_["data"].as_object().expect("data").values().all(Value::is_string), "data takes texts only");

        let long = Message { body: "가".repeat(1_400), ..message() };
        assert_eq!(request_body(&long).expect_err("too long").field, "body");
        let phone = Message { to: Address::phone("010-1234-5678").expect("a number"), ..message() };
        assert_eq!(request_body(&phone).expect_err("a number").field, "to");
    }

    #[test]
    fn responses_are_classified() {
        let error = |status: &str, code: &str| {
            format!(
                r#"{{"error":{{"code":1,"message":"text","status":"{status}","details":[
                    {{"@type":"type.googleapis.com/google.rpc.BadRequest"}},
                    {{"@type":"type.googleapis.com/google.firebase.fcm.v1.FcmError","errorCode":"{code}"}}]}}}}"#
            )
        };
        let seven = Some(Duration::from_secs(7));
        let later = |after| SendOutcome::Later { after, error: Default::default() };
        let rejected = |code: &str| SendOutcome::Rejected { code: code.into(), message: String::new() };
        let unknown = || SendOutcome::Unknown { error: String::new() };
        let accepted = SendOutcome::Accepted { provider_id: "projects/p/messages/1".into() };
        for (status, after, body, expected) in [
            (200, None, r#"{"name":"projects/p/messages/1"}"#.to_owned(), accepted),
            (200, None, "{}".into(), unknown()),
            (200, None, String::new(), unknown()),
            (404, None, error("NOT_FOUND", "UNREGISTERED"), SendOutcome::Unregistered),
            (404, None, r#"{"error":{"status":"NOT_FOUND"}}"#.into(), rejected("NOT_FOUND")),
            (404, None, "<html>".into(), rejected("HTTP 404")),
            (400, None, error("INVALID_ARGUMENT", "INVALID_ARGUMENT"), rejected("INVALID_ARGUMENT")),
            (403, None, error("PERMISSION_DENIED", "SENDER_ID_MISMATCH"), rejected("SENDER_ID_MISMATCH")),
            (401, None, error("UNAUTHENTICATED", "THIRD_PARTY_AUTH_ERROR"), rejected("THIRD_PARTY_AUTH_ERROR")),
            (401, None, r#"{"error":{"status":"UNAUTHENTICATED"}}"#.into(), later(None)),
            (429, seven, error("RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED"), later(seven)),
            (429, None, error("RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED"), later(Some(DEFAULT_WAIT_AFTER_429))),
            (503, seven, error("UNAVAILABLE", "UNAVAILABLE"), later(seven)),
            (503, seven, "<html>".into(), unknown()),
            (500, None, error("INTERNAL", "INTERNAL"), unknown()),
            (302, None, String::new(), unknown()),
        ] {
            let answer = HttpResponse { status, retry_after: after, body: body.into_bytes() };
            let outcome = interpret_response(&answer, &message().to);
            assert_eq!(outcome.is_throttled(), status == 429, "{answer:?}");
            let outcome = match outcome {
                SendOutcome::Rejected { code, .. } => rejected(&code),
                SendOutcome::Later { after, .. } => later(after),
                SendOutcome::Unknown { .. } => unknown(),
                other => other,
            };
            assert_eq!(outcome, expected, "{answer:?}");
        }
    }

    proptest! {
        #[test]
        fn no_response_panics_or_is_accepted_without_a_name(status in 0u16..1_000, body in "\\PC{0,80}") {
            let response = HttpResponse { status, retry_after: None, body: body.into_bytes() };
            let outcome = interpret_response(&response, &message().to);
            prop_assert!(!matches!(outcome, SendOutcome::Accepted { .. }), "{:?}", outcome);
        }
    }
}
