//! The stored records of sales, items, orders and vouchers.

use std::borrow::Cow;

use bytes::Bytes;
use scheduler::command::LocalTime;
use scheduler::time::Timestamp;

use super::dates::FormerDates;
use super::line_record::LineTerms;
use super::seat_map::Block;
use super::terms::{CancelTerms, CardTerms, RefundStep, Terms};
use crate::ledger::Day;
use crate::refusal::{Detail, Refusal};
use crate::secret::Secret;
use crate::subject;

/// The number of uses that a voucher holds itself. Older ones are archived.
pub(super) const USES_MAX: usize = 32;
/// The most events that an order keeps. The first is never dropped.
pub(super) const EVENTS_MAX: usize = 32;

/// A sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sale {
    /// 1..24 characters of `[A-Za-z0-9_-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The time from which orders are accepted, in replicated time.
    #[prost(uint64, tag = "2")]
    pub opens_at: u64,
    /// `opens_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "3")]
    pub opens_local: Option<LocalTime>,
    /// The time from which orders are rejected.
    #[prost(uint64, tag = "4")]
    pub closes_at: u64,
    /// `closes_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "5")]
    pub closes_local: Option<LocalTime>,
    /// Grows with every change.
    #[prost(uint64, tag = "6")]
    pub version: u64,
    /// Its waiting line, if it has one.
    #[prost(message, optional, tag = "7")]
    pub line: Option<LineTerms>,
    /// Days that orders are kept after the sale has closed and their vouchers have expired; 0: five years.
    #[prost(uint32, tag = "8")]
    pub keep_days: u32,
    /// The id of its next housekeeping trigger.
    #[prost(string, tag = "9")]
    pub timer: String,
    /// The name that users see.
    #[prost(string, tag = "10")]
    pub title: String,
    /// Whether it closes as soon as no unit is free or held.
    #[prost(bool, tag = "11")]
    pub close_when_sold_out: bool,
    /// The topic for the events of rejected orders; empty: there are none.
    #[prost(string, tag = "12")]
    pub rejection_topic: String,
    /// The time at which `close_when_sold_out` closed it; 0: it has not, or was reopened. Set by apply.
    #[prost(uint64, tag = "13")]
    pub sold_out_at: u64,
}

/// Whether a sale accepts orders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    Scheduled,
    Open,
    Closed,
}

impl Sale {
    /// Rejects unless the sale is open.
    pub(super) fn check_open(&self, now: Timestamp) -> Result<(), Refusal> {
        match self.state(now) {
            State::Open => Ok(()),
            State::Scheduled => {
                Err(Refusal::named("NOT_OPEN", "the sale is not open yet", [Detail::at("opensAt", self.opens_at)]))
            }
            State::Closed => Err(self.closed()),
        }
    }

    pub(super) fn closed(&self) -> Refusal {
        Refusal::named("CLOSED", "the sale is closed", [Detail::at("closedAt", self.ends_at())])
    }

    /// Returns the time from which orders are rejected: the planned one, unless it has sold out before.
    pub fn ends_at(&self) -> u64 {
        if self.sold_out_at == 0 { self.closes_at } else { self.closes_at.min(self.sold_out_at) }
    }

    /// Returns the state at `now`.
    pub fn state(&self, now: Timestamp) -> State {
        match now.as_millis() {
            now if now >= self.ends_at() => State::Closed,
            now if now >= self.opens_at => State::Open,
            _ => State::Scheduled,
        }
    }
}

