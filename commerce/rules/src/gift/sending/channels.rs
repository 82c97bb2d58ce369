//! Chooses the channel of a gift's next turn, which is an executor's permission to send it once.
//!
//! Channels are tried in a fixed order. A channel is skipped if the executor has no provider for it.

use crate::notification::Channel;

use crate::gift::{Gift, SendAttempt};

/// The channel of a gift's next turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextChannel {
    /// `None` if no channel is left.
    pub channel: Option<Channel>,
    /// The channels before it, for which the executor has no provider.
    pub skipped_channels: Vec<Channel>,
}

impl Gift {
    /// Returns the first channel that has not rejected the gift and has a provider. A channel on which a turn has begun
    /// is never skipped, because another executor may have sent the message there.
    pub fn next_channel(&self, without_provider: &[Channel]) -> NextChannel {
        let mut channels = self.recipient().gift_delivery_channels();
        if channels.is_empty() {
            // The recipient has no address. `Unspecified` means that the sender gets the gift's URL, and forwards it.
            return NextChannel { channel: Some(Channel::Unspecified), skipped_channels: Vec::new() };
        }
        let sending = self.send_progress.as_ref();
        let rejected = sending.map_or(&[][..], |sending| &sending.rejected_attempts);
        channels.retain(|channel| !rejected.iter().any(|attempt| attempt.channel() == *channel));
        let channel_in_flight =
            sending.and_then(|sending| sending.attempt_in_flight.as_ref()).map(SendAttempt::channel);
        let index = channels
            .iter()
            .position(|channel| channel_in_flight == Some(*channel) || !without_provider.contains(channel));
        let channel = index.map(|index| channels[index]);
        channels.truncate(index.unwrap_or(channels.len()));
        NextChannel { channel, skipped_channels: channels }
    }
}

/// Returns the rejection that is stored for a skipped channel. It keeps an executor that has this channel from sending
/// there while a turn on a later channel is open.
pub(crate) fn skipped_channel_rejection(channel: Channel, at: u64) -> SendAttempt {
    SendAttempt { channel: channel.into(), at, error: "NOT_CONFIGURED".to_owned(), ..SendAttempt::default() }
}
