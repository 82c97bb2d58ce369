//! The key layout of a partition's store. A key is one tag byte followed by big-endian fields, so that byte order
//! equals logical order. A released tag keeps its meaning forever.
//!
//! The rows with one tag are a **table**. The comment on each tag reads "key fields → value". A trigger ends
//! **individually** if its end is not recorded in a run. "Visible until" is the end of a row's retention.

use std::ops::Range;

use sha2::{Digest, Sha256};

use crate::lane::{Class, LaneId, Position, TopicId};
use crate::time::Timestamp;

/// The partition's metadata, in a single row.
pub const META: u8 = 0x01;
/// (namespace, topic name) → topic number.
pub const TOPIC_ID_BY_NAME: u8 = 0x02;
/// Topic number → names and settings.
pub const TOPIC: u8 = 0x03;
/// Lane → its floor and its released mark.
pub const LANE_MARKS: u8 = 0x04;
/// (lane, due, generation) → trigger.
pub const TRIGGER: u8 = 0x10;
/// Hash of (namespace, id) → the trigger's location and outcome.
pub const ID: u8 = 0x11;
/// (lane, due, index of the scheduling entry, index of the completing entry) → a run of successes.
pub const RUN: u8 = 0x12;
/// Time → index of the entry that advanced the watermark to that time (a fire record).
pub const FIRE_RECORD: u8 = 0x13;
/// (lane, upper position) → the range of positions that one entry released, and so fired, in a paused or rate-limited
/// lane.
pub const RELEASED_RANGE: u8 = 0x14;
/// (minute, lane) → counter of the rows due in that minute.
pub const DUE_PER_MINUTE_COUNT: u8 = 0x15;
/// Lane → counter of rows that have not ended.
pub const UNFINISHED_COUNT: u8 = 0x16;
/// (visible until, id hash) → the [`INDIVIDUALLY_ENDED_INDEX`] key of a trigger, for the sweep.
pub const ENDED_TRIGGER_EXPIRY: u8 = 0x17;
/// (lane, due, generation) → id of a trigger that ended individually, for listing in order.
pub const INDIVIDUALLY_ENDED_INDEX: u8 = 0x18;
/// Lane → counter of completions since the partition began.
pub const COMPLETION_COUNT: u8 = 0x19;
/// Name of a namespace, or `*` for all namespaces → its settings.
pub const NAMESPACE_SETTINGS: u8 = 0x1a;
/// The highest version of the settings of any deleted topic, in a single row. Since feature level 4.
pub const DELETED_TOPIC_VERSION: u8 = 0x1b;
/// Index of an entry that erased personal data → its time. Since feature level 4.
pub const ERASURE: u8 = 0x1c;
/// Topic number → counter of its triggers that have links and have not ended. Since feature level 4, as are the next
/// four tables.
pub const LINKED_COUNT: u8 = 0x1d;
/// Hash of (namespace, id) → the counts of a parent's children, until they are final.
pub const PARENT_ROW: u8 = 0x1e;
/// Hash of (namespace, concurrency key) → the key's limit, and the triggers that hold its *slots*, the units of that
/// limit.
pub const CONCURRENCY_KEY: u8 = 0x1f;
/// (hash of a concurrency key, due, generation when first scheduled) → a trigger that waits for a slot.
pub const CONCURRENCY_QUEUE: u8 = 0x20;
/// Sequence number → moves of linked triggers that an entry has left to the next ones.
pub const FOLLOW_UP: u8 = 0x21;
/// (namespace, topic name, campaign) → the campaign's counts. Since feature level 4, as are the next two tables.
pub const CAMPAIGN: u8 = 0x22;
/// (visible until, key of a campaign whose triggers have all ended) → nothing, for the sweep.
pub const CAMPAIGN_EXPIRY: u8 = 0x23;
/// Topic number → counter of its triggers that a campaign counts and that have not ended.
pub const UNFINISHED_CAMPAIGN_TRIGGERS_COUNT: u8 = 0x24;
/// (lane, upper position) → the kept rows of triggers that were completed in runs. Since feature level 6.
pub const HISTORY_BLOCK: u8 = 0x25;
/// (visible until, key of a history block) → nothing, for the sweep. Since feature level 6.
pub const HISTORY_BLOCK_EXPIRY: u8 = 0x26;
/// Lane → counter of the triggers that were aborted at their deadlines. Since feature level 8.
pub const EXPIRED_COUNT: u8 = 0x27;
/// (first generation of a parent, that of its child) → a child that is pending. Since feature level 8.
pub const PENDING_CHILD: u8 = 0x28;
/// Tags from here on belong to the business domains.
pub const FIRST_DOMAIN_TABLE_TAG: u8 = 0x80;

