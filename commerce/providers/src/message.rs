//! Messages to people, and the interface of the providers that deliver them.
//!
//! An adapter ([`solapi`](super::solapi), [`fcm`](super::fcm), [`smtp`](super::smtp), [`slack`](super::slack)) sends a
//! message once, and reports the outcome as exactly as the provider's API allows. After [`SendOutcome::Later`] it is
//! safe to send again; after [`SendOutcome::Unknown`] that may deliver a duplicate. The caller keeps the record and
//! decides what follows: a retry, the next channel, or a refund.
//!
//! Some providers can be searched. Such a provider *lists* a message once a search can find it, which happens some time
//! after it has accepted the message.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use ring::digest;
use tokio::time::Instant;

use super::address::Address;
pub use super::invalid_message::InvalidMessage;
use crate::TemporaryError;

/// A provider that delivers messages on one channel.
pub trait MessageProvider: Send + Sync + 'static {
    /// Returns the name of the provider and its channel, such as `solapi-kakao`. It appears in logs, metrics and stored
    /// records, so it must never change.
    fn name(&self) -> &'static str;

    /// Returns the channel on which recipients get the messages.
    fn channel(&self) -> Channel;

    /// Returns whether the provider deduplicates messages by their idempotency key.
    fn idempotency(&self) -> Idempotency;

    /// Returns how many concurrent messages use the provider's full capacity. An executor works on at most that many
    /// gifts for it at once.
    fn concurrency(&self) -> usize {
        64
    }

    /// Sends a message once. It may wait for the provider's call limit, but never repeats a call that may have been
    /// accepted. Each call ends within the adapter's time-out.
    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome>;

    /// Sends a message like [`send`](Self::send), and calls `on_handover` just before the provider can accept it. Until
    /// then, dropping the future sends nothing. An adapter should override this method if it waits before sending, and
    /// its provider cannot be searched for the message afterwards.
    fn send_with_handover<'a>(
        &'a self,
        message: &'a Message,
        on_handover: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, SendOutcome> {
        on_handover();
        self.send(message)
    }

    /// Sends a message like [`send`](Self::send), unless the call cannot start by `deadline`. Returns `None` in that
    /// case, and never sends the message afterwards. An adapter that queues messages must override this method.
    fn send_before<'a>(&'a self, message: &'a Message, deadline: Instant) -> BoxFuture<'a, Option<SendOutcome>> {
        Box::pin(async move { if Instant::now() > deadline { None } else { Some(self.send(message).await) } })
    }

    /// Searches for a message that may have been accepted. Call it after [`SendOutcome::Unknown`].
    ///
    /// `idempotency_key` and `to` are those of the message, and `not_before` is a time before it was first sent.
    /// Providers list accepted messages with a delay, so one [`FindOutcome::NotFound`] soon after sending is no proof.
    fn query<'a>(
        &'a self,
        idempotency_key: &'a str,
        to: &'a Address,
        not_before: SystemTime,
    ) -> BoxFuture<'a, FindOutcome>;

    /// Like [`query`](Self::query), for a message that was sent with any of these keys. A message that has not failed
    /// takes precedence over one that has.
    fn query_any<'a>(
        &'a self,
        keys: &'a [String],
        to: &'a Address,
        not_before: SystemTime,
    ) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async move {
            let mut outcome = FindOutcome::NotFound;
            for key in keys {
                match self.query(key, to, not_before).await {
                    FindOutcome::NotFound => {}
                    failed @ FindOutcome::Found { delivered: Some(false), .. } => outcome = failed,
                    other => return other,
                }
            }
            outcome
        })
    }

    /// Like [`query_any`](Self::query_any), but reports [`FindOutcome::NotFound`] only if the message was still not
    /// listed at [`Search::as_of`] or later. It waits for that time, unless it finds the message earlier.
    fn search<'a>(&'a self, search: Search<'a>) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async move {
            let Search { keys, to, not_before, as_of, .. } = search;
            if as_of > Instant::now() {
                match self.query_any(keys, to, not_before).await {
                    FindOutcome::NotFound => tokio::time::sleep_until(as_of).await,
                    outcome => return outcome,
                }
            }
            self.query_any(keys, to, not_before).await
        })
    }

    /// Returns the delivery status of an accepted message, given the provider's id for it. [`FindOutcome::NotFound`]
    /// means that no further status will come. That is the default, for providers that do not report deliveries.
    fn result<'a>(&'a self, provider_id: &'a str) -> BoxFuture<'a, FindOutcome> {
        let _ = provider_id;
        Box::pin(std::future::ready(FindOutcome::NotFound))
    }

    /// Returns the [`result`](Self::result) of an accepted message, with the cause of a failure.
    fn delivery_status<'a>(&'a self, provider_id: &'a str) -> BoxFuture<'a, DeliveryStatus> {
        Box::pin(async move { self.result(provider_id).await.into() })
    }

    /// Returns whether this code of [`SendOutcome::Rejected`] is about the account, for example an empty balance, a
    /// wrong key or an unregistered sender. The provider then rejects all messages until an operator fixes the account.
    fn is_about_account(&self, code: &str) -> bool {
        let _ = code;
        false
    }

    /// Returns whether this error code is about the message's [`Template`], for example one that is not approved. All
    /// messages with that template then take another channel, until an operator fixes it. A code may be about both
    /// the template and the account.
    fn is_about_template(&self, code: &str) -> bool {
        let _ = code;
        false
    }

    /// Returns how long a gift waits at least after an account-level rejection with this code. Zero leaves the delay
    /// to the cluster.
    fn account_retry_after(&self, code: &str) -> Duration {
        let _ = code;
        Duration::ZERO
    }
}

