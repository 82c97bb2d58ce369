//! A fake of Slack's incoming webhooks. It responds with `ok` to JSON that has a `text`, and otherwise with a one-word
//! error.
//!
//! | route | |
//! |---|---|
//! | `POST /services/T0/B0/fakes` | [`PATH`]; delivers the message to the inbox of `operators` |
//! | `POST /services/T0/B0/fakes/NAME` | the webhook of another channel; delivers to the inbox of `#NAME` |
//!
//! Switches can select the call `send`. A failure's code becomes the response body. After a short burst, each webhook
//! accepts one message per second, and responds to others with 429 ([`rates`](crate::rates)).

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Router, http};
use bytes::Bytes;
use jiff::SignedDuration;
use serde_json::Value;

use crate::inbox::{Inbox, Link, Message, OPERATORS};
use crate::provider::Provider;
use crate::rates::{Rate, Rates};
use crate::switches::Failure;

/// The provider's name in switches and on the command line.
pub const NAME: &str = "slack";
/// The path of the operators' webhook.
pub const PATH: &str = "/services/T0/B0/fakes";
/// Slack allows short bursts, but does not document their size.
const RATE: Rate = Rate { interval: SignedDuration::from_secs(1), burst: 5 };

pub(crate) fn provider(inbox: &Inbox, rates: &Rates) -> Provider {
    let api = Router::new()
        .route(PATH, post(take))
        .route(&format!("{PATH}/{{channel}}"), post(take))
        .route("/services/{*other}", post(|| async { (StatusCode::NOT_FOUND, "no_service") }))
        .with_state((inbox.clone(), rates.clone()));
    Provider { name: NAME, api, control: Router::new(), call_of, failure }
}

fn call_of(_: &http::Method, _: &str) -> &'static str {
    "send"
}

fn failure(failure: &Failure) -> Response {
    failure.response(failure.code.clone())
}

async fn take(State((inbox, rates)): State<(Inbox, Rates)>, channel: Option<Path<String>>, body: Bytes) -> Response {
    let to = channel.map_or_else(|| OPERATORS.to_owned(), |Path(name)| format!("#{name}"));
    if !rates.admit(&to, RATE) {
        return failure(&Failure::new(429, "rate_limited").retry_after(1));
    }
    let Ok(payload) = serde_json::from_slice::<Value>(&body) else {
        return (StatusCode::BAD_REQUEST, "invalid_payload").into_response();
    };
    let Some(text) = payload["text"].as_str().filter(|text| !text.trim().is_empty()) else {
        return (StatusCode::BAD_REQUEST, "no_text").into_response();
    };
    let (body, links) = read(text);
    // A bold first line is the headline, as in Slack's own layouts.
    let (title, body) = match body.strip_prefix('*').and_then(|rest| rest.split_once("*\n")) {
        Some((title, rest)) if !title.contains('\n') && payload["mrkdwn"] != false => {
            (Some(title.to_owned()), rest.to_owned())
        }
        _ => (None, body),
    };
    inbox.deliver(Message {
        provider: NAME,
        channel: "operator",
        provider_id: String::new(),
        to,
        from: "bosingak".to_owned(),
        title,
        body,
        links,
        tag: None,
        at: inbox.clock().now(),
    });
    "ok".into_response()
}

/// Returns the text as Slack displays it, and its links of the form `<address|label>`.
fn read(text: &str) -> (String, Vec<Link>) {
    let plain = |text: &str| text.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&");
    let (mut shown, mut links, mut rest) = (String::new(), Vec::new(), text);
    while let Some((before, from)) = rest.split_once('<') {
        let Some((link, after)) = from.split_once('>') else { break };
        let (url, label) = link.split_once('|').unwrap_or((link, link));
        links.push(Link { label: plain(label), url: plain(url) });
        shown.push_str(&plain(before));
        rest = after;
    }
    shown.push_str(&plain(rest));
    (shown.trim().to_owned(), links)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_shown_as_slack_shows_them() {
        let (text, links) = read("*a &lt;b&gt;* &amp;amp;\n<https://x.example/?a=1&amp;b=2|runbook>");
        assert_eq!(text, "*a <b>* &amp;");
        assert_eq!(links, [Link { label: "runbook".into(), url: "https://x.example/?a=1&b=2".into() }]);
    }
}