const MINUTE_MS: u64 = 60_000;

/// Hash of (namespace, id). With 16 bytes, collisions are negligible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdHash(pub [u8; 16]);

impl IdHash {
    pub fn of(namespace: &str, id: &str) -> Self {
        let digest = Sha256::new().chain_update(namespace).chain_update([0]).chain_update(id).finalize();
        let mut hash = [0; 16];
        hash.copy_from_slice(&digest[..16]);
        IdHash(hash)
    }
}

fn write_field<const N: usize>(key: &mut [u8; N], offset: usize, field: &[u8]) {
    key[offset..offset + field.len()].copy_from_slice(field);
}

fn position_key<const N: usize>(tag: u8, lane: LaneId, position: Position) -> [u8; N] {
    let mut key = [0; N];
    key[0] = tag;
    write_field(&mut key, 1, &lane.number().to_be_bytes());
    write_field(&mut key, 5, &position.due.as_millis().to_be_bytes());
    write_field(&mut key, 13, &position.generation.number().to_be_bytes());
    key
}

fn u32_key(tag: u8, number: u32) -> [u8; 5] {
    let mut key = [tag; 5];
    write_field(&mut key, 1, &number.to_be_bytes());
    key
}

fn u64_key(tag: u8, number: u64) -> [u8; 9] {
    let mut key = [tag; 9];
    write_field(&mut key, 1, &number.to_be_bytes());
    key
}

fn hash_key<const N: usize>(tag: u8, hash: IdHash) -> [u8; N] {
    let mut key = [tag; N];
    write_field(&mut key, 1, &hash.0);
    key
}

fn u64_at(key: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_be_bytes(key.get(offset..offset + 8)?.try_into().ok()?))
}

fn u32_at(key: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_be_bytes(key.get(offset..offset + 4)?.try_into().ok()?))
}

pub fn meta() -> [u8; 1] {
    [META]
}

pub fn highest_deleted_topic_version() -> [u8; 1] {
    [DELETED_TOPIC_VERSION]
}

/// Returns the key that records an erasure by the entry `index`.
pub fn erasure(index: u64) -> [u8; 9] {
    u64_key(ERASURE, index)
}

/// Returns the key of a topic's number. Names contain no zero byte.
pub fn topic_number_by_name(namespace: &str, topic: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 + namespace.len() + topic.len());
    key.push(TOPIC_ID_BY_NAME);
    key.extend_from_slice(namespace.as_bytes());
    key.push(0);
    key.extend_from_slice(topic.as_bytes());
    key
}

/// Returns the key of a namespace's settings.
pub fn namespace_settings(name: &str) -> Vec<u8> {
    [&[NAMESPACE_SETTINGS], name.as_bytes()].concat()
}

/// Returns the key of a topic's settings.
pub fn topic(topic: TopicId) -> [u8; 5] {
    u32_key(TOPIC, topic.0)
}

/// Returns the key of a lane's marks.
pub fn lane_marks(lane: LaneId) -> [u8; 5] {
    u32_key(LANE_MARKS, lane.number())
}

/// Returns the key of a lane's counter of rows that have not ended.
pub fn unfinished_counter(lane: LaneId) -> [u8; 5] {
    u32_key(UNFINISHED_COUNT, lane.number())
}

/// Returns the key of a lane's counter of triggers that were aborted at their deadlines.
pub fn expired_counter(lane: LaneId) -> [u8; 5] {
    u32_key(EXPIRED_COUNT, lane.number())
}

/// Returns the key of a lane's counter of completions.
pub fn completions_counter(lane: LaneId) -> [u8; 5] {
    u32_key(COMPLETION_COUNT, lane.number())
}

/// Returns the key of a trigger's row.
pub fn trigger(lane: LaneId, position: Position) -> [u8; 21] {
    position_key(TRIGGER, lane, position)
}

/// Returns the key of the index row that lists a trigger that ended individually.
pub fn individually_ended_index(lane: LaneId, position: Position) -> [u8; 21] {
    position_key(INDIVIDUALLY_ENDED_INDEX, lane, position)
}

