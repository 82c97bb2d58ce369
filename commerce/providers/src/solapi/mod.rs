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
//!   messages, and every call creates a new group. So a message carries [`tag`], the hash of our idempotency key, in
//!   `customFields`, and after a timeout `/messages/v4/list` is searched for it. Messages stay in that list for six
//!   months.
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
//! - Calls are paced to [`Limits`]. Few reads are allowed, so concurrent searches share one read of the message list.
//! - `messageIds` of the list is a [JSON array](https://solapi.com/developers/api/msg-getList). `groupId` selects
//!   the messages of one group.
//! - An AlimTalk can fail after it was accepted, for example if the number has no KakaoTalk account or has blocked the
//!   channel. SOLAPI then sends a text message instead, unless `disableSms` is set
//!   ([support](https://github.com/solapi/community/discussions/109)). The text comes from `replacements`
//!   ([example](https://github.com/solapi/solapi-asp/blob/master/examples/send_replacement.asp),
//!   [type](https://github.com/solapi/solapi-kotlin/blob/main/src/main/java/com/solapi/sdk/message/model/Message.kt)),
//!   or else from the template. The adapter leaves this on, because its caller has long since recorded the message as
//!   accepted. [`Kakao`] explains how duplicates are avoided. SOLAPI does not document how it lists that text message,
//!   so `list` accepts three forms.
//! - For a number outside Korea, `country` is the calling code and `to` is the rest. Such a number gets no long
//!   text messages
//!   ([example](https://github.com/solapi/solapi-nodejs/blob/master/examples/javascript/common/src/sms/send_overseas_sms.js)).
//!   An AlimTalk has the same field
//!   ([type](https://github.com/solapi/solapi-nodejs/blob/master/src/models/base/messages/message.ts)).
//!
//! Sending is in `body`, `batch` and `responses`. The search for a message after a timeout is in `search`,
//! `search_queue`, `list` (the parser) and `index` (the tags seen in the list). The delivery status of an accepted
//! message comes from `status_lookup` and `group_reads`, or from SOLAPI's webhook (`reports`). `status` classifies
//! SOLAPI's codes, and `text` measures texts in EUC-KR.

mod batch;
mod body;
#[cfg(test)]
mod fixtures;
mod group_reads;
mod index;
mod kakao;
mod limits;
mod list;
mod phone_number;
mod provider;
mod reports;
mod responses;
mod search;
mod search_queue;
mod sms;
mod status;
mod status_lookup;
#[doc(hidden)]
pub mod text;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use executor_runtime::outbound::format_rfc3339;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::time::Instant;

use super::address::Address;
use super::endpoint::{Endpoint, EndpointConfig, HttpResponse, NoResponse};
use super::message::{InvalidMessage, Message, SendOutcome, tag};
use super::{Error, Secret};
use crate::rate_limiter::RateLimiter;
use batch::{PreparedMessage, SendQueue};
use body::MessageBody;
use group_reads::GroupReads;
use limits::{ReadPurpose, ThrottleRetries};
use responses::Fallback;
use search::GroupStatusCache;
use search_queue::SearchQueue;
use status_lookup::{IDS_PER_LOOKUP_MAX, StatusLookups};

pub use kakao::Kakao;
pub use limits::Limits;
pub use reports::{Report, parse_reports};
pub use sms::Sms;

/// The name of [`tag`] in `customFields`. SOLAPI allows 30 characters for a name and 100 for a value.
const TAG_FIELD: &str = "bosingakTag";
/// The time that SOLAPI gets by default to list a message after a call has ended.
#[doc(hidden)]
pub const LISTING_DELAY: Duration = Duration::from_secs(5);

/// The settings of a SOLAPI account.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address of the API and the time limit of one call.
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
    sender_number: String,
    /// Only the delivery of a link is checked. Such messages get calls of their own, so that a read of their group
    /// lists nothing else.
    send_queue_with_links: SendQueue,
    send_queue_without_links: SendQueue,
    status_lookups: StatusLookups,
    group_reads: GroupReads,
    searches_in_doubt: SearchQueue,
    /// The searches of a period that has ended. It may be weeks ago, so they do not share the index of recent messages.
    searches_of_past: SearchQueue,
    /// The searches for text messages that replace failed AlimTalks.
    searches_of_checks: SearchQueue,
    group_status_cache: GroupStatusCache,
    send_limiter: RateLimiter,
    read_limiter: RateLimiter,
}

impl Solapi {
    /// Validates the settings and reads the secret. It makes no network call. Calls are paced to the default
    /// [`Limits`].
    pub fn new(config: Config) -> Result<Self, Error> {
        Solapi::with_limits(config, Limits::default())
    }

