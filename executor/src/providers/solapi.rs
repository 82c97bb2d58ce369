//! SOLAPI: KakaoTalk notifications (AlimTalk) and text messages through one Korean account.
//!
//! Create a [`Solapi`] for the account, and from it the providers [`Kakao`] and [`Sms`].
//!
//! The adapter relies on these parts of the documentation
//! ([send](https://docs.solapi.com/api-reference/messages/sendSimpleMessage),
//! [list](https://docs.solapi.com/api-reference/messages/getMessageList), [status
//! codes](https://docs.solapi.com/api-reference/message-status-codes), [API
//! keys](https://docs.solapi.com/authentication/api-key)):
//!
//! - There is no idempotency key. `allowDuplicates` only concerns a recipient that occurs twice in one group of
//!   messages, and every call creates a new group. So a message carries [`tag`] in `customFields`, and after a timeout
//!   `/messages/v4/list` is searched for it. Messages stay in that list for six months.
//! - Each request is signed with HMAC-SHA256 over a date and a salt. A signature is valid once and for ±15 minutes, so
//!   every retry is signed again, and a wrong clock makes every request fail (403 `RequestTimeTooSkewed`).
//! - Text messages may contain only the characters of KS X 1001 in EUC-KR; anything else is rejected (1029). The
//!   adapter transliterates other characters before it measures a text.
//! - One call of `/messages/v4/send-many/detail` sends several messages and returns a result for each
//!   ([request](https://github.com/solapi/solapi-nodejs/blob/master/src/models/requests/messages/sendMessage.ts),
//!   [response](https://github.com/solapi/solapi-nodejs/blob/master/src/models/responses/sendManyDetailResponse.ts)).
//! - In a response with HTTP 200, each message has a `statusCode`: 2000 and 3000 are pending, 4000 is delivered, and
//!   all other codes from 1xxx to 3xxx are failures. Other responses carry `errorCode` and `errorMessage`.
//! - A call's messages form a [group](https://docs.solapi.com/api-reference/messages/groups/getmessagegroupinfo). Over
//!   the account's daily quota the group is `FAILED`, while its messages stay at 2000 and are never sent.
//! - Calls are paced to [`Limits`].
//! - `messageIds` of the list is a [JSON array](https://solapi.com/developers/api/msg-getList).
//! - An AlimTalk can fail after it was accepted, for example if the number has no KakaoTalk account or has blocked the
//!   channel. SOLAPI then sends a text message instead, unless `disableSms` is set
//!   ([support](https://github.com/solapi/community/discussions/109)). The text comes from `replacements`
//!   ([example](https://github.com/solapi/solapi-asp/blob/master/examples/send_replacement.asp),
//!   [type](https://github.com/solapi/solapi-kotlin/blob/main/src/main/java/com/solapi/sdk/message/model/Message.kt)),
//!   or else from the template. The adapter leaves this on, because its caller has long since recorded the message as
//!   accepted. [`Kakao`] explains how duplicates are avoided.
//! - For a number outside Korea, `country` is the calling code and `to` is the rest. Such a number can get only short
//!   messages
//!   ([example](https://github.com/solapi/solapi-nodejs/blob/master/examples/javascript/common/src/sms/send_overseas_sms.js)),
//!   and no AlimTalk.

mod batch;
mod body;
mod limits;
mod number;
mod results;
mod text;
mod wire;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::Instant;

use super::address::Address;
use super::charset;
use super::endpoint::{Answer, Endpoint, EndpointConfig, NoAnswer};
use super::message::{
    Channel, FindOutcome, Idempotency, InvalidMessage, Language, Link, Message, MessageProvider, SendOutcome, hex, tag,
};
use super::{Error, Secret};
use crate::handlers::rfc3339;
use crate::pace::Pace;
use batch::{BATCH_MAX, Queue, Ready};
use body::{Body, Button, KakaoOptions};
use limits::Backoff;
use number::Number;
use results::Questions;
use wire::Fallback;

pub use limits::Limits;
pub use wire::{Report, parse_reports};

