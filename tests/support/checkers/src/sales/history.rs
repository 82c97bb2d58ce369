//! The recorded history of a sale: snapshots of its state, and the observations of callers and providers.

use std::collections::{BTreeMap, BTreeSet};

use proto::sale::v1::{self, OrderState, VoucherState};

use super::cards::CardCall;

/// A sale and all its orders at one point in time.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The sale, with its items and its line (waiting room).
    pub sale: v1::Sale,
    pub orders: Vec<v1::Order>,
}

/// The observations of callers, executors and providers during a run.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Orders that were acknowledged.
    pub placed: BTreeSet<String>,
    /// Orders that were shown as COMPLETED.
    pub completed: BTreeSet<String>,
    /// The positions of each place (queue entry) in the line, in the order in which they were observed.
    pub positions: BTreeMap<String, Vec<u32>>,
    /// The amount that each payer paid minus refunds, in won, according to the provider and the wallets. The key is a
    /// payment's id, or the user of a wallet.
    pub kept: BTreeMap<String, i64>,
    /// Orders that were to be paid from a wallet.
    pub from_wallet: BTreeSet<String>,
    /// Orders that were shown as FAILED.
    pub failed: BTreeSet<String>,
    /// The highest number of cancelled units and the highest refund that each order was shown with.
    pub cancelled: BTreeMap<String, (u32, u64)>,
    /// Won that went back to the payer of each payment, as the provider or the wallet reports.
    pub refunded: BTreeMap<String, u64>,
    /// All calls about gift cards.
    pub card_calls: Vec<CardCall>,
    /// Orders that an executor approved, in time or not.
    pub approved: BTreeSet<String>,
    /// Orders that an executor rejected.
    pub rejected: BTreeSet<String>,
}

impl Seen {
    /// Records that a caller was shown this order.
    pub fn order(&mut self, order: &v1::Order) {
        self.placed.insert(order.id.clone());
        if order.state() == OrderState::Completed {
            self.completed.insert(order.id.clone());
        }
        if order.state() == OrderState::Failed {
            self.failed.insert(order.id.clone());
        }
        if order.cancelled_units > 0 || order.refund_won > 0 {
            let (units, won) = self.cancelled.entry(order.id.clone()).or_default();
            (*units, *won) = (order.cancelled_units.max(*units), order.refund_won.max(*won));
        }
    }

    /// Records that a place in the line was shown at this position.
    pub fn position(&mut self, place: &str, position: u32) {
        let seen = self.positions.entry(place.to_owned()).or_default();
        if seen.last() != Some(&position) {
            seen.push(position);
        }
    }
}

/// Returns the units that an order has, counted from 0. A unit of which anything was used stays sold for ever.
pub(super) fn live_units(order: &v1::Order) -> impl Iterator<Item = usize> {
    let is_live = matches!(order.state(), OrderState::Pending | OrderState::Completed);
    (0..order.units as usize).filter(move |unit| match order.vouchers.get(*unit) {
        Some(voucher) => is_used(voucher) || (is_live && voucher.state() != VoucherState::Revoked),
        None => is_live,
    })
}

/// Returns whether a voucher has a use that was not returned.
pub(super) fn is_used(voucher: &v1::Voucher) -> bool {
    voucher.used_at.is_some() || voucher.spent_won > 0
}

/// Returns a timestamp in milliseconds; 0 if it is absent.
pub(super) fn millis(at: Option<prost_types::Timestamp>) -> i64 {
    at.map_or(0, |at| at.seconds * 1_000 + i64::from(at.nanos) / 1_000_000)
}
