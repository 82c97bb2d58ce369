//! Reads the rows of triggers that [keep failing](crate::record::Trigger::keeps_failing).

use bytes::Bytes;

use crate::keys;
use crate::lane::Position;
use crate::record::{corrupt_row_error, decode_id_and_trigger};
use crate::store::{Read, StoreError, break_if, try_scan};

use super::{Cursor, lane_marks};

/// The most rows that one page reads.
const PAGE_ROWS_MAX: usize = 1_000;

/// The result of searching a part of a lane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailingPage {
    /// The positions of the triggers that keep failing.
    pub positions: Vec<Position>,
    /// The start of the next page, or `None` at the end of the lane.
    pub next: Option<Position>,
}

/// Searches the rows of a lane from `start` on, inclusive.
pub fn failing_page(store: &dyn Read, start: Cursor) -> Result<FailingPage, StoreError> {
    let Cursor { lane, position } = start;
    let from = keys::trigger(lane, position.max(lane_marks(store, lane)?.floor));
    let mut page = FailingPage::default();
    let mut rows_read = 0;
    try_scan(store, &from, &keys::first_key_after_lane(keys::TRIGGER, lane), |key, row| {
        let position = keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?;
        let (_, trigger) = decode_id_and_trigger(&Bytes::copy_from_slice(row))?;
        if trigger.keeps_failing() {
            page.positions.push(position);
        }
        rows_read += 1;
        if rows_read == PAGE_ROWS_MAX {
            page.next = Some(position.next_possible());
        }
        Ok(break_if(page.next.is_some()))
    })?;
    Ok(page)
}

/// Returns the id and the last error of the trigger in this row, or `None` if it has left the row.
pub fn id_and_last_error(store: &dyn Read, row: Cursor) -> Result<Option<(String, String)>, StoreError> {
    let Some(value) = store.get(&keys::trigger(row.lane, row.position))? else { return Ok(None) };
    let (id, trigger) = decode_id_and_trigger(&value)?;
    Ok(Some((id, trigger.failure_streak().unwrap_or_default().latest_error)))
}
