//! The applied state of a store: its last applied entry and the membership at that entry, stored under reserved keys.

use prost::Message;

use super::{Batch, ReadRows, Snapshot, Store};
use crate::error::StoreError;
use crate::types::{LogId, StoredMembership, log_id};
use crate::wire;

/// The smallest key that is not reserved.
pub(super) const FIRST_UNRESERVED_KEY: &[u8] = &[1];

const LAST_APPLIED_KEY: &[u8] = &[0, 1];
const MEMBERSHIP_KEY: &[u8] = &[0, 2];
/// The key of the log index up to which erased data has been removed from RocksDB's table files.
pub(super) const SCRUBBED_INDEX_KEY: &[u8] = &[0, 3];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedState {
    pub(crate) last_applied: Option<LogId>,
    /// The membership as of `last_applied`.
    pub(crate) membership: StoredMembership,
}

impl AppliedState {
    /// Returns the index of the last applied entry, or 0 if there is none.
    pub(crate) fn applied_index(&self) -> u64 {
        self.last_applied.map_or(0, |id| id.index)
    }

    fn read(get: impl Fn(&[u8]) -> Result<Option<bytes::Bytes>, StoreError>) -> Result<AppliedState, StoreError> {
        let damaged = |what: &str| StoreError(format!("the {what} mark is damaged"));
        let applied = match get(LAST_APPLIED_KEY)? {
            None => None,
            Some(row) => {
                let (term, index) = row.split_at_checked(8).ok_or_else(|| damaged("applied"))?;
                Some(log_id(
                    u64::from_be_bytes(term.try_into().map_err(|_| damaged("applied"))?),
                    u64::from_be_bytes(index.try_into().map_err(|_| damaged("applied"))?),
                ))
            }
        };
        let membership = match get(MEMBERSHIP_KEY)? {
            None => StoredMembership::default(),
            Some(row) => wire::StoredMembership::decode(row)
                .ok()
                .and_then(|m| m.try_into().ok())
                .ok_or_else(|| damaged("membership"))?,
        };
        Ok(AppliedState { last_applied: applied, membership })
    }
}

impl Store {
    pub(crate) fn applied_state(&self) -> Result<AppliedState, StoreError> {
        AppliedState::read(|key| self.get(key))
    }
}

impl Snapshot {
    pub(crate) fn applied_state(&self) -> Result<AppliedState, StoreError> {
        AppliedState::read(|key| self.get(key))
    }
}

impl Batch {
    pub(crate) fn set_last_applied(&mut self, applied: LogId) {
        let mut row = [0; 16];
        row[..8].copy_from_slice(&applied.leader_id.term.to_be_bytes());
        row[8..].copy_from_slice(&applied.index.to_be_bytes());
        self.inner.put(LAST_APPLIED_KEY, row);
    }

    pub(crate) fn set_membership(&mut self, membership: &StoredMembership) {
        let row = wire::StoredMembership::from(membership).encode_to_vec();
        self.inner.put(MEMBERSHIP_KEY, row);
    }
}
