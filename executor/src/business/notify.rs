//! `notify.*`: sends notifications to customers and operators.

mod failures;
mod terms;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use futures::future::join_all;
use proto::gift::v1::{Channel, GetLinkRequest};
use proto::notification::v1::{Notice, Told};
use tokio::time::Instant;

use crate::delivery::Delivery;
use crate::outcome::Outcome;
use crate::providers::message::{FindOutcome, Language, Link, Message, Search, SendOutcome, THROTTLED};

use super::bulkhead::Bulkhead;
use super::interruption::Stage;
use super::messengers::{Messenger, Messengers};
use super::recipient;
use super::report::{self, Report};
use super::texts::{self, Facts, Subject, Templates};
use failures::Failures;
use terms::Terms;

/// The number of notifications of one topic that may fall back to one channel at a time. The rest of the topic's pool
/// stays free, even if that channel's provider hangs.
const FALLBACKS_MAX: usize = 64;

/// The handler of the `notify.*` topics. It tries the channels of a notification in order, until one accepts it, and
/// reports `Told` with that channel and the provider's id of the message.
///
/// | the provider | next step |
/// |---|---|
/// | rejects the message or the account, or is down | the next channel |
/// | throttles | a wait that uses no attempt, because the channel works and the next one costs more |
/// | does not respond: push, operators | the next channel; a duplicate is harmless |
/// | does not respond: KakaoTalk, SMS | a search, and a retry unless it finds the message |
/// | does not respond: e-mail | none; it cannot be searched, so it counts as sent, and a warning is logged |
///
/// If no channel is left, the notification is retried. It becomes a dead letter at once only if every channel has
/// rejected the message permanently. An executor that has none of its channels first leaves it to the others.
///
/// KakaoTalk, SMS and e-mail together send **at most once**, because a duplicate costs money and disturbs the
/// recipient. So before it uses any of them, a redelivery searches all of them, unless the earlier deliveries certainly
/// sent nothing. An executor that stops between sending an e-mail and reporting it still causes a duplicate.
#[derive(Clone)]
pub struct Notify {
    client: Client,
    messengers: Messengers,
    templates: Templates,
    operators: Language,
    settle: Duration,
    fallbacks: Arc<BTreeMap<Channel, Bulkhead>>,
    terms: Arc<Terms>,
}

/// A channel that can carry a notification.
struct Route<'a> {
    channel: Channel,
    provider: &'a Messenger,
    message: Message,
}

