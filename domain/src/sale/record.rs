//! What is kept about sales.

use std::borrow::Cow;

use bytes::Bytes;
use scheduler::command::LocalTime;
use scheduler::time::Timestamp;

use super::line_record::LineTerms;
use super::seat_map::Block;
use super::terms::{CancelTerms, CardTerms, RefundStep, Terms};
use crate::ledger::Day;
use crate::refusal::{Detail, Refusal};
use crate::secret::Secret;
use crate::subject;

/// The number of uses that a voucher holds itself. Older ones are archived.
pub(super) const USES_MAX: usize = 32;
/// Events of an order that are kept, the first one always.
pub(super) const EVENTS_MAX: usize = 32;

/// A sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sale {
    /// 1..24 characters of `[A-Za-z0-9_-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Orders are taken from then on, in replicated time.
    #[prost(uint64, tag = "2")]
    pub opens_at: u64,
    /// That time as it was given, where it was a local one.
    #[prost(message, optional, tag = "3")]
    pub opens_local: Option<LocalTime>,
    /// No orders are taken from then on.
    #[prost(uint64, tag = "4")]
    pub closes_at: u64,
    /// That time as it was given, where it was a local one.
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
    /// The trigger that looks after it next.
    #[prost(string, tag = "9")]
    pub timer: String,
    /// The name that users see.
    #[prost(string, tag = "10")]
    pub title: String,
}

/// Whether orders are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// Not yet.
    Scheduled,
    /// Now.
    Open,
    /// No more.
    Closed,
}

impl Sale {
    /// Refuses unless orders are taken.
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
        Refusal::named("CLOSED", "the sale is closed", [Detail::at("closedAt", self.closes_at)])
    }

    /// As it is at a moment.
    pub fn state(&self, now: Timestamp) -> State {
        match now.as_millis() {
            now if now >= self.closes_at => State::Closed,
            now if now >= self.opens_at => State::Open,
            _ => State::Scheduled,
        }
    }
}

/// What is on sale.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Item {
    /// 1..32 characters of `[A-Za-z0-9_.-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// At most 100 characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Units there are in all.
    #[prost(uint32, tag = "3")]
    pub stock: u32,
    /// Units that one user can have.
    #[prost(uint32, tag = "4")]
    pub user_limit: u32,
    /// Whether orders are taken for it.
    #[prost(bool, tag = "5")]
    pub on_sale: bool,
    /// Days that vouchers can be used, the day of issue not counted; 0: until `valid_until`.
    #[prost(uint32, tag = "6")]
    pub valid_days: u32,
    /// Vouchers can be used before then; 0: for `valid_days`.
    #[prost(uint64, tag = "7")]
    pub valid_until: u64,
    /// That time as it was given, where it was a local one.
    #[prost(message, optional, tag = "8")]
    pub valid_local: Option<LocalTime>,
    /// What a unit costs; 0: nothing.
    #[prost(uint64, tag = "9")]
    pub price_won: u64,
    /// Milliseconds that an order is kept until it is paid.
    #[prost(uint64, tag = "10")]
    pub pay_within: u64,
    /// Topic of the triggers that tell the business of its orders; empty: nobody is told.
    #[prost(string, tag = "11")]
    pub topic: String,
    /// Its named seats; none: units are only counted.
    #[prost(message, repeated, tag = "12")]
    pub seats: Vec<Block>,
    /// When the show begins; 0: it is none.
    #[prost(uint64, tag = "13")]
    pub starts_at: u64,
    /// That time as it was given, where it was a local one.
    #[prost(message, optional, tag = "14")]
    pub starts_local: Option<LocalTime>,
    /// What a cancellation gives back, the earliest step first; none: everything.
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
}

impl Item {
    /// Whether it is a show that has begun.
    pub fn has_begun(&self, now: Timestamp) -> bool {
        (1..=now.as_millis()).contains(&self.starts_at)
    }

    /// Returns whether its vouchers are tickets.
    pub fn is_ticket(&self) -> bool {
        self.starts_at != 0 || !self.seats.is_empty() || !self.show.is_empty()
    }

    /// Returns the name under which its seats and the units of its users are stored.
    pub(super) fn pool(&self) -> Cow<'_, str> {
        pool(&self.id, &self.show)
    }

    /// What an order keeps of it for cancellations.
    pub(super) fn terms(&self) -> Option<Terms> {
        let card_won = if self.card.is_some() { self.price_won } else { 0 };
        let (steps, card, cancel) = (self.refund_steps.clone(), self.card.clone(), self.cancel.clone());
        let terms = Terms { starts_at: self.starts_at, steps, card, card_won, cancel };
        (terms != Terms::default()).then_some(terms)
    }

    /// The end of a voucher that is issued now: with the midnight of Korea after its last day, or when the item says.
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

