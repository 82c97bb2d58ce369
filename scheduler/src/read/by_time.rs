//! Pages of triggers in the order of their times: a merge of the lanes of a partition.
//!
//! The order is that of positions, which are unique in a partition. So a retry sorts by its retry time, a dead letter
//! by the time at which it was dead-lettered, and any other trigger by its due time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

use crate::lane::Position;
use crate::state::topics::Topics;
use crate::store::{Direction, Read, StoreError};
use crate::time::Timestamp;

use super::history::HistoryReader;
use super::list::ListQuery;
use super::scan::LaneScan;
use super::view::{TriggerView, get_trigger};

/// Part of a list in the order of time.
#[derive(Clone, Debug, PartialEq)]
pub struct TimePage {
    /// A page may be short or empty and still have a next page.
    pub items: Vec<TriggerView>,
    /// The position up to which the list is complete. `None` on the last page.
    pub next: Option<Position>,
    pub rows_read: usize,
}

impl Direction {
    /// Returns a number that grows as a scan in this direction advances.
    pub(super) fn rank(self, position: Position) -> u128 {
        let rank = u128::from(position.due.as_millis()) << 64 | u128::from(position.generation.number());
        if self == Direction::Ascending { rank } else { !rank }
    }

    /// Returns the first position of a page that continues after `after`.
    fn start_after(self, after: Option<Position>) -> Position {
        match self {
            Direction::Ascending => after.unwrap_or(Position::MIN).next_possible(),
            Direction::Descending => after.unwrap_or(Position::first_possible_at(Timestamp::MAX)).previous_possible(),
        }
    }

    /// Returns the position that a scan passes immediately before this one.
    fn before(self, position: Position) -> Position {
        if self == Direction::Ascending { position.previous_possible() } else { position.next_possible() }
    }
}

/// Lists the triggers after a position, in the order of their positions. The page ends early after about `rows_max`
/// rows, but it always advances.
pub fn list_by_time(
    store: &dyn Read,
    query: &ListQuery,
    after: Option<Position>,
    mut rows_max: usize,
) -> Result<TimePage, StoreError> {
    let topics = Topics::load(store)?;
    let direction = query.direction;
    let start = direction.start_after(after);
    let heap_entry = |position, lane_index| Reverse((direction.rank(position), position, lane_index));
    // Each lane has a scan for its unread part, and a buffer of matches. The heap has each lane's next position: that
    // of its first match, or else the start of its unread part.
    let mut lanes = Vec::new();
    let mut heap = BinaryHeap::new();
    for mut scan in LaneScan::of_matching_lanes(store, &topics, query)? {
        scan.skip_to(start);
        scan.seek_first_row(store)?;
        if let Some(first) = scan.next_position() {
            heap.push(heap_entry(first, lanes.len()));
            lanes.push((scan, VecDeque::new()));
        }
    }
    let even_share = query.limit.div_ceil(lanes.len().max(1));
    // The first lane often supplies the whole page, and each chunk costs seeks. So the first chunk has the size of the
    // page, and each further one half as much, down to an even share.
    let mut rows_wanted = query.limit;
    let mut items = Vec::<TriggerView>::new();
    let mut rows_read = 0;
    let mut bytes = 0;
    let mut history = HistoryReader::default();
    while let Some(Reverse((_, first, lane_index))) = heap.pop() {
        if query.is_page_full(&items, bytes) {
            return Ok(TimePage { next: items.last().map(|view| view.position), items, rows_read });
        }
        let (scan, matches) = &mut lanes[lane_index];
        if let Some(view) = matches.pop_front() {
            let view = query.complete_view(store, &mut history, view)?;
            bytes += view.approximate_bytes();
            items.push(view);
        } else if rows_read > 0 && first != start && (rows_read >= rows_max || store.is_out_of_time()) {
            // The unread part of this lane may begin at the position of the last item, which is in another lane.
            let is_listed = items.last().is_some_and(|view| view.position == first);
            let next = Some(if is_listed { first } else { direction.before(first) });
            return Ok(TimePage { items, next, rows_read });
        } else {
            let begins_search = !query.labels.is_empty() && scan.chunk_size == 0;
            let chunk = scan.read_chunk(store, rows_wanted.min(rows_max))?;
            rows_wanted = even_share.max(rows_wanted / 2);
            // Each page of a search reads from every lane. Hundreds of topics must not leave it without a budget.
            if begins_search {
                rows_max = rows_max.saturating_add(2 * chunk.rows_read);
            }
            rows_read += chunk.rows_read;
            matches.extend(chunk.views);
        }
        let next = matches.front().map(|view| view.position).or(scan.next_position());
        heap.extend(next.map(|position| heap_entry(position, lane_index)));
    }
    Ok(TimePage { items, next: None, rows_read })
}

/// Like [`list_by_time`], but only for the triggers with these positions and ids that are in an attempt. The query's
/// topic is not checked.
pub fn list_running(
    store: &dyn Read,
    query: &ListQuery,
    mut running: Vec<(Position, Arc<str>)>,
    after: Option<Position>,
    rows_max: usize,
) -> Result<TimePage, StoreError> {
    let direction = query.direction;
    running.retain(|(position, _)| direction.rank(*position) >= direction.rank(direction.start_after(after)));
    running.sort_unstable_by_key(|(position, _)| direction.rank(*position));
    let mut page = TimePage { items: Vec::new(), next: None, rows_read: 0 };
    let mut bytes = 0;
    let mut history = HistoryReader::default();
    for (position, id) in running {
        if query.is_page_full(&page.items, bytes) || page.rows_read > rows_max {
            return Ok(page);
        }
        page.next = Some(position);
        page.rows_read += 1;
        // The attempt may have ended since the dispatcher listed it.
        if let Some(view) = get_trigger(store, &query.namespace, &id)?
            && view.position == position
            && view.content.is_some()
            && query.matches_except_namespace_and_topic(&view)
        {
            let view = query.complete_view(store, &mut history, view)?;
            bytes += view.approximate_bytes();
            page.items.push(view);
        }
    }
    Ok(TimePage { next: None, ..page })
}
