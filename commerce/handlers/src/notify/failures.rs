//! Combines the failures of a notification's channels into the outcome of its delivery.

use std::time::Duration;

use executor_runtime::{Delivery, Outcome};
use proto::gift::v1::Channel;
use providers::TemporaryError;
use providers::fcm;

use crate::report;

/// The channels that have not accepted a notification in this delivery.
#[derive(Default)]
pub(super) struct ChannelFailures {
    errors: Vec<(Channel, String)>,
    /// The channels that have rejected the message permanently.
    permanently_rejected: Vec<Channel>,
    /// The longest delay that a channel needs, because a retry begins with the first channel again.
    retry_after: Option<Duration>,
    is_throttled: bool,
    /// No earlier delivery has sent a message on any channel.
    nothing_sent_earlier: bool,
    /// This delivery may have sent a message.
    may_have_sent: bool,
}

impl ChannelFailures {
    pub(super) fn new(nothing_sent_earlier: bool) -> Self {
        ChannelFailures { nothing_sent_earlier, ..ChannelFailures::default() }
    }

    /// Records that every channel's provider was searched for a message from an earlier delivery, and none has one.
    pub(super) fn record_nothing_sent_earlier(&mut self) {
        self.nothing_sent_earlier = true;
    }

    /// Records a permanent rejection.
    pub(super) fn record_rejection(&mut self, channel: Channel, error: &str) {
        self.errors.push((channel, error.to_owned()));
        self.permanently_rejected.push(channel);
    }

    /// Records a message that the provider accepted and could not deliver.
    pub(super) fn record_not_delivered(&mut self, channel: Channel) {
        self.record_rejection(channel, "NOT_DELIVERED");
        self.may_have_sent = true;
    }

    pub(super) fn has_rejected_permanently(&self, channel: Channel) -> bool {
        self.permanently_rejected.contains(&channel)
    }

    /// Records a temporary failure that certainly sent nothing.
    pub(super) fn record_temporary_failure(&mut self, channel: Channel, retry_after: Option<Duration>, error: &str) {
        self.errors.push((channel, error.to_owned()));
        self.retry_after =
            self.retry_after.max(retry_after).max((channel == Channel::Push).then_some(fcm::RETRY_WAIT_MIN));
    }

    /// Records that a rate limit ended this delivery.
    pub(super) fn record_throttle(&mut self, channel: Channel, retry_after: Option<Duration>, error: &str) {
        self.record_temporary_failure(channel, retry_after, error);
        self.is_throttled = true;
    }

    /// Records a failure after which the channel may have the message.
    pub(super) fn record_unknown_outcome(&mut self, channel: Channel, retry_after: Option<Duration>, error: &str) {
        self.record_temporary_failure(channel, retry_after, error);
        self.may_have_sent = true;
    }

    pub(super) fn into_outcome(mut self, delivery: &Delivery) -> Outcome {
        // This is the order in which the cluster lists the channels.
        self.errors.sort_by_key(|(channel, _)| (*channel != Channel::Push, *channel));
        let errors: Vec<_> =
            self.errors.iter().map(|(channel, error)| format!("{}: {error}", channel.as_str_name())).collect();
        let error_list = errors.join(", ");
        if self.permanently_rejected.len() == errors.len() {
            return Outcome::fail(format!("all channels rejected it: {error_list}"));
        }
        if self.nothing_sent_earlier && !self.may_have_sent {
            // The next delivery then need not search for an earlier message.
            delivery.mark_no_effect();
        }
        let error = if self.is_throttled {
            TemporaryError::throttled(error_list)
        } else {
            format!("no channel accepted it: {error_list}").into()
        };
        report::retry_or_throttle(delivery, self.retry_after, error)
    }
}
