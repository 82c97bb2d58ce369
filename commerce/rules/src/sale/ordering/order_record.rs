//! The stored records of orders and their vouchers. To *return* the use of a voucher is to undo it.

use std::borrow::Cow;

use bytes::Bytes;
use scheduler::time::Timestamp;

use crate::base::apply_rules::ApplyRule;
use crate::base::secret::HashedAndEncryptedSecret;
use crate::base::subject;
use crate::sale::record::storage_name;
use crate::sale::terms::RefundTerms;

/// The most uses that a voucher holds itself. Older ones are archived in rows of their own.
pub(crate) const INLINE_USES_MAX: usize = 32;
/// The most events that an order keeps. The first is never dropped.
pub(crate) const EVENTS_MAX: usize = 32;

/// The state of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum OrderState {
    /// Never stored.
    Unspecified = 0,
    /// The units belong to the user.
    Completed = 1,
    /// The units are held until the order is paid or approved.
    Pending = 2,
    /// The order was not paid, or not approved.
    Failed = 3,
    /// The order was cancelled. If a refund is due, it is in flight.
    Cancelled = 4,
    /// The refund is complete.
    Refunded = 5,
}

impl OrderState {
    /// Returns the public name.
    pub fn name(self) -> &'static str {
        match self {
            OrderState::Unspecified => "UNSPECIFIED",
            OrderState::Completed => "COMPLETED",
            OrderState::Pending => "PENDING",
            OrderState::Failed => "FAILED",
            OrderState::Cancelled => "CANCELLED",
            OrderState::Refunded => "REFUNDED",
        }
    }

    /// Returns whether `to` can follow this state.
    pub fn can_become(self, to: OrderState) -> bool {
        use OrderState::{Cancelled, Completed, Failed, Pending, Refunded};
        matches!((self, to), (Pending, Completed | Failed | Cancelled) | (Completed, Cancelled) | (Cancelled, Refunded))
    }
}

/// A user's order for units of one item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Order {
    /// 6..36 characters of `[A-Za-z0-9_-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub sale: String,
    #[prost(string, tag = "3")]
    pub item: String,
    #[prost(string, tag = "4")]
    pub user: String,
    #[prost(uint32, tag = "5")]
    pub units: u32,
    #[prost(enumeration = "OrderState", tag = "6")]
    pub state: i32,
    /// The time at which it was placed, in replicated time.
    #[prost(uint64, tag = "7")]
    pub placed_at: u64,
    /// The log entry that placed it.
    #[prost(uint64, tag = "8")]
    pub log_index: u64,
    /// Its sequence number among the orders of its item, from 1.
    #[prost(uint64, tag = "9")]
    pub number: u64,
    /// One for each unit.
    #[prost(message, repeated, tag = "10")]
    pub vouchers: Vec<Voucher>,
    /// The generation of the command that created it.
    #[prost(uint64, tag = "11")]
    pub created_generation: u64,
    /// The price of all units.
    #[prost(uint64, tag = "12")]
    pub price_won: u64,
    /// The end of the hold, in replicated time; 0: it needed neither payment nor approval.
    #[prost(uint64, tag = "13")]
    pub expires_at: u64,
    /// The start of the payment, in replicated time; 0: none has begun, or the provider was not reached.
    #[prost(uint64, tag = "14")]
    pub payment_started_at: u64,
    /// The generation of the last command that changed it; 0: unchanged since it was placed.
    #[prost(uint64, tag = "15")]
    pub version: u64,
    /// The history, oldest first.
    #[prost(message, repeated, tag = "16")]
    pub events: Vec<Event>,
    /// Whether it needs manual review.
    #[prost(bool, tag = "17")]
    pub attention: bool,
    /// Recent requests that changed it, to recognize duplicates. Each starts with the command kind and the request id.
    #[prost(bytes = "bytes", repeated, tag = "18")]
    pub recent_requests: Vec<Bytes>,
    /// Its seats, in the order of its vouchers.
    #[prost(string, repeated, tag = "19")]
    pub seats: Vec<String>,
    /// The operator who gave it to the user for free; empty: the user ordered it.
    #[prost(string, tag = "20")]
    pub given_by: String,
    /// The item's terms when it was placed; none: a cancellation is refunded in full.
    #[prost(message, optional, tag = "21")]
    pub refund_terms: Option<RefundTerms>,
    /// The sum of its refunds, complete or not.
    #[prost(uint64, tag = "22")]
    pub refund_won: u64,
    /// The show (performance) of which its item is a price class; empty: none.
    #[prost(string, tag = "23")]
    pub show: String,
    /// An executor has yet to approve it.
    #[prost(bool, tag = "24")]
    pub awaits_approval: bool,
    /// The reason that the executor gave for rejecting it.
    #[prost(string, tag = "25")]
    pub rejection_reason: String,
    /// The trigger that asks for its approval; empty: none.
    #[prost(string, tag = "26")]
    pub approval_trigger_id: String,
    /// A copy of its item's field: the name in row keys that the item keeps if it had orders
    /// before it joined its show; empty: none.
    #[prost(string, tag = "27")]
    pub original_storage_name: String,
}