/// The name of [`tag`] in `customFields`. SOLAPI allows 30 characters for a name and 100 for a value.
const TAG_FIELD: &str = "bosingakTag";
/// The maximum number of messages to one recipient that a search examines.
const LISTED_MAX: usize = 1_000;
/// The number of messages per page of the list.
const PAGE: usize = 100;
/// A search starts this much earlier, because the provider's clock may be behind ours.
const CLOCK_MARGIN: Duration = Duration::from_secs(600);
/// A search ends this far in the future. The list requires an end date, and no message may lie after it.
const LISTED_AHEAD: Duration = Duration::from_secs(48 * 3_600);

/// The settings of a SOLAPI account.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address of the API and the time limit of one call. A search for a message reads up to ten pages.
    pub endpoint: EndpointConfig,
    /// The API key, as shown in SOLAPI's console.
    pub api_key: String,
    /// A file that contains only the API secret.
    pub api_secret_file: PathBuf,
    /// The sender's number, which must be Korean and registered with SOLAPI: `0212345678`.
    pub sender: String,
}

impl Config {
    /// Creates settings with the public address of SOLAPI and a time limit of 10 s per call.
    pub fn new(api_key: impl Into<String>, api_secret_file: impl Into<PathBuf>, sender: impl Into<String>) -> Self {
        Config {
            endpoint: EndpointConfig::new("https://api.solapi.com"),
            api_key: api_key.into(),
            api_secret_file: api_secret_file.into(),
            sender: sender.into(),
        }
    }
}

/// A SOLAPI account. Its channels share its connections, queues and call limits. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Solapi(Arc<Account>);

#[derive(Debug)]
struct Account {
    endpoint: Endpoint,
    api_key: String,
    api_secret: Secret,
    sender: String,
    queue: Queue,
    questions: Questions,
    sends: Pace,
    reads: Pace,
}

impl Solapi {
    /// Validates the settings and reads the secret. It makes no network call. Calls are paced to the default
    /// [`Limits`].
    pub fn new(config: Config) -> Result<Self, Error> {
        Solapi::with_limits(config, Limits::default())
    }

    /// Like [`Solapi::new`], with other limits.
    pub fn with_limits(config: Config, limits: Limits) -> Result<Self, Error> {
        let (sends, reads) = limits.paces()?;
        let sender = Address::phone(&config.sender).ok().and_then(|number| number.as_korean_phone());
        let sender = sender.ok_or_else(|| Error::new("sender", "a Korean phone number is expected"))?;
        if config.api_key.is_empty() || !config.api_key.bytes().all(|b| b.is_ascii_alphanumeric()) {
            return Err(Error::new("api_key", "letters and digits are expected"));
        }
        Ok(Solapi(Arc::new(Account {
            endpoint: Endpoint::new(&config.endpoint)?,
            api_key: config.api_key,
            api_secret: Secret::from_file("api_secret_file", &config.api_secret_file)?,
            sender,
            queue: Queue::paced(sends.clone(), BATCH_MAX),
            questions: Questions::paced(reads.clone(), PAGE),
            sends,
            reads,
        })))
    }

    /// Returns a provider of KakaoTalk notifications. `pf_id` is the id of a Kakao channel in SOLAPI's console, 1 to
    /// 100 characters.
    pub fn kakao(&self, pf_id: &str) -> Result<Kakao, Error> {
        if !(1..=100).contains(&pf_id.len()) || !pf_id.bytes().all(|b| b.is_ascii_graphic()) {
            return Err(Error::new("pf_id", "1 to 100 bytes of printable ASCII are expected"));
        }
        Ok(Kakao { account: self.clone(), pf_id: pf_id.to_owned() })
    }

    /// Returns a provider of text messages.
    pub fn sms(&self) -> Sms {
        Sms { account: self.clone() }
    }

    /// Tags and sends a prepared message. Returns `None` if the call could not start by the deadline.
    async fn send(
        &self,
        message: &Message,
        body: Result<Body, InvalidMessage>,
        fallback: Fallback,
        deadline: Option<Instant>,
    ) -> Option<SendOutcome> {
        let mut body = match body {
            Ok(body) => body,
            Err(invalid) => return Some(invalid.into()),
        };
        let tag = tag(&message.idempotency_key);
        body.mark(&tag);
        self.send_gathered(Ready { body, tag, to: message.to.clone(), fallback, deadline }).await
    }