/// An item of a sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Item {
    /// 1..32 characters of `[A-Za-z0-9_.-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// At most 100 characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The total number of units.
    #[prost(uint32, tag = "3")]
    pub stock: u32,
    /// The most units that one user can have.
    #[prost(uint32, tag = "4")]
    pub user_limit: u32,
    /// Whether the item can be ordered.
    #[prost(bool, tag = "5")]
    pub on_sale: bool,
    /// The number of days that vouchers are valid, not counting the day of issue; 0: `valid_until` applies.
    #[prost(uint32, tag = "6")]
    pub valid_days: u32,
    /// The time at which vouchers expire; 0: `valid_days` applies.
    #[prost(uint64, tag = "7")]
    pub valid_until: u64,
    /// `valid_until` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "8")]
    pub valid_local: Option<LocalTime>,
    /// The price of a unit; 0: free.
    #[prost(uint64, tag = "9")]
    pub price_won: u64,
    /// The time that an unpaid order holds its units, in milliseconds.
    #[prost(uint64, tag = "10")]
    pub pay_within: u64,
    /// The topic for the events of its orders; empty: there are none.
    #[prost(string, tag = "11")]
    pub topic: String,
    /// Its named seats. If there are none, units are only counted.
    #[prost(message, repeated, tag = "12")]
    pub seats: Vec<Block>,
    /// The start of the show; 0: there is none.
    #[prost(uint64, tag = "13")]
    pub starts_at: u64,
    /// `starts_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "14")]
    pub starts_local: Option<LocalTime>,
    /// The refund for a cancellation, earliest step first; empty: always in full.
    #[prost(message, repeated, tag = "15")]
    pub refund_steps: Vec<RefundStep>,
    /// Present if its vouchers are gift cards.
    #[prost(message, optional, tag = "16")]
    pub card: Option<CardTerms>,
    /// The show of which the item is a price class; empty: none.
    #[prost(string, tag = "17")]
    pub show: String,
    /// The accepted payment providers; empty: all.
    #[prost(string, repeated, tag = "18")]
    pub providers: Vec<String>,
    /// The topic whose executors approve its orders; empty: orders need no approval.
    #[prost(string, tag = "19")]
    pub approval_topic: String,
    /// Milliseconds that an order without a price waits for approval.
    #[prost(uint64, tag = "20")]
    pub approve_within: u64,
    /// Further terms of cancellation.
    #[prost(message, optional, tag = "21")]
    pub cancel: Option<CancelTerms>,
    /// Its dates have changed, so its tickets take theirs from it. Set by apply.
    #[prost(bool, tag = "22")]
    pub dates_changed: bool,
    /// A text about the show or the item.
    #[prost(string, tag = "23")]
    pub description: String,
    /// The running time of the show; 0: unknown.
    #[prost(uint64, tag = "24")]
    pub duration_ms: u64,
    /// Its pool, if that is older than its show; otherwise empty. Set by apply.
    #[prost(string, tag = "25")]
    pub kept_pool: String,
    /// The other pools of its show, whose units count toward the user limit too. Set by apply.
    #[prost(string, repeated, tag = "26")]
    pub other_pools: Vec<String>,
    /// The dates that its tickets had before, oldest first. Set by apply, from feature level 4 on.
    #[prost(message, repeated, tag = "31")]
    pub former_dates: Vec<FormerDates>,
}

impl Item {
    /// Returns whether the item is a show that has begun.
    pub fn has_begun(&self, now: Timestamp) -> bool {
        (1..=now.as_millis()).contains(&self.starts_at)
    }

    /// Returns whether its vouchers are tickets.
    pub fn is_ticket(&self) -> bool {
        self.starts_at != 0 || !self.seats.is_empty() || !self.show.is_empty()
    }

    /// Returns the name under which its seats and the units of its users are stored.
    pub(super) fn pool(&self) -> Cow<'_, str> {
        pool(&self.id, &self.show, &self.kept_pool)
    }

    /// Returns the cancellation terms that an order copies from the item.
    pub(super) fn terms(&self) -> Option<Terms> {
        let card_won = if self.card.is_some() { self.price_won } else { 0 };
        let (steps, card, cancel) = (self.refund_steps.clone(), self.card.clone(), self.cancel.clone());
        let terms = Terms { starts_at: self.starts_at, steps, card, card_won, cancel, latest_start: 0 };
        (terms != Terms::default()).then_some(terms)
    }

    /// Returns the expiry of a voucher that is issued now: `valid_until`, or else midnight in Korea after its last day.
    pub(super) fn voucher_ends(&self, now: Timestamp) -> u64 {
        match self.valid_until {
            // A ticket that is bought early must last until its show.
            0 => Day(Day::of(now.max(Timestamp::from_millis(self.starts_at))).0 + self.valid_days + 1)
                .start()
                .as_millis(),
            until => until,
        }
    }
}

/// The items of a show share one pool, unless they have kept another. No item id has an `@`.
fn pool<'a>(item: &'a str, show: &str, kept: &'a str) -> Cow<'a, str> {
    match (show, kept) {
        ("", _) => item.into(),
        (_, "") => format!("@{show}").into(),
        _ => kept.into(),
    }
}

