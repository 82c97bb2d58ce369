//! `notify.*`: sends notifications to customers and operators.
//!
//! In this module, a *subject* is the kind of a notification, which the protocol calls `news`. A *link* is the
//! recipient's secret URL of a gift. A provider *lists* a message when a search can find it, at most the *listing
//! delay* after the call.

mod failures;
mod searches;
mod term_starts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use executor_runtime::{Delivery, Outcome};
use proto::gift::v1::{Channel, GetLinkRequest};
use proto::notification::v1::{LostPeriod, Notice, Told};
use providers::message::{FindOutcome, Language, Link, Message, SendOutcome};

use super::bulkhead::Bulkhead;
use super::interruption::InterruptGuard;
use super::messengers::{Messengers, RateLimitedMessageProvider};
use super::provider_alarm::ProviderAlarm;
use super::recipient;
use super::report::{self, Report};
use super::texts::{self, Subject, Templates, TextValues};
use failures::ChannelFailures;
use term_starts::TermStarts;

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
///
/// A restored cluster schedules a notification anew that the lost cluster may have sent. Its notice then has the same
/// `message_key` and a `lost_period`, and KakaoTalk and SMS are searched in that period.
#[derive(Clone)]
pub struct Notify {
    alarm: ProviderAlarm,
    client: Client,
    messengers: Messengers,
    templates: Templates,
    operator_language: Language,
    listing_delay: Duration,
    fallback_limits: Arc<BTreeMap<Channel, Bulkhead>>,
    term_starts: Arc<TermStarts>,
}

/// The content that the messages of all channels share.
struct Content<'a> {
    notice: &'a Notice,
    subject: Subject,
    link: &'a str,
    /// The values that were formatted last. They are most of the cost of a message.
    values: Option<(Language, TextValues)>,
}

impl Content<'_> {
    fn values_in(&mut self, language: Language) -> &TextValues {
        self.values.take_if(|(formatted_in, _)| *formatted_in != language);
        let (_, values) = self.values.get_or_insert_with(|| (language, TextValues::from_notice(self.notice, language)));
        values
    }
}

/// A notification as the message for one channel, with that channel's provider.
struct ChannelMessage<'a> {
    channel: Channel,
    provider: &'a RateLimitedMessageProvider,
    message: Message,
}

/// The result of trying one channel.
enum ChannelResult {
    /// The provider accepted the message, or may have. The text is its id for the message, or empty.
    Sent(Channel, String),
    TryNext,
    /// No further channel may be tried in this delivery.
    Stop,
}

impl Notify {
    /// Creates the handler for these providers. `listing_delay` is explained at
    /// [`Services::settle`](super::Services::settle).
    pub fn new(
        client: Client,
        messengers: Messengers,
        templates: Templates,
        operator_language: Language,
        listing_delay: Duration,
    ) -> Self {
        let fallback_limits =
            [Channel::Kakao, Channel::Sms, Channel::Email].map(|channel| (channel, Bulkhead::new(FALLBACKS_MAX)));
        Notify {
            alarm: ProviderAlarm::new(&client),
            client,
            messengers,
            templates,
            operator_language,
            listing_delay,
            fallback_limits: Arc::new(fallback_limits.into()),
            term_starts: Arc::default(),
        }
    }

    async fn notify(self, delivery: Delivery) -> Result<Outcome, Outcome> {
        let interrupt_guard = InterruptGuard::new();
        interrupt_guard.run_until_interrupted(&delivery, self.deliver(&delivery, &interrupt_guard)).await
    }

    async fn deliver(&self, delivery: &Delivery, interrupt_guard: &InterruptGuard) -> Result<Outcome, Outcome> {
        let notice: Notice = report::decode_payload(delivery)?;
        let (subject, link) = self.subject_and_link(delivery, &notice).await.inspect_err(|_| {
            // No delivery has sent anything, so the next one need not search the providers.
            if delivery.has_no_earlier_effect() {
                delivery.mark_no_effect();
            }
        })?;
        if subject.needs_gift_url() && link.is_empty() {
            // The gift has ended or has been transferred, so the notification is obsolete (`moot`).
            return Ok(Told { gift: notice.gift, moot: true, ..Told::default() }.to_outcome());
        }
        let mut candidates = Vec::with_capacity(notice.channels.len());
        let mut failures = ChannelFailures::new(delivery.has_no_earlier_effect());
        let mut content = Content { notice: &notice, subject, link: &link, values: None };
        for channel in notice.channels() {
            match self.message_for_channel(delivery, &mut content, channel) {
                Ok(candidate) => candidates.push(candidate),
                Err(reason) => failures.record_rejection(channel, reason),
            }
        }
        let lacks_provider = notice.channels().any(|channel| self.messengers.provider_for_sending(channel).is_none());
        if candidates.is_empty() && lacks_provider && delivery.attempt() < report::ATTEMPTS_WITHOUT_PROVIDER_MAX {
            if delivery.has_no_earlier_effect() {
                delivery.mark_no_effect();
            }
            return Ok(Outcome::retry("this executor has no provider for its channels"));
        }
        let result = self.try_in_order(delivery, interrupt_guard, &candidates, notice.lost_period, &mut failures).await;
        Ok(match result {
            // A notification about a locked terminal has no gift on which to record it.
            ChannelResult::Sent(..) if notice.gift.is_empty() => Outcome::Success,
            ChannelResult::Sent(channel, provider_id) => {
                Told { gift: notice.gift, channel: channel.into(), provider_id, moot: false }.to_outcome()
            }
            ChannelResult::TryNext | ChannelResult::Stop => failures.into_outcome(delivery),
        })
    }

