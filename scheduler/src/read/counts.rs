//! Counts of triggers, for the wheel, the forecast and operators.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::overlay::{decode_counter, read_counter};
use crate::record::corrupt_row_error;
use crate::store::{Read, StoreError, break_if, scan_table, try_scan};
use crate::time::Timestamp;

use super::dispatch::{first_positions, which_completed_in_runs};
use super::{lane_marks, meta};

/// Number of rows read in one batch.
const ROWS_PER_BATCH: usize = 4_096;

/// The number of rows of a lane that are due in one minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinuteCount {
    /// The start of the minute.
    pub minute: Timestamp,
    /// May be a retry lane or a blocked lane, but never a dead lane.
    pub lane: LaneId,
    pub count: u64,
}

/// The number of a topic's triggers in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicCounts {
    /// Waiting for their due time, blocked by links, or held back by a pause or a rate limit.
    pub scheduled: u64,
    /// The part of `scheduled` that is blocked.
    pub blocked: u64,
    /// Fired, and the first attempt has not ended.
    pub fired: u64,
    pub retrying: u64,
    pub dead_lettered: u64,
    /// Completed since the partition began.
    pub completed_total: u64,
}

/// Returns the counts for the watermark's minute and all later ones, ordered by minute and lane.
///
/// Future minutes are exact. The watermark's minute also includes triggers that have fired since they were scheduled.
/// Use [`count_by_due_time`] to correct it.
pub fn minute_counts(store: &dyn Read) -> Result<Vec<MinuteCount>, StoreError> {
    minute_counts_between(store, Timestamp::MIN, Timestamp::MAX)
}

/// Like [`minute_counts`], for one future minute of one lane.
pub fn count_due_in_minute(store: &dyn Read, minute: Timestamp, lane: LaneId) -> Result<u64, StoreError> {
    let count = read_counter(store, &keys::due_in_minute_counter(minute, lane))?;
    Ok(u64::try_from(count).unwrap_or(0))
}

/// Like [`minute_counts`], for the minutes that overlap `from..to`.
pub fn minute_counts_between(store: &dyn Read, from: Timestamp, to: Timestamp) -> Result<Vec<MinuteCount>, StoreError> {
    let from =
        keys::due_in_minute_counter(keys::start_of_minute(meta(store)?.watermark().max(from)), LaneId::default());
    let mut counts = Vec::new();
    // The next table's tag ends the scan.
    try_scan(store, &from, &[keys::DUE_PER_MINUTE_COUNT + 1], |key, value| {
        let (minute, lane) = keys::minute_counter_fields(key).ok_or_else(|| corrupt_row_error("count"))?;
        let count = u64::try_from(decode_counter(value)).unwrap_or(0);
        if minute < to && count > 0 {
            counts.push(MinuteCount { minute, lane, count });
        }
        Ok(break_if(minute >= to))
    })?;
    Ok(counts)
}

/// Counts rows by due millisecond and lane for `from <= due < to`, ordered by time and lane. It reads only keys, and
/// omits dead lanes.
///
/// At or before the watermark, the counts include completed rows that are still above the floor.
pub fn count_by_due_time(
    store: &dyn Read,
    from: Timestamp,
    to: Timestamp,
) -> Result<Vec<(Timestamp, LaneId, u64)>, StoreError> {
    let mut topics: Vec<TopicId> = Vec::new();
    scan_table(store, keys::TOPIC, |key, _| {
        // The key is the table's tag and the topic's id, which has at most 28 bits.
        let number = key.get(1..5).and_then(|number| number.try_into().ok()).map(u32::from_be_bytes);
        topics.push(TopicId(number.filter(|number| *number < 1 << 28).ok_or_else(|| corrupt_row_error("topic"))?));
        Ok(())
    })?;
    let lanes = topics.into_iter().flat_map(|topic| Class::ALL.map(|class| LaneId::new(topic, class)));
    count_lanes_by_due_time(store, lanes.filter(|lane| lane.class() != Class::Dead), from, to)
}

/// Like [`count_by_due_time`], for a range within one minute. It scans only the lanes that have a count in that minute,
/// so it may omit rows at or before the watermark.
pub fn count_future_by_due_time(
    store: &dyn Read,
    from: Timestamp,
    to: Timestamp,
) -> Result<Vec<(Timestamp, LaneId, u64)>, StoreError> {
    let lanes = minute_counts_between(store, from, to)?.into_iter().map(|count| count.lane);
    count_lanes_by_due_time(store, lanes, from, to)
}

