//! `notify.*`: sends notifications to customers and operators.

use std::time::Duration;

use client::Client;
use futures::future::BoxFuture;
use proto::gift::v1::{Channel, GetLinkRequest};
use proto::notification::v1::{Notice, Told};

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outcome::Outcome;
use crate::providers::address::Address;
use crate::providers::message::{FindOutcome, Language, Link, Message, SendOutcome};

use super::messengers::{Messenger, Messengers};
use super::recipient;
use super::report::{self, Report};
use super::texts::{self, Facts, Subject, Templates};

/// The handler of the `notify.*` topics. It tries the channels of a notification in order, until one accepts it.
///
/// If all channels reject it, the notification becomes a dead letter that lists their errors. It is retried instead if
/// one of the rejections was about the provider account. A temporary failure is retried without trying the next
/// channel.
///
/// If a provider does not respond, it may have accepted the message. What follows depends on the channel:
///
/// - KakaoTalk, SMS and e-mail send **at most once** in that case, because a duplicate costs money and disturbs the
///   recipient. The handler queries the provider. If that is not possible, the notification counts as sent, and a
///   warning is logged.
/// - Push and the operators' channel send **at least once**. A push notification replaces its duplicate on the device,
///   and a duplicate alert is harmless.
///
/// The handler reports `Told`, with the channel that accepted the message and the provider's id for it, if there is
/// one.
///
/// A redelivery first queries the provider for the message. If the provider cannot be queried, the message is sent
/// again: most redeliveries follow a temporary failure, and such a notification would otherwise never arrive. So an
/// executor that crashes between sending an e-mail and reporting it causes a duplicate, with the same Message-ID.
#[derive(Clone)]
pub struct Notify {
    client: Client,
    messengers: Messengers,
    templates: Templates,
    operators: Language,
    settle: Duration,
}

/// The result of trying one channel.
enum Step {
    /// The provider accepted the message, or may have. The text is its id for the message, or empty.
    Sent(String),
    End(Outcome),
    /// The channel rejected the message, for this reason.
    Next(String),
    /// Like `Next`, but because of the provider account. The channel may accept the message once the account is fixed.
    AccountRejected(String),
}

impl Notify {
    /// Creates the handler for these providers. `operators` is the language of notifications to operators. `settle` is
    /// explained at [`Services::settle`](super::Services::settle).
    pub fn new(
        client: Client,
        messengers: Messengers,
        templates: Templates,
        operators: Language,
        settle: Duration,
    ) -> Self {
        Notify { client, messengers, templates, operators, settle }
    }

    async fn notify(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let notice: Notice = report::work(&delivery)?;
        let Some(subject) = Subject::of(notice.news()) else {
            // An executor of a newer version may know this kind of notification.
            return Err(Outcome::retry(format!(
                "news: expected a kind of notification that this executor knows, not {}",
                notice.news
            )));
        };
        let link = if subject.has_link() { self.link(&delivery, &notice).await? } else { String::new() };
        if subject.has_link() && link.is_empty() {
            // The gift has ended or has another holder, so the notification is obsolete.
            return Ok(Told { gift: notice.gift, moot: true, ..Told::default() }.report());
        }
        let (mut refused, mut waits) = (Vec::new(), false);
        for channel in notice.channels() {
            match self.on_channel(&delivery, &notice, subject, channel, &link).await {
                // A notification about a locked terminal has no gift on which to record it.
                Step::Sent(_) if notice.gift.is_empty() => return Ok(Outcome::Success),
                Step::Sent(provider_id) => {
                    let gift = notice.gift;
                    return Ok(Told { gift, channel: channel.into(), provider_id, moot: false }.report());
                }
                Step::End(outcome) => return Ok(outcome),
                Step::Next(why) => refused.push(format!("{}: {why}", channel.as_str_name())),
                Step::AccountRejected(why) => {
                    refused.push(format!("{}: {why}", channel.as_str_name()));
                    waits = true;
                }
            }
        }
        let error = format!("all channels rejected it: {}", refused.join(", "));
        Err(if waits { Outcome::retry(error) } else { Outcome::fail(error) })
    }

    async fn link(&self, delivery: &Delivery, notice: &Notice) -> Result<String, Outcome> {
        let (namespace, gift_id) = (delivery.namespace().to_owned(), notice.gift.clone());
        let request = GetLinkRequest { namespace, gift_id, holder: notice.holder };
        Ok(self.client.get_link(request).await.map_err(|error| report::refused(&error))?.link)
    }

