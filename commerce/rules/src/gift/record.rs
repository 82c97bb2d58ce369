//! The stored record of a gift.
//!
//! A turn that is granted while an earlier attempt on its channel has no result is *resumed*: it continues that
//! attempt. A *nonce* is the random number that identifies an executor's request for a turn, and is the same in its
//! retries. All times are in Unix milliseconds.

use crate::base::secret::HashedAndEncryptedSecret;
use std::sync::LazyLock;

use bytes::Bytes;
use scheduler::command::LocalTime;

use crate::notification::{Channel, Party};
use crate::product::Product;

use super::State;

/// The most events that a gift keeps. When it is full, the second oldest is dropped.
const EVENTS_MAX: usize = 48;

/// Defaults for the accessors. Every reserved gift has its own parties and product.
static EMPTY_PARTY: LazyLock<Party> = LazyLock::new(Party::default);
static EMPTY_PRODUCT: LazyLock<Product> = LazyLock::new(Product::default);

/// The random secrets of a gift, generated before it is sent.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct GiftSecrets {
    /// The token of the link.
    #[prost(message, optional, tag = "1")]
    pub link: Option<HashedAndEncryptedSecret>,
    /// The code that a shop redeems.
    #[prost(message, optional, tag = "2")]
    pub code: Option<HashedAndEncryptedSecret>,
}

/// An attempt to send on a channel.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct SendAttempt {
    #[prost(enumeration = "Channel", tag = "1")]
    pub channel: i32,
    /// The start of the attempt, in replicated time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// The provider's id of the message, once it is known.
    #[prost(string, tag = "3")]
    pub provider_id: String,
    /// The error code, if the channel rejected the message.
    #[prost(string, tag = "4")]
    pub error: String,
    /// True if a problem with the provider account caused the rejection. The channel is then tried again in the next
    /// round.
    #[prost(bool, tag = "5")]
    pub is_account_error: bool,
}

/// The progress of sending a gift.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct SendProgress {
    /// The retry round, from 1. A new round begins after each pause.
    #[prost(uint32, tag = "1")]
    pub retry_round: u32,
    /// The attempt in flight. Its message may have been sent.
    #[prost(message, optional, tag = "2")]
    pub attempt_in_flight: Option<SendAttempt>,
    /// The channels that have rejected this recipient.
    #[prost(message, repeated, tag = "3")]
    pub rejected_attempts: Vec<SendAttempt>,
    /// The attempt that a provider accepted.
    #[prost(message, optional, tag = "4")]
    pub attempt_accepted_by_provider: Option<SendAttempt>,
    /// The number of failed rounds, not counting those during a provider outage.
    #[prost(uint32, tag = "5")]
    pub failed_rounds: u32,
    /// The start of the current provider outage; 0: there is none.
    #[prost(uint64, tag = "6")]
    pub outage_since: u64,
    /// The number of turns in all rounds. Counted from feature level 2 on.
    #[prost(uint32, tag = "7")]
    pub turn_count: u32,
    /// The nonce of the request that got the newest turn; 0: none. Stored from feature level 4 on.
    #[prost(fixed64, tag = "8")]
    pub newest_turn_nonce: u64,
    /// True if that request has a nonce, and its turn was resumed.
    #[prost(bool, tag = "9")]
    pub was_newest_turn_resumed: bool,
    /// If the newest turn was resumed, the nonce of the turn that began the attempt; 0: unknown. Stored from feature
    /// level 5 on.
    #[prost(fixed64, tag = "10")]
    pub resumed_attempt_nonce: u64,
}

impl SendProgress {
    /// Returns the nonce of the turn that began the attempt in flight, or 0 if it is unknown.
    pub(super) fn nonce_that_began_attempt(&self) -> u64 {
        if self.was_newest_turn_resumed || self.newest_turn_nonce == 0 {
            self.resumed_attempt_nonce
        } else {
            self.newest_turn_nonce
        }
    }

    /// Returns the channel of the attempt in flight, or `Unspecified` if there is none.
    pub(super) fn channel_of_attempt_in_flight(&self) -> Channel {
        self.attempt_in_flight.as_ref().map_or(Channel::Unspecified, SendAttempt::channel)
    }
}

/// An entry in a gift's history.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Event {
    /// Replicated time.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The state after the event.
    #[prost(enumeration = "State", tag = "2")]
    pub state: i32,
    /// A short description without personal data.
    #[prost(string, tag = "3")]
    pub description: String,
    /// The log entry that caused the event.
    #[prost(uint64, tag = "4")]
    pub log_index: u64,
}