/// The result of trying one channel.
enum Step {
    /// The provider accepted the message, or may have. The text is its id for the message, or empty.
    Sent(Channel, String),
    Next,
    /// No further channel may be tried in this delivery.
    Stop,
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
        let fallbacks = [Channel::Kakao, Channel::Sms, Channel::Email].map(|one| (one, Bulkhead::new(FALLBACKS_MAX)));
        Notify {
            client,
            messengers,
            templates,
            operators,
            settle,
            fallbacks: Arc::new(fallbacks.into()),
            terms: Arc::default(),
        }
    }

    async fn notify(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let stage = Stage::new();
        stage.run(&delivery, self.work(&delivery, &stage)).await
    }

    async fn work(&self, delivery: &Delivery, stage: &Stage) -> Result<Outcome, Outcome> {
        let notice: Notice = report::work(delivery)?;
        let (subject, link) = self.prepare(delivery, &notice).await.inspect_err(|_| {
            if delivery.has_no_earlier_effect() {
                delivery.mark_no_effect();
            }
        })?;
        if subject.has_link() && link.is_empty() && !notice.withdrawn {
            // The gift has ended or has another holder, so the notification is obsolete.
            return Ok(Told { gift: notice.gift, moot: true, ..Told::default() }.report());
        }
        let (mut routes, mut failures) = (Vec::new(), Failures::new(delivery.has_no_earlier_effect()));
        for channel in notice.channels() {
            match self.route(delivery, &notice, subject, channel, &link) {
                Ok(route) => routes.push(route),
                Err(why) => failures.rejected(channel, why),
            }
        }
        let lacks_provider = notice.channels().any(|channel| self.messengers.on(channel).is_none());
        if routes.is_empty() && lacks_provider && delivery.attempt() < report::ATTEMPTS_WITHOUT_PROVIDER {
            if delivery.has_no_earlier_effect() {
                delivery.mark_no_effect();
            }
            return Ok(Outcome::retry("this executor has no provider for its channels"));
        }
        Ok(match self.try_in_order(delivery, stage, &routes, &mut failures).await {
            // A notification about a locked terminal has no gift on which to record it.
            Step::Sent(..) if notice.gift.is_empty() => Outcome::Success,
            Step::Sent(channel, provider_id) => {
                Told { gift: notice.gift, channel: channel.into(), provider_id, moot: false }.report()
            }
            Step::Next | Step::Stop => failures.outcome(delivery),
        })
    }

    /// Returns the subject of a notification, and its link if it has one.
    async fn prepare(&self, delivery: &Delivery, notice: &Notice) -> Result<(Subject, String), Outcome> {
        let Some(subject) = Subject::of(notice.news()) else {
            // An executor of a newer version may know this kind of notification.
            return Err(Outcome::retry(format!(
                "news: expected a kind of notification that this executor knows, not {}",
                notice.news
            )));
        };
        if !subject.has_link() || notice.withdrawn {
            return Ok((subject, String::new()));
        }
        let (namespace, gift_id) = (delivery.namespace().to_owned(), notice.gift.clone());
        let request = GetLinkRequest { namespace, gift_id, holder: notice.holder };
        Ok((subject, self.client.get_link(request).await.map_err(|error| report::refused(delivery, &error))?.link))
    }

    /// Builds the message for a channel, or returns the reason why the channel cannot carry it.
    fn route(
        &self,
        delivery: &Delivery,
        notice: &Notice,
        subject: Subject,
        channel: Channel,
        link: &str,
    ) -> Result<Route<'_>, &'static str> {
        let provider = match channel {
            Channel::Operator => self.messengers.for_operators(subject.name()),
            _ => self.messengers.on(channel),
        };
        let provider = provider.ok_or("NOT_CONFIGURED")?;
        let reader = notice.to.clone().unwrap_or_default();
        let to = recipient::address(&reader, channel).ok_or("NO_ADDRESS")?;
        let language = if channel == Channel::Operator { self.operators } else { recipient::language(&reader) };
        let facts = Facts::of_notice(notice, language);
        let template = match channel {
            Channel::Kakao => Some(self.templates.fill(subject, language, &facts).ok_or("NO_TEMPLATE")?),
            _ => None,
        };
        let words = if notice.withdrawn {
            texts::withdrawal(&facts, language, channel)
        } else {
            texts::words(subject, &facts, language, channel)
        };
        let words = words.with_seller(delivery.seller_name(), channel);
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
        Ok(Route { channel, provider, message })
    }

    async fn try_in_order(
        &self,
        delivery: &Delivery,
        stage: &Stage,
        routes: &[Route<'_>],
        failures: &mut Failures,
    ) -> Step {
        let listed_at = self.terms.observe(delivery) + self.settle;
        let mut must_search = !delivery.has_no_earlier_effect();
        // A provider that deduplicates is not searched, so its key protects only as long as the channel stays the same.
        let relies_on_keys = routes.iter().any(|route| route.provider.remembers(delivery.fired()));
        for (index, route) in routes.iter().enumerate() {
            stage.set_waiting(None);
            let _place = match self.fallbacks.get(&route.channel).filter(|_| index > 0) {
                Some(bulkhead) => {
                    let Some(place) = bulkhead.enter().await else {
                        failures.throttled(route.channel, None, "too many notifications are falling back to it");
                        return Step::Stop;
                    };
                    Some(place)
                }
                None => None,
            };
            if route.is_at_most_once() && std::mem::take(&mut must_search) {
                match self.search(delivery, routes, listed_at, failures).await {
                    Step::Next => {}
                    step => return step,
                }
            }
            if failures.is_rejected(route.channel) {
                continue;
            }
            match self.send(delivery, stage, route, relies_on_keys, failures).await {
                Step::Next => {}
                step => return step,
            }
        }
        Step::Next
    }

    /// Searches the at-most-once channels for a message of an earlier delivery, which would be listed by `as_of`.
    async fn search(&self, delivery: &Delivery, routes: &[Route<'_>], as_of: Instant, failures: &mut Failures) -> Step {
        let searched: Vec<&Route<'_>> = routes
            .iter()
            .filter(|route| route.is_at_most_once() && !route.provider.remembers(delivery.fired()))
            .collect();
        let mut searches = Vec::new();
        for Route { provider, message, .. } in &searched {
            let search = Search::new(std::slice::from_ref(&message.idempotency_key), &message.to, delivery.due());
            searches.push(provider.search(Search { as_of, listing_delay: self.settle, ..search }));
        }
        let results = join_all(searches).await;
        if results.len() == routes.len() && results.iter().all(|found| *found == FindOutcome::NotFound) {
            failures.found_no_earlier_effect();
        }
        let mut step = Step::Next;
        for (route, found) in searched.into_iter().zip(results) {
            match found {
                FindOutcome::Found { delivered: Some(false), .. } => failures.not_delivered(route.channel),
                FindOutcome::Found { provider_id, .. } => return Step::Sent(route.channel, provider_id),
                FindOutcome::CannotTell { reason } if route.provider.supports_lookup() => {
                    match reason.starts_with(THROTTLED) {
                        true => failures.throttled(route.channel, None, &reason),
                        false => failures.unknown(route.channel, None, &reason),
                    }
                    step = Step::Stop;
                }
                // Most redeliveries follow a temporary failure, so an e-mail would otherwise never arrive.
                FindOutcome::NotFound | FindOutcome::CannotTell { .. } => {}
            }
        }
        step
    }

    async fn send(
        &self,
        delivery: &Delivery,
        stage: &Stage,
        route: &Route<'_>,
        relies_on_keys: bool,
        failures: &mut Failures,
    ) -> Step {
        let (channel, provider) = (route.channel, route.provider);
        let outcome = provider.send(&route.message, &|| stage.set_calling()).await;
        let is_throttled = outcome.is_throttled();
        match outcome {
            SendOutcome::Accepted { provider_id } => return Step::Sent(channel, provider_id),
            SendOutcome::Rejected { code, message } if provider.is_about_account(&code) => {
                let after = Some(provider.account_retry_after(&code)).filter(|after| !after.is_zero());
                failures.later(channel, after, &format!("{code} {message}"));
            }
            SendOutcome::Rejected { code, message } => failures.rejected(channel, &format!("{code} {message}")),
            SendOutcome::Unregistered => failures.rejected(channel, "UNREGISTERED"),
            SendOutcome::Later { after, error } if is_throttled => {
                failures.throttled(channel, after, &error);
                return Step::Stop;
            }
            SendOutcome::Later { after, error } => {
                failures.later(channel, after, &error);
                if route.is_at_most_once() && relies_on_keys {
                    return Step::Stop;
                }
            }
            SendOutcome::Unknown { error } if !route.is_at_most_once() => failures.unknown(channel, None, &error),
            SendOutcome::Unknown { error } if provider.remembers(delivery.fired()) => {
                failures.unknown(channel, None, &error);
                return Step::Stop;
            }
            SendOutcome::Unknown { error } => return self.after_no_response(delivery, route, &error, failures).await,
        }
        Step::Next
    }

    async fn after_no_response(
        &self,
        delivery: &Delivery,
        route: &Route<'_>,
        error: &str,
        failures: &mut Failures,
    ) -> Step {
        let Route { channel, provider, message } = route;
        match provider.query(&message.idempotency_key, &message.to, delivery.due()).await {
            FindOutcome::Found { delivered: Some(false), .. } => {
                failures.not_delivered(*channel);
                Step::Next
            }
            FindOutcome::Found { provider_id, .. } => Step::Sent(*channel, provider_id),
            FindOutcome::CannotTell { reason } if !provider.supports_lookup() => {
                let (id, provider) = (delivery.id(), provider.name());
                tracing::warn!(id, provider, error, reason, "a notification has an unknown outcome and counts as sent");
                Step::Sent(*channel, String::new())
            }
            // The message may not be listed yet. The next delivery searches again before it sends.
            FindOutcome::NotFound | FindOutcome::CannotTell { .. } => {
                failures.unknown(*channel, Some(self.settle), error);
                Step::Stop
            }
        }
    }
}

report::impl_handler!(Notify::notify);

impl Route<'_> {
    fn is_at_most_once(&self) -> bool {
        !matches!(self.channel, Channel::Push | Channel::Operator)
    }
}
