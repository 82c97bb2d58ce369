//! The TOML file that configures the executors of gifts and payments. Toss is a Korean payment provider, SOLAPI sends
//! SMS and KakaoTalk messages, and FCM is Firebase Cloud Messaging.
//!
//! ```toml
//! # Default: all topics that have a provider. payment.* need [toss]; gift.* and notify.* need any other provider.
//! topics = ["gift.send", "gift.find", "notify.sms"]
//! # The language of notifications to operators: "ko" (default) or "en".
//! operator_language = "ko"
//! # The longest time from the start of a call to SOLAPI until it lists the message: 0..=180,000 ms. Default: the
//! # timeout_ms of [solapi] plus 5,000. With less than that timeout, a gift can be sent twice.
//! settle_ms = 15000
//!
//! [toss]
//! secret_key_file = "toss.key"            # test_sk_… or live_sk_…
//! # base_url, timeout_ms (default 60,000), ca_file, rate_per_s: see below
//!
//! [solapi]                                # SMS, and KakaoTalk if kakao_pf_id is set
//! api_key = "NCS…"
//! api_secret_file = "solapi.secret"
//! sender = "02-123-4567"                  # a number that is registered with SOLAPI
//! kakao_pf_id = "KA01PF…"
//! kakao_abroad = false                    # default; true also sends KakaoTalk messages to numbers outside Korea
//! rate_per_s = 100                        # messages of this process per channel; 1..=100,000. Default: no limit
//! send_calls_per_5s = 100                 # default; this process's share of the account's limit, 5..=1,000,000
//! read_calls_per_5s = 20                  # default; 1..=1,000,000
//!
//! [fcm]                                   # push notifications
//! service_account_file = "firebase.json"
//!
//! [smtp]                                  # e-mail
//! host = "smtp.example.com"
//! port = 465                              # default: 465, or 587 with "starttls", or 25 with "none"
//! tls = "implicit"                        # default; or "starttls"; or "none", only for a loopback host
//! user = "gifts"
//! password_file = "smtp.password"
//! sender = "보신각 <gifts@example.com>"
//! timeout_ms = 300000                     # default and maximum; for all steps before the content
//! content_timeout_ms = 600000             # default and maximum; for the relay to accept the content
//! connections_max = 4                     # default
//!
//! [slack]                                 # the operators' channel
//! webhook_file = "slack.url"
//! rate_per_s = 1                          # default; for each channel
//! channels = { review = "review.url" }    # up to 30 further channels with their webhook files, for notify.slack
//! routes = { attention = "review" }       # alert, attention or terminal_locked. Default: the operators' channel
//!
//! [templates.gift.ko]                     # Kakao: one template per subject and language
//! id = "KA01TP…"
//! variables = { "보낸사람" = "sender", "상품" = "product", "링크" = "link" }
//! ```
//!
//! - Relative paths start at the directory of the TOML file.
//! - The subject of a template is its kind of message: the [name](Subject::name) of one of [`Subject::ALL`].
//!   `variables` maps each placeholder to one of [`TEMPLATE_FIELDS`](super::TEMPLATE_FIELDS), or to `link`.
//! - Every provider accepts `rate_per_s`. The HTTP providers accept `timeout_ms` (100..=120,000) and `ca_file` (PEM;
//!   default: the system's root certificates). Except for Slack, they also accept `base_url` (`https://…`, or `http://`
//!   to a loopback address).
//! - A channel without a provider is skipped, as if it had rejected the message. Executors may differ in their
//!   channels, but all that have `[solapi]` must use the same account.
//! - An unknown key is an error.

mod slack;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Client;
use providers::message::Language;
use providers::{EndpointConfig, fcm::Fcm, smtp, smtp::Smtp, solapi::Solapi, toss::Toss};
use providers::{fcm, solapi, toss};
use serde::Deserialize;

use super::{MESSAGE_TOPICS, PAYMENT_TOPICS, Services, Subject, TemplateConfig};
use slack::SlackSection;

/// The highest `settle_ms`, which is the time until a search at the provider finds a sent message.
const SETTLE_MS_MAX: u64 = 180_000;
const RATE_PER_SECOND_MAX: u32 = 100_000;