    /// Returns the subject of a notification, and its link if it has one.
    async fn subject_and_link(&self, delivery: &Delivery, notice: &Notice) -> Result<(Subject, String), Outcome> {
        let Some(subject) = Subject::of_notice(notice) else {
            // An executor of a newer version may know this kind of notification.
            return Err(Outcome::retry(format!(
                "news: expected a kind of notification that this executor knows, not {}",
                notice.news
            )));
        };
        if !subject.needs_gift_url() {
            return Ok((subject, String::new()));
        }
        let namespace = delivery.namespace().to_owned();
        let gift_id = notice.gift.clone();
        // `holder` is a number that grows with each transfer of the gift.
        let request = GetLinkRequest { namespace, gift_id, holder: notice.holder };
        Ok((
            subject,
            self.client
                .get_link(request)
                .await
                .map_err(|error| report::outcome_of_cluster_error(delivery, &error))?
                .link,
        ))
    }

    /// Builds the message for a channel, or returns the reason why the channel cannot carry it.
    fn message_for_channel(
        &self,
        delivery: &Delivery,
        content: &mut Content<'_>,
        channel: Channel,
    ) -> Result<ChannelMessage<'_>, &'static str> {
        let Content { notice, subject, link, .. } = *content;
        let provider = match channel {
            Channel::Operator => self.messengers.for_operator_notification(subject.name()),
            _ => self.messengers.provider_for_sending(channel),
        };
        let provider = provider.ok_or("NOT_CONFIGURED")?;
        let addressee = notice.to.clone().unwrap_or_default();
        let to = recipient::address(&addressee, channel).ok_or("NO_ADDRESS")?;
        let language =
            if channel == Channel::Operator { self.operator_language } else { recipient::language(&addressee) };
        let values = content.values_in(language);
        let template = match channel {
            Channel::Kakao => {
                Some(self.templates.fill_kakao_template(subject, language, values, link).ok_or("NO_TEMPLATE")?)
            }
            _ => None,
        };
        let text = texts::render(subject, values, language, channel);
        let text = text.with_seller_name(delivery.seller_name(), channel, &to, link);
        let has_link = !link.is_empty();
        let message = Message {
            to,
            title: text.title,
            body: text.body,
            link: has_link.then(|| Link { label: text.link_label.to_owned(), url: link.to_owned() }),
            template,
            idempotency_key: idempotency_key(delivery, notice, channel),
            language,
        };
        Ok(ChannelMessage { channel, provider, message })
    }