/// A search for a message that may have been accepted.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Search<'a> {
    /// The idempotency keys that the message may have had.
    pub keys: &'a [String],
    /// The recipient.
    pub to: &'a Address,
    /// A time before the message was first sent.
    pub not_before: SystemTime,
    /// A time after which the message was certainly not sent, if there is one. It shortens a search of the past.
    pub not_after: Option<SystemTime>,
    /// The time by which the provider lists the message, if it has it. If that is in the past, the provider may answer
    /// from any listing that began since.
    pub as_of: Instant,
    /// The longest time that the caller expects the provider to take to list a message.
    pub listing_delay: Duration,
}

impl<'a> Search<'a> {
    /// Creates a search of what the provider lists now.
    pub fn new(keys: &'a [String], to: &'a Address, not_before: SystemTime) -> Self {
        Search { keys, to, not_before, not_after: None, as_of: Instant::now(), listing_delay: Duration::ZERO }
    }

    /// Sets [`not_after`](Search::not_after).
    #[doc(hidden)]
    pub fn until(self, not_after: Option<SystemTime>) -> Self {
        Search { not_after, ..self }
    }

    /// Sets [`as_of`](Search::as_of) and [`listing_delay`](Search::listing_delay).
    #[doc(hidden)]
    pub fn listed_by(self, as_of: Instant, listing_delay: Duration) -> Self {
        Search { as_of, listing_delay, ..self }
    }
}

/// The medium in which a recipient gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Channel {
    /// A notification in KakaoTalk (AlimTalk), from a template that Kakao has approved.
    Kakao,
    /// A text message, short (SMS) or long (LMS).
    Sms,
    /// An e-mail.
    Email,
    /// A push notification of an app.
    Push,
    /// An alert for the operators of the service.
    Operator,
}

impl Channel {
    /// Returns the name used in records, labels and settings: `kakao`, `sms`, `email`, `push` or `operator`.
    pub fn as_str(self) -> &'static str {
        match self {
            Channel::Kakao => "kakao",
            Channel::Sms => "sms",
            Channel::Email => "email",
            Channel::Push => "push",
            Channel::Operator => "operator",
        }
    }
}

