//! Queries on a partition's rows. Each needs a consistent view: a snapshot, or the overlay that holds the pending
//! writes during apply.
//!
//! Everything is evaluated in replicated time, at the store's watermark. A trigger past its retention is invisible,
//! whether or not its rows have been swept or compacted.
//!
//! `view` reads one trigger. `list` and `by_time` return pages, and `total` counts the matches of a filter. `waits`
//! finds the triggers that have been blocked the longest, and `leased` those that executors report to hold. `sparse`
//! reads many small key ranges, and `preloaded` the counters of many topics.

mod by_time;
mod campaigns;
mod chunk;
mod counts;
mod dispatch;
pub mod erasure;
mod failing;
mod failures;
mod history;
mod lane_ends;
mod leased;
mod links;
mod list;
mod local_time;
mod namespace;
mod preloaded;
mod scan;
pub(crate) mod sparse;
mod total;
mod view;
mod waits;

use std::ops::ControlFlow;

use sha2::{Digest, Sha256};

use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::{
    LaneMarks, Meta, Topic, decode_highest_deleted_topic_version, decode_topic_id, retention, run_visible_until,
};
use crate::state::topics::Topics;
use crate::store::{Read, StoreError, break_if, first_row, try_scan};
use crate::time::Timestamp;

pub use by_time::{TimePage, list_by_time, list_running};
pub use campaigns::{CampaignQuery, campaigns};
pub use counts::{
    MinuteCount, TopicCounts, count_by_due_time, count_due_in_minute, count_future_by_due_time, dead_letter_count,
    expired_count, minute_counts, minute_counts_between, retrying_trigger_count, topic_counts,
    unfinished_and_completed_counts, unfinished_count,
};
pub(crate) use dispatch::visit_completed_in_runs;
pub use dispatch::{
    DueRow, DueRows, due_or_retrying_by_id_prefix, fired_unfinished_rows, ids_due_before, last_position_and_weight,
    positions_completed_in_runs, positions_in_range, rows_to_deliver,
};
pub use failing::{FailingPage, failing_page, id_and_last_error};
pub use failures::latest_failure;
pub(crate) use history::has_ended_rows;
pub use history::{SearchGap, add_history, search_gaps};
pub use leased::{generation_of_fired_retry, visit_leased_rows};
pub use links::{Obstacles, children_left_by_stop, has_unfinished_stop, ids_stopped_with, is_parent};
pub use list::{Cursor, DeadLetterFilter, HistoryUse, ListQuery, Page, list};
pub use local_time::{LocalTimeTrigger, local_time_triggers};
pub use namespace::{namespace, namespace_whose_pause_applies, namespaces};
pub use preloaded::PreloadedCounters;
pub use total::{Total, count_matches, visit_matches};
pub use view::{
    TriggerHistory, TriggerView, get_if_retained_at, get_trigger, has_fingerprint, original_fingerprint_and_reply,
};
pub use waits::{first_blocked, has_blocked_trigger, oldest_unclosed_parents};

/// Returns the partition's metadata, such as the watermark and the applied index.
pub fn meta(store: &dyn Read) -> Result<Meta, StoreError> {
    store.get(&keys::meta())?.map_or_else(|| Ok(Meta::initial()), |value| Meta::from_value(&value))
}

/// Returns all topics, including deleted ones, in order of their numbers.
pub fn topics(store: &dyn Read) -> Result<Vec<Topic>, StoreError> {
    Ok(Topics::load(store)?.iter().cloned().collect())
}

/// Returns a topic by number.
pub fn topic(store: &dyn Read, topic: TopicId) -> Result<Option<Topic>, StoreError> {
    let Some(value) = store.get(&keys::topic(topic))? else { return Ok(None) };
    let mut topic = Topic::decode(topic, &value)?;
    for class in Class::ALL {
        topic.lane_marks[class as usize] = lane_marks(store, topic.lane(class))?;
    }
    Ok(Some(topic))
}

/// Returns a topic by name, also if it is deleted.
pub fn topic_by_name(store: &dyn Read, namespace: &str, name: &str) -> Result<Option<Topic>, StoreError> {
    match store.get(&keys::topic_number_by_name(namespace, name))? {
        Some(value) => topic(store, decode_topic_id(&value)?),
        None => Ok(None),
    }
}

/// Returns the version for the next settings of a topic, in partition 0.
///
/// The first version is higher than that of every deleted topic. Partition 0 may have reused the row of a deleted topic
/// with this name, while another partition still has it and would ignore a lower version.
pub fn next_topic_version(store: &dyn Read, stored: Option<&Topic>) -> Result<u64, StoreError> {
    let version = match stored.map_or(0, |topic| topic.settings_version) {
        0 => highest_deleted_topic_version(store)?,
        version => version,
    };
    Ok(version.saturating_add(1))
}

/// Returns the highest version of any deleted topic, or 0.
pub(crate) fn highest_deleted_topic_version(store: &dyn Read) -> Result<u64, StoreError> {
    store
        .get(&keys::highest_deleted_topic_version())?
        .map_or(Ok(0), |value| decode_highest_deleted_topic_version(&value))
}

/// Returns whether a topic has no waiting triggers and no ended triggers that are still retained.
pub fn is_topic_empty(store: &dyn Read, id: TopicId, now: Timestamp) -> Result<bool, StoreError> {
    let first_lane = LaneId::new(id, Class::High);
    let last_lane = LaneId::new(id, Class::LAST);
    let has_rows = |from: &[u8], tag| has_key_between(store, from, &keys::first_key_after_lane(tag, last_lane));
    if has_rows(&keys::trigger(first_lane, Position::MIN), keys::TRIGGER)?
        || has_rows(&keys::individually_ended_index(first_lane, Position::MIN), keys::INDIVIDUALLY_ENDED_INDEX)?
    {
        return Ok(false);
    }
    // The last run of a lane is not swept until the floor passes it, so check its retention.
    let mut has_visible_run = false;
    let from = keys::first_run_key_for(first_lane, Position::MIN);
    let to = keys::first_key_after_lane(keys::RUN, last_lane);
    try_scan(store, &from, &to, |_, value| {
        has_visible_run = run_visible_until(value)? > now;
        Ok(break_if(has_visible_run))
    })?;
    Ok(!has_visible_run)
}

/// Returns the marks of a lane, or the initial marks if none are stored.
pub fn lane_marks(store: &dyn Read, lane: LaneId) -> Result<LaneMarks, StoreError> {
    store.get(&keys::lane_marks(lane))?.map_or_else(|| Ok(LaneMarks::default()), |value| LaneMarks::decode(&value))
}

/// Returns whether any key has `from <= key < to`.
pub(crate) fn has_key_between(store: &dyn Read, from: &[u8], to: &[u8]) -> Result<bool, StoreError> {
    Ok(first_row(store, from, to, |_, _| Ok(()))?.is_some())
}

/// Hashes all rows except those that a compaction may drop. The result is equal on all replicas at the same index.
pub fn digest(store: &dyn Read) -> Result<[u8; 32], StoreError> {
    let retention_marks = retention::read_marks(store)?;
    let mut hasher = Sha256::new();
    store.scan(&[], &[0xff; 8], &mut |key, value| {
        if !retention_marks.may_drop_row(key, value) {
            for part in [key, value] {
                hasher.update((part.len() as u64).to_be_bytes());
                hasher.update(part);
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok(hasher.finalize().into())
}
