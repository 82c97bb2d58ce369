//! What is known about a gift.

use crate::secret::Secret;
use std::sync::LazyLock;

use bytes::Bytes;
use scheduler::command::LocalTime;

use crate::notification::{Channel, Party};
use crate::product::Product;

use super::State;

/// Events that are kept of one gift; the oldest but the first is dropped for one more.
pub(crate) const EVENTS_MAX: usize = 48;

/// Who and what a gift without them has; every gift that is reserved has its own.
static EMPTY_PARTY: LazyLock<Party> = LazyLock::new(Party::default);
static EMPTY_PRODUCT: LazyLock<Product> = LazyLock::new(Product::default);

/// What was drawn for a gift that is about to be sent.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Draw {
    /// Token of the link.
    #[prost(message, optional, tag = "1")]
    pub link: Option<Secret>,
    /// The gifticon's code.
    #[prost(message, optional, tag = "2")]
    pub code: Option<Secret>,
}

/// An attempt to send on a channel.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Attempt {
    /// On which.
    #[prost(enumeration = "Channel", tag = "1")]
    pub channel: i32,
    /// When it began, in replicated time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// The provider's name for the message, once it is known.
    #[prost(string, tag = "3")]
    pub provider_id: String,
    /// The code a channel was refused with.
    #[prost(string, tag = "4")]
    pub error: String,
    /// It was refused for what concerns the operators' account with the provider, and so for this round only.
    #[prost(bool, tag = "5")]
    pub account: bool,
}

/// How sending goes.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Sending {
    /// Counted from 1; grows when everything is tried again after a pause.
    #[prost(uint32, tag = "1")]
    pub round: u32,
    /// The channel that is being tried: a message may be on its way there.
    #[prost(message, optional, tag = "2")]
    pub begun: Option<Attempt>,
    /// Channels that do not take it for this recipient.
    #[prost(message, repeated, tag = "3")]
    pub rejected: Vec<Attempt>,
    /// The one that took it.
    #[prost(message, optional, tag = "4")]
    pub sent: Option<Attempt>,
    /// Rounds that count: those of an outage of the provider's do not.
    #[prost(uint32, tag = "5")]
    pub failures: u32,
    /// When the outage began that it waits out; 0: there is none.
    #[prost(uint64, tag = "6")]
    pub waiting_since: u64,
    /// Turns given out so far, in all rounds, since they are numbered.
    #[prost(uint32, tag = "7")]
    pub turns: u32,
}

/// Something that happened to a gift.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Event {
    /// Replicated time.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The state from then on.
    #[prost(enumeration = "State", tag = "2")]
    pub state: i32,
    /// What happened, in a few words without personal data.
    #[prost(string, tag = "3")]
    pub what: String,
    /// The entry.
    #[prost(uint64, tag = "4")]
    pub log_index: u64,
}