/// An invalid setting in the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {message}")]
pub struct Error {
    /// The key of the setting, such as `smtp.port`.
    pub key: String,
    /// The reason why its value is invalid, and what was expected.
    pub message: String,
}

impl Error {
    fn new(key: impl Into<String>, message: impl Into<String>) -> Self {
        Error { key: key.into(), message: message.into() }
    }

    /// Converts the error of an adapter, so that it names the key in the given section of the file.
    fn from_adapter(section: &str, error: providers::Error) -> Self {
        let field = match error.field {
            "timeout" => "timeout_ms",
            "content_timeout" => "content_timeout_ms",
            "pf_id" => "kakao_pf_id",
            field => field,
        };
        Error::new(format!("{section}.{field}"), error.message)
    }
}

/// A parsed configuration file, in the format of the [module](self). [`Config::services`] validates its values.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    topics: Option<Vec<String>>,
    operator_language: Option<String>,
    settle_ms: Option<u64>,
    toss: Option<TossSection>,
    solapi: Option<SolapiSection>,
    fcm: Option<FcmSection>,
    smtp: Option<SmtpSection>,
    slack: Option<SlackSection>,
    #[serde(default)]
    /// By subject, then by language.
    templates: BTreeMap<String, BTreeMap<String, TemplateSection>>,
    /// The base of relative paths.
    #[serde(skip)]
    directory: PathBuf,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TossSection {
    base_url: Option<String>,
    timeout_ms: Option<u64>,
    ca_file: Option<PathBuf>,
    rate_per_s: Option<u32>,
    secret_key_file: PathBuf,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SolapiSection {
    base_url: Option<String>,
    timeout_ms: Option<u64>,
    ca_file: Option<PathBuf>,
    rate_per_s: Option<u32>,
    api_key: String,
    api_secret_file: PathBuf,
    sender: String,
    kakao_pf_id: Option<String>,
    #[serde(default)]
    kakao_abroad: bool,
    send_calls_per_5s: Option<u32>,
    read_calls_per_5s: Option<u32>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FcmSection {
    base_url: Option<String>,
    timeout_ms: Option<u64>,
    ca_file: Option<PathBuf>,
    rate_per_s: Option<u32>,
    service_account_file: PathBuf,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SmtpSection {
    host: String,
    port: Option<u16>,
    tls: Option<Tls>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    sender: String,
    timeout_ms: Option<u64>,
    content_timeout_ms: Option<u64>,
    connections_max: Option<usize>,
    rate_per_s: Option<u32>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Tls {
    Implicit,
    Starttls,
    None,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TemplateSection {
    id: String,
    #[serde(default)]
    variables: BTreeMap<String, String>,
}

impl Config {
    /// Reads and parses a file. It does not read the secrets that the file names, and makes no network call.
    ///
    /// Returns an error if the file cannot be read, is not valid TOML, or has an unknown key. A parse error names the
    /// key and its position.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let text =
            input::file::read_text(path).map_err(|error| Error::new(path.display().to_string(), error.to_string()))?;
        let mut config = Config::parse(&text)?;
        config.directory = path.parent().unwrap_or(Path::new("")).to_owned();
        Ok(config)
    }

    /// Parses a text, like [`Config::read`]. Relative paths in it start at the working directory.
    pub fn parse(text: &str) -> Result<Self, Error> {
        input::file::parse_tolerating_unicode_spaces(text, |text| toml::from_str(text))
            .map_err(|error: toml::de::Error| Error::new("settings", error.to_string().trim().to_owned()))
    }

    /// Creates the providers, and returns them with the topics to process. It reads their secrets, but makes no network
    /// call. The error describes the first invalid setting.
    pub fn services(&self, client: Client) -> Result<(Services, Vec<String>), Error> {
        let mut services = Services::new(client);
        services.operators = match self.operator_language.as_deref() {
            None | Some("ko") => Language::Korean,
            Some("en") => Language::English,
            Some(other) => return Err(Error::new("operator_language", format!("ko or en expected, not {other:?}"))),
        };
        if let Some(ms) = self.settle_ms {
            // The settle time is the provider's listing delay: the time until a search finds a sent message.
            if ms > SETTLE_MS_MAX {
                return Err(Error::new("settle_ms", format!("expected at most {SETTLE_MS_MAX}, not {ms}")));
            }
            services.settle = Duration::from_millis(ms);
        }
        self.add_payment_provider(&mut services)?;
        self.add_message_providers(&mut services)?;
        self.add_templates(&mut services)?;
        let topics = self.select_topics(&services)?;
        Ok((services, topics))
    }

    fn add_payment_provider(&self, services: &mut Services) -> Result<(), Error> {
        let Some(section) = &self.toss else { return Ok(()) };
        let mut config = toss::Config::new(self.resolve_path(&section.secret_key_file));
        self.configure_endpoint(&mut config.endpoint, &section.base_url, section.timeout_ms, &section.ca_file);
        let toss = Toss::new(&config).map_err(|error| Error::from_adapter("toss", error))?;
        let rate = check_rate("toss", section.rate_per_s)?;
        services.payments = std::mem::take(&mut services.payments).with(toss, rate);
        Ok(())
    }

    fn add_message_providers(&self, services: &mut Services) -> Result<(), Error> {
        let mut messengers = std::mem::take(&mut services.messengers);
        if let Some(section) = &self.solapi {
            let secret_file = self.resolve_path(&section.api_secret_file);
            let mut config = solapi::Config::new(&section.api_key, secret_file, &section.sender);
            self.configure_endpoint(&mut config.endpoint, &section.base_url, section.timeout_ms, &section.ca_file);
            let timeout = config.endpoint.timeout;
            if self.settle_ms.is_none() {
                services.settle = timeout + solapi::LISTING_DELAY;
            } else if services.settle < timeout {
                tracing::warn!("settle_ms is less than solapi.timeout_ms: a slow call can send a gift twice");
            }
            let rate = check_rate("solapi", section.rate_per_s)?;
            let solapi_error = |error| Error::from_adapter("solapi", error);
            let defaults = solapi::Limits::default();
            let limits = solapi::Limits::new(
                section.send_calls_per_5s.unwrap_or(defaults.send_calls_per_5s),
                section.read_calls_per_5s.unwrap_or(defaults.read_calls_per_5s),
            );
            let account = Solapi::with_limits(config, limits).map_err(solapi_error)?;
            // The "pf id" identifies the KakaoTalk channel that sends the messages.
            messengers = match &section.kakao_pf_id {
                Some(pf_id) => {
                    let kakao = account.kakao(pf_id).map_err(solapi_error)?;
                    messengers.with(kakao.with_numbers_abroad(section.kakao_abroad), rate)
                }
                // This executor sends no KakaoTalk messages, but must find those that other executors have sent.
                None => messengers.with_lookup_only(account.search_only_kakao()),
            };
            messengers = messengers.with(account.sms(), rate);
        }
        if let Some(section) = &self.fcm {
            let mut config = fcm::Config::new(self.resolve_path(&section.service_account_file));
            self.configure_endpoint(&mut config.endpoint, &section.base_url, section.timeout_ms, &section.ca_file);
            let fcm = Fcm::new(config).map_err(|error| Error::from_adapter("fcm", error))?;
            messengers = messengers.with(fcm, check_rate("fcm", section.rate_per_s)?);
        }
        if let Some(section) = &self.smtp {
            let smtp = Smtp::new(self.smtp_config(section)).map_err(|error| Error::from_adapter("smtp", error))?;
            messengers = messengers.with(smtp, check_rate("smtp", section.rate_per_s)?);
        }
        if let Some(section) = &self.slack {
            messengers = section.add_to(messengers, &self.directory)?;
        }
        services.messengers = messengers;
        Ok(())
    }

    fn smtp_config(&self, section: &SmtpSection) -> smtp::Config {
        let mut config = smtp::Config::new(&section.host, &section.sender);
        let (tls, port) = match section.tls {
            None | Some(Tls::Implicit) => (smtp::Tls::Implicit, 465),
            Some(Tls::Starttls) => (smtp::Tls::StartTls, 587),
            Some(Tls::None) => (smtp::Tls::None, 25),
        };
        config.tls = tls;
        config.port = section.port.unwrap_or(port);
        config.user.clone_from(&section.user);
        config.password_file = section.password_file.as_ref().map(|file| self.resolve_path(file));
        if let Some(ms) = section.timeout_ms {
            config.timeout = Duration::from_millis(ms);
        }
        if let Some(ms) = section.content_timeout_ms {
            config.content_timeout = Duration::from_millis(ms);
        }
        if let Some(connections) = section.connections_max {
            config.connections_max = connections;
        }
        config
    }

    fn add_templates(&self, services: &mut Services) -> Result<(), Error> {
        for (name, languages) in &self.templates {
            let Some(subject) = Subject::ALL.into_iter().find(|subject| subject.name() == name) else {
                let names = Subject::ALL.map(Subject::name).join(", ");
                return Err(Error::new(format!("templates.{name}"), format!("one of {names} expected")));
            };
            for (language_tag, section) in languages {
                let key = format!("templates.{name}.{language_tag}");
                let language = match language_tag.as_str() {
                    "ko" => Language::Korean,
                    "en" => Language::English,
                    _ => return Err(Error::new(key, "ko or en expected")),
                };
                let template = TemplateConfig { id: section.id.clone(), variables: section.variables.clone() };
                let templates = std::mem::take(&mut services.templates);
                services.templates =
                    templates.with(subject, language, template).map_err(|message| Error::new(key, message))?;
            }
        }
        Ok(())
    }

    fn select_topics(&self, services: &Services) -> Result<Vec<String>, Error> {
        let Some(topics) = &self.topics else {
            let mut topics: Vec<String> = Vec::new();
            if !services.payments.is_empty() {
                topics.extend(PAYMENT_TOPICS.map(str::to_owned));
            }
            if !services.messengers.is_empty() {
                topics.extend(MESSAGE_TOPICS.map(str::to_owned));
            }
            if topics.is_empty() {
                let message = "at least one of [toss], [solapi], [fcm], [smtp], [slack] expected";
                return Err(Error::new("settings", message));
            }
            return Ok(topics);
        };
        for topic in topics {
            let missing_provider = if PAYMENT_TOPICS.contains(&topic.as_str()) {
                services.payments.is_empty().then_some("a payment provider, [toss]")
            } else if MESSAGE_TOPICS.contains(&topic.as_str()) {
                services.messengers.is_empty().then_some("a message provider: [solapi], [fcm], [smtp] or [slack]")
            } else {
                let known_topics = [&PAYMENT_TOPICS[..], &MESSAGE_TOPICS[..]].concat().join(", ");
                return Err(Error::new("topics", format!("some of {known_topics} expected, not {topic:?}")));
            };
            if let Some(missing_provider) = missing_provider {
                return Err(Error::new("topics", format!("{topic} needs {missing_provider}")));
            }
        }
        match topics.is_empty() {
            true => Err(Error::new("topics", "at least one expected; remove the key to select all")),
            false => Ok(topics.clone()),
        }
    }

    fn resolve_path(&self, path: &Path) -> PathBuf {
        self.directory.join(path)
    }

    fn configure_endpoint(
        &self,
        endpoint: &mut EndpointConfig,
        base_url: &Option<String>,
        timeout_ms: Option<u64>,
        ca_file: &Option<PathBuf>,
    ) {
        if let Some(base_url) = base_url {
            endpoint.base_url.clone_from(base_url);
        }
        if let Some(ms) = timeout_ms {
            endpoint.timeout = Duration::from_millis(ms);
        }
        endpoint.ca_file = ca_file.as_ref().map(|file| self.resolve_path(file));
    }
}

fn check_rate(section: &str, per_s: Option<u32>) -> Result<Option<u32>, Error> {
    match per_s {
        Some(rate) if !(1..=RATE_PER_SECOND_MAX).contains(&rate) => {
            Err(Error::new(format!("{section}.rate_per_s"), format!("expected 1 to {RATE_PER_SECOND_MAX}, not {rate}")))
        }
        rate => Ok(rate),
    }
}

#[cfg(test)]
mod tests;