/// The items of a show share one pool. No item id has an `@`.
fn pool<'a>(item: &'a str, show: &str) -> Cow<'a, str> {
    if show.is_empty() { item.into() } else { format!("@{show}").into() }
}

/// What became of an item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Counts {
    /// Units given out.
    #[prost(uint32, tag = "1")]
    pub sold: u32,
    /// Orders there were, whatever they have come to.
    #[prost(uint64, tag = "2")]
    pub orders: u64,
    /// Repeats of orders that were there.
    #[prost(uint64, tag = "3")]
    pub repeated: u64,
    /// Refusals, in the order of their reasons.
    #[prost(message, repeated, tag = "4")]
    pub refused: Vec<Refused>,
    /// Units of orders that are not paid yet.
    #[prost(uint32, tag = "5")]
    pub held: u32,
    /// Orders that are not paid yet.
    #[prost(uint64, tag = "6")]
    pub pending: u64,
    /// Orders that were not paid.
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
    /// Units that can be ordered.
    pub fn free(&self, stock: u32) -> u32 {
        stock.saturating_sub(self.taken())
    }

    /// Units that cannot.
    pub fn taken(&self) -> u32 {
        self.sold + self.held
    }

    /// Orders whose units are their users'.
    pub fn completed(&self) -> u64 {
        self.orders.saturating_sub(self.pending + self.failed + self.cancelled)
    }
}

/// How often something was refused for one reason.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Refused {
    /// The reason, as clients are told it.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// How often.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// What an order has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum OrderState {
    /// Never stored.
    Unspecified = 0,
    /// The units are the user's.
    Completed = 1,
    /// The units are held until the order is paid.
    Pending = 2,
    /// It was not paid.
    Failed = 3,
    /// It was given up, and what was paid is on its way back.
    Cancelled = 4,
    /// What was paid is back.
    Refunded = 5,
}

impl OrderState {
    /// As it is written.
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

    /// Whether an order can go from this state into the other.
    pub fn leads_to(self, to: OrderState) -> bool {
        use OrderState::{Cancelled, Completed, Failed, Pending, Refunded};
        matches!((self, to), (Pending, Completed | Failed | Cancelled) | (Completed, Cancelled) | (Cancelled, Refunded))
    }
}

/// Units that a user wants, or got.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Order {
    /// 6..36 characters of `[A-Za-z0-9_-]`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Of which sale.
    #[prost(string, tag = "2")]
    pub sale: String,
    /// Of which item.
    #[prost(string, tag = "3")]
    pub item: String,
    /// Whose.
    #[prost(string, tag = "4")]
    pub user: String,
    /// How many.
    #[prost(uint32, tag = "5")]
    pub units: u32,
    /// What it has come to.
    #[prost(enumeration = "OrderState", tag = "6")]
    pub state: i32,
    /// When it was placed, in replicated time.
    #[prost(uint64, tag = "7")]
    pub placed: u64,
    /// The entry that did it.
    #[prost(uint64, tag = "8")]
    pub log_index: u64,
    /// It was the n-th of its item.
    #[prost(uint64, tag = "9")]
    pub number: u64,
    /// One for each unit.
    #[prost(message, repeated, tag = "10")]
    pub vouchers: Vec<Voucher>,
    /// Number of the command that made it.
    #[prost(uint64, tag = "11")]
    pub made: u64,
    /// What all units cost.
    #[prost(uint64, tag = "12")]
    pub price_won: u64,
    /// It has to be paid before then, in replicated time; 0: nothing is to be paid.
    #[prost(uint64, tag = "13")]
    pub expires_at: u64,
    /// When paying began, in replicated time; 0: it did not, or the provider was not reached.
    #[prost(uint64, tag = "14")]
    pub paying_since: u64,
    /// Number of the command that changed it last; 0: none did since it was placed.
    #[prost(uint64, tag = "15")]
    pub version: u64,
    /// What happened to it, in order.
    #[prost(message, repeated, tag = "16")]
    pub events: Vec<Event>,
    /// It waits for a human.
    #[prost(bool, tag = "17")]
    pub attention: bool,
    /// Requests that changed it, to know their repeats.
    #[prost(bytes = "bytes", repeated, tag = "18")]
    pub requests: Vec<Bytes>,
    /// Its seats, in the order of its vouchers.
    #[prost(string, repeated, tag = "19")]
    pub seats: Vec<String>,
    /// Who gave it by hand; empty: the user ordered it.
    #[prost(string, tag = "20")]
    pub given_by: String,
    /// The item's terms when it was placed; none: a cancellation gives everything back.
    #[prost(message, optional, tag = "21")]
    pub terms: Option<Terms>,
    /// What cancellations have given back, or will.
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
}