/// An entry in an order's history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// The replicated time.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The state after the event.
    #[prost(enumeration = "OrderState", tag = "2")]
    pub state: i32,
    /// A description for people.
    #[prost(string, tag = "3")]
    pub what: String,
    /// The log entry that caused the event.
    #[prost(uint64, tag = "4")]
    pub log_index: u64,
}

impl Order {
    /// Returns the number of units whose vouchers were revoked.
    pub fn cancelled_units(&self) -> u32 {
        self.vouchers.iter().map(|voucher| u32::from(voucher.revoked_at != 0)).sum()
    }

    /// Returns the name that stands for its item in the row keys of seats and of [`BuyerUnits`]. The price classes of a
    /// show share one name.
    pub(crate) fn item_storage_name(&self) -> Cow<'_, str> {
        storage_name(&self.item, &self.show, &self.original_storage_name)
    }

    /// Returns the ids of the sale and the order combined. That is the id of its payment, and a part of its trigger
    /// ids.
    pub fn sale_and_order_id(&self) -> String {
        subject::id_of_order(&self.sale, &self.id)
    }

    /// Returns the user who holds one of its vouchers.
    pub fn voucher_holder<'a>(&'a self, voucher: &'a Voucher) -> &'a str {
        if voucher.transferred_to.is_empty() { &self.user } else { &voucher.transferred_to }
    }

    /// Returns whether its show waits for a new date.
    pub fn is_show_awaiting_new_date(&self, feature_level: u32) -> bool {
        ApplyRule::PostponedShows.applies_at(feature_level)
            && self.refund_terms.as_ref().is_some_and(RefundTerms::is_postponed_without_date)
    }

    /// Returns the state of one of its vouchers at `now`. The tickets of a postponed show do not expire.
    pub fn voucher_state(&self, voucher: &Voucher, now: Timestamp, feature_level: u32) -> VoucherState {
        match voucher.state_ignoring_postponement(now) {
            VoucherState::Expired if self.is_show_awaiting_new_date(feature_level) => VoucherState::Issued,
            state => state,
        }
    }

    /// Returns whether vouchers can be shown for the order, even if they are revoked.
    pub fn is_completed_cancelled_or_refunded(&self) -> bool {
        matches!(self.state(), OrderState::Completed | OrderState::Cancelled | OrderState::Refunded)
    }

    /// Returns the state at `now`. An order that is not being paid fails at the end of its hold, even if the trigger
    /// that expires it has not run yet.
    pub fn state_at(&self, now: Timestamp) -> OrderState {
        let is_hold_over =
            self.state() == OrderState::Pending && self.payment_started_at == 0 && now.as_millis() >= self.expires_at;
        if is_hold_over { OrderState::Failed } else { self.state() }
    }
}

