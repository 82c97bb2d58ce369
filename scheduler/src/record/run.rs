//! Runs: rows that each record many successes, so that a burst needs few writes. See `machine/complete_run.rs`.
//!
//! A run holds triggers of one lane and due time that one entry scheduled and one entry completed. Its key has the
//! lane, the due time and the indexes of both entries. So to name its generation, each success (an **item**) needs only
//! its **place**: its sequence number within the scheduling entry.

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::command::{FencingToken, delivery_times};
use crate::lane::Generation;
use crate::reply::FiringEntry;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{FORMAT_VERSION, FieldReader, corrupt_row_error};

/// Successes at one (lane, due, scheduling index), reported by one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The end of their retention, after which reads no longer return them.
    pub visible_until: Timestamp,
    /// Time of the entry that reported them.
    pub decided_at: Timestamp,
    /// One group per entry that fired some of them. Only a rate-limited lane has more than one.
    pub groups_by_firing_entry: Vec<RunGroup>,
}

/// The items of a run that one entry fired. `places_in_entry`, `ids` and `token_counter_deltas` have one element for
/// each.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunGroup {
    /// Time of the entry that fired them, in milliseconds.
    #[prost(uint64, tag = "1")]
    pub fired_time: u64,
    /// Index of that entry.
    #[prost(uint64, tag = "2")]
    pub fired_index: u64,
    /// Their places in the entry that scheduled them, ascending within one command.
    #[prost(uint32, repeated, tag = "3")]
    pub places_in_entry: Vec<u32>,
    #[prost(string, repeated, tag = "4")]
    pub ids: Vec<String>,
    /// Run-length coded: `executors[i]` completed the next `executor_counts[i]` items.
    #[prost(string, repeated, tag = "5")]
    pub executors: Vec<String>,
    #[prost(uint32, repeated, tag = "6")]
    pub executor_counts: Vec<u32>,
    /// The epoch of their fencing tokens.
    #[prost(uint64, tag = "7")]
    pub epoch: u64,
    /// The term of their fencing tokens.
    #[prost(uint64, tag = "8")]
    pub term: u64,
    /// Each token counter as the difference from the previous one. The first is relative to 0.
    #[prost(sint64, repeated, tag = "9")]
    pub token_counter_deltas: Vec<i64>,
    /// Their [delivery times](crate::command::delivery_times). Since feature level 7.
    #[prost(uint64, repeated, tag = "10")]
    pub delivery_times: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EncodedGroups {
    #[prost(message, repeated, tag = "1")]
    groups: Vec<RunGroup>,
}

impl Run {
    /// Encodes the format byte, `visible_until`, `decided_at` and the groups, in that order.
    pub fn encode(&self) -> Vec<u8> {
        let mut value = Vec::with_capacity(64);
        value.push(FORMAT_VERSION);
        value.extend_from_slice(&self.visible_until.as_millis().to_be_bytes());
        value.extend_from_slice(&self.decided_at.as_millis().to_be_bytes());
        for group in &self.groups_by_firing_entry {
            let length = group.encoded_len();
            value.reserve(1 + prost::length_delimiter_len(length) + length);
            encode_key(1, WireType::LengthDelimited, &mut value);
            encode_varint(length as u64, &mut value);
            group.encode_raw(&mut value);
        }
        value
    }

    pub fn decode(value: &[u8]) -> Result<Self, StoreError> {
        let mut fields = FieldReader::new("run", value)?;
        let visible_until = Timestamp::from_millis(fields.u64()?);
        let decided_at = Timestamp::from_millis(fields.u64()?);
        let groups = EncodedGroups::decode(fields.rest).map_err(|_| corrupt_row_error("run"))?.groups;
        if !groups.iter().all(RunGroup::has_matching_lengths) {
            return Err(corrupt_row_error("run"));
        }
        Ok(Run { visible_until, decided_at, groups_by_firing_entry: groups })
    }

    /// Returns the places of all items.
    pub fn places_in_entry(&self) -> impl Iterator<Item = u32> + '_ {
        self.groups_by_firing_entry.iter().flat_map(|group| group.places_in_entry.iter().copied())
    }

    /// Returns the group that has this place, and the item's index in it.
    pub fn find_group_and_index(&self, place: u16) -> Option<(&RunGroup, usize)> {
        self.groups_by_firing_entry.iter().find_map(|group| {
            let item = group.places_in_entry.iter().position(|&item| item == u32::from(place))?;
            Some((group, item))
        })
    }
}

impl RunGroup {
    fn has_matching_lengths(&self) -> bool {
        self.places_in_entry.len() == self.ids.len()
            && self.places_in_entry.len() == self.token_counter_deltas.len()
            && self.executors.len() == self.executor_counts.len()
    }

    /// Returns the entry that fired them.
    pub fn firing_entry(&self) -> FiringEntry {
        FiringEntry { time: Timestamp::from_millis(self.fired_time), index: self.fired_index }
    }

    /// Returns the executor of the item at this index, or an empty string if the row has none.
    pub fn executor(&self, item: usize) -> &str {
        let mut items_covered = 0;
        for (executor, &count) in self.executors.iter().zip(&self.executor_counts) {
            items_covered += u64::from(count);
            if (item as u64) < items_covered {
                return executor;
            }
        }
        ""
    }

    /// Returns the fencing token of the item at this index.
    pub fn fencing_token(&self, item: usize) -> FencingToken {
        let deltas = self.token_counter_deltas.iter().take(item + 1);
        let counter = deltas.fold(0u64, |counter, &delta| counter.wrapping_add_signed(delta));
        FencingToken { epoch: self.epoch, term: self.term, counter }
    }

    /// Adds an item. `counter` is from its token, and `counter_before` from that of the previous item, or 0.
    pub fn push(&mut self, generation: Generation, id: &str, executor: &str, counter: u64, counter_before: u64) {
        self.places_in_entry.push(generation.place_in_entry().into());
        self.ids.push(id.to_owned());
        match (self.executors.last(), self.executor_counts.last_mut()) {
            (Some(last), Some(count)) if last == executor => *count += 1,
            _ => {
                self.executors.push(executor.to_owned());
                self.executor_counts.push(1);
            }
        }
        self.token_counter_deltas.push(counter.wrapping_sub(counter_before) as i64);
    }

    /// Records when the last item was delivered. `due` is the run's due time.
    pub fn record_last_delivery(&mut self, due: Timestamp, delivered_at: Option<Timestamp>) {
        delivery_times::append(&mut self.delivery_times, self.ids.len() - 1, due, delivered_at);
    }

    /// Returns when the item at this index was delivered. `due` is the run's due time.
    pub fn delivered_at(&self, item: usize, due: Timestamp) -> Option<Timestamp> {
        delivery_times::get(&self.delivery_times, item, due)
    }
}

/// Returns when a run stops being visible, without decoding the rest.
pub(crate) fn run_visible_until(value: &[u8]) -> Result<Timestamp, StoreError> {
    Ok(Timestamp::from_millis(FieldReader::new("run", value)?.u64()?))
}