    async fn on_channel(
        &self,
        delivery: &Delivery,
        notice: &Notice,
        subject: Subject,
        channel: Channel,
        link: &str,
    ) -> Step {
        let Some(provider) = self.messengers.on(channel) else { return Step::Next("NOT_CONFIGURED".to_owned()) };
        let reader = notice.to.clone().unwrap_or_default();
        let Some(to) = recipient::address(&reader, channel) else { return Step::Next("NO_ADDRESS".to_owned()) };
        let language = if channel == Channel::Operator { self.operators } else { recipient::language(&reader) };
        let facts = Facts::of_notice(notice, language);
        let template = match channel {
            Channel::Kakao => match self.templates.fill(subject, language, &facts) {
                None => return Step::Next("NO_TEMPLATE".to_owned()),
                template => template,
            },
            _ => None,
        };
        let words = texts::words(subject, &facts, language, channel);
        let has_link = !link.is_empty();
        let message = Message {
            to,
            title: words.title,
            body: words.body,
            link: has_link.then(|| Link { label: words.label.to_owned(), url: link.to_owned() }),
            template,
            // The key is the same for every attempt at this notification.
            idempotency_key: format!("{}/{}", delivery.idempotency_key(), channel.as_str_name()),
            language,
        };
        self.send(delivery, provider, channel, &message).await
    }

    async fn send(&self, delivery: &Delivery, provider: &Messenger, channel: Channel, message: &Message) -> Step {
        let since = delivery.due();
        // A new leader repeats a delivery with the same attempt number.
        if !delivery.is_first() && !provider.remembers(delivery.fired()) {
            let found = provider.query(&message.idempotency_key, &message.to, since).await;
            if let Some(step) = step_for(provider, found) {
                return step;
            }
        }
        match provider.send(message).await {
            SendOutcome::Accepted { provider_id } => Step::Sent(provider_id),
            SendOutcome::Rejected { code, message } if provider.is_about_account(&code) => {
                Step::AccountRejected(format!("{code} {message}"))
            }
            SendOutcome::Rejected { code, message } => Step::Next(format!("{code} {message}")),
            SendOutcome::Unregistered => Step::Next("UNREGISTERED".to_owned()),
            SendOutcome::Later { after, error } => Step::End(Outcome::Retry { error, after }),
            SendOutcome::Unknown { error } => {
                let harmless = matches!(channel, Channel::Push | Channel::Operator);
                if harmless || provider.remembers(delivery.fired()) {
                    return Step::End(Outcome::retry(error));
                }
                self.after_no_answer(delivery, provider, &message.idempotency_key, &message.to, error).await
            }
        }
    }

    async fn after_no_answer(
        &self,
        delivery: &Delivery,
        provider: &Messenger,
        key: &str,
        to: &Address,
        error: String,
    ) -> Step {
        match provider.query(key, to, delivery.due()).await {
            // The message may not be listed yet. The next attempt queries again before it sends.
            FindOutcome::NotFound => Step::End(Outcome::Retry { error, after: Some(self.settle) }),
            FindOutcome::CannotTell { reason } if !provider.supports_lookup() => {
                let (id, name) = (delivery.id(), provider.name());
                tracing::warn!(
                    id,
                    provider = name,
                    error,
                    reason,
                    "a notification has an unknown outcome and counts as sent"
                );
                Step::Sent(String::new())
            }
            found => step_for(provider, found).unwrap_or(Step::Sent(String::new())),
        }
    }
}

impl Handler for Notify {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.clone();
        Box::pin(async move { handler.notify(delivery).await.unwrap_or_else(|outcome| outcome) })
    }
}

/// Returns the next step for the result of a lookup, or `None` if the message must be sent.
fn step_for(provider: &Messenger, found: FindOutcome) -> Option<Step> {
    match found {
        FindOutcome::Found { delivered: Some(false), .. } => Some(Step::Next("NOT_DELIVERED".to_owned())),
        FindOutcome::Found { provider_id, .. } => Some(Step::Sent(provider_id)),
        FindOutcome::CannotTell { reason } if provider.supports_lookup() => Some(Step::End(Outcome::retry(reason))),
        FindOutcome::NotFound | FindOutcome::CannotTell { .. } => None,
    }
}