/// A provider's support for idempotency keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idempotency {
    /// The provider delivers only one message for each key.
    Honoured {
        /// How long the provider remembers a key.
        within: Duration,
    },
    /// Sending a message again may deliver a duplicate.
    None,
}

/// The language of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Language {
    /// Korean, `ko`.
    #[default]
    Korean,
    /// English, `en`.
    English,
}

impl Language {
    /// Returns the BCP 47 tag: `ko` or `en`.
    pub fn tag(self) -> &'static str {
        match self {
            Language::Korean => "ko",
            Language::English => "en",
        }
    }
}

/// A message to one recipient.
///
/// Always set `body`, even for a channel that sends a template: it becomes the text message that is sent if KakaoTalk
/// cannot deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The recipient. A provider rejects an address that is of the wrong kind for its channel.
    pub to: Address,
    /// The subject of an e-mail or a long text message, or the first line of a notification. One line of 1 to 200
    /// characters.
    pub title: String,
    /// The text, 1 to 2,000 characters.
    pub body: String,
    /// A link for the recipient to open.
    pub link: Option<Link>,
    /// The template and its values, for a channel that accepts only approved texts (Kakao).
    pub template: Option<Template>,
    /// A key that is the same for every attempt to send this message, and different for any other message. 1 to 512
    /// bytes of printable ASCII. Providers see only its hash, [`tag`].
    pub idempotency_key: String,
    /// The language of the texts.
    pub language: Language,
}

/// A button or link below a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The text of the button, 1 to 40 characters. Kakao allows 14.
    pub label: String,
    /// The target: at most 1,000 bytes of ASCII that begin with `https://` or `http://`.
    pub url: String,
}

/// Returns a URL as the value of a [`Template`]'s placeholder. The scheme is a fixed part of the registered button.
#[doc(hidden)]
pub fn without_scheme(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest)
}

/// A text with placeholders that the provider has approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    /// The provider's id of the template, 1 to 100 characters.
    pub id: String,
    /// The values of at most 50 placeholders. The key for `#{name}` is `name`.
    pub variables: BTreeMap<String, String>,
}

/// The outcome of one attempt to send a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// The provider accepted the message and will try to deliver it.
    Accepted {
        /// The provider's id of the message.
        provider_id: String,
    },
    /// The message was rejected, but another channel may accept it. The rejection is permanent, unless it is about the
    /// account ([`MessageProvider::is_about_account`]): then a retry succeeds once the account is fixed.
    Rejected {
        /// The provider's error code, or a lower-case code of the adapter, such as `invalid_message`.
        code: String,
        /// A description for operators.
        message: String,
    },
    /// The address no longer exists and should not be used again.
    Unregistered,
    /// The message was certainly not accepted, so a retry cannot deliver a duplicate.
    Later {
        /// The delay that the provider asks for.
        after: Option<Duration>,
        /// The cause.
        error: TemporaryError,
    },
    /// The message may have been accepted. Call [`MessageProvider::query`] before sending it again.
    Unknown {
        /// A description for operators.
        error: String,
    },
}

impl SendOutcome {
    /// Returns [`Later`](Self::Later) for a call that exceeded the provider's rate limit, as after HTTP 429. Such a
    /// call does not count against the limit of attempts.
    pub fn throttled(after: Option<Duration>, error: impl Display) -> Self {
        SendOutcome::Later { after, error: TemporaryError::throttled(error) }
    }

    /// Returns whether this outcome was created by [`throttled`](Self::throttled).
    pub fn is_throttled(&self) -> bool {
        matches!(self, SendOutcome::Later { error, .. } if error.is_throttled)
    }
}

/// The result of looking up a message at a provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FindOutcome {
    /// The provider has accepted the message.
    Found {
        /// The provider's id of the message.
        provider_id: String,
        /// Whether the message reached the recipient, or `None` while its delivery is pending.
        delivered: Option<bool>,
    },
    /// The message is not in the provider's list of accepted messages.
    NotFound,
    /// The provider has no way to look up messages, or the lookup failed.
    CannotTell {
        /// The cause.
        reason: TemporaryError,
    },
}