/// The marks that a restore from a backup leaves on a gift. They hold no personal data. The *lost cluster* is the one
/// that was backed up, and ran on after the backup.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RestoreMarks {
    /// The hash of the first link as feature level 3 derived it; empty: none. The lost cluster may have sent that link,
    /// so it works beside the one in [`Gift::secrets`].
    #[prost(bytes = "bytes", tag = "1")]
    pub pre_restore_link_hash: Bytes,
    /// The same for the code.
    #[prost(bytes = "bytes", tag = "2")]
    pub pre_restore_code_hash: Bytes,
    /// True while the stored link and code do not work, because the restore lacked the gift key.
    #[prost(bool, tag = "3")]
    pub is_link_lost: bool,
    /// The time of the decision to send the gift with a new link, although the lost cluster may have sent it; 0: none.
    #[prost(uint64, tag = "4")]
    pub new_link_decided_at: u64,
    /// The value of [`Gift::holder_number`] after a lost link was replaced; 0: none was.
    #[prost(uint32, tag = "5")]
    pub holder_number_after_renewal: u32,
}

/// The data that is needed to undo a gift's redemption, which is called a *return*.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Redemption {
    /// The request id of the redemption that is in effect, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    /// The id of the shop's API key that made the newest redemption, or empty.
    #[prost(string, tag = "2")]
    pub shop_key_id: String,
    /// The time of the newest return; 0: there was none.
    #[prost(uint64, tag = "3")]
    pub returned_at: u64,
}

/// A gift.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Gift {
    /// 1..64 characters of `[A-Za-z0-9_-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The sender, who always has an id.
    #[prost(message, optional, tag = "2")]
    pub sender: Option<Party>,
    #[prost(message, optional, tag = "3")]
    pub recipient: Option<Party>,
    /// At most 500 characters.
    #[prost(string, tag = "4")]
    pub message: String,
    /// A copy of the product at the time of the reservation.
    #[prost(message, optional, tag = "5")]
    pub product: Option<Product>,
    /// The time to send the gift.
    #[prost(uint64, tag = "6")]
    pub send_at: u64,
    /// `send_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "7")]
    pub send_at_local: Option<LocalTime>,
    #[prost(enumeration = "State", tag = "8")]
    pub state: i32,
    /// The link and the code, once they are generated.
    #[prost(message, optional, tag = "9")]
    pub secrets: Option<GiftSecrets>,
    #[prost(message, optional, tag = "10")]
    pub send_progress: Option<SendProgress>,
    /// The gift can be used before this time; 0: not sent yet.
    #[prost(uint64, tag = "11")]
    pub expires_at: u64,
    /// The times of the reminders.
    #[prost(uint64, repeated, tag = "12")]
    pub remind_at: Vec<u64>,
    /// Whether the gift has been transferred.
    #[prost(bool, tag = "13")]
    pub transferred: bool,
    /// The history, oldest first.
    #[prost(message, repeated, tag = "14")]
    pub events: Vec<Event>,
    /// The newest requests that changed the gift. Each holds the command kind (1 byte), the request id (16 bytes), and
    /// the index and time of the log entry that applied it (8 bytes each, big-endian).
    #[prost(bytes = "bytes", repeated, tag = "15")]
    pub recent_requests: Vec<Bytes>,
    /// The generation of the last command that changed the gift.
    #[prost(uint64, tag = "16")]
    pub version: u64,
    /// The generation of the command that created the gift.
    #[prost(uint64, tag = "17")]
    pub created_generation: u64,
    /// The time of the reservation.
    #[prost(uint64, tag = "18")]
    pub created_at: u64,
    /// The hash of the original reservation request; 0 after an erasure.
    #[prost(fixed64, tag = "19")]
    pub reservation_fingerprint: u64,
    /// The id of the trigger that sends the gift.
    #[prost(string, tag = "20")]
    pub send_trigger_id: String,
    /// The id of the trigger for the next reminder or the expiry.
    #[prost(string, tag = "21")]
    pub reminder_or_expiry_trigger_id: String,
    /// The reason why the gift failed or needs manual review.
    #[prost(string, tag = "22")]
    pub trouble: String,
    /// The number of the current holder: 1 from the first turn on, and one more with every new link. The tokens that
    /// protect the forms of the gift's page are derived from it.
    #[prost(uint32, tag = "23")]
    pub holder_number: u32,
    /// The shop that redeemed the gift.
    #[prost(string, tag = "24")]
    pub shop: String,
    /// Whether the gift needs manual review.
    #[prost(bool, tag = "25")]
    pub needs_review: bool,
    /// The index of the next reminder.
    #[prost(uint32, tag = "26")]
    pub next_reminder_index: u32,
    /// True if the sender cancelled while the payment was open. If the payment succeeds, it is refunded.
    #[prost(bool, tag = "27")]
    pub is_cancel_requested: bool,
    /// True if the gift failed and nothing was captured, so there is nothing to refund.
    #[prost(bool, tag = "28")]
    pub has_failed_without_capture: bool,
    /// True if the link was not delivered. This is a reason for manual review, independent of any other.
    #[prost(bool, tag = "29")]
    pub is_link_undelivered: bool,
    /// Whether the sender was erased. Every write overwrites the personal data that is no longer needed.
    #[prost(bool, tag = "41")]
    pub sender_erased: bool,
    /// The time of a restore that found the gift due and not sent; 0: none. The lost cluster may have sent it before
    /// then.
    #[prost(uint64, tag = "40")]
    pub restored_while_due_at: u64,
    /// Whether its recipient was erased. The recipient is overwritten once the gift can no longer be used.
    #[prost(bool, tag = "42")]
    pub recipient_erased: bool,
    /// Whether an erased recipient was replaced by another person. The message was written to the former one, so it is
    /// overwritten once the gift can no longer be used. Stored from feature level 4 on.
    #[prost(bool, tag = "44")]
    pub former_recipient_erased: bool,
    /// The times at which the link was resent, oldest first. A resend drops those that no longer count for its limit.
    #[prost(uint64, repeated, tag = "43")]
    pub recent_resend_times: Vec<u64>,
    /// True if the current holder has accepted the gift, or a provider has confirmed the delivery of the current link.
    /// Stored from feature level 4 on.
    #[prost(bool, tag = "50")]
    pub has_link_arrived: bool,
    /// Present if a restore has marked the gift. Stored from feature level 4 on.
    #[prost(message, optional, boxed, tag = "60")]
    pub restore_marks: Option<Box<RestoreMarks>>,
    /// Present if the gift was redeemed or returned at feature level 5 or later.
    #[prost(message, optional, boxed, tag = "70")]
    pub redemption: Option<Box<Redemption>>,
    /// The name of the holder who transferred the gift, while the gift can be used. Empty if that holder was erased.
    /// Stored from feature level 8 on.
    #[prost(string, tag = "80")]
    pub transferred_by: String,
}

