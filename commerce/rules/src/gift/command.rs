//! The commands about gifts.
//!
//! Here, a *link* is the recipient's secret URL. Each trigger that is scheduled to send a gift is one *round*, and can
//! take several turns.

use bytes::Bytes;
use scheduler::command::LocalTime;

use crate::notification::Channel;
use crate::payment::PaymentAuthorization;
use crate::product::Product;
use crate::redemption::ShopApiKey;

use super::{Gift, GiftSecrets, HashedAndEncryptedSecret, Party, SendAttempt};

/// Reserves a gift; its payment begins at once.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reserve {
    /// The gift id: 1..64 characters of `[A-Za-z0-9_-]`. It also identifies a duplicate request.
    #[prost(string, tag = "1")]
    pub gift_id: String,
    #[prost(message, optional, tag = "2")]
    pub sender: Option<Party>,
    #[prost(message, optional, tag = "3")]
    pub recipient: Option<Party>,
    /// At most 500 characters.
    #[prost(string, tag = "4")]
    pub message: String,
    /// A copy of the product at the time of the request.
    #[prost(message, optional, tag = "5")]
    pub product: Option<Product>,
    /// The time to send the gift: 10 minutes to 366 days ahead.
    #[prost(uint64, tag = "6")]
    pub send_at: u64,
    /// `send_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "7")]
    pub send_at_local: Option<LocalTime>,
    /// A hash of the original request.
    #[prost(fixed64, tag = "8")]
    pub reservation_fingerprint: u64,
    /// The payment to confirm.
    #[prost(message, optional, tag = "9")]
    pub payment: Option<PaymentAuthorization>,
}

/// Changes a gift, until an hour before it is sent. Also changes the recipient of a gift whose link was not delivered.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Edit {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
    /// 0 matches any version.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
    /// The new recipient, if it changes.
    #[prost(message, optional, tag = "4")]
    pub recipient: Option<Party>,
    /// The new message, if it changes.
    #[prost(string, optional, tag = "5")]
    pub message: Option<String>,
    /// The new time; 0 keeps the old one.
    #[prost(uint64, tag = "6")]
    pub send_at: u64,
    /// The new time as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "7")]
    pub send_at_local: Option<LocalTime>,
    /// The sender that the gift must belong to; empty: any.
    #[prost(string, tag = "8")]
    pub expected_sender_id: String,
    /// The new link and code, for a new recipient of an undelivered gift.
    #[prost(message, optional, tag = "9")]
    pub secrets: Option<GiftSecrets>,
    /// A checksum of the changes as the caller sent them, which a duplicate request must match. The other fields cannot
    /// serve for that: the server completes them from the stored gift, from address lookups and from the clock.
    #[prost(uint32, tag = "10")]
    pub request_checksum: u32,
}

/// Cancels a gift. This is possible until its time to be sent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Cancel {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
    /// 0 matches any version.
    #[prost(uint64, tag = "3")]
    pub expected_version: u64,
    /// The sender that the gift must belong to; empty: any.
    #[prost(string, tag = "4")]
    pub expected_sender_id: String,
    /// True if the seller's staff cancels. Ignored below feature level 4.
    #[prost(bool, tag = "5")]
    pub by_seller: bool,
}

/// Records that an executor is about to send a gift on the next channel that has not rejected it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BeginSend {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The round in the trigger's payload.
    #[prost(uint32, tag = "2")]
    pub round: u32,
    /// The channels that have rejected the gift in this turn.
    #[prost(message, repeated, tag = "3")]
    pub rejected: Vec<SendAttempt>,
    /// The link and code to use, if the gift has none yet.
    #[prost(message, optional, tag = "4")]
    pub secrets: Option<GiftSecrets>,
    /// The expiry, if the gift is sent now.
    #[prost(uint64, tag = "5")]
    pub expires_at: u64,
    /// The times of the reminders, earliest first, if the gift is sent now.
    #[prost(uint64, repeated, tag = "6")]
    pub remind_at: Vec<u64>,
    /// The turn in which the last channel of `rejected` rejected the gift; 0: not given.
    #[prost(uint32, tag = "7")]
    pub turn: u32,
    /// The channels for which the executor has no provider. Ignored below feature level 4.
    #[prost(enumeration = "Channel", repeated, tag = "8")]
    pub without_provider: Vec<i32>,
    /// A random number that is the same in every retry of this request; 0: not given. Ignored below feature level 4.
    #[prost(fixed64, tag = "9")]
    pub nonce: u64,
}

/// The instructions for one attempt to send a gift.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendTurn {
    /// The channel to send on.
    #[prost(enumeration = "Channel", tag = "1")]
    pub channel: i32,
    /// True if an earlier attempt on this channel began and its result is unknown.
    #[prost(bool, tag = "2")]
    pub resumed: bool,
    /// When the attempt began, in replicated time.
    #[prost(uint64, tag = "3")]
    pub begun_at: u64,
    /// True if there is nothing to send: the gift was sent, or never will be.
    #[prost(bool, tag = "4")]
    pub over: bool,
    /// The recipient's view of the gift.
    #[prost(message, optional, tag = "5")]
    pub gift: Option<Gift>,
    /// The number of this turn, from 1. The executor's report must include it. 0 below feature level 2.
    #[prost(uint32, tag = "6")]
    pub number: u32,
    /// True if nothing can be sent in this round, because a provider account must be fixed first.
    #[prost(bool, tag = "7")]
    pub later: bool,
}

