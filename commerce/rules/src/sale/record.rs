//! The stored records of sales and their items. Items that are the price classes of one performance form a *show*.

use std::borrow::Cow;

use business::{Detail, Refusal};
use scheduler::command::LocalTime;
use scheduler::time::Timestamp;

use super::dates::FormerDates;
use super::seating::seat_map::SeatBlock;
use super::terms::{CancelTerms, GiftCardTerms, RefundStep, RefundTerms};
use super::waiting_line::line_record::LineSettings;
use crate::ledger::KoreanDay;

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
    pub opens_at_local: Option<LocalTime>,
    /// The time from which orders are rejected.
    #[prost(uint64, tag = "4")]
    pub closes_at: u64,
    /// `closes_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "5")]
    pub closes_at_local: Option<LocalTime>,
    /// Grows with every change.
    #[prost(uint64, tag = "6")]
    pub version: u64,
    /// Its waiting line, if it has one.
    #[prost(message, optional, tag = "7")]
    pub line: Option<LineSettings>,
    /// Days that orders are kept after the sale has closed and their vouchers have expired; 0: five years.
    #[prost(uint32, tag = "8")]
    pub keep_days: u32,
    /// The id of its next housekeeping trigger, which admits the line's first users at the opening and later deletes
    /// old rows.
    #[prost(string, tag = "9")]
    pub housekeeping_trigger_id: String,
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
    pub closed_as_sold_out_at: u64,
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
            State::Scheduled => Err(Refusal::from_public_reason(
                "NOT_OPEN",
                "the sale is not open yet",
                [Detail::timestamp("opensAt", self.opens_at)],
            )),
            State::Closed => Err(self.closed_error()),
        }
    }

    pub(super) fn closed_error(&self) -> Refusal {
        Refusal::from_public_reason(
            "CLOSED",
            "the sale is closed",
            [Detail::timestamp("closedAt", self.effective_closes_at())],
        )
    }

    /// Returns the time from which orders are rejected: the planned one, unless it has sold out before.
    pub fn effective_closes_at(&self) -> u64 {
        if self.closed_as_sold_out_at == 0 { self.closes_at } else { self.closes_at.min(self.closed_as_sold_out_at) }
    }

    /// Returns the state at `now`.
    pub fn state(&self, now: Timestamp) -> State {
        match now.as_millis() {
            now if now >= self.effective_closes_at() => State::Closed,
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
    pub valid_until_local: Option<LocalTime>,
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
    pub seats: Vec<SeatBlock>,
    /// The start of the show; 0: there is none.
    #[prost(uint64, tag = "13")]
    pub starts_at: u64,
    /// `starts_at` as the caller gave it, if that was a local time.
    #[prost(message, optional, tag = "14")]
    pub starts_at_local: Option<LocalTime>,
    /// The refunded percentage by the number of days before the show, earliest first; empty: a cancellation is always
    /// refunded in full.
    #[prost(message, repeated, tag = "15")]
    pub refund_steps: Vec<RefundStep>,
    /// Present if its vouchers are gift cards.
    #[prost(message, optional, tag = "16")]
    pub gift_card: Option<GiftCardTerms>,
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
    pub cancel_terms: Option<CancelTerms>,
    /// Whether the item's dates have changed. Its tickets then take their dates from the item. Set by apply.
    #[prost(bool, tag = "22")]
    pub ticket_dates_ever_changed: bool,
    /// A text about the show or the item.
    #[prost(string, tag = "23")]
    pub description: String,
    /// The running time of the show; 0: unknown.
    #[prost(uint64, tag = "24")]
    pub duration_ms: u64,
    /// The `storage_name` that the item had before it joined its show, if it has kept that name;
    /// otherwise empty. Set by apply.
    #[prost(string, tag = "25")]
    pub original_storage_name: String,
    /// The other storage names in its show, whose units count toward the user limit too. Set by apply.
    #[prost(string, repeated, tag = "26")]
    pub other_storage_names: Vec<String>,
    /// The dates that its tickets had before, oldest first. Set by apply, from feature level 4 on.
    #[prost(message, repeated, tag = "31")]
    pub former_dates: Vec<FormerDates>,
}

impl Item {
    /// Returns whether the item is a show that has begun.
    pub fn has_show_begun(&self, now: Timestamp) -> bool {
        (1..=now.as_millis()).contains(&self.starts_at)
    }

    /// Returns whether its vouchers are tickets for a show or a seat.
    pub fn is_ticket(&self) -> bool {
        self.starts_at != 0 || !self.seats.is_empty() || !self.show.is_empty()
    }

    /// Returns the name in the keys of its seat rows, and of the rows that count each user's units.
    pub(super) fn storage_name(&self) -> Cow<'_, str> {
        storage_name(&self.id, &self.show, &self.original_storage_name)
    }

    /// Returns the cancellation terms that an order copies from the item.
    pub(super) fn refund_terms(&self) -> Option<RefundTerms> {
        let gift_card_value_won = if self.gift_card.is_some() { self.price_won } else { 0 };
        let terms = RefundTerms {
            starts_at: self.starts_at,
            refund_steps: self.refund_steps.clone(),
            gift_card: self.gift_card.clone(),
            gift_card_value_won,
            cancel_terms: self.cancel_terms.clone(),
            // Set only after the show's dates have changed.
            latest_show_start: 0,
        };
        (terms != RefundTerms::default()).then_some(terms)
    }

    /// Returns the expiry of a voucher that is issued now: `valid_until`, or else midnight in Korea after its last day.
    pub(super) fn voucher_expiry(&self, now: Timestamp) -> u64 {
        match self.valid_until {
            // A ticket that is bought early must last until its show.
            0 => KoreanDay(
                KoreanDay::containing(now.max(Timestamp::from_millis(self.starts_at))).0 + self.valid_days + 1,
            )
            .start()
            .as_millis(),
            until => until,
        }
    }
}

