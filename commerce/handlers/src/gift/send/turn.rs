//! Decides what follows from a provider's response in one turn, which is the cluster's permission to send a gift once.
//!
//! A turn is *resumed* if an earlier one may have sent the message. A *round* is one pass over the gift's channels. A
//! *snooze* runs the job again later without using an attempt, and so does a *throttle*, which follows a provider's
//! rate limit.

use std::time::{Duration, SystemTime};

use executor_runtime::{Delivery, Outcome};
use proto::gift::v1::{BeginSendResponse, Channel, Rejection, SendLater, SendUnknown, SendWork, Sent};
use providers::TemporaryError;
use providers::address::Address;
use providers::message::{FindOutcome, SendOutcome};

use crate::gift::capacity::ProviderCallGuard;
use crate::gift::turns;
use crate::messengers::RateLimitedMessageProvider;
use crate::provider_alarm::ProviderAlarm;
use crate::report::{self, Report, truncate_error};

/// The round from which an outage raises the alarm. The gift has then waited for about 90 s.
const OUTAGE_ALARM_ROUND: u32 = 4;
/// The same for a gift that stays in its round, because it may have been sent.
const OUTAGE_ALARM_TURN: u32 = 5;

/// One attempt to send a gift on one channel.
pub(super) struct Turn<'a> {
    pub(super) delivery: &'a Delivery,
    pub(super) work: &'a SendWork,
    /// The response with which the cluster granted the turn.
    pub(super) granted: &'a BeginSendResponse,
    /// Counts this handler as calling the provider, and records how the call ends.
    pub(super) call_guard: &'a ProviderCallGuard<'a>,
    pub(super) provider: &'a RateLimitedMessageProvider,
    pub(super) alarm: &'a ProviderAlarm,
    pub(super) to: &'a Address,
    /// The time of the first turn that may have sent this message.
    pub(super) first_turn_at: SystemTime,
    /// The longest time from the start of a call until the provider *lists* its message, so that a search finds it.
    pub(super) listing_delay: Duration,
}

/// The result of trying one channel.
pub(super) enum ChannelResult {
    /// The handler ends with this outcome.
    Finished(Outcome),
    /// The channel has not delivered the message, so the next one is tried.
    Rejected(Rejection),
    /// No earlier turn has sent the message, but sending it takes a new turn.
    NeedsNewTurn,
    /// The turn expired before the provider was called.
    TurnExpired,
}