/// The status of a message that a provider has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeliveryStatus {
    /// The result of the lookup.
    pub outcome: FindOutcome,
    /// The delivery failed because of the account or the provider, so the channel may still reach the recipient.
    pub is_account_failure: bool,
    /// The provider's error code if the message has failed, even if the provider has replaced it by another.
    #[doc(hidden)]
    pub failure_code: Option<String>,
    /// Set if the message has failed, and the provider should replace it but lists no replacement. The outcome is
    /// pending, because one may be listed within [`REPLACEMENT_WAIT`].
    #[doc(hidden)]
    pub unreplaced_failure: Option<FailureCause>,
}

/// The reason why an accepted message has failed.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// The seller's account, or the provider itself.
    Account,
    /// The channel does not reach the recipient.
    Recipient,
}

/// The time that a provider gets to list the message that replaces a failed one.
#[doc(hidden)]
pub const REPLACEMENT_WAIT: Duration = Duration::from_secs(3_600);

impl From<FindOutcome> for DeliveryStatus {
    fn from(outcome: FindOutcome) -> Self {
        DeliveryStatus { outcome, is_account_failure: false, failure_code: None, unreplaced_failure: None }
    }
}

impl From<InvalidMessage> for SendOutcome {
    /// Returns a permanent rejection with the code `invalid_message`. Nothing was sent.
    fn from(invalid: InvalidMessage) -> Self {
        SendOutcome::Rejected { code: "invalid_message".into(), message: invalid.to_string() }
    }
}

impl Message {
    /// Checks the limits that apply on every channel. Adapters call it before they send, and then check their own
    /// limits.
    pub fn validate(&self) -> Result<(), InvalidMessage> {
        check_length("title", &self.title, 200)?;
        check_single_line("title", &self.title)?;
        check_length("body", &self.body, 2_000)?;
        if self.body.chars().any(|c| c.is_control() && c != '\n') {
            return Err(InvalidMessage::new("body", "no control characters but line feeds are expected"));
        }
        if let Some(link) = &self.link {
            check_length("link.label", &link.label, 40)?;
            check_single_line("link.label", &link.label)?;
            let is_http = link.url.starts_with("https://") || link.url.starts_with("http://");
            if !is_http || link.url.len() > 1_000 || !link.url.bytes().all(|byte| byte.is_ascii_graphic()) {
                let expected =
                    "at most 1,000 bytes of printable ASCII that begin with https:// or http:// are expected";
                return Err(InvalidMessage::new("link.url", expected));
            }
        }
        if let Some(template) = &self.template {
            check_length("template.id", &template.id, 100)?;
            if template.variables.len() > 50 {
                return Err(InvalidMessage::new("template.variables", "at most 50 are expected"));
            }
        }
        let key = &self.idempotency_key;
        if !(1..=512).contains(&key.len()) || !key.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
            return Err(InvalidMessage::new("idempotency_key", "1 to 512 bytes of printable ASCII are expected"));
        }
        Ok(())
    }
}

fn check_length(field: &'static str, text: &str, chars_max: usize) -> Result<(), InvalidMessage> {
    let length = text.chars().count();
    if !(1..=chars_max).contains(&length) || text.trim().is_empty() {
        return Err(InvalidMessage::new(field, format!("1 to {chars_max} characters are expected, not {length}")));
    }
    Ok(())
}

fn check_single_line(field: &'static str, text: &str) -> Result<(), InvalidMessage> {
    if text.chars().any(char::is_control) {
        return Err(InvalidMessage::new(field, "one line without control characters is expected"));
    }
    Ok(())
}

/// Returns the tag that identifies a message at providers: the first 128 bits of the SHA-256 of its idempotency key, in
/// hex.
///
/// The key itself is not sent, because it reveals trigger ids and tenants, and because each provider has other limits
/// on length and characters. To search a provider's console for a key, compute its tag with `printf %s KEY | sha256sum
/// | cut -c 1-32`.
pub fn tag(idempotency_key: &str) -> String {
    let digest = digest::digest(&digest::SHA256, idempotency_key.as_bytes());
    hex::encode(&digest.as_ref()[..16])
}

