//! Counts the triggers that match a filter: from counters where the filter allows it, and else by a bounded scan.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::LaneId;
use crate::overlay::decode_counter;
use crate::reply::Outcome;
use crate::state::topics::Topics;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

use super::list::ListQuery;
use super::scan::{CHUNK, Scan, start_of};
use super::status;
use super::view::TriggerView;

/// The number of counters that may be read in place of one trigger.
const COUNTERS_PER_ROW: usize = 8;

/// The number of triggers that match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub count: u64,
    /// Whether rows were left unread, so that there may be more.
    pub at_least: bool,
}

/// Counts the triggers that match, by reading about `rows_max` rows at most. `not_due` returns the number of a lane's
/// triggers that are due after the store's watermark, as the wheel counts them.
pub fn total(
    store: &dyn Read,
    query: &ListQuery,
    not_due: impl Fn(LaneId) -> u64,
    mut rows_max: usize,
) -> Result<Total, StoreError> {
    let topics = Topics::load(store)?;
    let has_range = query.due_from.is_some() || query.due_to.is_some();
    let needs_rows =
        !query.labels.is_empty() || query.dead_letters.as_ref().is_some_and(|it| *it != Default::default());
    let (scheduled, fired) = (query.has_state(Outcome::Scheduled), query.has_state(Outcome::Fired));
    // Whole minutes in the future have counters, and none of their triggers has fired or was delayed by links.
    let earliest =
        status(store)?.watermark().after(Delay::from_millis(2)).max(query.due_from.unwrap_or(Timestamp::MIN));
    let first = keys::minute_of(earliest.after(Delay::from_millis(59_999)));
    let end = keys::minute_of(query.due_to.unwrap_or(Timestamp::MAX));
    let (mut sum, mut scans, mut counted) = (Total::default(), Vec::new(), BTreeSet::new());
    for mut scan in Scan::all(store, &topics, query)? {
        let mut rest = scan;
        if scan.live > 0 && !needs_rows && !has_range {
            let (live, not_due) = (std::mem::take(&mut rest.live), not_due(scan.lane));
            sum.count += match scan.marks().released {
                _ if !scan.lane.class().is_first_attempt() || scheduled && fired => live,
                None if scheduled => not_due,
                None => live.saturating_sub(not_due),
                // The triggers of a held lane may be due without having fired. Few have fired, so these are read.
                Some(_) => {
                    let query = ListQuery { states: vec![Outcome::Fired], ..query.clone() };
                    let open = visit_all(store, vec![scan.with(&query)], rows_max, drop)?;
                    sum.at_least |= open.at_least;
                    rows_max = rows_max.saturating_sub(open.count as usize);
                    match open.at_least {
                        _ if fired => open.count,
                        true => not_due,
                        false => live.saturating_sub(open.count),
                    }
                }
            };
        } else if scan.live > 0 && !needs_rows && scan.is_in_due_order() && scheduled && first < end {
            counted.insert(scan.lane);
            (rest.live, scan.ended) = (0, false);
            let (mut early, mut late) = (scan, scan);
            (early.to, late.from) = (start_of(first), start_of(end));
            scans.extend([early, late]);
        }
        scans.extend(Some(rest).filter(|rest| rest.live > 0 || rest.ended));
    }
    for part in [
        sum_minutes(store, &counted, (first, end), rows_max.saturating_mul(COUNTERS_PER_ROW))?,
        visit_all(store, scans, rows_max, drop)?,
    ] {
        sum = Total { count: sum.count + part.count, at_least: sum.at_least || part.at_least };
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
    store.scan(&keys::count(from, LaneId::default()), &keys::count(to, LaneId::default()), &mut |key, value| {
        sum.at_least = rows_max == 0;
        if keys::count_fields(key).is_some_and(|(_, lane)| lanes.contains(&lane)) {
            sum.count += u64::try_from(decode_counter(value)).unwrap_or(0);
        }
        rows_max = rows_max.saturating_sub(1);
        if sum.at_least { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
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
    visit_all(store, Scan::all(store, &Topics::load(store)?, query)?, rows_max, visit)
}

/// The lanes take turns, so that a large one does not hide the others.
fn visit_all(
    store: &dyn Read,
    mut scans: Vec<Scan<'_>>,
    rows_max: usize,
    mut visit: impl FnMut(TriggerView),
) -> Result<Total, StoreError> {
    let (mut count, mut rows) = (0, 0);
    while !scans.is_empty() && rows < rows_max && !store.is_out_of_time() {
        let share = (rows_max / scans.len()).min(CHUNK / 4);
        for scan in &mut scans {
            let chunk = scan.read(store, share)?;
            // An empty lane must not use up the limit.
            rows += chunk.rows - 1 + usize::from(chunk.end.is_some());
            count += chunk.views.len() as u64;
            chunk.views.into_iter().for_each(&mut visit);
        }
        scans.retain(|scan| scan.from < scan.to);
    }
    Ok(Total { count, at_least: !scans.is_empty() })
}
