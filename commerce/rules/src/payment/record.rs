//! The stored record of a payment, and the payloads of its triggers. A *confirmation* is the call to the provider that
//! captures the money, and a *query* asks the provider for the payment's status.

use scheduler::time::Timestamp;

use crate::base::{subject, triggers};
use crate::ledger::Account;

/// The provider that takes money from a user's wallet. Its payment key is the user's id.
pub const WALLET_PROVIDER: &str = "wallet";

/// The start of the error with which Toss Payments rejects every partial refund of a payment.
const PARTIAL_REFUND_REJECTED: &str = "NOT_ALLOWED_PARTIAL_REFUND:";

/// The most partial refunds that a payment lists. When the list is full, the oldest is dropped.
const LISTED_REFUNDS_MAX: usize = 50;

/// The state of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum PaymentState {
    /// The provider has not been called yet.
    Ready = 0,
    /// The confirmation is in flight.
    InProgress = 1,
    /// Captured.
    Done = 2,
    /// Not captured, or captured by mistake and being refunded.
    Fail = 3,
    /// The result of the confirmation is unknown, and the provider is being queried.
    Unknown = 4,
}

impl PaymentState {
    /// Returns the public name.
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

/// The state of a payment's newest refund.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum RefundState {
    /// No refund was requested.
    None = 0,
    /// The refund is in flight.
    Requested = 1,
    /// The refund is complete.
    Done = 2,
    /// The provider rejected the refund or could not be reached. It needs manual review.
    Failed = 3,
}

impl RefundState {
    /// Returns the public name.
    pub fn name(self) -> &'static str {
        match self {
            RefundState::None => "NONE",
            RefundState::Requested => "REQUESTED",
            RefundState::Done => "DONE",
            RefundState::Failed => "FAILED",
        }
    }
}

/// The reason why a provider will reject a refund.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefundObstacle {
    /// The amount is a part of a payment that can only be refunded as a whole.
    WholeOnly,
    /// The provider's deadline for refunds has passed.
    DeadlinePassed,
}

/// A refund that the payer has received.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CompletedRefund {
    /// The time at which it completed, in replicated time.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    #[prost(uint64, tag = "2")]
    pub won: u64,
}

/// A payment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Payment {
    /// The id of the gift, or the ids of the sale and the order, [combined](crate::subject).
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's id of the payment.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// The merchant's id of the payment.
    #[prost(string, tag = "4")]
    pub order_id: String,
    /// The amount to capture.
    #[prost(uint64, tag = "5")]
    pub amount_won: u64,
    #[prost(enumeration = "PaymentState", tag = "6")]
    pub state: i32,
    /// The amount that was captured.
    #[prost(uint64, tag = "7")]
    pub captured_won: u64,
    /// The time of the capture, in replicated time.
    #[prost(uint64, tag = "8")]
    pub captured_at: u64,
    /// The payment method, as the provider names it.
    #[prost(string, tag = "9")]
    pub method: String,
    #[prost(enumeration = "RefundState", tag = "10")]
    pub refund: i32,
    /// The time at which the newest refund completed, in replicated time.
    #[prost(uint64, tag = "11")]
    pub refunded_at: u64,
    /// The newest error, for operators.
    #[prost(string, tag = "12")]
    pub error: String,
    /// The number of queries for the result. At least 1 if the payment has ever been UNKNOWN.
    #[prost(uint32, tag = "13")]
    pub status_query_count: u32,
    /// The generation of the command that created the payment.
    #[prost(uint64, tag = "14")]
    pub created_generation: u64,
    /// The trigger that confirms or queries the payment while its result is unknown.
    #[prost(string, tag = "15")]
    pub confirm_or_query_trigger_id: String,
    /// The reason for the refund, which the payer sees.
    #[prost(string, tag = "16")]
    pub refund_reason: String,
    /// True if the payment has failed, but the provider is still being queried. That happens after an operator declared
    /// it not captured, or a repeated confirmation was declined. A capture that turns up is refunded.
    #[prost(bool, tag = "17")]
    pub may_still_be_captured: bool,
    /// The number of the newest partial refund, from 1; 0: there was none, or a full refund has replaced it.
    #[prost(uint32, tag = "18")]
    pub partial_refund_number: u32,
    /// The amount of that partial refund.
    #[prost(uint64, tag = "19")]
    pub partial_refund_won: u64,
    /// The sum of the completed partial refunds.
    #[prost(uint64, tag = "20")]
    pub partially_refunded_won: u64,
    /// The amount of further refunds that were requested while a partial refund was in flight, and that wait for it.
    #[prost(uint64, tag = "21")]
    pub queued_refund_won: u64,
    /// Only the whole amount is known to be refundable. Recorded from feature level 4 on.
    #[prost(bool, tag = "22")]
    pub whole_refund_only: bool,
    /// The time from which the provider rejects refunds; 0: none is known. Recorded from feature level 4 on.
    #[prost(uint64, tag = "23")]
    pub refundable_until: u64,
    /// True if a further confirmation was scheduled after one with an unknown result. From feature level 4 on.
    #[prost(bool, tag = "24")]
    pub is_confirmation_repeated: bool,
    /// True if an operator has recorded a refund by other means. Recorded from feature level 4 on.
    #[prost(bool, tag = "25")]
    pub refunded_manually: bool,
    /// The newest completed partial refunds, oldest first. Recorded from feature level 8 on.
    #[prost(message, repeated, tag = "26")]
    pub partial_refunds: Vec<CompletedRefund>,
}

