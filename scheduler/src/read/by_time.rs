//! Pages of triggers in the order of their times: a merge of the lanes of a partition.
//!
//! The order is that of positions, which are unique in a partition. So a retry sorts by its retry time, a dead letter
//! by the time at which it was dead-lettered, and any other trigger by its due time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::lane::{Generation, Position};
use crate::state::topics::Topics;
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::links::add_link_state;
use super::list::ListQuery;
use super::scan::LaneScan;
use super::view::TriggerView;

/// Part of a list in the order of time.
#[derive(Clone, Debug, PartialEq)]
pub struct TimePage {
    /// A page may be short or empty and still have a next page.
    pub items: Vec<TriggerView>,
    /// The position up to which the list is complete. `None` on the last page.
    pub next: Option<Position>,
    pub rows_read: usize,
}

/// Lists the triggers after a position, in the order of their positions. The page ends early after about `rows_max`
/// rows, but it always advances.
pub fn list_by_time(
    store: &dyn Read,
    query: &ListQuery,
    after: Option<Position>,
    rows_max: usize,
) -> Result<TimePage, StoreError> {
    let topics = Topics::load(store)?;
    let from = after.unwrap_or(Position::MIN).next_possible();
    // Each lane has a scan for its unread part, and a buffer of matches. The heap has each lane's next position: that
    // of its first match, or else the start of its unread part.
    let mut lanes = Vec::new();
    let mut heap = BinaryHeap::new();
    for mut scan in LaneScan::of_matching_lanes(store, &topics, query)? {
        scan.from = scan.from.max(from);
        if scan.try_seek_first_row(store)? {
            heap.push(Reverse((scan.from, lanes.len())));
            lanes.push((scan, VecDeque::new()));
        }
    }
    let rows_per_lane = query.limit.div_ceil(lanes.len().max(1));
    let mut items = Vec::<TriggerView>::new();
    let mut rows_read = 0;
    let mut bytes = 0;
    while let Some(Reverse((first, lane_index))) = heap.pop() {
        if query.is_page_full(&items, bytes) {
            return Ok(TimePage { next: items.last().map(|view| view.position), items, rows_read });
        }
        let (scan, matches) = &mut lanes[lane_index];
        if let Some(view) = matches.pop_front() {
            let view = add_link_state(store, view)?;
            bytes += view.approximate_bytes();
            items.push(view);
        } else if rows_read > 0 && first > from && (rows_read >= rows_max || store.is_out_of_time()) {
            // The unread part of this lane may begin at the position of the last item, which is in another lane.
            let next = Some(position_before(first)).max(items.last().map(|view| view.position));
            return Ok(TimePage { items, next, rows_read });
        } else {
            let chunk = scan.read_chunk(store, rows_per_lane.min(rows_max))?;
            rows_read += chunk.rows_read;
            matches.extend(chunk.views);
        }
        let next = matches.front().map(|view| view.position).or((scan.from < scan.to).then_some(scan.from));
        heap.extend(next.map(|position| Reverse((position, lane_index))));
    }
    Ok(TimePage { items, next: None, rows_read })
}

/// Returns the position immediately before one that is not the first.
fn position_before(position: Position) -> Position {
    match position.generation.number().checked_sub(1) {
        Some(number) => Position { generation: Generation::from_number(number), ..position },
        None => Position::last_possible_at(Timestamp::from_millis(position.due.as_millis().saturating_sub(1))),
    }
}
