//! Reads many small key ranges, most of which are adjacent.

use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{LaneId, Position};
use crate::store::{Read, StoreError};

/// Number of rows to skip by iterating before a new seek is cheaper.
const SKIPPED_ROWS_MAX: usize = 16;

/// Visits the rows in each range (`from <= key < to`), with the index of the range. The ranges must be ascending and
/// disjoint.
///
/// It iterates to nearby ranges and seeks to distant ones. So the cost depends on the number of ranges and of rows in
/// them, not on the rows between them.
pub(crate) fn visit_ranges<const N: usize>(
    store: &dyn Read,
    ranges: &[([u8; N], [u8; N])],
    mut visit: impl FnMut(usize, &[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let Some((_, end)) = ranges.last() else { return Ok(()) };
    let mut range_index = 0;
    let mut first_error = None;
    while range_index < ranges.len() && first_error.is_none() {
        let mut rows_skipped = 0;
        let mut reached_end = true;
        store.scan(&ranges[range_index].0, end, &mut |key, value| {
            while range_index < ranges.len() && key >= &ranges[range_index].1[..] {
                range_index += 1;
            }
            let Some((from, _)) = ranges.get(range_index) else { return ControlFlow::Break(()) };
            if key >= &from[..] {
                rows_skipped = 0;
                first_error = visit(range_index, key, value).err();
            } else {
                rows_skipped += 1;
            }
            if first_error.is_some() || rows_skipped > SKIPPED_ROWS_MAX {
                reached_end = false;
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        if reached_end {
            break;
        }
    }
    first_error.map_or(Ok(()), Err)
}

/// Visits the trigger rows at these ascending positions of a lane, each with the index of its position.
pub(crate) fn visit_triggers_at_positions(
    store: &dyn Read,
    lane: LaneId,
    positions: impl Iterator<Item = Position>,
    visit_row: impl FnMut(usize, &[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let ranges: Vec<_> = positions
        .map(|position| (keys::trigger(lane, position), keys::trigger(lane, position.next_possible())))
        .collect();
    visit_ranges(store, &ranges, visit_row)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::memory::MemoryStore;
    use crate::store::Write;

    proptest! {
        /// Fails if the visitor is called for a key between two ranges.
        #[test]
        fn finds_the_same_rows_as_single_scans(
            keys in proptest::collection::btree_set(any::<u16>(), 0..200),
            bounds in proptest::collection::btree_set(any::<u16>(), 0..40),
        ) {
            let mut store = MemoryStore::default();
            store.write(keys.iter().map(|key| Write::Put { key: key.to_be_bytes().to_vec(), value: vec![] }).collect());
            let bounds: Vec<_> = bounds.into_iter().map(u16::to_be_bytes).collect();
            let ranges: Vec<_> = bounds.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect();
            let mut expected = Vec::new();
            for (number, (from, to)) in ranges.iter().enumerate() {
                store.scan(from, to, &mut |key, _| {
                    expected.push((number, key.to_vec()));
                    ControlFlow::Continue(())
                }).unwrap();
            }
            let mut found = Vec::new();
            visit_ranges(&store, &ranges, |number, key, _| {
                found.push((number, key.to_vec()));
                Ok(())
            }).unwrap();
            prop_assert_eq!(found, expected);
        }
    }
}