/// The number of characters of a provider's text that [`sanitize_provider_text`] keeps.
const PROVIDER_TEXT_CHARS_MAX: usize = 300;

/// Makes a provider's text safe for logs and records: one line of limited length, without the recipient's address.
pub(crate) fn sanitize_provider_text(text: &str, to: &Address) -> String {
    let line: String = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let line = to.redact(&line);
    match line.char_indices().nth(PROVIDER_TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// Returns the first text that is not blank, or `otherwise`.
pub(crate) fn first_non_blank_or<'a>(texts: &[Option<&'a str>], otherwise: &'static str) -> Cow<'a, str> {
    let text = texts.iter().flatten().find(|text| !text.trim().is_empty());
    text.map_or(Cow::Borrowed(otherwise), |text| Cow::Borrowed(*text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(crate) fn message() -> Message {
        Message {
            to: Address::phone("010-1234-5678").expect("a number"),
            title: "선물이 도착했어요".into(),
            body: "보신각님이 선물을 보냈어요".into(),
            link: Some(Link { label: "선물 받기".into(), url: "https://gift.example/g/abc".into() }),
            template: None,
            idempotency_key: "shop/gift-1/8192/kakao".into(),
            language: Language::Korean,
        }
    }

    #[test]
    fn errors_name_the_invalid_field() {
        assert_eq!(message().validate(), Ok(()));
        type Spoil = fn(&mut Message);
        let cases: [(&str, Spoil); 12] = [
            ("title", |m| m.title.clear()),
            ("title", |m| m.title = "줄\n바꿈".into()),
            ("title", |m| m.title = "가".repeat(201)),
            ("body", |m| m.body = "  \n".into()),
            ("body", |m| m.body = "가".repeat(2_001)),
            ("body", |m| m.body = "a\0b".into()),
            ("link.label", |m| m.link.as_mut().expect("there").label.clear()),
            ("link.url", |m| m.link.as_mut().expect("there").url = "javascript:alert(1)".into()),
            ("link.url", |m| m.link.as_mut().expect("there").url = "https://a/ b".into()),
            ("template.id", |m| m.template = Some(Template { id: String::new(), variables: BTreeMap::new() })),
            ("idempotency_key", |m| m.idempotency_key.clear()),
            ("idempotency_key", |m| m.idempotency_key = "열쇠".into()),
        ];
        for (field, spoil) in cases {
            let mut message = message();
            spoil(&mut message);
            assert_eq!(message.validate().expect_err(field).field, field);
        }
        let mut message = message();
        message.body = "가".repeat(2_000);
        assert_eq!(message.validate(), Ok(()));
    }

    #[test]
    fn tags_are_what_the_documented_command_prints() {
        // printf %s shop/gift-1/8192 | sha256sum | cut -c 1-32
        assert_eq!(tag("shop/gift-1/8192"), "a7db50045e6ab59c717acfd9a79049a0");
        assert_ne!(tag("a"), tag("b"));
    }

    #[test]
    fn provider_texts_are_shortened_and_redacted() {
        let to = Address::email("kim@example.com").expect("an address");
        assert_eq!(
            sanitize_provider_text(" 550 <Kim@Example.com>:\r\nno such user ", &to),
            "550 <(address)>:  no such user"
        );
        assert_eq!(sanitize_provider_text(&"가".repeat(1_000), &to).chars().count(), PROVIDER_TEXT_CHARS_MAX + 1);
    }

    proptest! {
        #[test]
        fn debug_shows_no_address(digits in "[1-9][0-9]{7}") {
            let mut message = message();
            message.to = Address::phone(&format!("010{digits}")).expect("a number");
            let shown = format!("{message:?}");
            prop_assert!(!shown.contains(&digits));
        }
    }
}
