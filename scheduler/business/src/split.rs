//! The rules by which this crate's tables are divided when a restore splits a partition ([`scheduler::split`]).

use scheduler::split::{RowOwner, Split};
use scheduler::store::StoreError;

use crate::base::keys;

/// Divides a table among the new partitions. A table that this crate does not know must be empty.
pub fn split_table(split: &mut Split<'_>, tag: u8) -> Result<(), StoreError> {
    match tag {
        keys::SERIES | keys::SERIES_THAT_KEEPS_SKIPPING | keys::DEBOUNCE => {
            split.for_each_row(tag, |split, key, value| {
                let (id, _) = keys::two_texts_after_namespace(key);
                let child = split.child_of(RowOwner::Id { namespace: &keys::namespace_of(key), id: &id })?;
                split.put(child, key, value)
            })
        }
        keys::CALENDAR | keys::CALENDAR_CHANGE_COUNT => split.copy_to_all(tag),
        // The counters are only read as sums over all partitions, and the other tables belong to partition 0.
        keys::SERIES_NOT_RUN_COUNTER | keys::AUDIT | keys::REVOKED_SIGN_IN | keys::LAST_KEY_CHANGE => {
            split.give_to_first_child(tag)
        }
        // A bulk shift is recorded with the token of its preview. Those tokens are for the former number of partitions,
        // so new previews ignore the recorded shifts.
        keys::BULK_SHIFTS => split.give_to_first_child(tag),
        _ => split.require_empty(tag),
    }
}