    /// Like [`Solapi::new`], with other limits.
    pub fn with_limits(config: Config, limits: Limits) -> Result<Self, Error> {
        let (send_limiter, read_limiter) = limits.rate_limiters()?;
        let sender = Address::phone(&config.sender).ok().and_then(|number| number.as_korean_phone());
        let sender = sender.ok_or_else(|| Error::invalid_setting("sender", "a Korean phone number is expected"))?;
        if config.api_key.is_empty() || !config.api_key.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(Error::invalid_setting("api_key", "letters and digits are expected"));
        }
        Ok(Solapi(Arc::new(Account {
            endpoint: Endpoint::new(&config.endpoint)?,
            api_key: config.api_key,
            api_secret: Secret::from_file("api_secret_file", &config.api_secret_file)?,
            sender_number: sender,
            send_queue_with_links: SendQueue::new(limits.messages_per_call_max()),
            send_queue_without_links: SendQueue::new(limits.messages_per_call_max()),
            status_lookups: StatusLookups::new(IDS_PER_LOOKUP_MAX),
            group_reads: GroupReads::default(),
            searches_in_doubt: SearchQueue::new(config.endpoint.timeout + LISTING_DELAY),
            searches_of_past: SearchQueue::new(config.endpoint.timeout + LISTING_DELAY),
            searches_of_checks: SearchQueue::new(config.endpoint.timeout + LISTING_DELAY),
            group_status_cache: GroupStatusCache::default(),
            send_limiter,
            read_limiter,
        })))
    }

    /// Returns a provider of KakaoTalk notifications. `pf_id` is the id of a Kakao channel in SOLAPI's console, 1 to
    /// 100 characters.
    pub fn kakao(&self, pf_id: &str) -> Result<Kakao, Error> {
        if !(1..=100).contains(&pf_id.len()) || !pf_id.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::invalid_setting("pf_id", "1 to 100 bytes of printable ASCII are expected"));
        }
        Ok(Kakao { account: self.clone(), kakao_channel_id: pf_id.to_owned(), sends_abroad: false })
    }

    /// Returns a provider that can search for the account's KakaoTalk notifications. It must not be used to send.
    #[doc(hidden)]
    pub fn search_only_kakao(&self) -> Kakao {
        Kakao { account: self.clone(), kakao_channel_id: String::new(), sends_abroad: false }
    }

    /// Returns a provider of text messages.
    pub fn sms(&self) -> Sms {
        Sms { account: self.clone() }
    }

    /// Tags and sends a prepared message. Returns `None` if the call could not start by the deadline. `fallback` is
    /// what SOLAPI itself does if the message fails after it was accepted.
    async fn send(
        &self,
        message: &Message,
        body: Result<MessageBody, InvalidMessage>,
        fallback: Fallback,
        deadline: Option<Instant>,
    ) -> Option<SendOutcome> {
        let mut body = match body {
            Ok(body) => body,
            Err(invalid) => return Some(invalid.into()),
        };
        let tag = tag(&message.idempotency_key);
        body.set_tag(&tag);
        let queue =
            if message.link.is_some() { &self.0.send_queue_with_links } else { &self.0.send_queue_without_links };
        let prepared = PreparedMessage { body, idempotency_key_hash: tag, to: message.to.clone(), fallback, deadline };
        self.send_batched(queue, prepared).await
    }

    /// Waits for the rate limit of reads, and reads a path below `/messages/v4`.
    async fn rate_limited_get(
        &self,
        purpose: ReadPurpose,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<HttpResponse, String> {
        purpose.wait_for(&self.0.read_limiter).await;
        self.get_without_rate_limit_wait(purpose, path, query).await
    }

    /// Like `rate_limited_get`, for a caller that has already waited for the rate limit.
    async fn get_without_rate_limit_wait(
        &self,
        purpose: ReadPurpose,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<HttpResponse, String> {
        let endpoint = &self.0.endpoint;
        let mut retries = ThrottleRetries::default();
        let path = [&["messages", "v4"][..], path].concat();
        loop {
            let request = endpoint.get(&path).query(query).header("authorization", self.new_authorization_header()?);
            let response = endpoint.send(request).await.map_err(|error| match error {
                NoResponse::NotReached(reason) | NoResponse::MayHaveArrived(reason) => reason,
            })?;
            if !retries.back_off_if_retryable(&response, &self.0.read_limiter) {
                return Ok(response);
            }
            purpose.wait_for(&self.0.read_limiter).await;
        }
    }

    /// Returns an Authorization header, which is valid for one request.
    fn new_authorization_header(&self) -> Result<String, String> {
        let mut salt = [0; 16];
        SystemRandom::new().fill(&mut salt).map_err(|_| "the system has no random numbers".to_owned())?;
        let date = format_rfc3339(SystemTime::now());
        Ok(authorization(&self.0.api_key, self.0.api_secret.expose(), &date, &hex::encode(salt)))
    }
}

fn authorization(key: &str, secret: &str, date: &str, salt: &str) -> String {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = hex::encode(hmac::sign(&secret, format!("{date}{salt}").as_bytes()));
    format!("HMAC-SHA256 apiKey={key}, date={date}, salt={salt}, signature={signature}")
}

#[cfg(test)]
mod tests {
    use super::fixtures::test_account;
    use super::*;

    #[test]
    fn requests_are_signed_as_documented() {
        // printf %s 2019-07-01T00:41:48Zjqsba2jxjnrjor | openssl dgst -sha256 -hmac SECRET
        let expected = "HMAC-SHA256 apiKey=KEY, date=2019-07-01T00:41:48Z, salt=jqsba2jxjnrjor, signature=669c9fb6acda414922dec17b603459be1dfb7dcb12f81c68e78cbd2f06ca9028";
        assert_eq!(authorization("KEY", "SECRET", "2019-07-01T00:41:48Z", "jqsba2jxjnrjor"), expected);
    }

    #[test]
    fn errors_name_the_invalid_setting() {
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
        assert_eq!(test_account().kakao("").expect_err("refused").field, "pf_id");
        assert!(!format!("{:?}", test_account()).contains("SECRET"));
    }
}