    async fn try_in_order(
        &self,
        delivery: &Delivery,
        interrupt_guard: &InterruptGuard,
        candidates: &[ChannelMessage<'_>],
        mut period_to_search: Option<LostPeriod>,
        failures: &mut ChannelFailures,
    ) -> ChannelResult {
        // The time by which the providers have listed any message that an earlier delivery sent.
        let listed_by = self.term_starts.earlier_sends_ended_by(delivery) + self.listing_delay;
        let mut must_search = !delivery.has_no_earlier_effect();
        // A provider that deduplicates by key, and still knows the keys used since the trigger fired, is not searched
        // for earlier messages. The key prevents a duplicate only on that channel, so a temporary failure must not lead
        // to the next channel.
        let relies_on_deduplication =
            candidates.iter().any(|candidate| candidate.provider.deduplicates_key_first_used_at(delivery.fired()));
        for (index, candidate) in candidates.iter().enumerate() {
            // Between channels the handler may be stopped. `None`: it then reports that it was interrupted.
            interrupt_guard.allow_stop_with_outcome(None);
            let _permit = match self.fallback_limits.get(&candidate.channel).filter(|_| index > 0) {
                Some(bulkhead) => {
                    let Some(permit) = bulkhead.acquire_unless_hung().await else {
                        failures.record_throttle(
                            candidate.channel,
                            // No retry delay is requested.
                            None,
                            "too many notifications are falling back to it",
                        );
                        return ChannelResult::Stop;
                    };
                    Some(permit)
                }
                None => None,
            };
            if let Some(period) = period_to_search.take_if(|_| candidate.is_at_most_once()) {
                match self.search_lost_sends(delivery, candidates, period, failures).await {
                    ChannelResult::TryNext => {}
                    result => return result,
                }
            }
            if candidate.is_at_most_once() && std::mem::take(&mut must_search) {
                match self.search_earlier_sends(delivery, candidates, listed_by, failures).await {
                    ChannelResult::TryNext => {}
                    result => return result,
                }
            }
            if failures.has_rejected_permanently(candidate.channel) {
                continue;
            }
            match self.send(delivery, interrupt_guard, candidate, relies_on_deduplication, failures).await {
                ChannelResult::TryNext => {}
                result => return result,
            }
        }
        ChannelResult::TryNext
    }

    async fn send(
        &self,
        delivery: &Delivery,
        interrupt_guard: &InterruptGuard,
        candidate: &ChannelMessage<'_>,
        relies_on_deduplication: bool,
        failures: &mut ChannelFailures,
    ) -> ChannelResult {
        let channel = candidate.channel;
        let provider = candidate.provider;
        // `Unregistered` means that the address does not exist, and `Later` that nothing was sent and a retry may
        // succeed.
        let outcome = provider.send(&candidate.message, &|| interrupt_guard.defer_stop_during_call()).await;
        if let SendOutcome::Rejected { code, .. } = &outcome {
            self.alarm.raise_if_seller_must_act(delivery, provider, code);
        }
        match outcome {
            SendOutcome::Accepted { provider_id } => return ChannelResult::Sent(channel, provider_id),
            SendOutcome::Rejected { code, message } if provider.is_account_error(&code) => {
                let after = Some(provider.account_retry_after(&code)).filter(|after| !after.is_zero());
                failures.record_temporary_failure(channel, after, &format!("{code} {message}"));
            }
            SendOutcome::Rejected { code, message } => failures.record_rejection(channel, &format!("{code} {message}")),
            SendOutcome::Unregistered => failures.record_rejection(channel, "UNREGISTERED"),
            SendOutcome::Later { after, error } if error.is_throttled => {
                failures.record_throttle(channel, after, &error.message);
                return ChannelResult::Stop;
            }
            SendOutcome::Later { after, error } => {
                failures.record_temporary_failure(channel, after, &error.message);
                if candidate.is_at_most_once() && relies_on_deduplication {
                    return ChannelResult::Stop;
                }
            }
            SendOutcome::Unknown { error } if !candidate.is_at_most_once() => {
                failures.record_unknown_outcome(channel, None, &error)
            }
            SendOutcome::Unknown { error } if provider.deduplicates_key_first_used_at(delivery.fired()) => {
                failures.record_unknown_outcome(channel, None, &error);
                return ChannelResult::Stop;
            }
            SendOutcome::Unknown { error } => {
                return self.search_after_no_response(delivery, candidate, &error, failures).await;
            }
        }
        ChannelResult::TryNext
    }

    async fn search_after_no_response(
        &self,
        delivery: &Delivery,
        candidate: &ChannelMessage<'_>,
        error: &str,
        failures: &mut ChannelFailures,
    ) -> ChannelResult {
        let ChannelMessage { channel, provider, message } = candidate;
        match provider.find_message(&message.idempotency_key, &message.to, delivery.due()).await {
            FindOutcome::Found { delivered: Some(false), .. } => {
                failures.record_not_delivered(*channel);
                ChannelResult::TryNext
            }
            FindOutcome::Found { provider_id, .. } => ChannelResult::Sent(*channel, provider_id),
            FindOutcome::CannotTell { reason } if !provider.supports_lookup() => {
                let id = delivery.id();
                let provider = provider.name();
                tracing::warn!(id, provider, error, %reason, "a notification with an unknown outcome counts as sent");
                ChannelResult::Sent(*channel, String::new())
            }
            // The message may not be listed yet. The next delivery searches again before it sends.
            FindOutcome::NotFound | FindOutcome::CannotTell { .. } => {
                failures.record_unknown_outcome(*channel, Some(self.listing_delay), error);
                ChannelResult::Stop
            }
        }
    }
}

report::impl_handler!(Notify::notify);

/// Returns a key that is the same for every attempt at a notification on this channel.
fn idempotency_key(delivery: &Delivery, notice: &Notice, channel: Channel) -> String {
    let channel = channel.as_str_name();
    if notice.message_key.is_empty() {
        return format!("{}/{channel}", delivery.idempotency_key());
    }
    format!("{}/{}/notify/{}/{channel}", delivery.namespace(), notice.gift, notice.message_key)
}

impl ChannelMessage<'_> {
    fn is_at_most_once(&self) -> bool {
        !matches!(self.channel, Channel::Push | Channel::Operator)
    }
}