    async fn find(&self, keys: &[String], to: &Address, not_before: SystemTime, types: &[&str]) -> FindOutcome {
        let Some(number) = Number::of(to) else { return FindOutcome::NotFound };
        let since = rfc3339(not_before.checked_sub(CLOCK_MARGIN).unwrap_or(SystemTime::UNIX_EPOCH));
        // The clock of the executor that first sent the message may be ahead of ours.
        let latest = not_before.max(SystemTime::now());
        let until = rfc3339(latest.checked_add(LISTED_AHEAD).unwrap_or(latest));
        let tags: Vec<String> = keys.iter().map(|key| tag(key)).collect();
        let mut start: Option<String> = None;
        let mut listed = Vec::new();
        let mut is_all = false;
        for _ in 0..LISTED_MAX / PAGE {
            let limit = PAGE.to_string();
            let mut query = vec![
                ("to", number.to.as_str()),
                ("dateType", "CREATED"),
                ("startDate", &since),
                ("endDate", &until),
                ("limit", &limit),
            ];
            query.extend(start.as_deref().map(|key| ("startKey", key)));
            let page = match self.read(&["list"], &query).await.and_then(|answer| wire::read_page(&answer, to)) {
                Ok(page) => page,
                Err(reason) => return FindOutcome::CannotTell { reason },
            };
            listed.extend(tags.iter().flat_map(|tag| page.with_tag(TAG_FIELD, tag, types)));
            start = page.next_key;
            is_all = start.is_none();
            if is_all || listed.iter().any(|found| found.progress == wire::Progress::Delivered) {
                break;
            }
        }
        match wire::fate(self.without_account_failures(listed).await) {
            Some((provider_id, progress)) => FindOutcome::Found { provider_id, delivered: progress.delivered() },
            None if is_all => FindOutcome::NotFound,
            None => FindOutcome::CannotTell {
                reason: format!("more than {LISTED_MAX} messages to this address since then"),
            },
        }
    }

    /// Removes the messages that failed because of the account. They count as never sent, so that a gift waits for the
    /// account and does not lose the channel.
    async fn without_account_failures(&self, listed: Vec<wire::Found>) -> Vec<wire::Found> {
        let mut kept = Vec::new();
        for found in listed {
            match &found.queued_in {
                Some(group) if self.has_group_failed(group).await => {}
                _ => kept.push(found),
            }
        }
        // A failed replacement must stay beside the AlimTalk that it replaces.
        if kept.iter().all(|found| found.is_account_failure) { Vec::new() } else { kept }
    }