impl Payment {
    /// Returns whether the payment is made from a wallet. Only those of orders can be.
    pub fn is_from_wallet(&self) -> bool {
        self.provider == WALLET_PROVIDER && subject::parse_sale_and_order(&self.id).is_some()
    }

    /// Returns whether the payer is owed a refund that is not complete.
    pub fn owes_refund(&self) -> bool {
        matches!(self.refund(), RefundState::Requested | RefundState::Failed)
    }

    /// Returns the sum of the completed refunds.
    pub fn refunded_won(&self) -> u64 {
        if self.partial_refund_number == 0 && self.refund() == RefundState::Done {
            self.captured_won
        } else {
            self.partially_refunded_won
        }
    }

    /// Returns the completed refunds whose times and amounts are known, oldest first. [`Self::refunded_won`] may
    /// include earlier ones.
    pub fn completed_refunds(&self) -> Vec<CompletedRefund> {
        // A full refund is not in the list, and neither is a partial one from before feature level 8. The summary of a
        // deleted payment lacks the amount of its newest partial refund.
        if self.partial_refunds.is_empty() && self.refund() == RefundState::Done && self.newest_refund_won() > 0 {
            return vec![CompletedRefund { at: self.refunded_at, won: self.newest_refund_won() }];
        }
        self.partial_refunds.clone()
    }

    /// Adds the partial refund that has just completed to the list.
    pub(super) fn list_newest_partial_refund(&mut self) {
        if self.partial_refunds.len() >= LISTED_REFUNDS_MAX {
            self.partial_refunds.remove(0);
        }
        self.partial_refunds.push(CompletedRefund { at: self.refunded_at, won: self.partial_refund_won });
    }

    /// Returns the sum of the refunds that are owed and not complete.
    pub fn total_owed_refund_won(&self) -> u64 {
        if self.owes_refund() { self.newest_refund_won() + self.queued_refund_won } else { 0 }
    }

    /// Returns whether the provider is known to reject partial refunds. If the capture did not report that, the first
    /// rejection shows it.
    pub fn rejects_partial_refunds(&self) -> bool {
        self.whole_refund_only || self.error.starts_with(PARTIAL_REFUND_REJECTED)
    }

    /// Returns the reason why the provider would reject a further refund of `won`, if one is known.
    pub fn refund_obstacle(&self, won: u64, now: Timestamp) -> Option<RefundObstacle> {
        if won == 0 {
            None
        } else if (1..=now.as_millis()).contains(&self.refundable_until) {
            Some(RefundObstacle::DeadlinePassed)
        } else {
            let is_part = self.total_owed_refund_won() + won < self.captured_won;
            (is_part && self.rejects_partial_refunds()).then_some(RefundObstacle::WholeOnly)
        }
    }

