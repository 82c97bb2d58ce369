//! The partition's metadata, and the stored values of fire records, released ranges of lanes, and erasures of personal
//! data.

use crate::lane::Position;
use crate::reply::FiringEntry;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{FORMAT_VERSION, FieldReader, decode_message, encode_message, encode_u64};

/// The partition's metadata.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Meta {
    /// The time of the latest applied entry.
    #[prost(uint64, tag = "1")]
    pub watermark_ms: u64,
    /// The index of the latest applied entry.
    #[prost(uint64, tag = "2")]
    pub applied_index: u64,
    /// The highest feature level of any applied entry.
    #[prost(uint32, tag = "3")]
    pub feature_level: u32,
    /// The cluster epoch, counted from 1. It changes when the cluster is restored from a backup.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
    /// The sweep in progress, if any.
    #[prost(message, optional, tag = "5")]
    pub sweep_in_progress: Option<SweepProgress>,
    /// Where the pruning of fire records continues. 0 means at the oldest record.
    #[prost(uint64, tag = "6")]
    pub prune_fire_records_from_ms: u64,
    /// The stored follow-ups have every sequence number from this one to before `stored_follow_ups_end`. Both are 0 if
    /// there are none. Since feature level 4.
    #[prost(uint64, tag = "7")]
    pub stored_follow_ups_start: u64,
    #[prost(uint64, tag = "8")]
    pub stored_follow_ups_end: u64,
}

/// The progress of the sweep, which deletes expired rows. A pass spans several entries, so its progress is part of the
/// replicated state.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SweepProgress {
    /// The number of the next lane to sweep.
    #[prost(uint32, tag = "1")]
    pub next_lane_number: u32,
    /// The earliest due time of any row seen in this pass. Earlier fire records are not needed.
    #[prost(uint64, tag = "2")]
    pub oldest_due_seen_ms: u64,
}

impl Meta {
    /// Returns the metadata of an empty partition.
    pub fn initial() -> Self {
        Meta { epoch: 1, ..Meta::default() }
    }

    /// Returns the index after which the log of a restored cluster continues. Its epoch is a time in seconds.
    pub fn log_index_before_epoch(epoch: u64) -> u64 {
        /// No partition commits so many entries in a second, so the new log begins beyond every index of the lost one.
        const ENTRIES_PER_SECOND_MAX: u64 = 100_000;
        epoch * ENTRIES_PER_SECOND_MAX
    }

    /// Returns the time of the latest applied entry.
    pub fn watermark(&self) -> Timestamp {
        Timestamp::from_millis(self.watermark_ms)
    }

    pub fn to_value(&self) -> Vec<u8> {
        encode_message(self)
    }

    pub fn from_value(value: &[u8]) -> Result<Self, StoreError> {
        decode_message("meta", value)
    }
}

/// Encodes a fire record: the index of the entry that advanced the watermark.
pub(crate) fn encode_fire_record(index: u64) -> Vec<u8> {
    encode_u64(index)
}

pub(crate) fn decode_fire_record_index(value: &[u8]) -> Result<u64, StoreError> {
    FieldReader::new("fired", value)?.u64()
}

/// Encodes the time of an erasure.
pub(crate) fn encode_erasure_time(time: Timestamp) -> Vec<u8> {
    encode_u64(time.as_millis())
}

pub(crate) fn decode_erasure_time(value: &[u8]) -> Result<Timestamp, StoreError> {
    FieldReader::new("erased", value)?.u64().map(Timestamp::from_millis)
}

/// Encodes a release, a range of a paused or rate-limited lane that was allowed to fire: its exclusive lower position,
/// and the entry that fired it.
pub(crate) fn encode_released_range(lower: Position, fired: FiringEntry) -> Vec<u8> {
    let mut value = vec![FORMAT_VERSION];
    for field in [lower.due.as_millis(), lower.generation.number(), fired.time.as_millis(), fired.index] {
        value.extend_from_slice(&field.to_be_bytes());
    }
    value
}

pub(crate) fn decode_released_range(value: &[u8]) -> Result<(Position, FiringEntry), StoreError> {
    let mut fields = FieldReader::new("release", value)?;
    let lower = fields.position()?;
    Ok((lower, FiringEntry { time: Timestamp::from_millis(fields.u64()?), index: fields.u64()? }))
}
