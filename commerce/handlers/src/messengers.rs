//! The configured message providers, by channel.
//!
//! *Named channels* are further Slack channels beside the operators' default one, from `slack.channels`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::gift::v1::Channel;
use providers::address::Address;
use providers::message::{
    self, DeliveryStatus, FindOutcome, Idempotency, Message, MessageProvider, Search, SendOutcome,
};
use providers::rate_limiter::RateLimiter;
use providers::slack::Slack;
use tokio::time::Instant;

use super::postponing_limiter::PostponingLimiter;
use crate::metrics;

/// A provider counts as working for this long after it has processed a message.
const HEALTHY_AFTER_SUCCESS: Duration = Duration::from_secs(60);
/// The safety margin before a provider forgets an idempotency key. A call takes time, and clocks differ.
const KEY_EXPIRY_MARGIN: Duration = Duration::from_secs(180);
/// With a rate limit, a provider's concurrency is at most the number of messages allowed in two seconds. The rate limit
/// never reduces it below this value.
const CONCURRENCY_MIN: usize = 16;
/// The limit of named channels for operators.
pub(super) const NAMED_CHANNELS_MAX: usize = 30;
/// The kind of the server's alerts.
pub(super) const ALERT_KIND: &str = "alert";
/// The kinds of notification that can go to a named channel. `attention` means that a manual review is needed.
pub(super) const ROUTABLE_KINDS: [&str; 3] = [ALERT_KIND, "attention", "terminal_locked"];

/// A set of message providers, with at most one for each channel. Clones share the providers.
#[derive(Clone, Default)]
pub struct Messengers {
    by_channel: Arc<BTreeMap<Channel, RateLimitedMessageProvider>>,
    /// The further channels for operators, by name.
    operator_channels_by_name: Arc<BTreeMap<String, RateLimitedMessageProvider>>,
    /// The channel for each of [`ROUTABLE_KINDS`]. Empty without named channels.
    operator_channels_by_kind: Arc<BTreeMap<&'static str, RateLimitedMessageProvider>>,
}

/// A provider, with its rate limit and the time at which it last worked.
#[derive(Clone)]
pub(super) struct RateLimitedMessageProvider {
    provider: Arc<dyn MessageProvider>,
    /// False if this executor can only search for the messages that others have sent.
    can_send: bool,
    concurrency: usize,
    rate_limiter: RateLimiter,
    last_success_at: Arc<Mutex<Option<Instant>>>,
    /// A limit on the handlers that this Slack channel may occupy, if it shares them with other channels.
    postponing_limiter: Option<Arc<PostponingLimiter>>,
    /// The provider for messages that this one rejects because of its account.
    fallback: Option<Arc<RateLimitedMessageProvider>>,
}

impl Messengers {
    /// Creates an empty set.
    pub fn new() -> Self {
        Messengers::default()
    }

    /// Adds a provider, and replaces any other on the same channel. `rate_per_s` limits the messages and searches per
    /// second of this process; `None` means no limit.
    pub fn with(self, provider: impl MessageProvider, rate_per_s: Option<u32>) -> Self {
        metrics::export_as_zero(
            ["begun", "accepted"].map(|result| metrics::sends_counter(provider.channel().as_str(), result)),
        );
        self.add(provider, rate_per_s, true)
    }

    /// Adds a provider that sends nothing, and is only asked about the messages that other executors have sent on its
    /// channel.
    pub(super) fn with_lookup_only(self, provider: impl MessageProvider) -> Self {
        self.add(provider, None, false)
    }

    fn add(mut self, provider: impl MessageProvider, rate_per_s: Option<u32>, can_send: bool) -> Self {
        let channel = match provider.channel() {
            message::Channel::Kakao => Channel::Kakao,
            message::Channel::Sms => Channel::Sms,
            message::Channel::Email => Channel::Email,
            message::Channel::Push => Channel::Push,
            message::Channel::Operator => Channel::Operator,
        };
        Arc::make_mut(&mut self.by_channel)
            .insert(channel, RateLimitedMessageProvider::new(provider, rate_per_s, can_send));
        self
    }