impl Turn<'_> {
    /// Succeeds only if no earlier turn has sent the message. Otherwise the error is the result of this channel.
    ///
    /// The previous turn may have been granted a moment ago, however old the first one is, so the listing delay counts
    /// from now.
    pub(super) async fn verify_not_sent(&self) -> Result<(), ChannelResult> {
        let key = &self.granted.idempotency_key;
        let listing_delay = turns::listing_delay_from_turn_grant(self.listing_delay);
        self.require_not_found(
            self.provider.find_message_with_listing_delay(key, self.to, self.first_turn_at, listing_delay).await,
        )
    }

    /// Succeeds if the provider does not list the message now.
    async fn search_once(&self) -> Result<(), ChannelResult> {
        self.require_not_found(
            self.provider.find_message(&self.granted.idempotency_key, self.to, self.first_turn_at).await,
        )
    }

    fn require_not_found(&self, search_result: FindOutcome) -> Result<(), ChannelResult> {
        match search_result {
            FindOutcome::NotFound => Ok(()),
            FindOutcome::Found { delivered: Some(false), .. } => Err(self.reject_channel("NOT_DELIVERED")),
            FindOutcome::Found { provider_id, .. } => Err(self.finish_as_sent(provider_id)),
            // The provider is down. The gift waits for it.
            FindOutcome::CannotTell { reason } if self.provider.supports_lookup() => {
                Err(self.snooze_with_unknown_outcome(&reason))
            }
            FindOutcome::CannotTell { reason } => {
                let error = format!("{}: {reason}", self.provider.name());
                Err(ChannelResult::Finished(unknown_report(self.work, self.granted.turn, error)))
            }
        }
    }

    pub(super) async fn handle_send_outcome(&self, outcome: SendOutcome) -> ChannelResult {
        self.call_guard.record_outcome(&outcome);
        // This call repeats one with an unknown outcome, which is allowed only if the provider deduplicates by
        // idempotency key.
        let is_repeated_call = self.granted.resumed && self.provider.deduplicates_key_first_used_at(self.first_turn_at);
        match outcome {
            SendOutcome::Accepted { provider_id } => self.finish_as_sent(provider_id),
            SendOutcome::Rejected { code, .. } => self.handle_rejection(&code, is_repeated_call).await,
            // The recipient's address no longer exists.
            SendOutcome::Unregistered => self.handle_rejection("UNREGISTERED", is_repeated_call).await,
            // `Later` is a temporary failure: this call was certainly not accepted. Stay in this round: the provider
            // may have accepted the earlier call, and a new round would send the message again with another idempotency
            // key.
            SendOutcome::Later { after, error } if is_repeated_call => {
                self.raise_alarm_if_doubt_lasts(&error);
                ChannelResult::Finished(report::retry_or_throttle(self.delivery, after, error))
            }
            SendOutcome::Later { after, error } => ChannelResult::Finished(self.next_round_report(after, &error)),
            SendOutcome::Unknown { error } if self.provider.deduplicates_key_first_used_at(self.first_turn_at) => {
                let error = TemporaryError::from(error);
                self.raise_alarm_if_doubt_lasts(&error);
                ChannelResult::Finished(Outcome::retry(error))
            }
            SendOutcome::Unknown { error } => match self.search_once().await {
                Err(channel_result) => channel_result,
                // The message may not be listed yet. The next turn is resumed, and searches before it sends.
                Ok(()) => self.snooze_with_unknown_outcome(&error.into()),
            },
        }
    }

    /// Handles the rejection of this call. An earlier call may still have been accepted, because a provider rejects an
    /// account without balance before it checks the idempotency key. So a repeated call needs a search first.
    async fn handle_rejection(&self, code: &str, is_repeated_call: bool) -> ChannelResult {
        if is_repeated_call && let Err(channel_result) = self.verify_not_sent().await {
            return channel_result;
        }
        self.reject_channel(code)
    }

    /// Postpones the delivery, so that the next turn searches for the message again.
    fn snooze_with_unknown_outcome(&self, error: &TemporaryError) -> ChannelResult {
        self.raise_alarm_if_doubt_lasts(error);
        // The executor logs a snooze only at the level DEBUG.
        tracing::info!(gift = self.work.gift, provider = self.provider.name(), %error, "in doubt; will search again");
        // `None`: the provider has not asked for a delay.
        ChannelResult::Finished(report::snooze_for_provider(self.delivery, None, error))
    }

    fn raise_alarm_if_doubt_lasts(&self, error: &TemporaryError) {
        if self.granted.resumed && self.granted.turn >= OUTAGE_ALARM_TURN && !error.is_throttled {
            self.alarm.raise(self.delivery, self.provider.account_name(), "unavailable");
        }
    }

    fn reject_channel(&self, code: &str) -> ChannelResult {
        let gift = &self.work.gift;
        let provider = self.provider.name();
        let is_account_error = self.provider.is_account_error(code);
        self.alarm.raise_if_seller_must_act(self.delivery, self.provider, code);
        if is_account_error {
            tracing::debug!(gift, provider, code, "the provider rejects the account");
        } else {
            tracing::info!(gift, provider, code, "rejected; trying the next channel");
        }
        ChannelResult::Rejected(Rejection { account: is_account_error, ..rejection(self.granted.channel(), code) })
    }

    fn finish_as_sent(&self, provider_id: String) -> ChannelResult {
        self.call_guard.record_success();
        ChannelResult::Finished(sent_report(self.work, self.granted.channel(), provider_id))
    }

    fn next_round_report(&self, after: Option<Duration>, error: &TemporaryError) -> Outcome {
        let SendWork { gift, round, .. } = self.work.clone();
        // A round that fails because of an `outage` does not count as a retry. A provider that gives a delay, as for
        // greylisting, is treated alike: it is expected to accept the message after that delay.
        let outage = error.is_throttled || after.is_some() || self.provider.temporary_failure_means_outage();
        if round >= OUTAGE_ALARM_ROUND && !error.is_throttled && self.provider.temporary_failure_means_outage() {
            self.alarm.raise(self.delivery, self.provider.account_name(), "unavailable");
        }
        let after_ms = after.map_or(0, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        tracing::info!(
            gift,
            round,
            provider = self.provider.name(),
            outage,
            %error,
            "not sent; will retry in the next round"
        );
        SendLater { gift, round, error: truncate_error(error.to_string()), outage, after_ms, turn: self.granted.turn }
            .to_outcome()
    }
}

pub(super) fn sent_report(work: &SendWork, channel: Channel, provider_id: String) -> Outcome {
    let SendWork { gift, round, .. } = work.clone();
    Sent { gift, round, channel: channel.into(), provider_id }.to_outcome()
}

/// Reports that the gift may have been sent, and that this executor cannot find out.
pub(super) fn unknown_report(work: &SendWork, turn: u32, error: String) -> Outcome {
    let SendWork { gift, round, .. } = work.clone();
    tracing::warn!(gift, round, error, "the gift may have been sent, and no provider can confirm it");
    SendUnknown { gift, round, error: truncate_error(error), turn }.to_outcome()
}

/// Builds the rejection of a channel for an error that the seller's provider account did not cause.
pub(super) fn rejection(channel: Channel, error: &str) -> Rejection {
    Rejection { channel: channel.into(), error: error.chars().take(128).collect(), account: false }
}
