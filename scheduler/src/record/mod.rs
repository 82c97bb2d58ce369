//! The formats of stored values. Each starts with a format byte, which determines the rest.
//!
//! Records that are scanned in large numbers start with a few fixed fields, which can be read without decoding the
//! rest. `trigger_ref` reads a trigger's row without copying it.
//!
//! `id` has the row that maps a trigger's id to its lane and position, and `meta` the partition's metadata.
//! `former_leases` has the lease durations that a topic had before they were shortened, and `error_group` reduces
//! similar errors to one text.
//!
//! [`EndedTriggerDetails`] is what remains of a trigger that ended outside a run. A [`RunGroup`] has the triggers of a
//! run that one entry fired.

pub mod campaign;
mod deadline;
mod error_group;
mod failure_streak;
mod former_leases;
pub mod history;
mod history_block;
mod id;
pub mod links;
mod meta;
mod namespace;
mod receipt;
pub mod retention;
mod run;
mod topic;
mod trigger;
mod trigger_ref;

pub use deadline::DeadlineTerms;
pub use error_group::error_group;
pub use failure_streak::{FAILURES_BEFORE_REPORT, FailureStreak};
pub use former_leases::LeaseDurationHistory;
pub(crate) use history_block::{HistoryBlock, encode_history_block};
pub use id::{FirstVersion, IdExtras, IdRecord, PastRequestAndReply, Stage};
pub use meta::{Meta, SweepProgress};
pub(crate) use meta::{
    decode_erasure_time, decode_fire_record_index, decode_released_range, encode_erasure_time, encode_fire_record,
    encode_released_range,
};
pub use namespace::{
    ALERT_TOPIC, EVERY_NAMESPACE, Namespace, SERIES_TIMER_TOPIC, SERIES_WORK_ID_PREFIX, namespace_pause_applies_to,
};
pub use receipt::StoredReceipt;
pub(crate) use run::run_visible_until;
pub use run::{Run, RunGroup};
pub use topic::{LaneMarks, Topic, default_retry_policy, default_topic_settings, is_built_in_topic};
pub(crate) use topic::{
    decode_highest_deleted_topic_version, decode_topic_id, default_topic_settings_at,
    encode_highest_deleted_topic_version, encode_topic_id,
};
pub use trigger::{AttemptHistory, EndedTriggerDetails, Trigger};
pub(crate) use trigger::{
    decode_ended_details, decode_id_and_trigger, decode_links, decode_trigger_id, encode_ended_details,
    encode_format_and_id, encode_trigger, is_business_trigger,
};
pub(crate) use trigger_ref::{TriggerRef, decode_campaign_name};

use prost::Message;

use crate::lane::Position;
use crate::store::StoreError;

/// The only format so far.
const FORMAT_VERSION: u8 = 1;

/// Returns the error for an unreadable row. It halts the replica.
pub(crate) fn corrupt_row_error(row_kind: &'static str) -> StoreError {
    StoreError(format!("{row_kind} row cannot be read: damaged, or of a format this build does not know"))
}

/// Checks and strips the format byte.
fn strip_format<'a>(row_kind: &'static str, value: &'a [u8]) -> Result<&'a [u8], StoreError> {
    match value {
        [FORMAT_VERSION, rest @ ..] => Ok(rest),
        _ => Err(corrupt_row_error(row_kind)),
    }
}

/// Encodes the format byte and a message.
fn encode_message(row: &impl Message) -> Vec<u8> {
    let mut value = Vec::with_capacity(1 + row.encoded_len());
    value.push(FORMAT_VERSION);
    row.encode_raw(&mut value);
    value
}

/// Decodes the result of [`encode_message`].
fn decode_message<T: Message + Default>(row_kind: &'static str, value: &[u8]) -> Result<T, StoreError> {
    T::decode(strip_format(row_kind, value)?).map_err(|_| corrupt_row_error(row_kind))
}

/// Encodes the format byte and one number.
fn encode_u64(number: u64) -> Vec<u8> {
    [&[FORMAT_VERSION][..], &number.to_be_bytes()].concat()
}

/// Reads fixed fields one after another.
struct FieldReader<'a> {
    /// The kind of row, for errors.
    row_kind: &'static str,
    rest: &'a [u8],
}

impl<'a> FieldReader<'a> {
    fn new(row_kind: &'static str, value: &'a [u8]) -> Result<Self, StoreError> {
        Ok(FieldReader { row_kind, rest: strip_format(row_kind, value)? })
    }

    fn bytes(&mut self, count: usize) -> Result<&'a [u8], StoreError> {
        let (field, rest) = self.rest.split_at_checked(count).ok_or_else(|| corrupt_row_error(self.row_kind))?;
        self.rest = rest;
        Ok(field)
    }

    fn u8(&mut self) -> Result<u8, StoreError> {
        Ok(self.bytes(1)?[0])
    }

    fn u32(&mut self) -> Result<u32, StoreError> {
        let field = self.bytes(4)?;
        Ok(u32::from_be_bytes(field.try_into().map_err(|_| corrupt_row_error(self.row_kind))?))
    }

    fn u64(&mut self) -> Result<u64, StoreError> {
        let field = self.bytes(8)?;
        Ok(u64::from_be_bytes(field.try_into().map_err(|_| corrupt_row_error(self.row_kind))?))
    }

    fn position(&mut self) -> Result<Position, StoreError> {
        Ok(Position::from_due_ms_and_generation(self.u64()?, self.u64()?))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Fails if `FieldReader::bytes` splits without a bounds check.
        #[test]
        fn any_bytes_are_read_or_rejected(mut bytes in proptest::collection::vec(any::<u8>(), 0..80), plausible in any::<bool>()) {
            if plausible && !bytes.is_empty() {
                bytes[0] = FORMAT_VERSION;
            }
            let bytes = Bytes::from(bytes);
            let _ = IdRecord::decode(&bytes);
            let _ = Meta::from_value(&bytes);
            let _ = Run::decode(&bytes);
            let _ = LaneMarks::decode(&bytes);
            let _ = Topic::decode(crate::lane::TopicId(1), &bytes);
            let _ = decode_id_and_trigger(&bytes);
            let _ = (decode_trigger_id(&bytes), decode_campaign_name(&bytes), campaign::Campaign::from_value(&bytes));
            let _ = decode_fire_record_index(&bytes);
            let _ = decode_released_range(&bytes);
            let _ = decode_topic_id(&bytes);
            let _ = run_visible_until(&bytes);
        }
    }
}