/// Something that happened to an order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// When, in replicated time.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The state since then.
    #[prost(enumeration = "OrderState", tag = "2")]
    pub state: i32,
    /// What, for people.
    #[prost(string, tag = "3")]
    pub what: String,
    /// The entry that did it.
    #[prost(uint64, tag = "4")]
    pub log_index: u64,
}

impl Order {
    /// Units whose vouchers were revoked.
    pub fn cancelled_units(&self) -> u32 {
        self.vouchers.iter().map(|voucher| u32::from(voucher.revoked != 0)).sum()
    }

    /// Returns the pool of its item, as [`Item::pool`] does.
    pub(super) fn pool(&self) -> Cow<'_, str> {
        pool(&self.item, &self.show)
    }

    /// The id of its payment, and what its triggers are named after.
    pub fn subject(&self) -> String {
        subject::of_order(&self.sale, &self.id)
    }

    /// Whether there is anything to show for it, if only that it was cancelled.
    pub fn has_vouchers(&self) -> bool {
        matches!(self.state(), OrderState::Completed | OrderState::Cancelled | OrderState::Refunded)
    }

    /// As it is at a moment: one that nobody pays has failed from its end on, whether or not the log has got to it.
    pub fn state_at(&self, now: Timestamp) -> OrderState {
        let is_over =
            self.state() == OrderState::Pending && self.paying_since == 0 && now.as_millis() >= self.expires_at;
        if is_over { OrderState::Failed } else { self.state() }
    }
}

/// What a user shows to get a unit.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Voucher {
    /// Its code.
    #[prost(message, optional, tag = "1")]
    pub code: Option<Secret>,
    /// It can be used before then.
    #[prost(uint64, tag = "2")]
    pub expires_at: u64,
    /// The newest uses, in order.
    #[prost(message, repeated, tag = "3")]
    pub uses: Vec<Use>,
    /// When its order was cancelled; 0: it was not.
    #[prost(uint64, tag = "4")]
    pub revoked: u64,
    /// What a gift card was worth when it was issued; 0: it is none.
    #[prost(uint64, tag = "5")]
    pub value_won: u64,
    /// What was spent of that.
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
}

/// What a voucher can be used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VoucherState {
    /// It can be used.
    Issued,
    /// It was.
    Used,
    /// It was not, and it is too late.
    Expired,
    /// Its order was cancelled.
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

    /// The newest use that has not been undone.
    pub fn used(&self) -> Option<&Use> {
        self.uses.iter().rfind(|one| one.returned == 0)
    }

    /// As it is at a moment.
    pub fn state(&self, now: Timestamp) -> VoucherState {
        match self.used() {
            _ if self.revoked != 0 => VoucherState::Revoked,
            Some(_) if self.balance_won() == 0 => VoucherState::Used,
            _ if now.as_millis() >= self.expires_at => VoucherState::Expired,
            _ => VoucherState::Issued,
        }
    }
}

/// Somebody used a voucher.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Use {
    /// The 16 bytes of the request; or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub request: Bytes,
    /// When, in replicated time.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// The entry that did it.
    #[prost(uint64, tag = "3")]
    pub log_index: u64,
    /// Where.
    #[prost(string, tag = "4")]
    pub shop: String,
    /// When it was undone; 0: it was not.
    #[prost(uint64, tag = "5")]
    pub returned: u64,
    /// What was spent of a gift card.
    #[prost(uint64, tag = "6")]
    pub amount_won: u64,
    /// The API key that made it; empty: none, or not recorded.
    #[prost(string, tag = "7")]
    pub key_id: String,
}

/// What a user has of an item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Buyer {
    /// Units.
    #[prost(uint32, tag = "1")]
    pub units: u32,
    /// The newest order.
    #[prost(string, tag = "2")]
    pub order: String,
    /// That one was not paid yet when it was placed.
    #[prost(bool, tag = "3")]
    pub has_unpaid: bool,
}

/// Where the voucher with a code is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct VoucherPlace {
    /// In which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// In which order.
    #[prost(string, tag = "2")]
    pub order: String,
    /// Which of its vouchers, from 0.
    #[prost(uint32, tag = "3")]
    pub place: u32,
}

/// Which order of a user it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct OrderPlace {
    /// In which sale.
    #[prost(string, tag = "1")]
    pub sale: String,
    /// Which.
    #[prost(string, tag = "2")]
    pub order: String,
}

/// The newest tally of a sale, so that none counts twice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(super) struct Tallied {
    /// Of which term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Its number in the term.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}
