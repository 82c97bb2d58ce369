//! Slack incoming webhooks: alerts for the operators of the service.
//!
//! The adapter relies on these parts of the documentation
//! ([webhooks](https://docs.slack.dev/messaging/sending-messages-using-incoming-webhooks), [rate
//! limits](https://docs.slack.dev/apis/web-api/rate-limits)):
//!
//! - The webhook's URL is a secret, and selects the workspace and the channel.
//! - The only success is 200 with the body `ok`. It contains no message id.
//! - The body of an error is a code: 400 `invalid_payload`, 403 `action_prohibited`, 404 `no_service` or
//!   `channel_not_found`, 410 `channel_is_archived`.
//! - Slack accepts about one message per second, and then responds with 429 and `Retry-After`. That wait applies to
//!   the whole webhook, so the adapter holds back its other messages too.
//! - There is no idempotency key and no way to look up a message. After a timeout an alert may appear twice, which is
//!   better than losing it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::address::Address;
use super::endpoint::{Endpoint, EndpointConfig, HttpResponse, NoResponse};
use super::message::{
    Channel, FindOutcome, Idempotency, InvalidMessage, Message, MessageProvider, SendOutcome, sanitize_provider_text,
    tag,
};
use super::{Error, Secret};
use crate::rate_limiter::RateLimiter;

/// The rate at which Slack accepts messages.
pub const MESSAGES_PER_S: u32 = 1;
/// The longest time for which a 429 holds back other messages. Their handlers wait, and so delay a shutdown.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The settings of a Slack channel.
#[derive(Clone, Debug)]
pub struct Config {
    /// A file that contains only the webhook's URL. `http://` is allowed only for a loopback host.
    pub webhook_file: PathBuf,
    /// The time limit of one call, 100 ms to 120 s.
    pub timeout: Duration,
    /// A PEM file with the only root certificates to trust. Default: the system's.
    pub ca_file: Option<PathBuf>,
}

impl Config {
    /// Creates settings with a time limit of 10 s per call.
    pub fn new(webhook_file: impl Into<PathBuf>) -> Self {
        Config { webhook_file: webhook_file.into(), timeout: Duration::from_secs(10), ca_file: None }
    }
}

/// A provider that posts to one Slack channel. It accepts only messages to [`Address::operators`]. It is cheap to
/// clone.
#[derive(Clone)]
pub struct Slack {
    webhook: Arc<Webhook>,
    posts_body_only: bool,
}

struct Webhook {
    endpoint: Endpoint,
    secret_url: Secret,
    /// Has no rate limit. It only makes messages wait after a 429.
    rate_limiter: RateLimiter,
}

impl Slack {
    /// Validates the settings and reads the webhook's URL. It makes no network call.
    pub fn new(config: Config) -> Result<Self, Error> {
        let Config { webhook_file, timeout, ca_file } = config;
        let secret_url = Secret::from_file("webhook_file", &webhook_file)?;
        let endpoint = Endpoint::new(&EndpointConfig { base_url: secret_url.expose().to_owned(), timeout, ca_file });
        // An error about `base_url` quotes the URL, which is a secret here, so replace that error.
        let endpoint = endpoint.map_err(|error| match error.field {
            "base_url" => {
                let expected = "the address of a webhook is expected: https://, or http:// and a loopback address";
                Error::invalid_setting("webhook_file", format!("{}: {expected}", webhook_file.display()))
            }
            _ => error,
        })?;
        Ok(Slack {
            webhook: Arc::new(Webhook {
                endpoint,
                secret_url,
                rate_limiter: RateLimiter::one_call_per(Duration::ZERO),
            }),
            posts_body_only: false,
        })
    }

    /// Returns a provider for the same channel that posts only the body of a message, without markup.
    #[doc(hidden)]
    pub fn posting_body_only(&self) -> Self {
        Slack { posts_body_only: true, ..self.clone() }
    }

    async fn send_once(&self, message: &Message) -> SendOutcome {
        let body = match request_body(message) {
            Ok(_) if self.posts_body_only => json!({ "text": escape(&message.body), "mrkdwn": false }).to_string(),
            Ok(body) => body.to_string(),
            Err(invalid) => return invalid.into(),
        };
        let Webhook { endpoint, secret_url, rate_limiter } = &*self.webhook;
        rate_limiter.acquire().await;
        let redact_url = |error: String| error.replace(secret_url.expose(), "(webhook)");
        // No path segments: the base URL is already the whole webhook.
        let request = endpoint.post(&[]).header("content-type", "application/json");
        match endpoint.send(request.body(body)).await {
            Ok(response) => {
                if let (429, Some(after)) = (response.status, response.retry_after) {
                    rate_limiter.pause(after.min(PAUSE_MAX));
                }
                interpret_response(&response, message)
            }
            Err(NoResponse::NotReached(error)) => SendOutcome::Later { after: None, error: redact_url(error).into() },
            Err(NoResponse::MayHaveArrived(error)) => SendOutcome::Unknown { error: redact_url(error) },
        }
    }
}

impl std::fmt::Debug for Slack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Slack").finish_non_exhaustive()
    }
}

