//! The delivered messages, as a web page that looks like the recipient's phone, and as JSON for tests.
//!
//! | route | |
//! |---|---|
//! | `GET /inbox` | all addresses that have received a message |
//! | `GET /inbox/{address}` | the messages to a phone number, e-mail address, registration token, or `operators` |
//! | `GET /fake/messages?to=&channel=&tag=&limit=` | JSON of the newest `limit` (default 1,000), oldest first |
//!
//! Only the newest [`MESSAGES_MAX`] messages are kept; use [`Inbox::listen`] to see all. The page shows a duplicate
//! push notification or e-mail once, as devices and mailboxes do. The JSON contains both copies.

mod page;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use axum::extract::{Path, Query, State};
use axum::http::header;
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::clock::Clock;

/// The maximum number of kept messages. Older ones are dropped and counted.
pub const MESSAGES_MAX: usize = 100_000;
/// The address that receives alerts for operators.
pub const OPERATORS: &str = "operators";
/// The maximum number of messages on a page, and the default limit of the JSON route.
const SHOWN_MAX: usize = 1_000;

/// A delivered message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Message {
    /// The name of the provider that delivered it.
    pub provider: &'static str,
    /// `kakao`, `sms`, `email`, `push` or `operator`.
    pub channel: &'static str,
    /// The provider's id of the message.
    pub provider_id: String,
    /// The recipient's address, normalized by [`normal`].
    pub to: String,
    /// The sender, as the recipient sees it.
    pub from: String,
    /// The subject or headline.
    pub title: Option<String>,
    pub body: String,
    /// Buttons and links below the text.
    pub links: Vec<Link>,
    /// The sender's tag, which identifies duplicates.
    pub tag: Option<String>,
    /// The time at which the provider accepted it.
    pub at: Timestamp,
}

/// A button or link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Link {
    pub label: String,
    pub url: String,
}

/// All delivered messages. Clones share them.
#[derive(Clone, Default)]
pub struct Inbox(Arc<Inner>, Clock);

#[derive(Default)]
struct Inner {
    kept: Mutex<Kept>,
    listener: OnceLock<Listener>,
}

type Listener = Box<dyn Fn(&Message) + Send + Sync>;

#[derive(Default)]
struct Kept {
    messages: VecDeque<Message>,
    dropped: u64,
}

/// Normalizes an address. A phone number is written as it is dialled in Korea, in digits only. An e-mail address is
/// lower-cased. Anything else, such as a registration token, is only trimmed.
pub fn normal(address: &str) -> String {
    let address = address.trim();
    if address.contains('@') {
        return address.to_ascii_lowercase();
    }
    let is_number = |c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | ' ');
    if !address.is_empty() && address.chars().all(is_number) {
        let digits: String = address.chars().filter(char::is_ascii_digit).collect();
        return match digits.strip_prefix("82") {
            Some(rest) => format!("0{}", rest.trim_start_matches('0')),
            None => digits,
        };
    }
    address.to_owned()
}

impl Inbox {
    /// Returns the messages to an address, oldest first.
    pub fn at(&self, address: &str) -> Vec<Message> {
        let address = normal(address);
        self.kept().messages.iter().filter(|message| message.to == address).cloned().collect()
    }

    /// Counts the messages to any of these addresses.
    pub fn count_at(&self, addresses: impl IntoIterator<Item = String>) -> usize {
        let addresses: std::collections::HashSet<_> = addresses.into_iter().map(|address| normal(&address)).collect();
        self.kept().messages.iter().filter(|message| addresses.contains(&message.to)).count()
    }

    /// Returns all kept messages, oldest first.
    pub fn all(&self) -> Vec<Message> {
        self.kept().messages.iter().cloned().collect()
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.1
    }

    /// Calls `listener` for every further message, before the provider responds. Returns false, and does nothing, if
    /// there is a listener already.
    pub fn listen(&self, listener: impl Fn(&Message) + Send + Sync + 'static) -> bool {
        self.0.listener.set(Box::new(listener)).is_ok()
    }

    pub(crate) fn deliver(&self, message: Message) {
        if let Some(listener) = self.0.listener.get() {
            listener(&message);
        }
        let mut kept = self.kept();
        if kept.messages.len() == MESSAGES_MAX {
            kept.messages.pop_front();
            kept.dropped += 1;
        }
        kept.messages.push_back(message);
    }