/// The code that a user shows to get one unit.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Voucher {
    #[prost(message, optional, tag = "1")]
    pub code: Option<HashedAndEncryptedSecret>,
    /// The voucher can be used before this time.
    #[prost(uint64, tag = "2")]
    pub expires_at: u64,
    /// The newest uses, in order.
    #[prost(message, repeated, tag = "3")]
    pub newest_uses: Vec<VoucherUse>,
    /// The time at which it was revoked; 0: it was not.
    #[prost(uint64, tag = "4")]
    pub revoked_at: u64,
    /// The initial value of a gift card; 0: it is not a gift card.
    #[prost(uint64, tag = "5")]
    pub value_won: u64,
    /// The amount that was spent of a gift card.
    #[prost(uint64, tag = "6")]
    pub spent_won: u64,
    /// The sum that was refunded for it. Recorded from feature level 3 on.
    #[prost(uint64, tag = "7")]
    pub refunded_won: u64,
    /// The number of uses that precede `newest_uses` and have rows of their own.
    #[prost(uint32, tag = "8")]
    pub archived_use_count: u32,
    /// The expiry that an operator has set; 0: none.
    #[prost(uint64, tag = "9")]
    pub expiry_set_by_operator: u64,
    /// The counters of its item include its uses.
    #[prost(bool, tag = "10")]
    pub are_uses_in_item_counts: bool,
    /// The user to whom it was transferred; empty: the order's user holds it. From feature level 4 on.
    #[prost(string, tag = "11")]
    pub transferred_to: String,
    /// The hashes of the newest codes that were replaced after a use. From feature level 4 on.
    #[prost(bytes = "bytes", repeated, tag = "12")]
    pub former_code_hashes: Vec<Bytes>,
}

/// The state of a voucher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VoucherState {
    /// It can be used.
    Issued,
    /// It is used up.
    Used,
    /// It was not used up in time.
    Expired,
    /// Its unit was cancelled.
    Revoked,
}

impl Voucher {
    /// Returns the part of a gift card that was neither spent nor refunded.
    pub fn balance_won(&self) -> u64 {
        (self.value_won - self.spent_won).saturating_sub(self.refunded_won)
    }

    /// Returns whether it has a use that was not returned.
    pub fn has_unreturned_use(&self) -> bool {
        self.spent_won > 0 || self.last_unreturned_use().is_some()
    }

    /// Returns the newest use that was not returned.
    pub fn last_unreturned_use(&self) -> Option<&VoucherUse> {
        self.newest_uses.iter().rfind(|voucher_use| voucher_use.returned_at == 0)
    }

    /// Returns the state at `now` by its own expiry. [`Order::voucher_state`] also considers the show.
    pub fn state_ignoring_postponement(&self, now: Timestamp) -> VoucherState {
        match self.last_unreturned_use() {
            _ if self.revoked_at != 0 => VoucherState::Revoked,
            Some(_) if self.balance_won() == 0 => VoucherState::Used,
            _ if now.as_millis() >= self.expires_at => VoucherState::Expired,
            _ => VoucherState::Issued,
        }
    }
}

/// One use of a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VoucherUse {
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    /// The time of the use, in replicated time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// The log entry that applied it.
    #[prost(uint64, tag = "3")]
    pub log_index: u64,
    /// The place of use.
    #[prost(string, tag = "4")]
    pub shop: String,
    /// The time at which it was undone; 0: it was not.
    #[prost(uint64, tag = "5")]
    pub returned_at: u64,
    /// For a gift card, the amount that was spent.
    #[prost(uint64, tag = "6")]
    pub amount_won: u64,
    /// The API key that made it; empty: none, or not recorded.
    #[prost(string, tag = "7")]
    pub key_id: String,
}

/// The units that a user has of an item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct BuyerUnits {
    #[prost(uint32, tag = "1")]
    pub units: u32,
    /// The id of the newest order.
    #[prost(string, tag = "2")]
    pub newest_order_id: String,
    /// Whether that order was pending when it was placed.
    #[prost(bool, tag = "3")]
    pub was_newest_order_pending: bool,
}

/// The index row from a code to its voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct VoucherLocation {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    /// The index of the voucher in the order.
    #[prost(uint32, tag = "3")]
    pub voucher_index: u32,
}

/// The index row from a user to an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct OrderLocation {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
}