    /// Sets the named channels for operators. `routes` names the channel for some of [`ROUTABLE_KINDS`]. The other
    /// kinds go to the operators' channel, which must have been added.
    ///
    /// A trigger reaches only one channel, so that its retry cannot repeat a message in another.
    pub(super) fn with_named_channels(
        self,
        webhooks: &BTreeMap<String, Slack>,
        routes: &BTreeMap<String, String>,
        rate_per_s: u32,
    ) -> Self {
        let new_limiter = || Some(Arc::new(PostponingLimiter::new(Duration::from_secs(1) / rate_per_s)));
        let messenger = |slack: &Slack| RateLimitedMessageProvider {
            postponing_limiter: new_limiter(),
            ..RateLimitedMessageProvider::new(slack.posting_body_only(), Some(rate_per_s), true)
        };
        let named_channels: BTreeMap<_, _> =
            webhooks.iter().map(|(name, slack)| (name.clone(), messenger(slack))).collect();
        let route = |kind: &'static str| {
            let default_channel = self.provider_for_sending(Channel::Operator)?.clone();
            let messenger = match routes.get(kind) {
                Some(name) => RateLimitedMessageProvider {
                    provider: Arc::new(webhooks.get(name)?.clone()),
                    fallback: Some(Arc::new(default_channel)),
                    ..named_channels.get(name)?.clone()
                },
                None => default_channel,
            };
            // Each kind has its own postponing limiter, so that it does not wait behind the backlog of another. Alerts
            // need none, because they have their own pool of handlers.
            Some((
                kind,
                RateLimitedMessageProvider {
                    postponing_limiter: if kind == ALERT_KIND { None } else { new_limiter() },
                    ..messenger
                },
            ))
        };
        let routes = Arc::new(ROUTABLE_KINDS.into_iter().filter_map(route).collect());
        Messengers { operator_channels_by_name: Arc::new(named_channels), operator_channels_by_kind: routes, ..self }
    }

    /// Returns the named channels for operators.
    pub(super) fn operator_channels_by_name(&self) -> &BTreeMap<String, RateLimitedMessageProvider> {
        &self.operator_channels_by_name
    }

    /// Returns the provider for this kind of notification to operators.
    pub(super) fn for_operator_notification(&self, kind: &str) -> Option<&RateLimitedMessageProvider> {
        self.operator_channels_by_kind.get(kind).or(self.provider_for_sending(Channel::Operator))
    }

    /// Returns whether the set has no provider.
    pub fn is_empty(&self) -> bool {
        self.by_channel.is_empty()
    }

    /// Returns the provider that sends on this channel.
    pub(super) fn provider_for_sending(&self, channel: Channel) -> Option<&RateLimitedMessageProvider> {
        self.provider_for_lookup(channel).filter(|messenger| messenger.can_send)
    }

    /// Returns the provider to ask about a message on this channel. It may be unable to send.
    pub(super) fn provider_for_lookup(&self, channel: Channel) -> Option<&RateLimitedMessageProvider> {
        self.by_channel.get(&channel)
    }

    /// Returns the number of concurrent messages that keeps the providers of these channels busy, or `None` if no
    /// provider sends on them.
    pub(super) fn default_concurrency(&self, channels: &[Channel]) -> Option<usize> {
        channels
            .iter()
            .filter_map(|channel| self.provider_for_sending(*channel))
            .map(|messenger| messenger.concurrency)
            .max()
    }
}

impl RateLimitedMessageProvider {
    fn new(provider: impl MessageProvider, rate_per_s: Option<u32>, can_send: bool) -> Self {
        let limit_from_rate = rate_per_s.filter(|rate| *rate > 0).map(|rate| (rate as usize * 2).max(CONCURRENCY_MIN));
        let concurrency = provider.concurrency().min(limit_from_rate.unwrap_or(usize::MAX)).max(1);
        let provider = Arc::new(provider);
        let rate_limiter = RateLimiter::new(rate_per_s);
        RateLimitedMessageProvider {
            provider,
            can_send,
            concurrency,
            rate_limiter,
            last_success_at: Arc::default(),
            postponing_limiter: None,
            fallback: None,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.provider.name()
    }

    /// Returns the name without its channel, because `solapi-kakao` and `solapi-sms` share an account.
    pub(super) fn account_name(&self) -> &'static str {
        self.name().strip_suffix(&format!("-{}", self.provider.channel().as_str())).unwrap_or(self.name())
    }

    /// Returns whether the provider still deduplicates an idempotency key that was first used at this time.
    pub(super) fn deduplicates_key_first_used_at(&self, first_used: SystemTime) -> bool {
        match self.provider.idempotency() {
            Idempotency::Honoured { within } => {
                // If the local clock is behind the cluster's, the age counts as zero.
                let age = SystemTime::now().duration_since(first_used).unwrap_or_default();
                age + KEY_EXPIRY_MARGIN < within
            }
            Idempotency::None => false,
        }
    }

    /// Sends a message. `on_handover` is called just before the point from which the provider may have accepted it.
    pub(super) async fn send(&self, message: &Message, on_handover: &(dyn Fn() + Sync)) -> SendOutcome {
        let _permit = match self.postponing_limiter.as_deref().map(PostponingLimiter::acquire_or_postpone).transpose() {
            Ok(permit) => permit,
            Err(after) => return SendOutcome::throttled(Some(after), "earlier messages wait for this channel"),
        };
        self.wait_for_rate_limit().await;
        match (self.send_without_rate_limit(message, on_handover).await, &self.fallback) {
            (SendOutcome::Rejected { code, .. }, Some(fallback)) if self.is_account_error(&code) => {
                tracing::warn!(code, "a channel of slack.routes rejects its messages; using slack.webhook_file");
                fallback.wait_for_rate_limit().await;
                fallback.send_without_rate_limit(message, on_handover).await
            }
            (outcome, _) => outcome,
        }
    }

