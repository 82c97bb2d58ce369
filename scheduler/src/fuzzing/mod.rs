//! Fuzz targets for rows, keys, log entries and the state machine. A target panics if a property is violated, and
//! returns whether it accepted its input as valid.
//!
//! Compiled only for this crate's tests and with the feature `fuzzing`, which the workspace build never enables.

mod machine;
#[cfg(test)]
mod tests;

use std::fmt::Debug;

use bytes::Bytes;
use fuzz::Target;
use prost::Message;

use crate::command::run_codec::{self, Success};
use crate::command::{CommandKind, Entry, HistoryLevel, Label};
use crate::dispatcher::{HandedOverLease, Handover};
use crate::keys;
use crate::lane::TopicId;
use crate::overlay::{decode_counter, encode_counter};
use crate::read::Cursor;
use crate::record::*;

/// Every target of this crate.
pub const TARGETS: &[Target] = &[VALUES, KEYS, ENTRIES, MACHINE];

/// Values of every table.
pub const VALUES: Target = Target::new("scheduler-values", fuzz_values);

/// Keys of every table, and the cursors made of them.
pub const KEYS: Target = Target::new("scheduler-keys", fuzz_keys);

/// Log entries, and the runs of completions in them.
pub const ENTRIES: Target = Target::new("scheduler-entries", fuzz_entries);

/// The state machine over a log of any entries.
pub const MACHINE: Target =
    Target::new("scheduler-machine", machine::run).input_count(4_000).allocated_bytes_max(16 << 20);

/// Checks that a successfully decoded value survives a round trip. Returns whether it was decoded.
fn round_trips<T: Debug + PartialEq, E: Debug>(
    value: Result<T, E>,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(Bytes) -> Result<T, E>,
) -> bool {
    let Ok(value) = value else { return false };
    let decoded_again = decode(Bytes::from(encode(&value))).expect("what was written is read");
    assert_eq!(decoded_again, value);
    true
}

fn link_row_round_trips<T: Message + Default + Debug + PartialEq>(bytes: &[u8]) -> bool {
    round_trips(links::decode::<T>(bytes), links::encode, |encoded| links::decode(&encoded))
}

fn fuzz_values(bytes: &[u8]) -> bool {
    let shared = Bytes::copy_from_slice(bytes);
    let topic = |bytes: &[u8]| Topic::decode(TopicId(1), bytes);
    let mut is_decoded = round_trips(Meta::from_value(bytes), Meta::to_value, |encoded| Meta::from_value(&encoded));
    is_decoded |= round_trips(LaneMarks::decode(bytes), LaneMarks::encode, |encoded| LaneMarks::decode(&encoded));
    is_decoded |= round_trips(topic(bytes), Topic::encode, |encoded| topic(&encoded));
    is_decoded |= round_trips(IdRecord::decode(bytes), IdRecord::encode, |encoded| IdRecord::decode(&encoded));
    is_decoded |= round_trips(Run::decode(bytes), Run::encode, |encoded| Run::decode(&encoded));
    is_decoded |= round_trips(
        decode_id_and_trigger(&shared),
        |row| encode_trigger(&row.0, &row.1),
        |encoded| decode_id_and_trigger(&encoded),
    );
    is_decoded |= round_trips(
        decode_fire_record_index(bytes),
        |index| encode_fire_record(*index),
        |encoded| decode_fire_record_index(&encoded),
    );
    is_decoded |= round_trips(
        decode_released_range(bytes),
        |row| encode_released_range(row.0, row.1),
        |encoded| decode_released_range(&encoded),
    );
    is_decoded |= round_trips(decode_topic_id(bytes), |id| encode_topic_id(*id), |encoded| decode_topic_id(&encoded));
    is_decoded |= round_trips(
        decode_ended_details(&shared),
        |row| encode_ended_details("a", row),
        |encoded| decode_ended_details(&encoded),
    );
    is_decoded |=
        link_row_round_trips::<links::ParentRow>(bytes) | link_row_round_trips::<links::ConcurrencyKeyRow>(bytes);
    is_decoded |= link_row_round_trips::<links::QueuedTrigger>(bytes) | link_row_round_trips::<links::FollowUp>(bytes);
    is_decoded |= link_row_round_trips::<links::PendingChild>(bytes);
    is_decoded |= round_trips(campaign::Campaign::from_value(bytes), campaign::Campaign::to_value, |encoded| {
        campaign::Campaign::from_value(&encoded)
    });
    is_decoded |= round_trips(HandedOverLease::decode(bytes), HandedOverLease::encode_to_vec, HandedOverLease::decode);
    is_decoded |= round_trips(Handover::decode(bytes), Handover::encode_to_vec, Handover::decode);
    if let Ok(block) = HistoryBlock::decode(bytes) {
        let encoded = encode_history_block(block.visible_until, &Vec::from_iter(block.kept_rows()));
        assert_eq!(HistoryBlock::decode(&encoded), Ok(block));
        is_decoded = true;
    }
    if let Ok(Some(kept_row)) = history::reduce_row(bytes, HistoryLevel::Labels) {
        assert_eq!(history::reduce_row(&kept_row, HistoryLevel::Labels), Ok(Some(kept_row.clone())));
    }
    history::row_has_labels(history::kept_row_in_ended_details(bytes), &[Label::default()]);
    let counter = decode_counter(bytes);
    assert_eq!(decode_counter(&encode_counter(counter)), counter);

    // Partial decoders must agree with the full decoder.
    if let Ok(record) = IdRecord::decode(bytes) {
        let location = IdRecord::decode_location(bytes).expect("part of a record that was read");
        assert_eq!(location, (record.stage, record.lane, record.position));
    }
    if let Ok(run) = Run::decode(bytes) {
        assert_eq!(run_visible_until(bytes).expect("part of a run that was read"), run.visible_until);
        // A place is a trigger's index in the entry that scheduled it.
        for place in run.places_in_entry().filter_map(|place| u16::try_from(place).ok()) {
            let (group, item) = run.find_group_and_index(place).expect("a place of the run");
            let _ = (group.executor(item), group.fencing_token(item), group.firing_entry());
        }
    }
    if let Ok((id, trigger)) = decode_id_and_trigger(&shared) {
        assert_eq!(decode_links(bytes).expect("part of a row that was read"), trigger.links);
        assert_eq!(decode_trigger_id(bytes).expect("part of a row that was read"), id);
    }
    is_decoded
}