    /// Waits for the pace, and reads a path below `/messages/v4`.
    async fn read(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Answer, String> {
        self.0.reads.turn().await;
        self.read_now(path, query).await
    }

    async fn read_now(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Answer, String> {
        let (endpoint, mut backoff) = (&self.0.endpoint, Backoff::default());
        let path = [&["messages", "v4"][..], path].concat();
        loop {
            let request = endpoint.get(&path).query(query).header("authorization", self.authorization()?);
            let answer = endpoint.send(request).await.map_err(|error| match error {
                NoAnswer::NotReached(reason) | NoAnswer::Unknown(reason) => reason,
            })?;
            if !backoff.repeats_after(&answer, &self.0.reads) {
                return Ok(answer);
            }
            self.0.reads.turn().await;
        }
    }

    /// Returns an Authorization header, which is valid for one request.
    fn authorization(&self) -> Result<String, String> {
        let mut salt = [0; 16];
        SystemRandom::new().fill(&mut salt).map_err(|_| "the system has no random numbers".to_owned())?;
        let date = rfc3339(SystemTime::now());
        Ok(authorization(&self.0.api_key, self.0.api_secret.expose(), &date, &hex(&salt)))
    }
}

/// A provider of KakaoTalk notifications (AlimTalk, type `ATA`) to Korean numbers.
///
/// It requires [`Message::template`], because Kakao accepts only approved texts. A link becomes a button, which the
/// template must have; its label may have 14 characters and its URL 100 bytes. If the template's button has
/// placeholders of its own, send the message without a link.
///
/// If KakaoTalk cannot deliver, SOLAPI sends `title`, `body` and the link as a text message, formatted as by [`Sms`].
///
/// # Only one fallback
///
/// Both the caller and SOLAPI can fall back to a text message. Only one of them does, depending on whether SOLAPI
/// accepted the AlimTalk:
///
/// - If SOLAPI rejects it, with an HTTP error or a status of 1xxx, the outcome is `Rejected`. SOLAPI has no message to
///   replace, so the caller tries the next channel.
/// - If it is accepted and then fails, SOLAPI sends the text message. A status of 2xxx or 3xxx that reports a failure
///   in the response itself therefore gives `Unknown`, never `Rejected` or `Later`. A query finds the rest.
/// - A query reports a failed AlimTalk as pending (`delivered: None`) until its text message is listed, and from then
///   on reports the status of that message. The caller may try another channel only when both have failed.
#[derive(Clone, Debug)]
pub struct Kakao {
    account: Solapi,
    pf_id: String,
}

impl Kakao {
    fn prepare(&self, message: &Message) -> Result<Body, InvalidMessage> {
        message.validate()?;
        let to = message.to.as_korean_phone().ok_or_else(|| {
            InvalidMessage::new("to", format!("a Korean phone number is expected, not {}", message.to.kind()))
        })?;
        let missing = || InvalidMessage::new("template", "an approved template is expected for KakaoTalk");
        let template = message.template.as_ref().ok_or_else(missing)?;
        let mut variables = Vec::with_capacity(template.variables.len());
        for (name, value) in &template.variables {
            if name.is_empty() || name.contains(['.', '#', '{', '}']) {
                let expected = "names without `.`, `#`, `{` and `}` are expected";
                return Err(InvalidMessage::new("template.variables", expected));
            }
            variables.push((format!("#{{{name}}}"), value.clone()));
        }
        let button = |link: &Link| {
            if link.label.chars().count() > 14 {
                return Err(InvalidMessage::new("link.label", "at most 14 characters are expected for KakaoTalk"));
            }
            if link.url.len() > 100 {
                return Err(InvalidMessage::new("link.url", "at most 100 bytes are expected for KakaoTalk"));
            }
            let (button_name, url) = (link.label.clone(), &link.url);
            Ok([Button { button_type: "WL", button_name, link_mo: url.clone(), link_pc: url.clone() }])
        };
        let options = KakaoOptions {
            pf_id: self.pf_id.clone(),
            template_id: template.id.clone(),
            disable_sms: false,
            variables,
            buttons: message.link.as_ref().map(button).transpose()?,
        };
        Ok(Body {
            to,
            from: self.account.0.sender.clone(),
            kind: "ATA",
            kakao_options: Some(options),
            // If the text is too long, there is no replacement, and SOLAPI uses the template's text.
            replacements: self.account.sms().prepare(message).into_iter().collect(),
            ..Body::default()
        })
    }
}

impl MessageProvider for Kakao {
    fn name(&self) -> &'static str {
        "solapi-kakao"
    }

    fn channel(&self) -> Channel {
        Channel::Kakao
    }

    fn idempotency(&self) -> Idempotency {
        Idempotency::None
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        let outcome = self.account.send(message, self.prepare(message), Fallback::Text, None);
        Box::pin(async move { outcome.await.expect("a message without a deadline does not expire") })
    }

    fn send_before<'a>(&'a self, message: &'a Message, deadline: Instant) -> BoxFuture<'a, Option<SendOutcome>> {
        Box::pin(self.account.send(message, self.prepare(message), Fallback::Text, Some(deadline)))
    }

    fn query<'a>(&'a self, key: &'a str, to: &'a Address, not_before: SystemTime) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async move { self.query_any(&[key.to_owned()], to, not_before).await })
    }

    fn query_any<'a>(
        &'a self,
        keys: &'a [String],
        to: &'a Address,
        not_before: SystemTime,
    ) -> BoxFuture<'a, FindOutcome> {
        Box::pin(self.account.find(keys, to, not_before, &["ATA", "SMS", "LMS"]))
    }

    fn result<'a>(&'a self, provider_id: &'a str) -> BoxFuture<'a, FindOutcome> {
        Box::pin(self.account.result(provider_id))
    }

    fn is_about_account(&self, code: &str) -> bool {
        wire::is_about_account(code)
    }

    fn account_retry_after(&self, code: &str) -> Duration {
        wire::account_retry_after(code)
    }
}