fn count_lanes_by_due_time(
    store: &dyn Read,
    lanes: impl Iterator<Item = LaneId>,
    from: Timestamp,
    to: Timestamp,
) -> Result<Vec<(Timestamp, LaneId, u64)>, StoreError> {
    let mut counts: BTreeMap<(Timestamp, LaneId), u64> = BTreeMap::new();
    for lane in lanes {
        let key_at = |due| keys::trigger(lane, Position::first_possible_at(due));
        // The millisecond that is being counted, and its rows so far.
        let mut last: Option<(Timestamp, u64)> = None;
        try_scan(store, &key_at(from), &key_at(to), |key, _| {
            let position = keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?;
            match &mut last {
                Some((due, count)) if *due == position.due => *count += 1,
                _ => {
                    let previous = last.replace((position.due, 1));
                    counts.extend(previous.map(|(due, count)| ((due, lane), count)));
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        counts.extend(last.map(|(due, count)| ((due, lane), count)));
    }
    Ok(counts.into_iter().map(|((due, lane), count)| (due, lane, count)).collect())
}

/// Returns the number of a topic's triggers that wait for another attempt, or are in it.
pub fn retrying_trigger_count(store: &dyn Read, topic: TopicId) -> Result<u64, StoreError> {
    Class::RETRIES.into_iter().map(|class| unfinished_in_lane(store, LaneId::new(topic, class))).sum()
}

/// Returns the number of a topic's triggers that have not ended, including dead letters.
pub fn unfinished_count(store: &dyn Read, topic: TopicId) -> Result<u64, StoreError> {
    Class::ALL.into_iter().map(|class| unfinished_in_lane(store, LaneId::new(topic, class))).sum()
}

pub fn dead_letter_count(store: &dyn Read, topic: TopicId) -> Result<u64, StoreError> {
    unfinished_in_lane(store, LaneId::new(topic, Class::Dead))
}

/// Returns the number of a lane's triggers that have not ended.
pub(super) fn unfinished_in_lane(store: &dyn Read, lane: LaneId) -> Result<u64, StoreError> {
    read_count(store, &keys::unfinished_counter(lane))
}

fn read_count(store: &dyn Read, key: &[u8]) -> Result<u64, StoreError> {
    read_counter(store, key).map(|value| u64::try_from(value).unwrap_or(0))
}

/// Returns a lane's counters: the triggers that have not ended, and the completions since the partition was created.
pub fn unfinished_and_completed_counts(store: &dyn Read, lane: LaneId) -> Result<(u64, u64), StoreError> {
    Ok((unfinished_in_lane(store, lane)?, read_count(store, &keys::completions_counter(lane))?))
}

/// Returns how many triggers of a lane were aborted at their deadlines since the partition was created.
pub fn expired_count(store: &dyn Read, lane: LaneId) -> Result<u64, StoreError> {
    read_count(store, &keys::expired_counter(lane))
}

/// Counts a topic's triggers by state. It scans the triggers that have fired and not ended.
pub fn topic_counts(store: &dyn Read, topic: TopicId) -> Result<TopicCounts, StoreError> {
    let watermark = meta(store)?.watermark();
    let mut counts = TopicCounts::default();
    for class in [Class::High, Class::Normal, Class::Low] {
        let lane = LaneId::new(topic, class);
        let marks = lane_marks(store, lane)?;
        let (unfinished, completions) = unfinished_and_completed_counts(store, lane)?;
        let fired = if unfinished == 0 {
            0
        } else {
            count_fired_unfinished(store, lane, marks.floor, marks.fired_up_to(watermark))?
        };
        counts.fired += fired;
        counts.scheduled += unfinished.saturating_sub(fired);
        counts.completed_total += completions;
    }
    counts.blocked = unfinished_in_lane(store, LaneId::new(topic, Class::Blocked))?;
    counts.scheduled += counts.blocked;
    counts.retrying = retrying_trigger_count(store, topic)?;
    counts.dead_lettered = dead_letter_count(store, topic)?;
    Ok(counts)
}

fn count_fired_unfinished(store: &dyn Read, lane: LaneId, floor: Position, up_to: Position) -> Result<u64, StoreError> {
    let mut count = 0;
    let mut from = floor;
    while from <= up_to {
        let rows = first_positions(store, lane, from, up_to.next_possible(), ROWS_PER_BATCH)?;
        count += which_completed_in_runs(store, lane, &rows)?.into_iter().filter(|completed| !completed).count() as u64;
        match rows.last() {
            Some(last) if rows.len() == ROWS_PER_BATCH => from = last.next_possible(),
            _ => break,
        }
    }
    Ok(count)
}
