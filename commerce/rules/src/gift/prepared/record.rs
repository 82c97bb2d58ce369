//! The stored rows of a prepared gift. They exist until it is *settled*, which merges them into the gift's own rows.

use business::stored;
use bytes::Bytes;
use scheduler::store::{Read, StoreError};

use crate::base::keys;
use crate::gift::record::{SENDING_STARTED_EVENT, sent_event_text};
use crate::gift::sending::channels::skipped_channel_rejection;
use crate::gift::{Event, Gift, GiftSecrets, SendAttempt, SendProgress, State};
use crate::notification::{Channel, Notification};

/// The data for sending a gift, and the progress of sending. It holds personal data, so an erasure settles it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PreparedGift {
    /// The gift's version, including the changes that only this row has.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    #[prost(uint64, tag = "2")]
    pub send_at: u64,
    #[prost(uint64, tag = "3")]
    pub price_won: u64,
    /// The channel of the first turn. Once the gift is sent, the channel that accepted it.
    #[prost(enumeration = "Channel", tag = "4")]
    pub channel: i32,
    /// The encrypted link and code.
    #[prost(message, optional, tag = "5")]
    pub secrets: Option<GiftSecrets>,
    /// The start of the first turn.
    #[prost(message, optional, tag = "6")]
    pub first_turn_start: Option<LogEntryRef>,
    /// The expiry and the reminders are set with the turn.
    #[prost(uint64, tag = "7")]
    pub expires_at: u64,
    #[prost(uint64, repeated, tag = "8")]
    pub remind_at: Vec<u64>,
    /// The log entry that recorded that a provider accepted the message.
    #[prost(message, optional, tag = "9")]
    pub sent_entry: Option<LogEntryRef>,
    /// The provider's id of the accepted message.
    #[prost(string, tag = "10")]
    pub provider_id: String,
    /// The channels that the first turn skipped, because the executor had no provider for them. Empty below feature
    /// level 4.
    #[prost(enumeration = "Channel", repeated, tag = "11")]
    pub skipped_channels: Vec<i32>,
    /// The random number in the request for the first turn, by which a retry of that request is recognized. 0 below
    /// feature level 4.
    #[prost(fixed64, tag = "12")]
    pub first_turn_nonce: u64,
    /// The encoded gift without its history, until it is sent. With it, a burst need not read the gifts' own rows,
    /// which are scattered among those of other days. Empty below feature level 6, and if a party is erased.
    #[prost(bytes = "bytes", tag = "13")]
    pub gift_copy: Bytes,
    /// True once the sender's notification and the seller's event are scheduled. False below feature level 6.
    #[prost(bool, tag = "14")]
    pub is_announced: bool,
}

/// The time and index of the log entry that made a change.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct LogEntryRef {
    #[prost(uint64, tag = "1")]
    pub at: u64,
    #[prost(uint64, tag = "2")]
    pub log_index: u64,
}

impl PreparedGift {
    /// Returns the row of a gift, if it is prepared and not settled.
    pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<PreparedGift>, StoreError> {
        stored::read(rows, "prepared gift", &keys::prepared_gift(namespace, id))
    }

    /// Returns whether a gift is prepared and not settled.
    pub fn exists(rows: &dyn Read, namespace: &str, id: &str) -> Result<bool, StoreError> {
        Ok(rows.get(&keys::prepared_gift(namespace, id))?.is_some())
    }

    /// Returns the sender's notification that the gift was sent, if it has one yet.
    pub(in crate::gift) fn sender_notification(&self, rows: &dyn Read) -> Result<Option<Notification>, StoreError> {
        let unsettled = if self.is_announced { UnsettledGift::get(rows, self.version)? } else { None };
        Ok(unsettled.and_then(|unsettled| unsettled.notification))
    }

    /// Removes the copy of the gift from this row, and returns it.
    pub(in crate::gift) fn take_gift_copy(&mut self) -> Result<Option<Gift>, StoreError> {
        let copy = std::mem::take(&mut self.gift_copy);
        (!copy.is_empty()).then(|| stored::decode("prepared gift", &copy)).transpose()
    }

    /// Updates the stored gift to what it would be if it had been sent without preparation, except for its triggers.
    pub(in crate::gift) fn merge_into(self, gift: &mut Gift) {
        let Some(begun) = self.first_turn_start else { return };
        let rejected = self.skipped_channels().map(|channel| skipped_channel_rejection(channel, begun.at)).collect();
        let mut record_transition = |LogEntryRef { at, log_index }: LogEntryRef, state: State, description: String| {
            gift.state = state.into();
            gift.push_event(Event { at, state: state.into(), description, log_index });
            SendAttempt { channel: self.channel, at, ..SendAttempt::default() }
        };
        let begun = record_transition(begun, State::Sending, SENDING_STARTED_EVENT.to_owned());
        let sent = self.sent_entry.map(|sent| record_transition(sent, State::Sent, sent_event_text(self.channel())));
        let sent = sent.map(|sent| SendAttempt { provider_id: self.provider_id, ..sent });
        let begun = sent.is_none().then_some(begun);
        gift.send_progress = Some(SendProgress {
            retry_round: 1,
            turn_count: 1,
            attempt_in_flight: begun,
            rejected_attempts: rejected,
            attempt_accepted_by_provider: sent,
            newest_turn_nonce: self.first_turn_nonce,
            ..SendProgress::default()
        });
        gift.version = self.version;
        gift.secrets = self.secrets;
        // The recipient is the first holder. Each new secret URL raises the number.
        gift.holder_number = 1;
        gift.expires_at = self.expires_at;
        gift.remind_at = self.remind_at;
    }
}

/// A sent gift that waits to be settled.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnsettledGift {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub gift_id: String,
    /// The time from which the leader settles it. 0 below feature level 6, where its notification waits for that.
    #[prost(uint64, tag = "3")]
    pub settle_at: u64,
    /// The sender's notification, if the gift is announced and a channel reaches the sender. The number of its trigger
    /// is the version in this row's key.
    #[prost(message, optional, tag = "4")]
    pub notification: Option<Notification>,
}

impl UnsettledGift {
    pub(in crate::gift) fn get(rows: &dyn Read, version: u64) -> Result<Option<UnsettledGift>, StoreError> {
        stored::read(rows, "unsettled gift", &keys::unsettled_gift(version))
    }
}