/// Returns the name under which an item's seats and its users' units are stored. The items of a show share `@SHOW`,
/// which cannot be an item id, unless they have kept an older name.
pub(super) fn storage_name<'a>(item: &'a str, show: &str, original_storage_name: &'a str) -> Cow<'a, str> {
    match (show, original_storage_name) {
        ("", _) => item.into(),
        (_, "") => format!("@{show}").into(),
        _ => original_storage_name.into(),
    }
}

/// The counters of an item. The names without a noun, such as `refused` and `declined`, are those of the public API.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ItemCounts {
    /// The units of complete orders.
    #[prost(uint32, tag = "1")]
    pub sold_units: u32,
    /// All orders that were placed, in any state.
    #[prost(uint64, tag = "2")]
    pub orders_placed: u64,
    /// Duplicate requests for existing orders.
    #[prost(uint64, tag = "3")]
    pub duplicate_requests: u64,
    /// Rejected requests, which created no order, sorted by reason.
    #[prost(message, repeated, tag = "4")]
    pub refused: Vec<RejectionCount>,
    /// The units of pending orders.
    #[prost(uint32, tag = "5")]
    pub held_units: u32,
    /// Pending orders.
    #[prost(uint64, tag = "6")]
    pub pending_orders: u64,
    /// Failed orders.
    #[prost(uint64, tag = "7")]
    pub failed_orders: u64,
    /// Orders that were cancelled.
    #[prost(uint64, tag = "8")]
    pub cancelled_orders: u64,
    /// Orders whose payment has begun and has no result yet.
    #[prost(uint64, tag = "9")]
    pub paying: u64,
    /// Orders whose payment was declined.
    #[prost(uint64, tag = "10")]
    pub declined: u64,
    /// Orders that needed approval, and were rejected.
    #[prost(uint64, tag = "11")]
    pub rejected: u64,
    /// Vouchers that were used, fully or in part.
    #[prost(uint32, tag = "12")]
    pub used_vouchers: u32,
    /// The sum that was spent of its gift cards.
    #[prost(uint64, tag = "13")]
    pub spent_won: u64,
}

impl ItemCounts {
    /// Returns the units that can be ordered.
    pub fn free_units(&self, stock: u32) -> u32 {
        stock.saturating_sub(self.sold_or_held_units())
    }

    /// Returns the units that are sold or held.
    pub fn sold_or_held_units(&self) -> u32 {
        self.sold_units + self.held_units
    }

    /// Returns the number of complete orders.
    pub fn completed_orders(&self) -> u64 {
        self.orders_placed.saturating_sub(self.pending_orders + self.failed_orders + self.cancelled_orders)
    }
}

/// The number of rejections for one reason.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RejectionCount {
    /// The public reason, such as `SOLD_OUT`.
    #[prost(string, tag = "1")]
    pub reason: String,
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// The id of the newest [`super::UnloggedOrderTally`] that a sale has counted, so that none counts twice. A tally is
/// the leader's count of the orders that it answered without the log.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(super) struct TallyId {
    /// The term of the leader that sent it.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Its number in the term.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}
