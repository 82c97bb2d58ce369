//! A payment provider, together with the way in which executors compare balances before they refund.

use std::collections::{BTreeMap, BTreeSet};

use commerce_rules::payment::RefundWork;

/// The provider's records. No restore changes them.
#[derive(Default)]
pub struct Provider {
    /// By order. The provider accepts each order id once.
    pub charges: BTreeMap<String, Charge>,
    /// The triggers that an executor has received.
    pub delivered: BTreeSet<String>,
    /// The orders whose charges changed in a past that a restore has undone, with the refunds up to that restore.
    pub lost: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Charge {
    pub key: String,
    /// 0: the payment was declined for good.
    pub captured_won: u64,
    pub refunded_won: u64,
    /// The money that operators returned outside the provider.
    pub by_hand_won: u64,
    pub is_whole_only: bool,
    pub has_rejected_part: bool,
    /// A refund failed for a passing reason, so an operator has to retry it.
    pub had_outage: bool,
}

impl Charge {
    /// Returns the money that the payer has got back.
    pub fn returned_won(&self) -> u64 {
        self.refunded_won + self.by_hand_won
    }

    /// Makes a refund unless it was made before. The error is the provider's, or a balance that does not fit.
    pub fn refund(&mut self, work: &RefundWork) -> Result<(), &'static str> {
        let left_won = self.captured_won - self.refunded_won;
        if work.part == 0 {
            assert_eq!(work.amount_won, self.captured_won, "a full refund of another amount");
            self.refunded_won = self.captured_won;
        } else if left_won == work.balance_won {
            if self.is_whole_only && work.amount_won < self.captured_won {
                self.has_rejected_part = true;
                return Err("NOT_ALLOWED_PARTIAL_REFUND: only the whole amount");
            }
            self.refunded_won += work.amount_won;
        } else if left_won + work.amount_won != work.balance_won {
            return Err("the provider has another balance than the ledger");
        }
        Ok(())
    }
}
