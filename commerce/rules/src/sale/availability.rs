//! Decides whether an item can be ordered, so that all lists of sales and items agree.

use scheduler::time::Timestamp;

use super::command::ItemWithCounts;
use super::record::{Sale, State};

/// Whether an item can be ordered, or why not. The order of the variants matters: a sale has the lowest availability of
/// its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    OnSale,
    /// No unit is free, but those that pending orders hold may become free again.
    SoldOut,
    /// The sale has not opened yet.
    NotOpen,
    /// The item's setting `on_sale` is off.
    OffSale,
    /// The performance that the item is a ticket for has begun.
    Begun,
    /// The sale is closed, or the item is missing.
    Closed,
}

impl ItemWithCounts {
    /// Returns whether a unit can be ordered at `now`. The waiting line and the limit per user are not considered.
    pub fn availability(&self, sale: &Sale, now: Timestamp) -> Availability {
        match (sale.state(now), &self.item) {
            (State::Closed, _) | (_, None) => Availability::Closed,
            (_, Some(item)) if item.has_show_begun(now) => Availability::Begun,
            (_, Some(item)) if !item.on_sale => Availability::OffSale,
            (State::Scheduled, _) => Availability::NotOpen,
            _ if self.free_units() == 0 => Availability::SoldOut,
            _ => Availability::OnSale,
        }
    }
}
