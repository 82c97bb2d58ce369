//! The interface to the ordered key-value store: a trait for reads, and a type for the resulting writes.
//!
//! The server implements it with RocksDB. Tests and the simulation use a `BTreeMap`.

use std::ops::ControlFlow;

use bytes::Bytes;

/// The store could not be read, or a row is corrupt. The replica must halt instead of guessing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("store: {0}")]
pub struct StoreError(pub String);

/// A consistent view of an ordered map from bytes to bytes.
pub trait Read {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the values of several keys in order, or `None` if a batch is no cheaper than single reads. Use it only
    /// for the rows that index trigger ids, and for the rows of businesses. Range deletes never cover those, so the
    /// store may ignore range deletes here.
    fn get_batch_if_cheaper(&self, keys: &[Vec<u8>]) -> Result<Option<Vec<Option<Bytes>>>, StoreError> {
        let _ = keys;
        Ok(None)
    }

    /// Visits the pairs with `from <= key < to` in ascending key order until the visitor breaks.
    #[expect(clippy::type_complexity, reason = "a name for the visitor would hide the lifetime it is borrowed for")]
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError>;

    /// Like [`scan`](Self::scan), in descending order. The default copies the whole range first, so a store that
    /// serves lists must replace it.
    #[expect(clippy::type_complexity, reason = "as for `scan`")]
    fn scan_descending(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let mut rows = Vec::new();
        self.scan(from, to, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        })?;
        let _ = rows.iter().rev().try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }

    /// Returns whether a list should end its page early, because its caller needs a response soon. Always false for
    /// apply.
    fn is_out_of_time(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Direction {
    Ascending = 0,
    Descending = 1,
}

/// Returns the result with which a visitor ends a scan, or continues it.
pub(crate) fn break_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

/// Like [`Read::scan`], for a visitor that can fail. Its first error ends the scan.
pub(crate) fn try_scan(
    store: &dyn Read,
    from: &[u8],
    to: &[u8],
    visit: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    try_scan_in(Direction::Ascending, store, from, to, visit)
}

/// Like [`try_scan`], in either direction.
pub(crate) fn try_scan_in(
    direction: Direction,
    store: &dyn Read,
    from: &[u8],
    to: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    let mut result = Ok(());
    let mut visit = |key: &[u8], value: &[u8]| {
        visit(key, value).unwrap_or_else(|error| {
            result = Err(error);
            ControlFlow::Break(())
        })
    };
    match direction {
        Direction::Ascending => store.scan(from, to, &mut visit)?,
        Direction::Descending => store.scan_descending(from, to, &mut visit)?,
    }
    result
}

/// Visits all rows of one table, until the visitor fails. `tag` is the first byte of the table's keys.
pub(crate) fn scan_table(
    store: &dyn Read,
    tag: u8,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    try_scan(store, &[tag], &[tag + 1], |key, value| visit(key, value).map(ControlFlow::Continue))
}

/// Decodes the first row with `from <= key < to`, if there is one.
pub(crate) fn first_row<T>(
    store: &dyn Read,
    from: &[u8],
    to: &[u8],
    decode: impl Fn(&[u8], &[u8]) -> Result<T, StoreError>,
) -> Result<Option<T>, StoreError> {
    let mut first = None;
    store.scan(from, to, &mut |key, value| {
        first = Some(decode(key, value));
        ControlFlow::Break(())
    })?;
    first.transpose()
}

/// One change. A list of changes must be applied atomically and in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put {
        key: Vec<u8>,
        value: Vec<u8>,
    },
    /// Removes a key, if it exists.
    Delete {
        key: Vec<u8>,
    },
    /// Removes every key with `from <= key < to`.
    DeleteRange {
        from: Vec<u8>,
        to: Vec<u8>,
    },
    /// Adds to a counter: a little-endian `i64` that is zero when absent. The sum wraps, so the order of additions does
    /// not matter.
    Add {
        key: Vec<u8>,
        delta: i64,
    },
}

/// A borrowed [`Write`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteRef<'a> {
    Put { key: &'a [u8], value: &'a [u8] },
    Delete { key: &'a [u8] },
    DeleteRange { from: &'a [u8], to: &'a [u8] },
    Add { key: &'a [u8], delta: i64 },
}

impl From<WriteRef<'_>> for Write {
    fn from(change: WriteRef<'_>) -> Write {
        match change {
            WriteRef::Put { key, value } => Write::Put { key: key.to_vec(), value: value.to_vec() },
            WriteRef::Delete { key } => Write::Delete { key: key.to_vec() },
            WriteRef::DeleteRange { from, to } => Write::DeleteRange { from: from.to_vec(), to: to.to_vec() },
            WriteRef::Add { key, delta } => Write::Add { key: key.to_vec(), delta },
        }
    }
}