/// A gift.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Gift {
    /// 1..64 characters of `[A-Za-z0-9_-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Who gives; with an id.
    #[prost(message, optional, tag = "2")]
    pub sender: Option<Party>,
    /// Who gets it.
    #[prost(message, optional, tag = "3")]
    pub recipient: Option<Party>,
    /// At most 500 characters.
    #[prost(string, tag = "4")]
    pub message: String,
    /// As it was when the gift was reserved.
    #[prost(message, optional, tag = "5")]
    pub product: Option<Product>,
    /// When it is to be sent.
    #[prost(uint64, tag = "6")]
    pub send_at: u64,
    /// The local time that was asked for.
    #[prost(message, optional, tag = "7")]
    pub local: Option<LocalTime>,
    /// Where it is in its life.
    #[prost(enumeration = "State", tag = "8")]
    pub state: i32,
    /// The link and the code, once they are drawn.
    #[prost(message, optional, tag = "9")]
    pub draw: Option<Draw>,
    /// How sending goes.
    #[prost(message, optional, tag = "10")]
    pub sending: Option<Sending>,
    /// It can be used before this moment; 0: not sent yet.
    #[prost(uint64, tag = "11")]
    pub expires_at: u64,
    /// When the recipient is reminded.
    #[prost(uint64, repeated, tag = "12")]
    pub remind_at: Vec<u64>,
    /// Whether it has been passed on.
    #[prost(bool, tag = "13")]
    pub transferred: bool,
    /// What happened, in order.
    #[prost(message, repeated, tag = "14")]
    pub events: Vec<Event>,
    /// The newest requests that changed it: the number of the command's kind, the 16 bytes of the request, then the entry that
    /// decided and its time, 8 bytes each, big-endian.
    #[prost(bytes = "bytes", repeated, tag = "15")]
    pub requests: Vec<Bytes>,
    /// Number of the command that changed it last.
    #[prost(uint64, tag = "16")]
    pub version: u64,
    /// Number of the command that made it.
    #[prost(uint64, tag = "17")]
    pub made: u64,
    /// When it was reserved.
    #[prost(uint64, tag = "18")]
    pub created: u64,
    /// The hash of the request that reserved it, as it was sent; 0 after an erasure.
    #[prost(fixed64, tag = "19")]
    pub fingerprint: u64,
    /// The trigger that sends it.
    #[prost(string, tag = "20")]
    pub send_trigger: String,
    /// The trigger that reminds the recipient next, or lets it expire.
    #[prost(string, tag = "21")]
    pub clock_trigger: String,
    /// Why it failed or waits for a human.
    #[prost(string, tag = "22")]
    pub trouble: String,
    /// Grows with every link: nonces of pages are made from it.
    #[prost(uint32, tag = "23")]
    pub holder: u32,
    /// Where it was redeemed.
    #[prost(string, tag = "24")]
    pub shop: String,
    /// Whether it waits for a human.
    #[prost(bool, tag = "25")]
    pub attention: bool,
    /// Reminders that are over: the next one has this number.
    #[prost(uint32, tag = "26")]
    pub reminded: u32,
    /// The sender took it back while its payment was not decided: once it is paid, the money goes back.
    #[prost(bool, tag = "27")]
    pub taken_back: bool,
    /// It failed, and nothing was captured: there is nothing to give back.
    #[prost(bool, tag = "28")]
    pub unpaid: bool,
    /// Its link reached nobody: it waits for a human for that, whatever else it waits for.
    #[prost(bool, tag = "29")]
    pub untold: bool,
    /// Its sender was erased: what is left of personal data goes when the gift ends.
    #[prost(bool, tag = "41")]
    pub erased: bool,
    /// When a restore found it due and not sent: the lost cluster may have sent it before this time. 0: never.
    #[prost(uint64, tag = "40")]
    pub restored_at: u64,
    /// Whether its recipient was erased. The recipient's data is overwritten when the gift ends.
    #[prost(bool, tag = "42")]
    pub recipient_erased: bool,
}

impl Gift {
    /// Who gives.
    pub fn sender(&self) -> &Party {
        self.sender.as_ref().unwrap_or(&EMPTY_PARTY)
    }

    /// Who gets it.
    pub fn recipient(&self) -> &Party {
        self.recipient.as_ref().unwrap_or(&EMPTY_PARTY)
    }

    /// The product as it was.
    pub fn product(&self) -> &Product {
        self.product.as_ref().unwrap_or(&EMPTY_PRODUCT)
    }

    /// Whether it can be used, accepted and passed on at this moment, as far as time goes.
    pub fn is_valid_at(&self, now: scheduler::time::Timestamp) -> bool {
        now.as_millis() < self.expires_at
    }

    /// Whether nothing more becomes of it. A FAILED one that was paid for is not over until the money is back.
    pub fn has_ended(&self) -> bool {
        matches!(self.state(), State::Used | State::Refunded) || self.state() == State::Failed && self.unpaid
    }

    /// Overwrites what is known about the sender, and the message.
    pub(super) fn erase_sender(&mut self) {
        let name = if self.recipient().language == "en" { "A former user" } else { "탈퇴한 회원" };
        self.sender = Some(Party { name: name.to_owned(), ..self.sender().erased() });
        self.message.clear();
    }

    /// Overwrites the recipient, the message, and the errors of sending, in which a provider may quote the address.
    pub(super) fn erase_recipient(&mut self) {
        self.recipient = Some(Party { id: String::new(), ..self.recipient().erased() });
        self.message.clear();
        if let Some(sending) = &mut self.sending {
            sending.rejected.iter_mut().for_each(|attempt| attempt.error.clear());
            if !self.attention {
                self.trouble.clear();
            }
        }
    }

    pub(crate) fn price(&self) -> u64 {
        self.product.as_ref().map_or(0, |product| product.price_won)
    }
}
