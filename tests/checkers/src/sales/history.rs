//! What is known about a sale: its state at a moment, and what callers and providers saw.

use std::collections::{BTreeMap, BTreeSet};

use proto::sale::v1::{self, OrderState, VoucherState};

/// A sale and all its orders, at one moment.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// With its items and its line.
    pub sale: v1::Sale,
    /// All of them.
    pub orders: Vec<v1::Order>,
}

/// What was seen from outside during a run.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Orders that were acknowledged.
    pub placed: BTreeSet<String>,
    /// Those that were shown as COMPLETED.
    pub completed: BTreeSet<String>,
    /// The positions of each place, in the order in which they were seen.
    pub positions: BTreeMap<String, Vec<u32>>,
    /// Won that left a payer and did not come back, as provider and wallets say. A payer is a payment's id, or the user of a wallet.
    pub kept: BTreeMap<String, i64>,
    /// Orders that were to be paid from a wallet.
    pub from_wallet: BTreeSet<String>,
}

impl Seen {
    /// A caller was shown this order.
    pub fn order(&mut self, order: &v1::Order) {
        self.placed.insert(order.id.clone());
        if order.state() == OrderState::Completed {
            self.completed.insert(order.id.clone());
        }
    }

    /// A place was shown at this position.
    pub fn position(&mut self, place: &str, position: u32) {
        let seen = self.positions.entry(place.to_owned()).or_default();
        if seen.last() != Some(&position) {
            seen.push(position);
        }
    }
}

/// The units that an order has, counted from 0.
pub(super) fn live_units(order: &v1::Order) -> impl Iterator<Item = usize> {
    let is_live = matches!(order.state(), OrderState::Pending | OrderState::Completed);
    (0..order.units as usize).filter(move |unit| {
        is_live && order.vouchers.get(*unit).is_none_or(|voucher| voucher.state() != VoucherState::Revoked)
    })
}