/// The counters of an item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Counts {
    /// The units of complete orders.
    #[prost(uint32, tag = "1")]
    pub sold: u32,
    /// All orders that were placed, in any state.
    #[prost(uint64, tag = "2")]
    pub orders: u64,
    /// Duplicate requests for existing orders.
    #[prost(uint64, tag = "3")]
    pub repeated: u64,
    /// Rejections, sorted by reason.
    #[prost(message, repeated, tag = "4")]
    pub refused: Vec<Refused>,
    /// The units of pending orders.
    #[prost(uint32, tag = "5")]
    pub held: u32,
    /// Pending orders.
    #[prost(uint64, tag = "6")]
    pub pending: u64,
    /// Failed orders.
    #[prost(uint64, tag = "7")]
    pub failed: u64,
    /// Orders that were cancelled.
    #[prost(uint64, tag = "8")]
    pub cancelled: u64,
    /// Orders whose payment has begun and has no result yet.
    #[prost(uint64, tag = "9")]
    pub paying: u64,
    /// Orders that failed because of their payment.
    #[prost(uint64, tag = "10")]
    pub declined: u64,
    /// Orders that were rejected instead of approved.
    #[prost(uint64, tag = "11")]
    pub rejected: u64,
    /// Vouchers of which anything was used.
    #[prost(uint32, tag = "12")]
    pub used: u32,
    /// The sum that was spent of its gift cards.
    #[prost(uint64, tag = "13")]
    pub spent_won: u64,
}

impl Counts {
    /// Returns the units that can be ordered.
    pub fn free(&self, stock: u32) -> u32 {
        stock.saturating_sub(self.taken())
    }

    /// Returns the units that are sold or held.
    pub fn taken(&self) -> u32 {
        self.sold + self.held
    }

    /// Returns the number of complete orders.
    pub fn completed(&self) -> u64 {
        self.orders.saturating_sub(self.pending + self.failed + self.cancelled)
    }
}

/// The number of rejections for one reason.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refused {
    /// The public reason, such as `SOLD_OUT`.
    #[prost(string, tag = "1")]
    pub reason: String,
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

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
    pub fn leads_to(self, to: OrderState) -> bool {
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
    pub placed: u64,
    /// The log entry that placed it.
    #[prost(uint64, tag = "8")]
    pub log_index: u64,
    /// Its sequence number among the orders of its item, from 1.
    #[prost(uint64, tag = "9")]
    pub number: u64,
    /// One for each unit.
    #[prost(message, repeated, tag = "10")]
    pub vouchers: Vec<Voucher>,
    /// The number of the command that created it.
    #[prost(uint64, tag = "11")]
    pub made: u64,
    /// The price of all units.
    #[prost(uint64, tag = "12")]
    pub price_won: u64,
    /// The end of the hold, in replicated time; 0: it needed neither payment nor approval.
    #[prost(uint64, tag = "13")]
    pub expires_at: u64,
    /// The start of the payment, in replicated time; 0: none has begun, or the provider was not reached.
    #[prost(uint64, tag = "14")]
    pub paying_since: u64,
    /// The number of the last command that changed it; 0: unchanged since it was placed.
    #[prost(uint64, tag = "15")]
    pub version: u64,
    /// The history, oldest first.
    #[prost(message, repeated, tag = "16")]
    pub events: Vec<Event>,
    /// Whether it needs manual review.
    #[prost(bool, tag = "17")]
    pub attention: bool,
    /// The requests that changed it, to recognize duplicates.
    #[prost(bytes = "bytes", repeated, tag = "18")]
    pub requests: Vec<Bytes>,
    /// Its seats, in the order of its vouchers.
    #[prost(string, repeated, tag = "19")]
    pub seats: Vec<String>,
    /// The operator who gave it manually; empty: the user ordered it.
    #[prost(string, tag = "20")]
    pub given_by: String,
    /// The item's terms when it was placed; none: a cancellation is refunded in full.
    #[prost(message, optional, tag = "21")]
    pub terms: Option<Terms>,
    /// The sum of its refunds, complete or not.
    #[prost(uint64, tag = "22")]
    pub refund_won: u64,
    /// The show of its item; empty: none.
    #[prost(string, tag = "23")]
    pub show: String,
    /// An executor has yet to approve it.
    #[prost(bool, tag = "24")]
    pub awaits_approval: bool,
    /// The reason that the executor gave for rejecting it.
    #[prost(string, tag = "25")]
    pub rejection: String,
    /// The trigger that asks for its approval; empty: none.
    #[prost(string, tag = "26")]
    pub approval_trigger: String,
    /// The [`Item::kept_pool`] of its item.
    #[prost(string, tag = "27")]
    pub kept_pool: String,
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
        self.vouchers.iter().map(|voucher| u32::from(voucher.revoked != 0)).sum()
    }

    /// Returns the pool of its item, as [`Item::pool`] does.
    pub(super) fn pool(&self) -> Cow<'_, str> {
        pool(&self.item, &self.show, &self.kept_pool)
    }

    /// Returns the order's subject, which is the id of its payment and a part of its trigger ids.
    pub fn subject(&self) -> String {
        subject::of_order(&self.sale, &self.id)
    }

    /// Returns the user who holds one of its vouchers.
    pub fn holder<'a>(&'a self, voucher: &'a Voucher) -> &'a str {
        if voucher.holder.is_empty() { &self.user } else { &voucher.holder }
    }

    /// Returns whether vouchers can be shown for the order, even if they are revoked.
    pub fn has_vouchers(&self) -> bool {
        matches!(self.state(), OrderState::Completed | OrderState::Cancelled | OrderState::Refunded)
    }

    /// Returns the state at `now`. An order that is not being paid fails at the end of its hold, even if its trigger
    /// has not run yet.
    pub fn state_at(&self, now: Timestamp) -> OrderState {
        let is_over =
            self.state() == OrderState::Pending && self.paying_since == 0 && now.as_millis() >= self.expires_at;
        if is_over { OrderState::Failed } else { self.state() }
    }
}

