//! Counts the triggers that match a filter: from counters where the filter allows it, and else by a bounded scan.

use std::collections::BTreeSet;

use crate::keys;
use crate::lane::{LaneId, Position};
use crate::overlay::decode_counter;
use crate::reply::TriggerStatus;
use crate::state::topics::Topics;
use crate::store::{Read, StoreError, break_if};
use crate::time::{Delay, Timestamp};

use super::list::ListQuery;
use super::meta;
use super::scan::{CHUNK_ROWS, LaneScan};
use super::view::TriggerView;

/// The number of minute counters that may be read for each trigger row that `rows_max` allows.
const COUNTERS_PER_ROW: usize = 8;

/// The number of triggers that match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub count: u64,
    /// Whether rows were left unread, so that there may be more.
    pub is_lower_bound: bool,
}

/// Counts the triggers that match, by reading about `rows_max` rows at most. `not_due_count_of` returns the number of a
/// lane's triggers that are due after the store's watermark, as the wheel counts them.
pub fn count_matches(
    store: &dyn Read,
    query: &ListQuery,
    not_due_count_of: impl Fn(LaneId) -> u64,
    mut rows_max: usize,
) -> Result<Total, StoreError> {
    let topics = Topics::load(store)?;
    let has_range = query.due_from.is_some() || query.due_to.is_some();
    let needs_rows = !query.labels.is_empty()
        || query.dead_letter_filter.as_ref().is_some_and(|filter| *filter != Default::default());
    let wants_scheduled = query.includes_state(TriggerStatus::Scheduled);
    let wants_fired = query.includes_state(TriggerStatus::Fired);
    // Whole minutes in the future have counters, and none of their triggers has fired or was delayed by links. A
    // delayed trigger is due at most 1 ms after the watermark, so the future begins 2 ms after it.
    let earliest = meta(store)?.watermark().after(Delay::from_millis(2)).max(query.due_from.unwrap_or(Timestamp::MIN));
    let first_minute = keys::start_of_minute(earliest.after(Delay::from_millis(59_999)));
    let end_minute = keys::start_of_minute(query.due_to.unwrap_or(Timestamp::MAX));
    let mut sum = Total::default();
    let mut scans = Vec::new();
    let mut counter_lanes = BTreeSet::new();
    for mut scan in LaneScan::of_matching_lanes(store, &topics, query)? {
        // A scan skips the lane's unfinished triggers if its `unfinished_count` is 0. The branches below set it to 0
        // when they count those triggers in another way.
        let mut remaining_scan = scan;
        // No counter tells blocked retries from the others.
        let needs_rows = needs_rows || query.only_blocked && scan.lane.class().is_retry();
        if scan.unfinished_count > 0 && !needs_rows && !has_range {
            // The filter is only on states, so the lane's counter and the wheel give the count of unfinished triggers.
            let unfinished_count = std::mem::take(&mut remaining_scan.unfinished_count);
            let not_due = not_due_count_of(scan.lane);
            sum.count += match scan.marks().released {
                _ if !scan.lane.class().is_first_attempt() || wants_scheduled && wants_fired => unfinished_count,
                None if wants_scheduled => not_due,
                None => unfinished_count.saturating_sub(not_due),
                // In a paused or rate-limited lane, a due trigger may not have fired, and the wheel cannot tell. Few
                // have fired, so those are read.
                Some(_) => {
                    let query = ListQuery { states: vec![TriggerStatus::Fired], ..query.clone() };
                    // With `drop` as the visitor, the triggers are only counted.
                    let fired_total = visit_all(store, vec![scan.unfinished_matching(&query)], rows_max, drop)?;
                    sum.is_lower_bound |= fired_total.is_lower_bound;
                    rows_max = rows_max.saturating_sub(fired_total.count as usize);
                    match fired_total.is_lower_bound {
                        _ if wants_fired => fired_total.count,
                        true => not_due,
                        false => unfinished_count.saturating_sub(fired_total.count),
                    }
                }
            };
        } else if scan.unfinished_count > 0
            && !needs_rows
            && scan.positions_match_due_times()
            && wants_scheduled
            && first_minute < end_minute
        {
            // Minute counters cover the whole minutes of the range. Only its two edges are scanned.
            counter_lanes.insert(scan.lane);
            remaining_scan.unfinished_count = 0;
            scan.includes_ended = false;
            let mut leading_edge = scan;
            let mut trailing_edge = scan;
            leading_edge.to = Position::first_possible_at(first_minute);
            trailing_edge.from = Position::first_possible_at(end_minute);
            scans.extend([leading_edge, trailing_edge]);
        }
        if remaining_scan.unfinished_count > 0 || remaining_scan.includes_ended {
            scans.push(remaining_scan);
        }
    }
    for part in [
        sum_minutes(store, &counter_lanes, (first_minute, end_minute), rows_max.saturating_mul(COUNTERS_PER_ROW))?,
        visit_all(store, scans, rows_max, drop)?,
    ] {
        sum = Total { count: sum.count + part.count, is_lower_bound: sum.is_lower_bound || part.is_lower_bound };
    }
    Ok(sum)
}

/// Adds up the counters of these lanes for a range of minutes. It reads at most `rows_max` counters.
fn sum_minutes(
    store: &dyn Read,
    lanes: &BTreeSet<LaneId>,
    (from, to): (Timestamp, Timestamp),
    mut rows_max: usize,
) -> Result<Total, StoreError> {
    let mut sum = Total::default();
    if lanes.is_empty() {
        return Ok(sum);
    }
    let first_key = keys::due_in_minute_counter(from, LaneId::default());
    store.scan(&first_key, &keys::due_in_minute_counter(to, LaneId::default()), &mut |key, value| {
        sum.is_lower_bound = rows_max == 0;
        if keys::minute_counter_fields(key).is_some_and(|(_, lane)| lanes.contains(&lane)) {
            sum.count += u64::try_from(decode_counter(value)).unwrap_or(0);
        }
        rows_max = rows_max.saturating_sub(1);
        break_if(sum.is_lower_bound)
    })?;
    Ok(sum)
}

/// Visits and counts the triggers that match, by reading about `rows_max` rows at most.
pub fn visit_matches(
    store: &dyn Read,
    query: &ListQuery,
    rows_max: usize,
    visit: impl FnMut(TriggerView),
) -> Result<Total, StoreError> {
    visit_all(store, LaneScan::of_matching_lanes(store, &Topics::load(store)?, query)?, rows_max, visit)
}

/// Reads the scans in turns, so that a large lane does not use up `rows_max` before the others are read.
fn visit_all(
    store: &dyn Read,
    mut scans: Vec<LaneScan<'_>>,
    rows_max: usize,
    mut visit: impl FnMut(TriggerView),
) -> Result<Total, StoreError> {
    let mut count = 0;
    let mut rows = 0;
    while !scans.is_empty() && rows < rows_max && !store.is_out_of_time() {
        let rows_per_lane = (rows_max / scans.len()).min(CHUNK_ROWS / 4);
        for scan in &mut scans {
            let chunk = scan.read_chunk(store, rows_per_lane)?;
            // `rows_read` is at least 1. Subtract 1 for a scan that has ended, so that empty lanes do not use up the
            // limit.
            rows += chunk.rows_read - 1 + usize::from(scan.from < scan.to);
            count += chunk.views.len() as u64;
            chunk.views.into_iter().for_each(&mut visit);
        }
        scans.retain(|scan| scan.from < scan.to);
    }
    Ok(Total { count, is_lower_bound: !scans.is_empty() })
}
