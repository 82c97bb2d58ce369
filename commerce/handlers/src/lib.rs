//! The built-in handlers of gifts, payments and notifications. They call external providers for the server's triggers,
//! and report the results. Applications use them as `executor::business`.
//!
//! | topic | payload | handler | report |
//! |---|---|---|---|
//! | `payment.confirm` | `PayWork` | [`ConfirmPayment`] | `PaymentOutcome` |
//! | `payment.query` | `PayWork` | [`QueryPayment`] | `PaymentOutcome` |
//! | `payment.refund` | `RefundWork` | [`RefundPayment`] | `RefundOutcome` |
//! | `payment.refund-part` | `RefundWork` | [`RefundPart`] | `RefundOutcome` |
//! | `gift.send` | `SendWork` | [`SendGift`] | `Sent`, `SendLater`, `SendUnknown` |
//! | `gift.find` | `SendWork` | [`FindGift`] | `SendFound` |
//! | `notify.kakao`, `.sms`, `.email`, `.push`, `.operator` | `Notice` | [`Notify`] | `Told` |
//! | `operator.alert`, with `notify.operator` and Slack | JSON with a `text` | [`SendAlert`] | none |
//! | `notify.slack`, with `notify.operator` and named channels | JSON with a `channel` and a `text` | built in | none |
//!
//! `gift.find` asks the provider whether a gift was sent. *Named channels* are the Slack channels in `slack.channels`,
//! beside the operators' default one.
//!
//! Set the handlers up in code with [`Services`], or from a file with [`config::Config`]
//! (`bosingak-executor --gift FILE`).
//!
//! # Invariants
//!
//! - The server applies a report atomically with the completion of its trigger. If it rejects the report, the trigger
//!   is delivered again. Handlers keep no state between deliveries, so any executor can continue the work of another.
//! - The handlers of payments, gifts and notifications act only on triggers that the server created, and snooze all
//!   others. Callers may schedule on `operator.alert` and `notify.slack`.
//! - Each topic has its own [pool](Builder::pool) of handlers, and `gift.send` divides its pool among the providers. A
//!   provider that hangs therefore delays only the work that needs it.
//! - Secrets and the addresses of recipients never appear in logs or errors.
//!
//! # Modules, in reading order
//!
//! - [`config`]: the file of `--gift`.
//! - `origin` checks that the server, and not a caller, created a trigger. `report` encodes a handler's result.
//! - `payment`: captures, queries and refunds.
//! - `messengers`: the providers of each channel. `recipient` has a message's address, and `texts` its words.
//! - `gift`, `notify` and `alert`: the handlers that send messages.
//! - `bulkhead` and `postponing_limiter` keep the calls to a hung provider from occupying all handlers of a pool.
//! - `interruption` stops a handler during a shutdown, at a point where it knows whether its message was sent.
//! - `provider_alarm` reports the errors of an account to the cluster, and `metrics` counts the calls.

#![warn(missing_docs)]

mod alert;
mod bulkhead;
pub mod config;
mod gift;
mod interruption;
mod messengers;
mod metrics;
mod notify;
mod origin;
mod payment;
mod postponing_limiter;
mod provider_alarm;
mod recipient;
mod report;
mod texts;

use std::time::Duration;

use client::Client;
use executor_runtime::Builder;
use proto::gift::v1::Channel;
use providers::message::Language;

pub use alert::SendAlert;
pub use gift::find::FindGift;
pub use gift::send::SendGift;
pub use messengers::Messengers;
#[doc(hidden)]
pub use metrics::describe_metrics;
pub use notify::Notify;
pub use payment::confirm::ConfirmPayment;
pub use payment::payments::Payments;
pub use payment::query::QueryPayment;
pub use payment::refund::RefundPayment;
pub use payment::refund_part::RefundPart;
pub use texts::{Subject, TEMPLATE_FIELDS, TemplateConfig, Templates};