    /// Waits until `rate_per_s` allows one more message.
    pub(super) async fn wait_for_rate_limit(&self) {
        self.rate_limiter.acquire().await;
    }

    /// Sends a message that has already waited for the rate limit.
    pub(super) async fn send_without_rate_limit(
        &self,
        message: &Message,
        on_handover: &(dyn Fn() + Sync),
    ) -> SendOutcome {
        metrics::sends_counter(self.provider.channel().as_str(), "begun").increment(1);
        self.record_outcome(self.provider.send_with_handover(message, on_handover).await)
    }

    /// Like [`Self::send_without_rate_limit`], but returns `None` and sends nothing if the call cannot start by
    /// `deadline`.
    pub(super) async fn send_before(&self, message: &Message, deadline: Instant) -> Option<SendOutcome> {
        let outcome = self.provider.send_before(message, deadline).await?;
        metrics::sends_counter(self.provider.channel().as_str(), "begun").increment(1);
        Some(self.record_outcome(outcome))
    }

    fn record_outcome(&self, outcome: SendOutcome) -> SendOutcome {
        if matches!(outcome, SendOutcome::Accepted { .. }) {
            metrics::sends_counter(self.provider.channel().as_str(), "accepted").increment(1);
        }
        let is_healthy = match &outcome {
            // `Unregistered` means that the address no longer exists, so the provider itself works.
            SendOutcome::Accepted { .. } | SendOutcome::Unregistered => true,
            SendOutcome::Rejected { code, .. } => !self.is_account_error(code),
            // `Later` is a temporary rejection. With `Unknown`, the message may have been accepted.
            SendOutcome::Later { .. } | SendOutcome::Unknown { .. } => false,
        };
        if is_healthy {
            *self.last_success_at.lock() = Some(Instant::now());
        }
        outcome
    }

    pub(super) async fn find_message(
        &self,
        idempotency_key: &str,
        to: &Address,
        not_before: SystemTime,
    ) -> FindOutcome {
        self.rate_limiter.acquire().await;
        self.provider.query(idempotency_key, to, not_before).await
    }

    /// Searches for a message that may still be in flight. A provider's search finds a message only some time after it
    /// was sent, so the result is `NotFound` only if the message is still missing after `listing_delay`.
    pub(super) async fn find_message_with_listing_delay(
        &self,
        idempotency_key: &str,
        to: &Address,
        not_before: SystemTime,
        listing_delay: Duration,
    ) -> FindOutcome {
        let keys = [idempotency_key.to_owned()];
        // The time by which the provider lists the message, if it has it.
        let as_of = Instant::now() + listing_delay;
        self.search(Search::new(&keys, to, not_before).listed_by(as_of, listing_delay)).await
    }

    pub(super) async fn search(&self, search: Search<'_>) -> FindOutcome {
        self.rate_limiter.acquire().await;
        self.provider.search(search).await
    }

    /// Returns the delivery status of an accepted message. `provider_id` is the provider's id of the message. Such
    /// lookups are batched, so `rate_per_s` does not apply.
    pub(super) async fn delivery_status(&self, provider_id: &str) -> DeliveryStatus {
        self.provider.delivery_status(provider_id).await
    }

    /// Returns whether a rejection with this code affects all messages until an operator fixes the account.
    pub(super) fn is_account_error(&self, code: &str) -> bool {
        self.provider.is_about_account(code)
    }

    /// Returns whether a rejection with this code affects all messages that use the same template.
    pub(super) fn is_template_error(&self, code: &str) -> bool {
        self.provider.is_about_template(code)
    }

    /// Returns how long a gift waits at least after an [account error](Self::is_account_error) with this code.
    pub(super) fn account_retry_after(&self, code: &str) -> Duration {
        self.provider.account_retry_after(code)
    }

    /// Returns whether the provider supports lookups. If it does, a failed lookup is temporary.
    pub(super) fn supports_lookup(&self) -> bool {
        // SOLAPI lists accepted messages. SMTP, FCM and Slack have no such call.
        matches!(self.provider.channel(), message::Channel::Kakao | message::Channel::Sms)
    }

    /// Returns whether a temporary rejection means that the whole provider is unavailable.
    ///
    /// A provider with an HTTP API rejects temporarily only when it is down or overloaded. A mail relay also does so
    /// for a single mailbox that is full or uses greylisting, while it keeps accepting other messages.
    pub(super) fn temporary_failure_means_outage(&self) -> bool {
        let last_success_at = *self.last_success_at.lock();
        let is_healthy = last_success_at.is_some_and(|at| at.elapsed() < HEALTHY_AFTER_SUCCESS);
        self.provider.channel() != message::Channel::Email || !is_healthy
    }
}
