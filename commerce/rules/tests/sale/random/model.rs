//! The things that people were given and promised. A restore takes them back to the time of its backup.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use commerce_rules::CommandKind as Asked;
use commerce_rules::ledger::KoreanDay;
use commerce_rules::sale::{Item, Order, OrderState};
use scheduler::time::Timestamp;

use super::provider::Charge;

/// The ids of users. They have the form that a restore needs.
pub const USERS: [&str; 4] = ["u_abc1", "u_abc2", "u_abc3", "u_abc4"];

#[derive(Clone, Default)]
pub struct Model {
    /// The items as the seller has last put them.
    pub items: Vec<Item>,
    /// Whether the two kinds of ticket are price classes of the same seats.
    pub shares_seats: bool,
    pub orders: BTreeMap<String, Bought>,
    /// The codes that were replaced.
    pub replaced: Vec<Bytes>,
    pub balances: BTreeMap<String, u64>,
    /// The payments from wallets, by order.
    pub debits: BTreeMap<String, Charge>,
    /// The refunds that have reached a wallet, by order and number.
    pub credits: BTreeSet<(String, u32)>,
    /// The sum of top-ups, less corrections.
    pub charged_won: u64,
    pub paid_out_won: u64,
    pub accounts: BTreeSet<&'static str>,
    /// The commands that may be retried.
    pub sent: Vec<Asked>,
}

/// An order.
#[derive(Clone, Debug, Default)]
pub struct Bought {
    pub id: String,
    pub user: String,
    /// The item as it was when the order was placed.
    pub item: Item,
    pub units: u32,
    pub seats: Vec<String>,
    pub price_won: u64,
    pub placed: u64,
    pub awaits_approval: bool,
    /// The codes that its vouchers will have.
    pub codes: Vec<Bytes>,
    /// Its vouchers, once it is complete.
    pub held: Vec<Held>,
    /// The refunds that were granted.
    pub owed_won: u64,
    /// The state and the version that its last event had.
    pub state: OrderState,
    pub version: Option<u64>,
    /// Whether its show has had a start at any time.
    pub had_start: bool,
    /// Present if the dates of its tickets have changed since it was placed.
    pub before_change: Option<BeforeChange>,
}

/// The start, `valid_until` and `valid_days` of an item.
pub type Dates = (u64, u64, u32);

/// The state to which an order returns if the newest dates of its item are replaced within an hour.
#[derive(Clone, Debug)]
pub struct BeforeChange {
    pub changed_at: u64,
    pub dates: Dates,
    pub order: Order,
    pub had_start: bool,
}

impl Bought {
    pub fn is_live(&self) -> bool {
        self.held.iter().any(|held| !held.is_revoked)
    }

    /// Returns the money that the payer is owed in all, if this much was captured.
    pub fn debt_won(&self, captured_won: u64) -> u64 {
        if self.state == OrderState::Failed { captured_won } else { self.owed_won }
    }

    /// Returns the refund for an unused ticket or coupon by the terms and date of its purchase, if they give one.
    pub fn promised_won(&self, now: Timestamp) -> Option<u64> {
        let Item { starts_at, refund_steps, cancel_terms: cancel, .. } = &self.item;
        if self.item.gift_card.is_some() || (1..=now.as_millis()).contains(starts_at) {
            return None;
        }
        let (day, price_won) =
            (|ms| KoreanDay::containing(Timestamp::from_millis(ms)).0, self.price_won / u64::from(self.units));
        let today = KoreanDay::containing(now).0;
        let step = refund_steps.iter().find(|step| today + step.days_before <= day(*starts_at));
        let percent = if refund_steps.is_empty() { 100 } else { step?.percent };
        let terms = cancel.clone().unwrap_or_default();
        if terms.free_days.is_some_and(|days| today <= day(self.placed) + days) {
            return Some(price_won);
        }
        let won = (price_won * u64::from(percent) / 100).min(price_won.saturating_sub(terms.fee_won));
        (!terms.not_cancellable).then_some(won)
    }
}

/// A voucher.
#[derive(Clone, Debug, Default)]
pub struct Held {
    pub code: Bytes,
    pub holder: String,
    /// The latest expiry that its holder has seen.
    pub valid_until: u64,
    /// The value of a gift card; 0 for other vouchers.
    pub value_won: u64,
    pub refunded_won: u64,
    /// The uses that were not returned, by request id, with their amounts and API keys.
    pub uses: BTreeMap<u8, (u64, &'static str)>,
    /// The request ids that were returned, before or after their use.
    pub returned: BTreeSet<u8>,
    pub is_revoked: bool,
}

impl Held {
    pub fn spent_won(&self) -> u64 {
        self.uses.values().map(|(won, _)| won).sum()
    }

    pub fn balance_won(&self) -> u64 {
        (self.value_won - self.spent_won()).saturating_sub(self.refunded_won)
    }

    /// Returns whether it is neither revoked nor used up.
    pub fn is_open(&self) -> bool {
        !self.is_revoked && (self.uses.is_empty() || self.balance_won() > 0)
    }

    pub fn is_usable(&self, now: Timestamp) -> bool {
        self.is_open() && now.as_millis() < self.valid_until
    }

    /// Returns whether its unit is out of stock. One that was used stays so after a cancellation.
    pub fn is_sold(&self) -> bool {
        !self.is_revoked || !self.uses.is_empty()
    }
}