    pub(crate) fn router(&self) -> Router {
        Router::new()
            .route("/inbox", get(index))
            .route("/inbox/{address}", get(phone))
            .route("/fake/messages", get(list))
            .with_state(self.clone())
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.0.kept.lock()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Filter {
    to: Option<String>,
    channel: Option<String>,
    tag: Option<String>,
    limit: Option<usize>,
}

async fn list(State(inbox): State<Inbox>, Query(filter): Query<Filter>) -> Json<Value> {
    let to = filter.to.as_deref().map(normal);
    let kept = inbox.kept();
    let fits = |message: &&Message| {
        to.as_ref().is_none_or(|to| message.to == *to)
            && filter.channel.as_ref().is_none_or(|channel| message.channel == channel)
            && filter.tag.as_ref().is_none_or(|tag| message.tag.as_ref() == Some(tag))
    };
    let total = kept.messages.iter().filter(fits).count();
    let skipped = total.saturating_sub(filter.limit.unwrap_or(SHOWN_MAX));
    let messages: Vec<_> = kept.messages.iter().filter(fits).skip(skipped).collect();
    Json(json!({ "total": total, "dropped": kept.dropped, "messages": messages }))
}

async fn index(State(inbox): State<Inbox>) -> Response {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for message in &inbox.kept().messages {
        *counts.entry(message.to.clone()).or_default() += 1;
    }
    show(page::index(&counts))
}

async fn phone(State(inbox): State<Inbox>, Path(address): Path<String>) -> Response {
    let address = normal(&address);
    let mut messages = once(inbox.at(&address));
    messages.drain(..messages.len().saturating_sub(SHOWN_MAX));
    show(page::phone(&address, &messages))
}

/// Replaces a push notification or e-mail by a later one with the same tag, as devices and mailboxes do.
fn once(messages: Vec<Message>) -> Vec<Message> {
    let mut shown: Vec<Message> = Vec::with_capacity(messages.len());
    let mut places: BTreeMap<(&str, String), usize> = BTreeMap::new();
    for message in messages {
        let replaces = matches!(message.channel, "push" | "email");
        let Some(tag) = message.tag.clone().filter(|_| replaces) else {
            shown.push(message);
            continue;
        };
        let at = *places.entry((message.channel, tag)).or_insert(shown.len());
        match shown.get_mut(at) {
            Some(before) => *before = message,
            None => shown.push(message),
        }
    }
    shown
}

fn show(page: String) -> Response {
    let headers = [
        (header::CACHE_CONTROL, "no-store"),
        // The page loads nothing and runs no script. Its style is inline.
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    (headers, Html(page)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(channel: &'static str, tag: &str, body: &str) -> Message {
        Message {
            provider: "test",
            channel,
            provider_id: "1".into(),
            to: "01012345678".into(),
            from: "0212345678".into(),
            title: None,
            body: body.into(),
            links: Vec::new(),
            tag: Some(tag.into()),
            at: Timestamp::UNIX_EPOCH,
        }
    }

    #[test]
    fn addresses_are_normalized() {
        for (text, kept) in [
            ("+82 10-1234-5678", "01012345678"),
            ("010 1234 5678", "01012345678"),
            ("Kim@Example.com", "kim@example.com"),
            ("operators", "operators"),
            ("dQw4:APA91b-_x", "dQw4:APA91b-_x"),
        ] {
            assert_eq!(normal(text), kept);
        }
    }

    #[test]
    fn a_full_inbox_drops_the_oldest_messages() {
        let inbox = Inbox::default();
        let heard = Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let count = heard.clone();
        assert!(inbox.listen(move |_| {
            count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }));
        assert!(!inbox.listen(|_| {}), "there is one already");
        for number in 0..MESSAGES_MAX + 2 {
            inbox.deliver(message("sms", "t", &number.to_string()));
        }
        assert_eq!(heard.load(std::sync::atomic::Ordering::Relaxed), MESSAGES_MAX + 2, "who listens hears all");
        let kept = inbox.kept();
        assert_eq!((kept.messages.len(), kept.dropped), (MESSAGES_MAX, 2));
        assert_eq!(kept.messages[0].body, "2");
    }

    #[test]
    fn notifications_replace_themselves_and_texts_do_not() {
        let shown = once(vec![
            message("push", "a", "1"),
            message("sms", "a", "2"),
            message("push", "b", "3"),
            message("push", "a", "4"),
            message("sms", "a", "5"),
        ]);
        let bodies: Vec<_> = shown.iter().map(|message| message.body.as_str()).collect();
        assert_eq!(bodies, ["4", "2", "3", "5"]);
    }
}