/// Reports that a provider accepted the gift's message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReportSent {
    /// The gift's id.
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The round in the trigger's payload.
    #[prost(uint32, tag = "2")]
    pub round: u32,
    #[prost(enumeration = "Channel", tag = "3")]
    pub channel: i32,
    /// The provider's id of the message.
    #[prost(string, tag = "4")]
    pub provider_id: String,
}

/// Reports that the gift was certainly not sent, and asks for a retry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendLater {
    /// The gift's id.
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The round in the trigger's payload.
    #[prost(uint32, tag = "2")]
    pub round: u32,
    /// The error, at most 256 characters.
    #[prost(string, tag = "3")]
    pub error: String,
    /// True if the provider is down. The round then does not count as a failure.
    #[prost(bool, tag = "4")]
    pub outage: bool,
    /// The minimum delay before the retry.
    #[prost(uint64, tag = "5")]
    pub after_ms: u64,
    /// The turn that this report is about; 0: not given.
    #[prost(uint32, tag = "6")]
    pub turn: u32,
}

/// Reports that the gift may or may not have been sent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendUnknown {
    /// The gift's id.
    #[prost(string, tag = "1")]
    pub gift: String,
    /// The round in the trigger's payload.
    #[prost(uint32, tag = "2")]
    pub round: u32,
    /// The error, at most 256 characters.
    #[prost(string, tag = "3")]
    pub error: String,
    /// The turn that this report is about; 0: not given.
    #[prost(uint32, tag = "4")]
    pub turn: u32,
}

/// Reports what a provider, an executor or an operator found out about a gift's message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ResolveSend {
    /// The gift's id.
    #[prost(string, tag = "1")]
    pub gift: String,
    #[prost(enumeration = "SendCheckResult", tag = "2")]
    pub check_result: i32,
    /// The provider's id of the message.
    #[prost(string, tag = "3")]
    pub provider_id: String,
    /// The source of the report: `provider`, or an operator's name.
    #[prost(string, tag = "4")]
    pub reported_by: String,
    /// For an executor's report on its own e-mail, the nonce of its turn; otherwise 0. Ignored below feature level 5.
    #[prost(fixed64, tag = "5")]
    pub nonce: u64,
    /// True if the message failed because of the provider or the seller's account there, not because of the recipient.
    /// Ignored below feature level 5.
    #[prost(bool, tag = "6")]
    pub is_account_error: bool,
}

/// The result of checking a message that may have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SendCheckResult {
    /// Still unknown. The gift needs manual review.
    Unknown = 0,
    /// The message was sent.
    Sent = 1,
    /// The message was not sent.
    NotSent = 2,
}

/// Accepts a gift for its recipient.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Accept {
    /// Hash of the link's token.
    #[prost(bytes = "bytes", tag = "1")]
    pub link_hash: Bytes,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
}

/// Transfers a gift from its recipient to another person. This is possible once.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Transfer {
    /// Hash of the link's token.
    #[prost(bytes = "bytes", tag = "1")]
    pub link_hash: Bytes,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
    /// The new recipient.
    #[prost(message, optional, tag = "3")]
    pub to: Option<Party>,
    /// A new link, and a new code because the old one may have been seen.
    #[prost(message, optional, tag = "4")]
    pub secrets: Option<GiftSecrets>,
}

/// Redeems a gift's code at a shop.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Redeem {
    /// Hash of the code.
    #[prost(bytes = "bytes", tag = "1")]
    pub code_hash: Bytes,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "2")]
    pub request_id: Bytes,
    /// The shop, at most 64 characters.
    #[prost(string, tag = "3")]
    pub shop: String,
    /// The shop's authenticated terminal, or empty.
    #[prost(string, tag = "4")]
    pub terminal: String,
    /// Present if the caller's API key is that of a shop. Used from feature level 5 on.
    #[prost(message, optional, tag = "5")]
    pub shop_key: Option<ShopApiKey>,
}

/// Reminds the recipient that the gift will expire.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Remind {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The index of the reminder in `remind_at`.
    #[prost(uint32, tag = "2")]
    pub reminder_index: u32,
}

/// Expires a gift.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Expire {
    #[prost(string, tag = "1")]
    pub gift_id: String,
}

/// The payload of triggers that send a gift, or check whether its message was sent or delivered. It has the same
/// encoding as `bosingak.gift.v1.SendWork`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SendWork {
    /// The gift's id.
    #[prost(string, tag = "1")]
    pub gift: String,
    /// Counted from 1.
    #[prost(uint32, tag = "2")]
    pub round: u32,
    /// For a delivery check, the channel of the message.
    #[prost(enumeration = "Channel", tag = "3")]
    pub channel: i32,
    /// For a delivery check, the provider's id of the message. Empty if no provider is known to have accepted one.
    #[prost(string, tag = "4")]
    pub provider_id: String,
}

impl GiftSecrets {
    /// Returns the link and the code if both are present and have valid lengths.
    pub(crate) fn link_and_code_if_valid(&self) -> Option<(&HashedAndEncryptedSecret, &HashedAndEncryptedSecret)> {
        let is_valid = |secret: &&HashedAndEncryptedSecret| {
            (8..=64).contains(&secret.hash.len()) && (1..=512).contains(&secret.ciphertext.len())
        };
        Some((self.link.as_ref().filter(is_valid)?, self.code.as_ref().filter(is_valid)?))
    }
}

impl Remind {
    /// The field number in [`Command`](crate::Command).
    pub(crate) const COMMAND_FIELD_NUMBER: u32 = 16;
}

impl Expire {
    /// The field number in [`Command`](crate::Command).
    pub(crate) const COMMAND_FIELD_NUMBER: u32 = 17;
}