/// A provider of text messages. It sends `body`, with the link on a new line. Characters that carriers do not support
/// are replaced by similar ones or removed.
///
/// A text of up to 90 bytes in EUC-KR is a short message (SMS), which has no title. A text of up to 2,000 bytes is a
/// long message (LMS), with the first 40 bytes of the title.
///
/// Numbers outside Korea can get only short messages. A longer text is shortened so that its link fits. It is rejected
/// if it has no link, or if the link has more than 87 bytes.
#[derive(Clone, Debug)]
pub struct Sms {
    account: Solapi,
}

impl Sms {
    fn prepare(&self, message: &Message) -> Result<Body, InvalidMessage> {
        message.validate()?;
        let number = Number::of(&message.to).ok_or_else(|| {
            InvalidMessage::new("to", format!("a phone number is expected, not {}", message.to.kind()))
        })?;
        let (title, body) = (charset::carried(&message.title), body_of(message));
        let text = match &message.link {
            Some(link) => format!("{body}\n{}", link.url),
            None => body.clone(),
        };
        let from = self.account.0.sender.clone();
        let short = Body { to: number.to, country: number.country, from, kind: "SMS", ..Body::default() };
        let bytes = text::euc_kr_length(&text);
        if bytes <= text::SMS_BYTES_MAX {
            return Ok(Body { text: Some(text), ..short });
        }
        if short.country.is_some() {
            return Ok(Body { text: Some(abroad(&body, message.link.as_ref())?), ..short });
        }
        if bytes <= text::LMS_BYTES_MAX {
            let subject = Some(text::beginning(&title, text::SUBJECT_BYTES_MAX).to_owned());
            let subject = subject.filter(|subject| !subject.trim().is_empty());
            return Ok(Body { kind: "LMS", subject, text: Some(text), ..short });
        }
        let max = text::LMS_BYTES_MAX;
        let expected = format!("at most {max} bytes of EUC-KR with the link are expected, not {bytes}");
        Err(InvalidMessage::new("body", expected))
    }
}

/// Returns the body in supported characters. If nothing is left of it, returns the title or else a default text.
fn body_of(message: &Message) -> String {
    let words = [charset::carried(&message.body), charset::carried(&message.title)];
    words.into_iter().find(|text| !text.trim().is_empty()).unwrap_or_else(|| {
        match message.language {
            Language::Korean => "새 메시지가 있어요",
            Language::English => "You have a message",
        }
        .to_owned()
    })
}

/// Shortens a text to one short message. The link is kept whole, because the message is useless without it.
fn abroad(body: &str, link: Option<&Link>) -> Result<String, InvalidMessage> {
    let max = text::SMS_BYTES_MAX;
    let Some(link) = link else {
        return Err(InvalidMessage::new("body", format!("at most {max} bytes are expected outside Korea")));
    };
    // The link needs a line feed before it, and at least one character of up to two bytes.
    let room = max.checked_sub(link.url.len() + 1).filter(|room| *room >= 2).ok_or_else(|| {
        InvalidMessage::new("link.url", format!("at most {} bytes are expected outside Korea", max - 3))
    })?;
    Ok(format!("{}\n{}", text::opening(body, room), link.url))
}