fn fuzz_keys(bytes: &[u8]) -> bool {
    let mut is_decoded = false;
    if let Some((due, scheduling_index, completing_index)) = keys::decode_run_key(bytes) {
        is_decoded = true;
        // `decode_run_key` does not return the lane, so it is read separately.
        if let Some(lane) = keys::lane_of(bytes).filter(|_| bytes[0] == keys::run(Default::default(), due, 0, 0)[0]) {
            assert_eq!(keys::run(lane, due, scheduling_index, completing_index), bytes);
        }
    }
    if let Some((minute, lane)) = keys::minute_counter_fields(bytes) {
        is_decoded = true;
        assert_eq!(keys::minute_counter_fields(&keys::due_in_minute_counter(minute, lane)), Some((minute, lane)));
    }
    if let Some(time) = keys::fire_record_time(bytes) {
        is_decoded = true;
        assert_eq!(keys::fire_record_time(&keys::fire_record(time)), Some(time));
    }
    if let Some((visible_until, hash)) = keys::decode_expiry_key(bytes) {
        is_decoded = true;
        assert_eq!(
            keys::decode_expiry_key(&keys::ended_trigger_expiry(visible_until, hash)),
            Some((visible_until, hash))
        );
    }
    if let (Some(lane), Some(position)) = (keys::lane_of(bytes), keys::position_of(bytes)) {
        is_decoded = true;
        let key = keys::trigger(lane, position);
        assert_eq!((keys::lane_of(&key), keys::position_of(&key)), (Some(lane), Some(position)));
        assert!(keys::trigger(lane, position.next_possible()) > key || position.next_possible() < position);
    }
    if let Some(cursor) = Cursor::from_bytes(bytes) {
        is_decoded = true;
        assert_eq!(Cursor::from_bytes(&cursor.to_bytes()), Some(cursor));
    }
    is_decoded
}

fn fuzz_entries(bytes: &[u8]) -> bool {
    let entry = Entry::decode(bytes);
    for command in entry.iter().flat_map(|entry| &entry.commands) {
        let Some(CommandKind::CompleteRun(run)) = &command.kind else { continue };
        let Ok(items) = run_codec::decode(run) else { continue };
        let lane = items.lane();
        let announced_count = items.len();
        let decoded_items: Vec<_> = items.collect();
        assert_eq!(decoded_items.len(), announced_count, "as many items as were promised");
        let Some(first) = decoded_items.first() else { continue };
        let success = |item: &run_codec::DecodedSuccess<'_>| Success {
            position: item.position,
            executor: item.executor.into(),
            token_counter: item.token.counter,
            delivered_at: item.delivered_at,
        };
        let successes: Vec<Success> = decoded_items.iter().map(success).collect();
        let encoded_again = run_codec::encode(lane, first.token.epoch, first.token.term, successes.iter());
        let decoded_again: Vec<Success> =
            run_codec::decode(&encoded_again).expect("what was written is read").map(|item| success(&item)).collect();
        assert_eq!(decoded_again, successes);
    }
    round_trips(entry, Entry::encode_to_vec, Entry::decode)
}
