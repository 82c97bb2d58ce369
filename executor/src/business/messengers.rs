//! The message providers there are, by channel.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use proto::gift::v1::Channel;
use tokio::time::Instant;

use crate::metrics;
use crate::pace::Pace;
use crate::providers::address::Address;
use crate::providers::message::{self, FindOutcome, Idempotency, Message, MessageProvider, SendOutcome};

/// How long a provider that took something is known to work.
const WORKED_WITHIN: Duration = Duration::from_secs(60);
/// Kept between now and the end of the time a provider remembers a key: a call takes its time, and clocks differ.
const REMEMBERED_MARGIN: Duration = Duration::from_secs(180);

/// The message providers there are: one per channel. Clones share them.
#[derive(Clone, Default)]
pub struct Messengers(Arc<BTreeMap<Channel, Messenger>>);

/// A provider, and what is known of how it does.
#[derive(Clone)]
pub(super) struct Messenger {
    provider: Arc<dyn MessageProvider>,
    pace: Pace,
    worked: Arc<Mutex<Option<Instant>>>,
}

impl Messengers {
    /// None.
    pub fn new() -> Self {
        Messengers::default()
    }

    /// With this one too, on its channel, called at most `rate_per_s` times a second by this process; `None`: as often as there is
    /// work. Another on the same channel is replaced.
    pub fn with(mut self, provider: impl MessageProvider, rate_per_s: Option<u32>) -> Self {
        let channel = match provider.channel() {
            message::Channel::Kakao => Channel::Kakao,
            message::Channel::Sms => Channel::Sms,
            message::Channel::Email => Channel::Email,
            message::Channel::Push => Channel::Push,
            message::Channel::Operator => Channel::Operator,
        };
        metrics::channel_is_there(provider.channel().as_str());
        let pace = Pace::new(rate_per_s);
        Arc::make_mut(&mut self.0)
            .insert(channel, Messenger { provider: Arc::new(provider), pace, worked: Arc::default() });
        self
    }

    /// Whether there are any.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn on(&self, channel: Channel) -> Option<&Messenger> {
        self.0.get(&channel)
    }
}

impl Messenger {
    pub(super) fn name(&self) -> &'static str {
        self.provider.name()
    }

    /// Whether a key that was first used at this moment may be used again now without a second message.
    pub(super) fn remembers(&self, first_used: SystemTime) -> bool {
        match self.provider.idempotency() {
            Idempotency::Honoured { within } => {
                // A clock that is behind that of the cluster: it was just now.
                let age = SystemTime::now().duration_since(first_used).unwrap_or_default();
                age + REMEMBERED_MARGIN < within
            }
            Idempotency::None => false,
        }
    }

    pub(super) async fn send(&self, message: &Message) -> SendOutcome {
        self.wait_for_rate_limit().await;
        self.send_now(message).await
    }

    /// Waits until `rate_per_s` allows one more message.
    pub(super) async fn wait_for_rate_limit(&self) {
        self.pace.turn().await;
    }

    /// Sends a message that has already waited for the rate limit.
    pub(super) async fn send_now(&self, message: &Message) -> SendOutcome {
        metrics::send_begun(self.provider.channel().as_str());
        self.record(self.provider.send(message).await)
    }

    /// Like [`Self::send_now`], but returns `None` and sends nothing if the call cannot start by `deadline`.
    pub(super) async fn send_before(&self, message: &Message, deadline: Instant) -> Option<SendOutcome> {
        let outcome = self.provider.send_before(message, deadline).await?;
        metrics::send_begun(self.provider.channel().as_str());
        Some(self.record(outcome))
    }

    fn record(&self, outcome: SendOutcome) -> SendOutcome {
        if matches!(outcome, SendOutcome::Accepted { .. }) {
            metrics::send_accepted(self.provider.channel().as_str());
        }
        let works = match &outcome {
            SendOutcome::Accepted { .. } | SendOutcome::Unregistered => true,
            SendOutcome::Rejected { code, .. } => !self.is_about_account(code),
            SendOutcome::Later { .. } | SendOutcome::Unknown { .. } => false,
        };
        if works {
            *self.worked.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        outcome
    }

    pub(super) async fn query(&self, key: &str, to: &Address, not_before: SystemTime) -> FindOutcome {
        self.pace.turn().await;
        self.provider.query(key, to, not_before).await
    }

    /// Searches for a message, and again after `pause` if it is not listed yet.
    pub(super) async fn query_twice(
        &self,
        key: &str,
        to: &Address,
        not_before: SystemTime,
        pause: Duration,
    ) -> FindOutcome {
        match self.query(key, to, not_before).await {
            FindOutcome::NotFound => tokio::time::sleep(pause).await,
            outcome => return outcome,
        }
        self.query(key, to, not_before).await
    }

    pub(super) async fn query_any(&self, keys: &[String], to: &Address, not_before: SystemTime) -> FindOutcome {
        self.pace.turn().await;
        self.provider.query_any(keys, to, not_before).await
    }

    /// What became of a message that it took. Many are asked about in one call, so it is not counted as one.
    pub(super) async fn result(&self, provider_id: &str) -> FindOutcome {
        self.provider.result(provider_id).await
    }

    /// Whether this refusal would be everybody's, until somebody has mended our account.
    pub(super) fn is_about_account(&self, code: &str) -> bool {
        self.provider.is_about_account(code)
    }

    pub(super) fn account_retry_after(&self, code: &str) -> Duration {
        self.provider.account_retry_after(code)
    }

    /// Whether it has a way to be asked at all, so that no answer is a passing thing.
    pub(super) fn can_be_asked(&self) -> bool {
        // SOLAPI lists what it took; relays, FCM and webhooks have no call for it.
        matches!(self.provider.channel(), message::Channel::Kakao | message::Channel::Sms)
    }

    /// Whether a provider that says "later" says so to everybody.
    ///
    /// Those with an API say it when they are down or have too much to do, never of one message. A mail relay also says it of one
    /// mail box (full, greylisted): then others get theirs meanwhile.
    pub(super) fn is_out_for_everybody(&self) -> bool {
        let worked = *self.worked.lock().unwrap_or_else(PoisonError::into_inner);
        let works = worked.is_some_and(|at| at.elapsed() < WORKED_WITHIN);
        self.provider.channel() != message::Channel::Email || !works
    }
}
