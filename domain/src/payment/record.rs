//! What is known about a payment, and what executors are told.

use crate::ledger::Account;
use crate::{subject, triggers};

/// The provider that takes money from a user's wallet. Its payment key is the user.
pub const WALLET: &str = "wallet";

/// What became of taking the money.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum PaymentState {
    /// Nothing was asked of the provider yet.
    Ready = 0,
    /// The provider is being asked.
    InProgress = 1,
    /// Captured.
    Done = 2,
    /// Not captured, or captured by mistake and on its way back.
    Fail = 3,
    /// The provider was asked and its answer is not known; it is asked again.
    Unknown = 4,
}

impl PaymentState {
    /// As it is written.
    pub fn name(self) -> &'static str {
        match self {
            PaymentState::Ready => "READY",
            PaymentState::InProgress => "IN_PROGRESS",
            PaymentState::Done => "DONE",
            PaymentState::Fail => "FAIL",
            PaymentState::Unknown => "UNKNOWN",
        }
    }
}

/// What became of giving it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum RefundState {
    /// Not asked for.
    None = 0,
    /// The provider is being asked.
    Requested = 1,
    /// It is back.
    Done = 2,
    /// The provider refuses, or nobody could ask it: a human has to see to it.
    Failed = 3,
}

impl RefundState {
    /// As it is written.
    pub fn name(self) -> &'static str {
        match self {
            RefundState::None => "NONE",
            RefundState::Requested => "REQUESTED",
            RefundState::Done => "DONE",
            RefundState::Failed => "FAILED",
        }
    }
}

/// A payment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Payment {
    /// That of the gift, or of the order ([`subject`](crate::subject)).
    #[prost(string, tag = "1")]
    pub id: String,
    /// Whose.
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's name for it.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// The merchant's name for it.
    #[prost(string, tag = "4")]
    pub order_id: String,
    /// What was to be captured.
    #[prost(uint64, tag = "5")]
    pub amount_won: u64,
    /// What became of that.
    #[prost(enumeration = "PaymentState", tag = "6")]
    pub state: i32,
    /// What was captured.
    #[prost(uint64, tag = "7")]
    pub captured_won: u64,
    /// When, in replicated time.
    #[prost(uint64, tag = "8")]
    pub captured_at: u64,
    /// How it was paid, in the provider's words.
    #[prost(string, tag = "9")]
    pub method: String,
    /// Whether it goes back.
    #[prost(enumeration = "RefundState", tag = "10")]
    pub refund: i32,
    /// When it was back, in replicated time.
    #[prost(uint64, tag = "11")]
    pub refunded_at: u64,
    /// The newest error, for a human.
    #[prost(string, tag = "12")]
    pub error: String,
    /// How often the provider was asked what became of it. At least 1 if it has ever been UNKNOWN.
    #[prost(uint32, tag = "13")]
    pub queries: u32,
    /// Number of the command that made it.
    #[prost(uint64, tag = "14")]
    pub made: u64,
    /// The trigger that asks the provider, while it is not known what became of it.
    #[prost(string, tag = "15")]
    pub trigger: String,
    /// Why it goes back, for the payer.
    #[prost(string, tag = "16")]
    pub refund_reason: String,
    /// An operator said that it was not captured, and the provider is still asked: money that it took after all goes back.
    #[prost(bool, tag = "17")]
    pub doubted: bool,
    /// Number of the newest partial refund, from 1; 0: there was none.
    #[prost(uint32, tag = "18")]
    pub part: u32,
    /// Its amount.
    #[prost(uint64, tag = "19")]
    pub part_won: u64,
    /// What partial refunds have given back.
    #[prost(uint64, tag = "20")]
    pub parts_won: u64,
    /// What became due while a partial refund was under way.
    #[prost(uint64, tag = "21")]
    pub next_part_won: u64,
}

impl Payment {
    /// Whether it is paid from a wallet. Only orders can be.
    pub fn is_from_wallet(&self) -> bool {
        self.provider == WALLET && subject::order_of(&self.id).is_some()
    }

    /// Whether money is owed to the payer and not back yet.
    pub fn is_refunding(&self) -> bool {
        matches!(self.refund(), RefundState::Requested | RefundState::Failed)
    }

    /// What is back at the payer.
    pub fn refunded_won(&self) -> u64 {
        if self.part == 0 && self.refund() == RefundState::Done { self.captured_won } else { self.parts_won }
    }

    /// The amount of the newest refund.
    pub(super) fn refund_won(&self) -> u64 {
        if self.part == 0 { self.captured_won } else { self.part_won }
    }

    /// The topic of its work: nodes do that of wallets, executors all other.
    pub(super) fn topic(&self, of_executors: &'static str) -> &'static str {
        if self.is_from_wallet() { triggers::REMOTE } else { of_executors }
    }

    /// The payer's side in the ledger.
    pub(super) fn account(&self, at_provider: Account) -> Account {
        if self.is_from_wallet() { Account::Wallet } else { at_provider }
    }

    /// Returns whether it waits for the result of its confirmation. That includes one that is UNKNOWN only because
    /// the result is overdue.
    pub(crate) fn is_confirming(&self) -> bool {
        let is_pay = || triggers::parse(&self.trigger).is_some_and(|named| named.purpose == triggers::Purpose::Pay);
        self.state() == PaymentState::InProgress || self.state() == PaymentState::Unknown && is_pay()
    }

    /// Whether it is not known yet if it was captured.
    pub fn is_open(&self) -> bool {
        matches!(self.state(), PaymentState::InProgress | PaymentState::Unknown)
    }
}

/// What the payer's side was given by the provider, and wants captured.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Ask {
    /// Name of the provider.
    #[prost(string, tag = "1")]
    pub provider: String,
    /// The provider's name for the payment.
    #[prost(string, tag = "2")]
    pub payment_key: String,
    /// The merchant's name for it: the id of the payment.
    #[prost(string, tag = "3")]
    pub order_id: String,
    /// Must be the price.
    #[prost(uint64, tag = "4")]
    pub amount_won: u64,
}

/// Payload of triggers that confirm a payment or ask about it. The same bytes as `bosingak.payment.v1.PayWork`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PayWork {
    /// Which payment.
    #[prost(string, tag = "1")]
    pub payment: String,
    /// Whose.
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's name for it.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// The merchant's name for it.
    #[prost(string, tag = "4")]
    pub order_id: String,
    /// What is to be captured.
    #[prost(uint64, tag = "5")]
    pub amount_won: u64,
    /// The same for every attempt.
    #[prost(string, tag = "6")]
    pub idempotency_key: String,
}

/// Payload of triggers that give a payment back. The same bytes as `bosingak.payment.v1.RefundWork`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RefundWork {
    /// Which payment.
    #[prost(string, tag = "1")]
    pub payment: String,
    /// Whose.
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's name for it.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// What goes back.
    #[prost(uint64, tag = "4")]
    pub amount_won: u64,
    /// Why, for the payer.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// The same for every attempt.
    #[prost(string, tag = "6")]
    pub idempotency_key: String,
    /// Number of a partial refund, from 1; 0: everything goes back.
    #[prost(uint32, tag = "7")]
    pub part: u32,
    /// Of a partial refund: what the provider holds before it.
    #[prost(uint64, tag = "8")]
    pub balance_won: u64,
}