use alert::SendToSlackChannel;
use gift::capacity::{MAIL_CHANNELS, PHONE_CHANNELS};
use provider_alarm::ProviderAlarm;

/// The topics of payments. [`Services::register`] adds `payment.refund-part` to `payment.refund`.
pub const PAYMENT_TOPICS: [&str; 3] = ["payment.confirm", "payment.query", "payment.refund"];
/// The topics of gift messages and notifications.
pub const MESSAGE_TOPICS: [&str; 7] =
    ["gift.send", "gift.find", "notify.kakao", "notify.sms", "notify.email", "notify.push", "notify.operator"];

/// The default time limit of a handler. It may call a provider four times, each with its own timeout, and wait between
/// the calls. The slowest provider is a mail relay, with up to 15 minutes.
const HANDLER_TIME_LIMIT: Duration = Duration::from_secs(1_200);
/// The pool size of `notify.push`. Each handler may hold a socket, and a process can often open only 1,024 files.
const PUSH_POOL_SIZE: usize = 256;
/// The pool size of each topic of the operators' Slack channel, which takes one message a second.
const OPERATOR_POOL_SIZE: usize = 4;
/// The pool size of a topic that named channels share. It suffices even if all channels hang.
const NAMED_CHANNEL_POOL_SIZE: usize = (messengers::NAMED_CHANNELS_MAX + 2) * postponing_limiter::HANDLERS_PER_LIMITER;
/// The pool size of a topic whose channel has no provider. Its notifications go to their next channel.
const POOL_SIZE_WITHOUT_PROVIDER: usize = 64;

/// The dependencies and settings of the handlers.
#[derive(Clone)]
pub struct Services {
    /// The client for calls to the cluster. `gift.send`, `gift.find` and notifications with a gift's URL make them.
    pub client: Client,
    /// The payment providers.
    pub payments: Payments,
    /// The message providers.
    pub messengers: Messengers,
    /// The approved templates for KakaoTalk.
    pub templates: Templates,
    /// The language of notifications to operators. Default: Korean.
    pub operators: Language,
    /// The listing delay: the longest time from the start of a call until a search at the provider finds its message.
    /// It must cover the provider's timeout, and be the same in all executors. Default 10 s.
    pub settle: Duration,
}

/// Returns every topic that has a built-in handler.
fn all_topics() -> impl Iterator<Item = &'static str> {
    let added_with_others = ["payment.refund-part", "operator.alert", "notify.slack"];
    PAYMENT_TOPICS.into_iter().chain(MESSAGE_TOPICS).chain(added_with_others)
}

impl Services {
    /// Creates services with default settings and no providers.
    pub fn new(client: Client) -> Self {
        Services {
            client,
            payments: Payments::new(),
            messengers: Messengers::new(),
            templates: Templates::new(),
            operators: Language::default(),
            settle: Duration::from_secs(10),
        }
    }

    /// Adds the handlers of these topics to an executor. Topics that have no built-in handler are ignored. Each handler
    /// may run for 20 minutes, unless its topic has a maximum run time or [`Builder::extend_leases`] is set.
    ///
    /// Each topic gets a [pool](Builder::pool) that is large enough for its provider's default limits. If
    /// [`Builder::concurrency`] was called before, each topic runs that many jobs at once instead, and in `gift.send`
    /// each provider does. Calling [`Builder::concurrency`] afterwards can only lower the limit of each topic.
    pub fn register<T: AsRef<str>>(&self, builder: Builder, topics: impl IntoIterator<Item = T>) -> Builder {
        let concurrency = builder.explicit_concurrency();
        let topics: Vec<T> = topics.into_iter().collect();
        // The server asks to run a job alone if it may have crashed an executor. The server's own payloads cannot do
        // that, and after two crashes thousands of gifts would otherwise run one at a time.
        let is_built_in = |topic: &&str| PAYMENT_TOPICS.contains(topic) || MESSAGE_TOPICS.contains(topic);
        let exempt_topics = topics.iter().map(AsRef::as_ref).filter(is_built_in).chain(["payment.refund-part"]);
        let builder =
            builder.exempt_from_run_alone(exempt_topics).built_in_time_limit(all_topics(), HANDLER_TIME_LIMIT);
        topics.iter().fold(builder, |builder, topic| self.add_topic(builder, topic.as_ref(), concurrency))
    }

