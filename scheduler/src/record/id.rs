//! The row of an id: the location of its trigger, and the replies to recent requests.

use bytes::Bytes;
use prost::Message;

use crate::command::LocalTime;
use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::{FORMAT_VERSION, FieldReader, StoredReceipt, corrupt_row_error};

/// The stored stage of a trigger. The public state of a `Live` trigger also depends on the watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// In a first-attempt lane: waiting, fired, or even completed, because a run does not change the id's row.
    Live = 0,
    /// In the retry lane.
    Retry = 1,
    /// In the dead lane.
    Dead = 2,
    /// Ended individually, which means outside a run: cancelled, aborted, dropped from the dead letters, or completed
    /// by its own `Complete` command.
    Ended = 3,
    /// In the blocked lane. Since feature level 4.
    Blocked = 4,
}

/// The row of an id.
#[derive(Clone, Debug, PartialEq)]
pub struct IdRecord {
    pub stage: Stage,
    /// The lane of the trigger's row. For an ended trigger, the lane of its first attempt.
    pub lane: LaneId,
    /// The position of the trigger's row. For an ended trigger, its due time and generation.
    pub position: Position,
    /// Hash of the request that scheduled it, as it was sent.
    pub fingerprint: u64,
    /// Replicated time of the first Schedule.
    pub first_scheduled_at: Timestamp,
    /// When an ended trigger stops being visible. [`Timestamp::MIN`] for other triggers.
    pub visible_until: Timestamp,
    pub extras: IdExtras,
}

/// The optional fields of an id's row.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IdExtras {
    /// The first version, if the trigger has since been moved, replaced or retried.
    #[prost(message, optional, tag = "1")]
    pub first_version: Option<FirstVersion>,
    /// The local time of the first version, if it had one.
    #[prost(message, optional, tag = "2")]
    pub first_local_time: Option<LocalTime>,
    /// The receipt of the command that ended the trigger, if it ended outside a run.
    #[prost(message, optional, tag = "3")]
    pub final_receipt: Option<StoredReceipt>,
    /// The latest requests that changed the trigger, oldest first.
    #[prost(message, repeated, tag = "4")]
    pub recent_requests: Vec<PastRequestAndReply>,
    /// A request id can be a UUID that contains its creation time. This is the latest such time among the requests that
    /// were evicted from `recent_requests`, plus one. An older request that is not in that list may still be a
    /// duplicate.
    #[prost(uint64, tag = "5")]
    pub requests_evicted_before_ms: u64,
    /// The latest request that replaced the trigger, if its content differs from that of the first version. Since
    /// feature level 2.
    #[prost(message, optional, boxed, tag = "6")]
    pub latest_replacement: Option<Box<PastRequestAndReply>>,
    /// A trigger was started after an earlier one with this id had ended. Since feature level 3.
    #[prost(bool, tag = "7")]
    pub is_id_reused: bool,
    /// The trigger's row is known to have neither, so its end can skip reading that row. Since feature level 6.
    #[prost(bool, tag = "8")]
    pub has_no_labels_or_failures: bool,
}

/// The first version of a trigger.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FirstVersion {
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// In milliseconds.
    #[prost(uint64, tag = "2")]
    pub due: u64,
}

/// A request and its reply.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PastRequestAndReply {
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    /// The kind of command, by its number in [`CommandKind`](crate::command::CommandKind).
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    #[prost(message, optional, tag = "3")]
    pub receipt: Option<StoredReceipt>,
    /// For a replacement or a `Transact` (an atomic batch of commands), the hash of its content. Since feature level 2.
    #[prost(fixed64, tag = "4")]
    pub fingerprint: u64,
    /// For a Schedule, true if the id already had a trigger, which the request kept or replaced. Since feature level 2.
    #[prost(bool, tag = "5")]
    pub trigger_existed: bool,
    /// When the request was applied, in milliseconds. 0 means the time in its receipt. The two differ for a trigger
    /// that was kept, whose receipt is older.
    #[prost(uint64, tag = "6")]
    pub applied_ms: u64,
}

impl IdRecord {
    pub fn encode(&self) -> Vec<u8> {
        let mut value = Vec::with_capacity(46 + self.extras.encoded_len());
        value.extend_from_slice(&[FORMAT_VERSION, self.stage as u8]);
        value.extend_from_slice(&self.lane.number().to_be_bytes());
        value.extend_from_slice(&self.position.due.as_millis().to_be_bytes());
        value.extend_from_slice(&self.position.generation.number().to_be_bytes());
        value.extend_from_slice(&self.fingerprint.to_be_bytes());
        value.extend_from_slice(&self.first_scheduled_at.as_millis().to_be_bytes());
        value.extend_from_slice(&self.visible_until.as_millis().to_be_bytes());
        self.extras.encode_raw(&mut value);
        value
    }

    pub fn decode(value: &[u8]) -> Result<Self, StoreError> {
        // "id" names the kind of row in errors.
        let mut fields = FieldReader::new("id", value)?;
        let (stage, lane, position) = Self::read_location(&mut fields)?;
        Ok(IdRecord {
            stage,
            lane,
            position,
            fingerprint: fields.u64()?,
            first_scheduled_at: Timestamp::from_millis(fields.u64()?),
            visible_until: Timestamp::from_millis(fields.u64()?),
            extras: IdExtras::decode(fields.rest).map_err(|_| corrupt_row_error("id"))?,
        })
    }

    /// Reads the row of an id, even if its trigger is past its retention.
    pub(crate) fn load(store: &dyn Read, hash: IdHash) -> Result<Option<Self>, StoreError> {
        store.get(&keys::id_record(hash))?.map(|value| IdRecord::decode(&value)).transpose()
    }

    /// Decodes only the stage, lane and position. For filters that scan every row.
    pub fn decode_location(value: &[u8]) -> Result<(Stage, LaneId, Position), StoreError> {
        Self::read_location(&mut FieldReader::new("id", value)?)
    }

    fn read_location(fields: &mut FieldReader<'_>) -> Result<(Stage, LaneId, Position), StoreError> {
        let stage = match fields.u8()? {
            0 => Stage::Live,
            1 => Stage::Retry,
            2 => Stage::Dead,
            3 => Stage::Ended,
            4 => Stage::Blocked,
            _ => return Err(corrupt_row_error("id")),
        };
        let lane = LaneId::from_number(fields.u32()?).ok_or_else(|| corrupt_row_error("id"))?;
        let is_lane_valid = match stage {
            Stage::Live | Stage::Ended => lane.class().is_first_attempt(),
            Stage::Retry => lane.class().is_retry(),
            Stage::Dead => lane.class() == Class::Dead,
            Stage::Blocked => lane.class() == Class::Blocked,
        };
        if !is_lane_valid {
            return Err(corrupt_row_error("id"));
        }
        Ok((stage, lane, fields.position()?))
    }
}