impl MessageProvider for Slack {
    fn name(&self) -> &'static str {
        "slack"
    }

    fn channel(&self) -> Channel {
        Channel::Operator
    }

    fn idempotency(&self) -> Idempotency {
        Idempotency::None
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        Box::pin(self.send_once(message))
    }

    fn query<'a>(&'a self, _: &'a str, _: &'a Address, _: SystemTime) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async { FindOutcome::CannotTell { reason: "a Slack webhook cannot look up messages".into() } })
    }

    /// Treats every error that is not about the text as one about the webhook: it was revoked, or its channel is gone.
    fn is_about_account(&self, code: &str) -> bool {
        !matches!(code, "invalid_message" | "invalid_payload" | "no_text" | "too_many_attachments" | "HTTP 400")
    }
}

fn request_body(message: &Message) -> Result<Value, InvalidMessage> {
    message.validate()?;
    if !message.to.is_operators() {
        let expected = format!("the operators' address is expected, not {}", message.to.describe_kind());
        return Err(InvalidMessage::new("to", expected));
    }
    let mut text = format!("*{}*\n{}", escape(&message.title), escape(&message.body));
    if let Some(link) = &message.link {
        text.push_str(&format!("\n<{}|{}>", escape(&link.url).replace('|', "%7C"), escape(&link.label)));
    }
    Ok(json!({ "text": text }))
}

/// Escapes the three characters that Slack interprets.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn interpret_response(response: &HttpResponse, message: &Message) -> SendOutcome {
    let status = response.status;
    let after = response.retry_after;
    let text = sanitize_provider_text(&String::from_utf8_lossy(&response.body), &message.to);
    let error = format!("HTTP {status}: {text}");
    let is_error_code =
        (1..=40).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    match status {
        // Slack returns no message id, so the hash of the idempotency key serves as one.
        200 if text == "ok" => SendOutcome::Accepted { provider_id: tag(&message.idempotency_key) },
        429 => SendOutcome::throttled(after, error),
        408 | 425 => SendOutcome::Later { after, error: error.into() },
        400..=499 => {
            let code = if is_error_code { text.clone() } else { format!("HTTP {status}") };
            SendOutcome::Rejected { code, message: text }
        }
        _ => SendOutcome::Unknown { error },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{Language, Link};

    fn message() -> Message {
        Message {
            to: Address::operators(),
            title: "gifts <late>".into(),
            body: "a & b".into(),
            link: Some(Link { label: "runbook".into(), url: "https://ops.example/?a=1&b=2|3".into() }),
            template: None,
            idempotency_key: "alert-1".into(),
            language: Language::English,
        }
    }

    #[test]
    fn nothing_in_a_text_is_a_command() {
        let text = "*gifts &lt;late&gt;*\na &amp; b\n<https://ops.example/?a=1&amp;b=2%7C3|runbook>";
        assert_eq!(request_body(&message()), Ok(json!({ "text": text })));
        let person = Message { to: Address::email("kim@example.com").expect("an address"), ..message() };
        assert_eq!(request_body(&person).expect_err("a person").field, "to");
    }

    #[test]
    fn responses_are_classified() {
        let seven = Some(Duration::from_secs(7));
        let later = |after| SendOutcome::Later { after, error: Default::default() };
        let rejected = |code: &str| SendOutcome::Rejected { code: code.into(), message: String::new() };
        let unknown = || SendOutcome::Unknown { error: String::new() };
        for (status, after, body, expected) in [
            (200, None, "ok", SendOutcome::Accepted { provider_id: tag("alert-1") }),
            (200, None, "ok\n", SendOutcome::Accepted { provider_id: tag("alert-1") }),
            (200, None, "<html>", unknown()),
            (200, None, "", unknown()),
            (400, None, "invalid_payload", rejected("invalid_payload")),
            (403, None, "action_prohibited", rejected("action_prohibited")),
            (404, None, "no_service", rejected("no_service")),
            (404, None, "<html>", rejected("HTTP 404")),
            (410, None, "channel_is_archived", rejected("channel_is_archived")),
            (429, seven, "rate_limited", later(seven)),
            (429, None, "", later(None)),
            (302, None, "", unknown()),
            (500, None, "rollup_error", unknown()),
        ] {
            let outcome =
                interpret_response(&HttpResponse { status, retry_after: after, body: body.into() }, &message());
            assert_eq!(outcome.is_throttled(), status == 429, "{status} {body}");
            let outcome = match outcome {
                SendOutcome::Rejected { code, .. } => rejected(&code),
                SendOutcome::Later { after, .. } => later(after),
                SendOutcome::Unknown { .. } => unknown(),
                other => other,
            };
            assert_eq!(outcome, expected, "{status} {body}");
        }
    }

    #[test]
    fn the_address_is_not_shown() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("webhook");
        std::fs::write(&path, "https://hooks.slack.com/services/T0/B0/S3CR3T\n").expect("written");
        let slack = Slack::new(Config::new(&path)).expect("a channel");
        assert!(!format!("{slack:?}").contains("S3CR3T"));
        std::fs::write(&path, "http://hooks.slack.com/services/T0/B0/S3CR3T").expect("written");
        let error = Slack::new(Config::new(&path)).expect_err("not encrypted");
        assert!(error.field == "webhook_file" && !error.to_string().contains("S3CR3T"), "{error}");
    }
}