/// Returns the key of the released range that ends at `upper`.
pub fn released_range(lane: LaneId, upper: Position) -> [u8; 21] {
    position_key(RELEASED_RANGE, lane, upper)
}

/// Returns the key of the history block that ends at `upper`.
pub fn history_block(lane: LaneId, upper: Position) -> [u8; 21] {
    position_key(HISTORY_BLOCK, lane, upper)
}

/// Returns the key by which the sweep finds the row with the key `block` at `visible_until`.
pub fn history_block_expiry(visible_until: Timestamp, block: &[u8]) -> Vec<u8> {
    [&u64_key(HISTORY_BLOCK_EXPIRY, visible_until.as_millis()), block].concat()
}

/// Returns the time and the block's key in a [`history_block_expiry`] key.
pub fn history_block_expiry_fields(key: &[u8]) -> Option<(Timestamp, &[u8])> {
    expiry_fields(key, HISTORY_BLOCK)
}

fn expiry_fields(key: &[u8], expiring_table: u8) -> Option<(Timestamp, &[u8])> {
    let expiring_key = key.get(9..).filter(|key| key.first() == Some(&expiring_table))?;
    Some((Timestamp::from_millis(u64_at(key, 1)?), expiring_key))
}

/// Returns the position in a key that consists of a lane and a position, or `None` if the key has the wrong length.
pub fn position_of(key: &[u8]) -> Option<Position> {
    let position = Position::from_due_ms_and_generation(u64_at(key, 5)?, u64_at(key, 13)?);
    (key.len() == 21).then_some(position)
}

/// Returns the first key after all keys of this tag and lane.
pub fn first_key_after_lane(tag: u8, lane: LaneId) -> Vec<u8> {
    match lane.number().checked_add(1) {
        Some(next) => u32_key(tag, next).to_vec(),
        None => vec![tag + 1],
    }
}

/// Returns the start of the keys of a lane, in a table whose first field is a lane.
pub(crate) fn lane_prefix(tag: u8, lane: LaneId) -> [u8; 5] {
    u32_key(tag, lane.number())
}

/// Returns the keys of a lane, in a table whose first field is a lane.
pub fn lane_range(tag: u8, lane: LaneId) -> Range<Vec<u8>> {
    lane_prefix(tag, lane).to_vec()..first_key_after_lane(tag, lane)
}

/// Returns the keys of all lanes of a topic, in a table whose first field is a lane.
pub fn topic_range(tag: u8, topic: TopicId) -> Range<Vec<u8>> {
    let first_lane = LaneId::new(topic, Class::High);
    lane_prefix(tag, first_lane).to_vec()..first_key_after_lane(tag, LaneId::new(topic, Class::LAST))
}

/// Returns the lane of a key whose first field is a lane.
pub fn lane_of(key: &[u8]) -> Option<LaneId> {
    LaneId::from_number(u32_at(key, 1)?)
}

/// Returns the key of an id's row.
pub fn id_record(hash: IdHash) -> [u8; 17] {
    hash_key(ID, hash)
}

/// Returns the key of a topic's counter of triggers with links.
pub fn linked_counter(topic: TopicId) -> [u8; 5] {
    u32_key(LINKED_COUNT, topic.0)
}

/// Returns the key of a topic's counter of triggers in campaigns.
pub fn unfinished_campaign_triggers_counter(topic: TopicId) -> [u8; 5] {
    u32_key(UNFINISHED_CAMPAIGN_TRIGGERS_COUNT, topic.0)
}

/// Returns the topic in a [`linked_counter`] or [`unfinished_campaign_triggers_counter`] key.
pub fn topic_of_counter(key: &[u8]) -> Option<TopicId> {
    u32_at(key, 1).filter(|_| key.len() == 5).map(TopicId)
}

/// Returns the key of the counts of a parent's children.
pub fn parent_row(parent: IdHash) -> [u8; 17] {
    hash_key(PARENT_ROW, parent)
}

/// Returns the key of a child in the index of its parent's pending children.
pub fn pending_child(parent_first_generation: u64, child_first_generation: u64) -> [u8; 17] {
    let mut key = [PENDING_CHILD; 17];
    write_field(&mut key, 1, &parent_first_generation.to_be_bytes());
    write_field(&mut key, 9, &child_first_generation.to_be_bytes());
    key
}