impl Gift {
    /// Returns the sender.
    pub fn sender(&self) -> &Party {
        self.sender.as_ref().unwrap_or(&EMPTY_PARTY)
    }

    /// Returns the recipient.
    pub fn recipient(&self) -> &Party {
        self.recipient.as_ref().unwrap_or(&EMPTY_PARTY)
    }

    /// Returns the name of the person from whom the current holder has the gift. It may be empty.
    pub fn giver_name(&self) -> &str {
        if self.transferred { &self.transferred_by } else { &self.sender().name }
    }

    /// Returns the message that the current holder may read. The sender wrote it only for the first recipient.
    pub fn message_for_holder(&self) -> &str {
        if self.transferred { "" } else { &self.message }
    }

    /// Returns the product as it was at the reservation.
    pub fn product(&self) -> &Product {
        self.product.as_ref().unwrap_or(&EMPTY_PRODUCT)
    }

    /// Returns whether the link with this hash belongs to the current holder.
    pub fn is_current_link(&self, hash: &[u8]) -> bool {
        let link = self.secrets.as_ref().and_then(|secrets| secrets.link.as_ref());
        link.is_some_and(|link| link.hash == hash || self.holder_number == 1 && self.is_pre_restore_link(hash))
    }

    pub(super) fn is_pre_restore_link(&self, hash: &[u8]) -> bool {
        self.restore_marks.as_ref().is_some_and(|restored| restored.pre_restore_link_hash == hash)
    }

    /// Returns whether the stored link and code do not work, because a restore lacked the gift key.
    pub fn is_link_lost_in_restore(&self) -> bool {
        self.restore_marks.as_ref().is_some_and(|restored| restored.is_link_lost)
    }

    /// Returns whether `now` is before the expiry. The state is not checked.
    pub fn is_unexpired_at(&self, now: scheduler::time::Timestamp) -> bool {
        now.as_millis() < self.expires_at
    }

    /// Returns whether the gift is final, unless a shop undoes its redemption. A FAILED gift that was paid must be
    /// refunded first.
    pub fn has_ended(&self) -> bool {
        matches!(self.state(), State::Used | State::Refunded)
            || self.state() == State::Failed && self.has_failed_without_capture
    }

    /// Returns whether an erasure has marked the gift.
    pub(super) fn has_erased_party(&self) -> bool {
        self.sender_erased || self.recipient_erased || self.former_recipient_erased
    }

    /// Appends an event to the history.
    pub(super) fn push_event(&mut self, event: Event) {
        if self.events.len() >= EVENTS_MAX {
            self.events.remove(1);
        }
        self.events.push(event);
    }

    /// Returns the gift's own message, as opposed to later notifications, if it was sent and has the current link.
    pub(super) fn accepted_attempt_with_current_link(&self) -> Option<&SendAttempt> {
        self.send_progress
            .as_ref()
            .and_then(|sending| sending.attempt_accepted_by_provider.as_ref())
            // Every later holder has a link other than the one in this message.
            .filter(|_| self.holder_number == 1)
    }

    pub(crate) fn price_won(&self) -> u64 {
        self.product.as_ref().map_or(0, |product| product.price_won)
    }
}

/// The event of the first turn. Its text means that the link and the code (the "gifticon") were generated.
pub(crate) const SENDING_STARTED_EVENT: &str = "a gifticon was drawn, it is being sent";

/// Returns the event of a message that a provider has accepted.
pub(crate) fn sent_event_text(channel: Channel) -> String {
    format!("sent by {}", channel.name())
}