    /// Returns whether a partial refund has failed, and one full refund can replace it and those that wait behind it.
    ///
    /// At a provider, a full refund returns only the remaining balance, so it is safe even if the failed one did move
    /// money. A wallet would pay out both refunds.
    pub fn can_merge_into_full_refund(&self) -> bool {
        let has_failed_part = self.refund() == RefundState::Failed && self.partial_refund_number != 0;
        has_failed_part && self.total_owed_refund_won() == self.captured_won && !self.is_from_wallet()
    }

    /// Returns the amount of the newest refund.
    pub(super) fn newest_refund_won(&self) -> u64 {
        if self.partial_refund_number == 0 { self.captured_won } else { self.partial_refund_won }
    }

    /// Returns the topic for the payment's triggers. Nodes handle wallet payments, and executors all others.
    pub(super) fn topic_unless_paid_by_wallet(&self, executor_topic: &'static str) -> &'static str {
        if self.is_from_wallet() { triggers::REMOTE_STEP_TOPIC } else { executor_topic }
    }

    /// Returns the payer's account in the ledger: the wallet account for a wallet payment, and otherwise
    /// `provider_account`.
    pub(super) fn account_unless_paid_by_wallet(&self, provider_account: Account) -> Account {
        if self.is_from_wallet() { Account::Wallet } else { provider_account }
    }

    /// Returns whether its current trigger has this purpose.
    pub(super) fn is_current_trigger_for(&self, purpose: triggers::Purpose) -> bool {
        triggers::parse_id(&self.confirm_or_query_trigger_id).is_some_and(|parsed_id| parsed_id.purpose == purpose)
    }

    /// Returns whether it waits for the result of its first confirmation. That includes one that is UNKNOWN only
    /// because the result is overdue.
    pub(crate) fn awaits_first_confirmation(&self) -> bool {
        let is_first =
            || !self.is_confirmation_repeated && self.is_current_trigger_for(triggers::Purpose::ConfirmPayment);
        self.state() == PaymentState::InProgress || self.state() == PaymentState::Unknown && is_first()
    }

    /// Returns whether it is still unknown if the money was captured.
    pub fn awaits_capture_result(&self) -> bool {
        matches!(self.state(), PaymentState::InProgress | PaymentState::Unknown)
    }
}

/// A payment that the payer has authorized with the provider, and that is to be captured.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PaymentAuthorization {
    /// The name of the provider.
    #[prost(string, tag = "1")]
    pub provider: String,
    /// The provider's id of the payment.
    #[prost(string, tag = "2")]
    pub payment_key: String,
    /// The merchant's id of the payment, which must equal [`Payment::id`].
    #[prost(string, tag = "3")]
    pub order_id: String,
    /// Must be the price.
    #[prost(uint64, tag = "4")]
    pub amount_won: u64,
}

/// The payload of triggers that confirm or query a payment. It has the same encoding as `bosingak.payment.v1.PayWork`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PayWork {
    /// The [`Payment::id`].
    #[prost(string, tag = "1")]
    pub payment: String,
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's id of the payment.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// The merchant's id of the payment.
    #[prost(string, tag = "4")]
    pub order_id: String,
    /// The amount to capture.
    #[prost(uint64, tag = "5")]
    pub amount_won: u64,
    /// The same for every attempt.
    #[prost(string, tag = "6")]
    pub idempotency_key: String,
}

/// The payload of triggers that refund a payment. It has the same encoding as `bosingak.payment.v1.RefundWork`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RefundWork {
    /// The [`Payment::id`].
    #[prost(string, tag = "1")]
    pub payment: String,
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's id of the payment.
    #[prost(string, tag = "3")]
    pub payment_key: String,
    /// The amount to refund.
    #[prost(uint64, tag = "4")]
    pub amount_won: u64,
    /// The reason, which the payer sees.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// The same for every attempt.
    #[prost(string, tag = "6")]
    pub idempotency_key: String,
    /// The number of a partial refund, from 1; 0: a full refund.
    #[prost(uint32, tag = "7")]
    pub part: u32,
    /// For a partial refund, the balance that the provider should have before it.
    #[prost(uint64, tag = "8")]
    pub balance_won: u64,
}