impl MessageProvider for Sms {
    fn name(&self) -> &'static str {
        "solapi-sms"
    }

    fn channel(&self) -> Channel {
        Channel::Sms
    }

    fn idempotency(&self) -> Idempotency {
        Idempotency::None
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        let outcome = self.account.send(message, self.prepare(message), Fallback::None, None);
        Box::pin(async move { outcome.await.expect("a message without a deadline does not expire") })
    }

    fn send_before<'a>(&'a self, message: &'a Message, deadline: Instant) -> BoxFuture<'a, Option<SendOutcome>> {
        Box::pin(self.account.send(message, self.prepare(message), Fallback::None, Some(deadline)))
    }

    fn query<'a>(&'a self, key: &'a str, to: &'a Address, not_before: SystemTime) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async move { self.query_any(&[key.to_owned()], to, not_before).await })
    }

    fn query_any<'a>(
        &'a self,
        keys: &'a [String],
        to: &'a Address,
        not_before: SystemTime,
    ) -> BoxFuture<'a, FindOutcome> {
        Box::pin(self.account.find(keys, to, not_before, &["SMS", "LMS"]))
    }

    fn result<'a>(&'a self, provider_id: &'a str) -> BoxFuture<'a, FindOutcome> {
        Box::pin(self.account.result(provider_id))
    }

    fn is_about_account(&self, code: &str) -> bool {
        wire::is_about_account(code)
    }

    fn account_retry_after(&self, code: &str) -> Duration {
        wire::account_retry_after(code)
    }
}

