//! Counts of triggers, for the wheel, the forecast and operators.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::overlay::decode_counter;
use crate::record::corrupt;
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::dispatch::{completed, first_rows};
use super::{lane as lane_marks, status};

/// Number of rows read in one batch.
const ROWS_AT_ONCE: usize = 4_096;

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
    /// Waiting for their due time, blocked or held back.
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
/// Use [`count_dues`] to correct it.
pub fn minute_counts(store: &dyn Read) -> Result<Vec<MinuteCount>, StoreError> {
    minute_counts_between(store, Timestamp::MIN, Timestamp::MAX)
}

/// Like [`minute_counts`], for one future minute of one lane.
pub fn minute_count(store: &dyn Read, minute: Timestamp, lane: LaneId) -> Result<u64, StoreError> {
    let count = store.get(&keys::count(minute, lane))?.map_or(0, |value| decode_counter(&value));
    Ok(u64::try_from(count).unwrap_or(0))
}

/// Like [`minute_counts`], for the minutes that overlap `from..to`.
pub fn minute_counts_between(store: &dyn Read, from: Timestamp, to: Timestamp) -> Result<Vec<MinuteCount>, StoreError> {
    let from = keys::count(keys::minute_of(status(store)?.watermark().max(from)), LaneId::default());
    let mut counts = Vec::new();
    let mut failed = None;
    store.scan(&from, &[keys::COUNT + 1], &mut |key, value| {
        match keys::count_fields(key) {
            Some((minute, _)) if minute >= to => return ControlFlow::Break(()),
            Some((minute, lane)) => {
                let count = u64::try_from(decode_counter(value)).unwrap_or(0);
                if count > 0 {
                    counts.push(MinuteCount { minute, lane, count });
                }
            }
            None => failed = Some(corrupt("count")),
        }
        if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    failed.map_or(Ok(counts), Err)
}

/// Counts rows by due millisecond and lane for `from <= due < to`, ordered by time and lane. It reads only keys, and
/// omits dead lanes.
///
/// At or before the watermark, the counts include completed rows that are still above the floor.
pub fn count_dues(
    store: &dyn Read,
    from: Timestamp,
    to: Timestamp,
) -> Result<Vec<(Timestamp, LaneId, u64)>, StoreError> {
    let mut topics: Vec<TopicId> = Vec::new();
    let mut failed = None;
    store.scan(&[keys::TOPIC], &[keys::TOPIC + 1], &mut |key, _| {
        match key.get(1..5).and_then(|number| number.try_into().ok()).map(u32::from_be_bytes) {
            Some(number) if number < 1 << 28 => topics.push(TopicId(number)),
            _ => failed = Some(corrupt("topic")),
        }
        if failed.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if let Some(error) = failed {
        return Err(error);
    }
    let lanes = topics.into_iter().flat_map(|topic| Class::ALL.map(|class| LaneId::new(topic, class)));
    count_dues_in(store, lanes.filter(|lane| lane.class() != Class::Dead), from, to)
}

/// Like [`count_dues`], for a range within one minute. It scans only the lanes that have a count in that minute, so it
/// may omit rows at or before the watermark.
pub fn count_pending_dues(
    store: &dyn Read,
    from: Timestamp,
    to: Timestamp,
) -> Result<Vec<(Timestamp, LaneId, u64)>, StoreError> {
    let lanes = minute_counts_between(store, from, to)?.into_iter().map(|count| count.lane);
    count_dues_in(store, lanes, from, to)
}

fn count_dues_in(
    store: &dyn Read,
    lanes: impl Iterator<Item = LaneId>,
    from: Timestamp,
    to: Timestamp,
) -> Result<Vec<(Timestamp, LaneId, u64)>, StoreError> {
    let mut failed = None;
    let mut counts: BTreeMap<(Timestamp, LaneId), u64> = BTreeMap::new();
    let at = |due| Position { due, ..Position::MIN };
    for lane in lanes {
        let mut last: Option<(Timestamp, u64)> = None;
        store.scan(&keys::due(lane, at(from)), &keys::due(lane, at(to)), &mut |key, _| {
            let Some(position) = keys::position_of(key) else {
                failed = Some(corrupt("trigger"));
                return ControlFlow::Break(());
            };
            match &mut last {
                Some((due, count)) if *due == position.due => *count += 1,
                _ => {
                    let before = last.replace((position.due, 1));
                    counts.extend(before.map(|(due, count)| ((due, lane), count)));
                }
            }
            ControlFlow::Continue(())
        })?;
        counts.extend(last.map(|(due, count)| ((due, lane), count)));
    }
    match failed {
        Some(error) => Err(error),
        None => Ok(counts.into_iter().map(|((due, lane), count)| (due, lane, count)).collect()),
    }
}

/// Returns the number of a topic's triggers that wait for another attempt, or are in it.
pub fn retry_count(store: &dyn Read, topic: TopicId) -> Result<u64, StoreError> {
    Class::RETRIES.into_iter().map(|class| Ok(lane_counts(store, LaneId::new(topic, class))?.0)).sum()
}

/// Returns the number of a topic's triggers that have not ended, including dead letters.
pub fn unfinished_count(store: &dyn Read, topic: TopicId) -> Result<u64, StoreError> {
    Class::ALL.into_iter().map(|class| Ok(lane_counts(store, LaneId::new(topic, class))?.0)).sum()
}

pub fn dead_letter_count(store: &dyn Read, topic: TopicId) -> Result<u64, StoreError> {
    Ok(lane_counts(store, LaneId::new(topic, Class::Dead))?.0)
}

/// Returns a lane's counters: the triggers that have not ended, and the completions since the partition was created.
pub fn lane_counts(store: &dyn Read, lane: LaneId) -> Result<(u64, u64), StoreError> {
    let counter = |key: [u8; 5]| -> Result<u64, StoreError> {
        let value = store.get(&key)?.map_or(0, |value| decode_counter(&value));
        Ok(u64::try_from(value).unwrap_or(0))
    };
    Ok((counter(keys::live(lane))?, counter(keys::done(lane))?))
}

/// Counts a topic's triggers by state. It scans the triggers that have fired and not ended.
pub fn topic_counts(store: &dyn Read, topic: TopicId) -> Result<TopicCounts, StoreError> {
    let watermark = status(store)?.watermark();
    let mut counts = TopicCounts::default();
    for class in [Class::High, Class::Normal, Class::Low] {
        let lane = LaneId::new(topic, class);
        let marks = lane_marks(store, lane)?;
        let (live, done) = lane_counts(store, lane)?;
        let fired = if live == 0 { 0 } else { fired_and_open(store, lane, marks.floor, marks.fired_up_to(watermark))? };
        counts.fired += fired;
        counts.scheduled += live.saturating_sub(fired);
        counts.completed_total += done;
    }
    counts.blocked = lane_counts(store, LaneId::new(topic, Class::Blocked))?.0;
    counts.scheduled += counts.blocked;
    counts.retrying = retry_count(store, topic)?;
    counts.dead_lettered = dead_letter_count(store, topic)?;
    Ok(counts)
}

fn fired_and_open(store: &dyn Read, lane: LaneId, floor: Position, up_to: Position) -> Result<u64, StoreError> {
    let (mut open, mut from) = (0, floor);
    while from <= up_to {
        let rows = first_rows(store, lane, from, up_to.next(), ROWS_AT_ONCE)?;
        open += completed(store, lane, &rows)?.into_iter().filter(|completed| !completed).count() as u64;
        match rows.last() {
            Some(last) if rows.len() == ROWS_AT_ONCE => from = last.next(),
            _ => break,
        }
    }
    Ok(open)
}