/// Returns the key of a concurrency key's row.
pub fn concurrency_key(hash: IdHash) -> [u8; 17] {
    hash_key(CONCURRENCY_KEY, hash)
}

/// Returns the key of an entry in the queue of a concurrency key.
pub fn concurrency_queue(hash: IdHash, queue_position: Position) -> [u8; 33] {
    let mut key = hash_key(CONCURRENCY_QUEUE, hash);
    write_field(&mut key, 17, &queue_position.due.as_millis().to_be_bytes());
    write_field(&mut key, 25, &queue_position.generation.number().to_be_bytes());
    key
}

/// Returns the key of a stored follow-up.
pub fn follow_up(sequence: u64) -> [u8; 9] {
    u64_key(FOLLOW_UP, sequence)
}

/// Returns the key of a campaign's counts. Only `name` may contain a zero byte.
pub fn campaign(namespace: &str, topic: &str, name: &str) -> Vec<u8> {
    [&[CAMPAIGN], namespace.as_bytes(), &[0], topic.as_bytes(), &[0], name.as_bytes()].concat()
}

/// Returns the first key after the campaigns of a namespace, or of a namespace and a topic.
pub fn campaign_range_end(names: &[&str]) -> Vec<u8> {
    [&[CAMPAIGN], names.join("\0").as_bytes(), &[1]].concat()
}

/// Returns the namespace, topic and name in a [`campaign`] key.
pub fn campaign_fields(key: &[u8]) -> Option<[&str; 3]> {
    let mut names = std::str::from_utf8(key.strip_prefix(&[CAMPAIGN])?).ok()?.splitn(3, '\0');
    Some([names.next()?, names.next()?, names.next()?])
}

/// Returns the key by which the sweep finds the row with the key `campaign` at `visible_until`.
pub fn campaign_expiry(visible_until: Timestamp, campaign: &[u8]) -> Vec<u8> {
    [&[CAMPAIGN_EXPIRY], &visible_until.as_millis().to_be_bytes()[..], campaign].concat()
}

/// Returns the time and the campaign's key in a [`campaign_expiry`] key.
pub fn campaign_expiry_fields(key: &[u8]) -> Option<(Timestamp, &[u8])> {
    expiry_fields(key, CAMPAIGN)
}

/// Returns the hash in an [`id_record`] key.
pub fn hash_in_id_key(key: &[u8]) -> Option<IdHash> {
    Some(IdHash(key.strip_prefix(&[ID])?.try_into().ok()?))
}

/// Returns the key of the run of triggers that entry `scheduling_index` created and entry `completing_index` completed.
pub fn run(lane: LaneId, due: Timestamp, scheduling_index: u64, completing_index: u64) -> [u8; 29] {
    let mut key = [0; 29];
    key[0] = RUN;
    write_field(&mut key, 1, &lane.number().to_be_bytes());
    write_field(&mut key, 5, &due.as_millis().to_be_bytes());
    write_field(&mut key, 13, &scheduling_index.to_be_bytes());
    write_field(&mut key, 21, &completing_index.to_be_bytes());
    key
}

/// Returns the first [`run`] key that can contain this position or a later one.
pub fn first_run_key_for(lane: LaneId, position: Position) -> [u8; 29] {
    run(lane, position.due, position.generation.log_index(), 0)
}

/// Returns the start and the end of the [`run`] keys that can contain this position.
pub(crate) fn run_range(lane: LaneId, position: Position) -> ([u8; 29], [u8; 29]) {
    (first_run_key_for(lane, position), run(lane, position.due, position.generation.log_index(), u64::MAX))
}

/// Returns the due time, scheduling index and completing index in a [`run`] key.
pub fn decode_run_key(key: &[u8]) -> Option<(Timestamp, u64, u64)> {
    let fields = (Timestamp::from_millis(u64_at(key, 5)?), u64_at(key, 13)?, u64_at(key, 21)?);
    // A generation has only 52 bits for the scheduling index.
    (key.len() == 29 && fields.1 < 1 << 52).then_some(fields)
}

/// Returns the key of the fire record for this time.
pub fn fire_record(time: Timestamp) -> [u8; 9] {
    u64_key(FIRE_RECORD, time.as_millis())
}