fn authorization(key: &str, secret: &str, date: &str, salt: &str) -> String {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = hex(hmac::sign(&secret, format!("{date}{salt}").as_bytes()).as_ref());
    format!("HMAC-SHA256 apiKey={key}, date={date}, salt={salt}, signature={signature}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::providers::message::Template;

    fn account() -> Solapi {
        let directory = tempfile::tempdir().expect("a directory");
        let secret = directory.path().join("secret");
        std::fs::write(&secret, "SECRET").expect("written");
        Solapi::new(Config::new("KEY", secret, "02-123-4567")).expect("an account")
    }

    fn message() -> Message {
        Message {
            to: Address::phone("010-1234-5678").expect("a number"),
            title: "선물이 도착했어요".into(),
            body: "보신각님의 선물".into(),
            link: Some(Link { label: "선물 받기".into(), url: "https://gift.example/g/abc".into() }),
            template: Some(Template { id: "GIFT01".into(), variables: [("name".into(), "보신각".into())].into() }),
            idempotency_key: "gift-1".into(),
            language: Language::Korean,
        }
    }

    /// Returns the JSON that SOLAPI receives.
    fn sent(body: Body) -> Value {
        serde_json::to_value(body).expect("JSON")
    }

    #[test]
    fn requests_are_signed_as_documented() {
        // printf %s 2019-07-01T00:41:48Zjqsba2jxjnrjor | openssl dgst -sha256 -hmac SECRET
        let expected = "HMAC-SHA256 apiKey=KEY, date=2019-07-01T00:41:48Z, salt=jqsba2jxjnrjor, signature=669c9fb6acda414922dec17b603459be1dfb7dcb12f81c68e78cbd2f06ca9028";
        assert_eq!(authorization("KEY", "SECRET", "2019-07-01T00:41:48Z", "jqsba2jxjnrjor"), expected);
    }

    #[test]
    fn a_notification_is_a_template_and_the_text_that_replaces_it() {
        let kakao = account().kakao("KA01PF").expect("a channel");
        let body = sent(kakao.prepare(&message()).expect("valid"));
        assert_eq!(body["to"], "01012345678");
        assert_eq!(body["from"], "021234567");
        assert_eq!(body["type"], "ATA");
        assert_eq!(body["text"], Value::Null);
        assert_eq!(body["kakaoOptions"]["disableSms"], false);
        let text = "보신각님의 선물\nhttps://gift.example/g/abc";
        let replacement = json!({
            "to": "01012345678", "from": "021234567", "type": "SMS", "text": text, "autoTypeDetect": false
        });
        assert_eq!(body["replacements"], json!([replacement]));
        assert_eq!(body["kakaoOptions"]["variables"]["#{name}"], "보신각");
        assert_eq!(body["kakaoOptions"]["buttons"][0]["linkMo"], "https://gift.example/g/abc");

        type Spoil = fn(&mut Message);
        let cases: [(&str, Spoil); 5] = [
            ("to", |m| m.to = Address::phone("+1 415 555 0100").expect("a number")),
            ("template", |m| m.template = None),
            ("template.variables", |m| {
                m.template.as_mut().expect("there").variables = [("a.b".into(), "".into())].into()
            }),
            ("link.label", |m| m.link.as_mut().expect("there").label = "가".repeat(15)),
            ("link.url", |m| m.link.as_mut().expect("there").url = format!("https://{}", "a".repeat(93))),
        ];
        for (field, spoil) in cases {
            let mut message = message();
            spoil(&mut message);
            assert_eq!(kakao.prepare(&message).expect_err(field).field, field);
        }
    }

    #[test]
    fn texts_are_short_or_long_by_their_bytes() {
        let sms = account().sms();
        let of = |body: &str| {
            let message = Message { body: body.into(), link: None, ..message() };
            sms.prepare(&message).map(sent)
        };
        let short = of(&"가".repeat(45)).expect("fits");
        assert_eq!((&short["type"], &short["subject"]), (&json!("SMS"), &Value::Null));
        let long = of(&"가".repeat(46)).expect("fits");
        assert_eq!((&long["type"], &long["subject"]), (&json!("LMS"), &json!("선물이 도착했어요")));
        assert!(of(&"가".repeat(1_000)).is_ok());
        assert_eq!(of(&"가".repeat(1_001)).expect_err("too long").field, "body");
        // The length counts after transliteration, and the text is never empty.
        let hearts = of(&"💕가".repeat(45)).expect("fits");
        assert_eq!((&hearts["type"], &hearts["text"]), (&json!("SMS"), &json!("가".repeat(45))));
        assert_eq!(of("💕").expect("fits")["text"], "선물이 도착했어요");
        let wordless = Message { title: "🎁".into(), body: "💕".repeat(60), ..message() };
        let text = "새 메시지가 있어요\nhttps://gift.example/g/abc";
        assert_eq!(sent(sms.prepare(&wordless).expect("fits"))["text"], text);
        let linked = sent(sms.prepare(&message()).expect("fits"));
        assert_eq!(linked["text"], "보신각님의 선물\nhttps://gift.example/g/abc");
    }

    #[test]
    fn outside_korea_a_text_is_short_and_keeps_its_link() {
        let sms = account().sms();
        let to = Address::phone("+1 415 555 0100").expect("a number");
        let of = |body: &str, url: Option<&str>| {
            let link = url.map(|url| Link { label: "Open".into(), url: url.into() });
            sms.prepare(&Message { to: to.clone(), body: body.into(), link, ..message() }).map(sent)
        };
        let url = "https://gift.example/g/AbCdEfGhIjKlMnOpQrStUv";
        let short = of("A gift", Some(url)).expect("fits");
        assert_eq!(
            short,
            json!({
                "to": "4155550100", "country": "1", "from": "021234567", "type": "SMS", "text": format!("A gift\n{url}"),
                "autoTypeDetect": false
            })
        );
        let long = of("[Bosingak] Kim sent you an Americano. Use before 16 Mar 00:00", Some(url)).expect("cut");
        assert_eq!(
            (&long["type"], &long["text"]),
            (&json!("SMS"), &json!(format!("[Bosingak] Kim sent you an Americano.\n{url}")))
        );
        assert_eq!(of(&"a".repeat(91), None).expect_err("too long").field, "body");
        let longest = |bytes: usize| format!("https://{}", "a".repeat(bytes - 8));
        assert_eq!(of("선물", Some(&longest(87))).expect("fits")["text"], format!("선\n{}", longest(87)));
        assert_eq!(of("선물", Some(&longest(88))).expect_err("no room").field, "link.url");
    }

    #[test]
    fn wrong_settings_are_named() {
        let field = |change: fn(&mut Config)| {
            let directory = tempfile::tempdir().expect("a directory");
            let secret = directory.path().join("secret");
            std::fs::write(&secret, "SECRET").expect("written");
            let mut config = Config::new("KEY", secret, "02-123-4567");
            change(&mut config);
            Solapi::new(config).expect_err("refused").field
        };
        assert_eq!(field(|c| c.sender = "+1 415 555 0100".into()), "sender");
        assert_eq!(field(|c| c.api_key = "a b".into()), "api_key");
        assert_eq!(field(|c| c.endpoint.base_url = "http://api.solapi.com".into()), "base_url");
        assert_eq!(field(|c| c.api_secret_file = "/nowhere".into()), "api_secret_file");
        assert_eq!(account().kakao("").expect_err("refused").field, "pf_id");
        assert!(!format!("{:?}", account()).contains("SECRET"));
    }
}