    /// Adds the topics that come with `notify.operator`: the server's alerts, and the messages to named channels.
    ///
    /// [`Builder::concurrency`] can still lower the size of a `built_in_pool`, but not that of a `pool`.
    fn add_slack_topics(&self, mut builder: Builder, concurrency: Option<usize>) -> Builder {
        if let Some(alerts) = SendAlert::new(&self.messengers) {
            builder = builder
                .handler("operator.alert", alerts)
                .built_in_pool(&["operator.alert"], concurrency.unwrap_or(OPERATOR_POOL_SIZE));
        }
        if self.messengers.operator_channels_by_name().is_empty() {
            return builder;
        }
        builder
            .handler("notify.slack", SendToSlackChannel(self.messengers.clone()))
            .pool(["notify.slack"], NAMED_CHANNEL_POOL_SIZE)
            .exempt_from_run_alone(["notify.slack"])
    }

    /// Adds the handler and the pool of one topic.
    fn add_topic(&self, builder: Builder, topic: &str, concurrency: Option<usize>) -> Builder {
        let Services { client, payments, messengers, templates, operators, settle } = self.clone();
        let has_named_channels = topic == "notify.operator" && !messengers.operator_channels_by_name().is_empty();
        let pool_size = match has_named_channels {
            // Each Slack channel may occupy a fixed number of handlers. In a smaller pool, one channel could occupy
            // them all, so `concurrency` is ignored.
            true => NAMED_CHANNEL_POOL_SIZE,
            false => concurrency.unwrap_or_else(|| self.default_concurrency(topic)),
        };
        let alarm = ProviderAlarm::new(&client);
        let builder = match topic {
            "payment.confirm" => builder.handler(topic, alarm.watch(payments, ConfirmPayment::new)),
            "payment.query" => builder.handler(topic, QueryPayment::new(payments)),
            "payment.refund" => {
                return builder
                    .handler(topic, alarm.clone().watch(payments.clone(), RefundPayment::new))
                    .handler("payment.refund-part", alarm.watch(payments, RefundPart::new))
                    .built_in_pool(&[topic, "payment.refund-part"], pool_size);
            }
            "gift.send" => {
                let send = SendGift::new(client, messengers, templates, settle).with_concurrency(concurrency);
                return builder.built_in_pool(&[topic], send.pool_size()).handler(topic, send);
            }
            "gift.find" => builder.handler(topic, FindGift::new(client, messengers, settle)),
            topic if MESSAGE_TOPICS.contains(&topic) => {
                let builder =
                    if topic == "notify.operator" { self.add_slack_topics(builder, concurrency) } else { builder };
                builder.handler(topic, Notify::new(client, messengers, templates, operators, settle))
            }
            _ => return builder,
        };
        if has_named_channels { builder.pool([topic], pool_size) } else { builder.built_in_pool(&[topic], pool_size) }
    }

    fn default_concurrency(&self, topic: &str) -> usize {
        let concurrency_of =
            |channels: &[Channel]| self.messengers.default_concurrency(channels).unwrap_or(POOL_SIZE_WITHOUT_PROVIDER);
        match topic {
            "gift.find" | "notify.kakao" | "notify.sms" => concurrency_of(PHONE_CHANNELS),
            "notify.email" => concurrency_of(MAIL_CHANNELS),
            "notify.push" => PUSH_POOL_SIZE,
            "notify.operator" => OPERATOR_POOL_SIZE,
            _ => self.payments.pool_size(),
        }
    }
}
