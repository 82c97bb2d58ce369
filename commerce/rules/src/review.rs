//! Counts the gifts and orders that need manual review.

use std::collections::BTreeMap;

use business::stored;
use scheduler::store::{Read, StoreError};

use crate::base::keys;

/// A list of records that need manual review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReviewList {
    Gifts,
    Orders,
}

impl ReviewList {
    /// Counts its records by namespace. Stops at `max` in total.
    pub fn count_by_namespace(self, rows: &dyn Read, max: usize) -> Result<BTreeMap<String, u64>, StoreError> {
        let table = match self {
            ReviewList::Gifts => keys::GIFT_NEEDING_REVIEW,
            ReviewList::Orders => keys::ORDER_NEEDING_REVIEW,
        };
        let mut counts = BTreeMap::new();
        let mut total = 0;
        rows.scan(&[table], &[table + 1], &mut |key, _| {
            *counts.entry(keys::namespace_of(key)).or_default() += 1;
            total += 1;
            stored::continue_if(total < max)
        })?;
        Ok(counts)
    }
}
