//! Finds the time at which a topic's dead letters and retries last failed, without reading all of them.

use bytes::Bytes;

use crate::keys;
use crate::lane::{Class, LaneId, Position};
use crate::record::decode_id_and_trigger;
use crate::store::{Read, StoreError, break_if, try_scan};
use crate::time::Timestamp;

/// The most rows that one search reads.
const ROWS_MAX: usize = 16;
const MINUTE_MS: u64 = 60_000;

/// Returns a time in the minute of a dead lane's latest failure. For a retry lane, returns the time at which its next
/// retry has failed. Triggers that were only skipped or snoozed do not count.
pub fn latest_failure(store: &dyn Read, lane: LaneId, now: Timestamp) -> Result<Option<Timestamp>, StoreError> {
    if lane.class().is_retry() {
        return first_failure(store, lane, super::lane_marks(store, lane)?.floor.due, Timestamp::MAX);
    }
    // Dead letters are in the order of their failures. A store scans only forwards, so bisect the minutes.
    let start_of = |minute: u64| Timestamp::from_millis(minute * MINUTE_MS);
    let mut latest = None;
    let mut minutes = 0..now.as_millis() / MINUTE_MS + 1;
    let mut searches = 0;
    while !minutes.is_empty() {
        // Two searches from the start suffice if all failed in one minute.
        let middle = if searches < 2 { minutes.start } else { minutes.start.midpoint(minutes.end) };
        searches += 1;
        match first_failure(store, lane, start_of(middle), start_of(minutes.end))? {
            Some(failed_at) => {
                latest = Some(failed_at);
                minutes.start = middle.max(failed_at.as_millis() / MINUTE_MS) + 1;
            }
            None => minutes.end = middle,
        }
    }
    Ok(latest)
}

fn first_failure(
    store: &dyn Read,
    lane: LaneId,
    from: Timestamp,
    to: Timestamp,
) -> Result<Option<Timestamp>, StoreError> {
    let [from, to] = [from, to].map(|time| keys::trigger(lane, Position::first_possible_at(time)));
    let mut failed_at = None;
    let mut rows_read = 0;
    try_scan(store, &from, &to, |_, row| {
        let (_, trigger) = decode_id_and_trigger(&Bytes::copy_from_slice(row))?;
        // A snooze overwrites the time of an earlier failure.
        failed_at = trigger
            .attempt_history
            .filter(|history| history.failed_attempts > 0 && (history.snoozes == 0 || lane.class() == Class::Dead))
            .map(|history| Timestamp::from_millis(history.failure_recorded_ms));
        rows_read += 1;
        Ok(break_if(failed_at.is_some() || rows_read == ROWS_MAX))
    })?;
    Ok(failed_at)
}