/// The code that a user shows to get one unit.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Voucher {
    #[prost(message, optional, tag = "1")]
    pub code: Option<Secret>,
    /// The voucher can be used before this time.
    #[prost(uint64, tag = "2")]
    pub expires_at: u64,
    /// The newest uses, in order.
    #[prost(message, repeated, tag = "3")]
    pub uses: Vec<Use>,
    /// The time at which it was revoked; 0: it was not.
    #[prost(uint64, tag = "4")]
    pub revoked: u64,
    /// The initial value of a gift card; 0: it is not a gift card.
    #[prost(uint64, tag = "5")]
    pub value_won: u64,
    /// The amount that was spent of a gift card.
    #[prost(uint64, tag = "6")]
    pub spent_won: u64,
    /// The sum that was refunded for it. Recorded from feature level 3 on.
    #[prost(uint64, tag = "7")]
    pub refunded_won: u64,
    /// The number of uses that precede `uses` and have rows of their own.
    #[prost(uint32, tag = "8")]
    pub archived: u32,
    /// The expiry that an operator has set; 0: none.
    #[prost(uint64, tag = "9")]
    pub extended_until: u64,
    /// The counters of its item include its uses.
    #[prost(bool, tag = "10")]
    pub is_counted: bool,
    /// The user to whom it was passed; empty: the order's user holds it. From feature level 4 on.
    #[prost(string, tag = "11")]
    pub holder: String,
    /// The hashes of the newest codes that were replaced after a use. From feature level 4 on.
    #[prost(bytes = "bytes", repeated, tag = "12")]
    pub former_codes: Vec<Bytes>,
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
    pub fn is_used(&self) -> bool {
        self.spent_won > 0 || self.used().is_some()
    }

    /// Returns the newest use that was not returned.
    pub fn used(&self) -> Option<&Use> {
        self.uses.iter().rfind(|one| one.returned == 0)
    }

    /// Returns the state at `now`.
    pub fn state(&self, now: Timestamp) -> VoucherState {
        match self.used() {
            _ if self.revoked != 0 => VoucherState::Revoked,
            Some(_) if self.balance_won() == 0 => VoucherState::Used,
            _ if now.as_millis() >= self.expires_at => VoucherState::Expired,
            _ => VoucherState::Issued,
        }
    }
}

/// One use of a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Use {
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub request: Bytes,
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
    pub returned: u64,
    /// For a gift card, the amount that was spent.
    #[prost(uint64, tag = "6")]
    pub amount_won: u64,
    /// The API key that made it; empty: none, or not recorded.
    #[prost(string, tag = "7")]
    pub key_id: String,
}

/// The units that a user has of an item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Buyer {
    #[prost(uint32, tag = "1")]
    pub units: u32,
    /// The id of the newest order.
    #[prost(string, tag = "2")]
    pub order: String,
    /// Whether that order was pending when it was placed.
    #[prost(bool, tag = "3")]
    pub has_unpaid: bool,
}

/// The index row from a code to its voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct VoucherPlace {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
    /// The index of the voucher in the order.
    #[prost(uint32, tag = "3")]
    pub place: u32,
}

/// The index row from a user to an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct OrderPlace {
    #[prost(string, tag = "1")]
    pub sale: String,
    #[prost(string, tag = "2")]
    pub order: String,
}

/// The newest tally that a sale has counted, so that none counts twice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(super) struct Tallied {
    /// The term of the leader that sent it.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Its number in the term.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}
