//! Finds the triggers that their links have blocked for the longest time, for operators. Links have no timeout, so such
//! a wait may never end.

use std::collections::BTreeSet;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::links::{self, ParentRow};
use crate::record::{IdRecord, corrupt_row_error, decode_trigger_id};
use crate::store::{Read, StoreError, first_row, scan_table};
use crate::time::Timestamp;

use super::counts::unfinished_in_lane;
use super::has_key_between;

/// Returns the due time and the id of a topic's first blocked trigger with `from <= due < to`. The cost grows with the
/// triggers in that range that were unblocked, because the store must skip their deleted rows.
pub fn first_blocked(
    store: &dyn Read,
    topic: TopicId,
    from: Timestamp,
    to: Timestamp,
) -> Result<Option<(Timestamp, String)>, StoreError> {
    let key = |due| keys::trigger(LaneId::new(topic, Class::Blocked), Position::first_possible_at(due));
    first_row(store, &key(from.min(to)), &key(to), |key, value| {
        let position = keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?;
        Ok((position.due, decode_trigger_id(value)?.to_owned()))
    })
}

/// Returns whether one of a topic's triggers is blocked, before its first attempt or before a retry.
pub fn has_blocked_trigger(store: &dyn Read, topic: TopicId) -> Result<bool, StoreError> {
    if unfinished_in_lane(store, LaneId::new(topic, Class::Blocked))? > 0 {
        return Ok(true);
    }
    for lane in Class::RETRIES.map(|class| LaneId::new(topic, class)) {
        let from = keys::trigger(lane, Position::first_possible_at(links::BLOCKED_RETRY_DUE));
        let to = keys::first_key_after_lane(keys::TRIGGER, lane);
        if unfinished_in_lane(store, lane)? > 0 && has_key_between(store, &from, &to)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the ids and creation times of the `max` oldest parents of a namespace that are not closed, which means that
/// the caller has not yet declared that all children are scheduled. It reads one small row for each parent that still
/// counts its children, and no other trigger.
pub fn oldest_unclosed_parents(
    store: &dyn Read,
    namespace: &str,
    max: usize,
) -> Result<Vec<(String, Timestamp)>, StoreError> {
    let mut oldest = BTreeSet::new();
    scan_table(store, keys::PARENT_ROW, |_, value| {
        let parent: ParentRow = links::decode(value)?;
        if parent.namespace == namespace && !parent.counts.closed {
            // `first_generation` is the generation with which the parent was created, so it orders the parents by age.
            oldest.insert((parent.first_generation, parent.id));
        }
        if oldest.len() > max {
            oldest.pop_last();
        }
        Ok(())
    })?;
    let with_time = |(_, id): (u64, String)| {
        let row = store.get(&keys::id_record(IdHash::of(namespace, &id)))?.ok_or_else(|| corrupt_row_error("link"))?;
        Ok((id, IdRecord::decode(&row)?.first_scheduled_at))
    };
    oldest.into_iter().map(with_time).collect()
}
