//! The progress of the one-time [passes](super::backfill) that bring a partition's older gifts up to date with a
//! feature level, such as by adding them to a new index. Queries use an index only after its pass is complete.

use business::stored;
use bytes::Bytes;
use scheduler::store::{Read, StoreError};

use crate::base::keys;

/// The key of the progress of [`IndexBackfillBusiness`](crate::gift::IndexBackfillBusiness).
pub(super) const BACKFILL_PROGRESS_KEY: &[u8] = &[keys::GIFT_INDEXING_AND_ERASURE_CURSORS];

/// The key of the progress of [`FeatureLevel4MigrationBusiness`](crate::gift::FeatureLevel4MigrationBusiness).
pub(super) const CLEANUP_PROGRESS_KEY: &[u8] = &[keys::GIFT_INDEXING_AND_ERASURE_CURSORS, 1];

/// The stored progress of a pass.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct PassProgress {
    /// The key of the next gift. Empty: the first gift.
    #[prost(bytes = "bytes", tag = "1")]
    pub next_key: Bytes,
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
}

pub(super) fn read_progress(rows: &dyn Read, key: &[u8]) -> Result<PassProgress, StoreError> {
    Ok(stored::read(rows, "gift backfill", key)?.unwrap_or_default())
}

/// Returns whether every gift of the partition is in the indexes, now and from now on.
pub fn is_index_backfill_complete(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(read_progress(rows, BACKFILL_PROGRESS_KEY)?.is_complete)
}

/// Returns whether [`FeatureLevel4MigrationBusiness`](crate::gift::FeatureLevel4MigrationBusiness) has finished in the
/// partition.
pub fn is_level_4_cleanup_complete(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(read_progress(rows, CLEANUP_PROGRESS_KEY)?.is_complete)
}