/// Returns the time in a [`fire_record`] key.
pub fn fire_record_time(key: &[u8]) -> Option<Timestamp> {
    Some(Timestamp::from_millis(u64_at(key, 1)?))
}

/// Rounds a time down to the minute.
pub fn start_of_minute(time: Timestamp) -> Timestamp {
    Timestamp::from_millis(time.as_millis() / MINUTE_MS * MINUTE_MS)
}

/// Returns the key of a lane's counter of rows due in this minute.
pub fn due_in_minute_counter(minute: Timestamp, lane: LaneId) -> [u8; 13] {
    let mut key = [DUE_PER_MINUTE_COUNT; 13];
    write_field(&mut key, 1, &minute.as_millis().to_be_bytes());
    write_field(&mut key, 9, &lane.number().to_be_bytes());
    key
}

/// Returns the minute and lane in a [`due_in_minute_counter`] key.
pub fn minute_counter_fields(key: &[u8]) -> Option<(Timestamp, LaneId)> {
    Some((Timestamp::from_millis(u64_at(key, 1)?), LaneId::from_number(u32_at(key, 9)?)?))
}

/// Returns the key by which the sweep finds an ended trigger at `visible_until`.
pub fn ended_trigger_expiry(visible_until: Timestamp, hash: IdHash) -> [u8; 25] {
    let mut key = [ENDED_TRIGGER_EXPIRY; 25];
    write_field(&mut key, 1, &visible_until.as_millis().to_be_bytes());
    write_field(&mut key, 9, &hash.0);
    key
}

/// Returns the time and hash in an [`ended_trigger_expiry`] key.
pub fn decode_expiry_key(key: &[u8]) -> Option<(Timestamp, IdHash)> {
    Some((Timestamp::from_millis(u64_at(key, 1)?), IdHash(key.get(9..25)?.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::lane::Generation;

    fn place() -> impl Strategy<Value = (LaneId, Position)> {
        // Few distinct values, so that ties in the leading fields are common.
        let number = prop_oneof![0u64..3, 250u64..260, Just(u64::MAX)];
        (0u32..3, 0usize..5, number.clone(), number).prop_map(|(topic, class, due, generation)| {
            let position =
                Position { due: Timestamp::from_millis(due), generation: Generation::from_number(generation) };
            (LaneId::new(TopicId(topic), Class::ALL[class]), position)
        })
    }

    proptest! {
        /// Fails if `position_key` writes a field little-endian.
        #[test]
        fn sorting_bytes_sorts_triggers(mut places in proptest::collection::vec(place(), 0..40)) {
            let mut keys: Vec<_> = places.iter().map(|&(lane, position)| trigger(lane, position)).collect();
            places.sort();
            keys.sort();
            let sorted: Vec<_> = keys.iter().map(|key| (lane_of(key).unwrap(), position_of(key).unwrap())).collect();
            prop_assert_eq!(sorted, places);
        }

        #[test]
        fn the_next_position_is_the_next_key((lane, position) in place()) {
            let next = trigger(lane, position.next_possible());
            prop_assert!(next > trigger(lane, position) || position == Position::last_possible_at(Timestamp::MAX));
            prop_assert!(trigger(lane, position).as_slice() < first_key_after_lane(TRIGGER, lane).as_slice());
        }

        #[test]
        fn fields_come_back((lane, position) in place(), completing_index in 0u64..1 << 52) {
            let key = run(lane, position.due, position.generation.log_index(), completing_index);
            prop_assert_eq!(decode_run_key(&key), Some((position.due, position.generation.log_index(), completing_index)));
            let key = due_in_minute_counter(start_of_minute(position.due), lane);
            prop_assert_eq!(minute_counter_fields(&key), Some((start_of_minute(position.due), lane)));
        }

        #[test]
        fn any_bytes_are_taken_for_keys(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let _ = (position_of(&bytes), lane_of(&bytes), decode_run_key(&bytes), fire_record_time(&bytes));
            let _ = (minute_counter_fields(&bytes), decode_expiry_key(&bytes));
            let _ = (campaign_fields(&bytes), campaign_expiry_fields(&bytes), history_block_expiry_fields(&bytes));
        }
    }

    #[test]
    fn namespace_and_name_are_separated() {
        assert_ne!(topic_number_by_name("a", "bc"), topic_number_by_name("ab", "c"));
        assert_ne!(IdHash::of("a", "bc"), IdHash::of("ab", "c"));
    }
}
