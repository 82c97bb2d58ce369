//! A write buffer on top of a store. Reads through the overlay see the buffered writes.

mod key;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::store::{Read, StoreError, Write, WriteRef};

use self::key::OverlayKey;

/// Buffers writes over a base store, with savepoints.
///
/// One overlay serves all entries of one write batch. Later writes to a key replace earlier ones, and counter deltas
/// are summed, so each key yields at most one write.
pub struct Overlay<'a> {
    base: &'a dyn Read,
    pending_writes: BTreeMap<OverlayKey, PendingWrite>,
    /// Ranges deleted from the base. A range delete also removes earlier writes from `pending_writes`, so those that
    /// remain always take precedence.
    deleted_ranges: Vec<(Vec<u8>, Vec<u8>)>,
    /// The results of `prefetch`, sorted by key.
    prefetched: Vec<(OverlayKey, Option<Bytes>)>,
    undo_log: Vec<UndoStep>,
    open_savepoints: usize,
}

/// A point to roll back to. Savepoints must be rolled back or released in reverse order of creation.
#[must_use = "a savepoint is either rolled back or released"]
#[derive(Debug)]
pub struct Savepoint {
    undo_log_len: usize,
}

/// The buffered change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PendingWrite {
    Put(Vec<u8>),
    Deleted,
    /// A delta to add to the base's counter.
    Add(i64),
}

impl PendingWrite {
    /// Returns the row's value after this write. `base_counter` is the value in the base store, if the row is a
    /// counter.
    fn resulting_value(&self, base_counter: i64) -> Option<Cow<'_, [u8]>> {
        match self {
            PendingWrite::Put(value) => Some(Cow::Borrowed(value)),
            PendingWrite::Deleted => None,
            PendingWrite::Add(delta) => Some(Cow::Owned(encode_counter(base_counter.wrapping_add(*delta)))),
        }
    }
}

/// The state that a rollback restores.
enum UndoStep {
    /// The earlier write to a key, if it had one.
    Row(OverlayKey, Option<PendingWrite>),
    /// The writes that a range delete has discarded.
    Range(Vec<(OverlayKey, PendingWrite)>),
}

impl<'a> Overlay<'a> {
    pub fn new(base: &'a dyn Read) -> Self {
        Overlay {
            base,
            pending_writes: BTreeMap::new(),
            deleted_ranges: Vec::new(),
            prefetched: Vec::new(),
            undo_log: Vec::new(),
            open_savepoints: 0,
        }
    }

    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.set(key, PendingWrite::Put(value));
    }

    /// Removes a key, if it exists.
    pub fn delete(&mut self, key: &[u8]) {
        self.set(key, PendingWrite::Deleted);
    }

    /// Removes every key with `from <= key < to`.
    pub fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        if from >= to {
            return;
        }
        let mut discarded_writes = self.pending_writes.split_off(&OverlayKey::from(from));
        self.pending_writes.append(&mut discarded_writes.split_off(&OverlayKey::from(to)));
        if self.open_savepoints > 0 {
            self.undo_log.push(UndoStep::Range(discarded_writes.into_iter().collect()));
        }
        self.deleted_ranges.push((from.to_vec(), to.to_vec()));
    }

    pub fn add_to_counter(&mut self, key: &[u8], delta: i64) {
        let key = OverlayKey::from(key);
        let old_write = match self.pending_writes.entry(key.clone()) {
            Entry::Occupied(mut row) => {
                let write = row.get_mut();
                let old_write = write.clone();
                match write {
                    PendingWrite::Add(sum) => *sum = sum.wrapping_add(delta),
                    PendingWrite::Put(value) => *value = encode_counter(decode_counter(value).wrapping_add(delta)),
                    PendingWrite::Deleted => *write = PendingWrite::Put(encode_counter(delta)),
                }
                Some(old_write)
            }
            Entry::Vacant(row) => {
                row.insert(PendingWrite::Add(delta));
                None
            }
        };
        self.log_undo(key, old_write);
    }

    fn set(&mut self, key: &[u8], write: PendingWrite) {
        let key = OverlayKey::from(key);
        let old_write = self.pending_writes.insert(key.clone(), write);
        self.log_undo(key, old_write);
    }

    fn log_undo(&mut self, key: OverlayKey, old_write: Option<PendingWrite>) {
        if self.open_savepoints > 0 {
            self.undo_log.push(UndoStep::Row(key, old_write));
        }
    }

    /// Reads several rows from the base in one batch, if the base supports that. Until the next call, reads of these
    /// rows are served from memory. Use it only for keys that no range delete covers (see
    /// [`Read::get_batch_if_cheaper`]).
    pub fn prefetch(&mut self, keys: &[Vec<u8>]) -> Result<(), StoreError> {
        if keys.len() < 2 {
            return Ok(());
        }
        if let Some(values) = self.base.get_batch_if_cheaper(keys)? {
            if values.len() != keys.len() {
                return Err(StoreError(format!("{} values for {} keys", values.len(), keys.len())));
            }
            // The previous entry's rows are no longer needed.
            self.prefetched.clear();
            self.prefetched.extend(keys.iter().map(|key| OverlayKey::from(key.as_slice())).zip(values));
            self.prefetched.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        }
        Ok(())
    }

    /// Returns the value written to this overlay, ignoring the base.
    pub fn buffered_value(&self, key: &[u8]) -> Option<Bytes> {
        match self.pending_writes.get(&OverlayKey::from(key)) {
            Some(PendingWrite::Put(value)) => Some(Bytes::copy_from_slice(value)),
            _ => None,
        }
    }

    pub fn savepoint(&mut self) -> Savepoint {
        self.open_savepoints += 1;
        Savepoint { undo_log_len: self.undo_log.len() }
    }

    /// Undoes every write since the savepoint.
    pub fn rollback(&mut self, savepoint: Savepoint) {
        for undo in self.undo_log.drain(savepoint.undo_log_len..).rev() {
            match undo {
                UndoStep::Row(key, Some(write)) => drop(self.pending_writes.insert(key, write)),
                UndoStep::Row(key, None) => drop(self.pending_writes.remove(&key)),
                UndoStep::Range(rows) => {
                    self.deleted_ranges.pop();
                    self.pending_writes.extend(rows);
                }
            }
        }
        self.open_savepoints -= 1;
    }

    /// Keeps the writes since the savepoint. An outer savepoint can still undo them.
    pub fn release_savepoint(&mut self, savepoint: Savepoint) {
        let _ = savepoint;
        self.open_savepoints -= 1;
        if self.open_savepoints == 0 {
            self.undo_log.clear();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.pending_writes.is_empty() && self.deleted_ranges.is_empty()
    }

    /// Returns the writes in the order in which they must be applied: range deletes first, then the others by key.
    pub fn into_writes(self) -> Vec<Write> {
        let mut writes = Vec::with_capacity(self.deleted_ranges.len() + self.pending_writes.len());
        self.for_each_write(|change| writes.push(change.into()));
        writes
    }

    /// Calls `visit` with every write, in the order of [`into_writes`](Self::into_writes).
    pub fn for_each_write(&self, mut visit: impl FnMut(WriteRef<'_>)) {
        for (from, to) in &self.deleted_ranges {
            visit(WriteRef::DeleteRange { from, to });
        }
        for (key, write) in &self.pending_writes {
            key.with_bytes(|key| match write {
                PendingWrite::Put(value) => visit(WriteRef::Put { key, value }),
                PendingWrite::Deleted => visit(WriteRef::Delete { key }),
                PendingWrite::Add(delta) => visit(WriteRef::Add { key, delta: *delta }),
            });
        }
    }

    /// Returns the approximate size of the writes, including their keys.
    pub fn approximate_bytes(&self) -> usize {
        self.pending_writes
            .values()
            .map(|write| if let PendingWrite::Put(value) = write { 64 + value.len() } else { 64 })
            .sum()
    }

    fn is_range_deleted(&self, key: &[u8]) -> bool {
        self.deleted_ranges.iter().any(|(from, to)| from.as_slice() <= key && key < to.as_slice())
    }

    fn base_get(&self, key: &OverlayKey, key_bytes: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.is_range_deleted(key_bytes) {
            return Ok(None);
        }
        match self.prefetched.binary_search_by(|(prefetched, _)| prefetched.cmp(key)) {
            Ok(index) => Ok(self.prefetched[index].1.clone()),
            Err(_) => self.base.get(key_bytes),
        }
    }
}

impl Read for Overlay<'_> {
    fn get(&self, key_bytes: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = OverlayKey::from(key_bytes);
        match self.pending_writes.get(&key) {
            Some(PendingWrite::Put(value)) => Ok(Some(Bytes::copy_from_slice(value))),
            Some(PendingWrite::Deleted) => Ok(None),
            Some(PendingWrite::Add(delta)) => {
                let base_counter = self.base_get(&key, key_bytes)?.map_or(0, |value| decode_counter(&value));
                Ok(Some(Bytes::from(encode_counter(base_counter.wrapping_add(*delta)))))
            }
            None => self.base_get(&key, key_bytes),
        }
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        if from >= to {
            return Ok(());
        }
        // Merges two sorted sequences: the rows of the base, and the buffered writes, which take precedence.
        let mut buffered_writes = self.pending_writes.range(OverlayKey::from(from)..OverlayKey::from(to)).peekable();
        let mut stopped = false;
        self.base.scan(from, to, &mut |key, value| {
            let is_range_deleted = self.is_range_deleted(key);
            if buffered_writes.peek().is_none() {
                let flow = if is_range_deleted { ControlFlow::Continue(()) } else { visit(key, value) };
                stopped = flow.is_break();
                return flow;
            }
            let base_key = OverlayKey::from(key);
            while let Some((buffered_key, write)) =
                buffered_writes.next_if(|(buffered_key, _)| **buffered_key < base_key)
            {
                if visit_buffered(buffered_key, write, &mut *visit).is_break() {
                    stopped = true;
                    return ControlFlow::Break(());
                }
            }
            let flow = match buffered_writes.next_if(|(buffered_key, _)| **buffered_key == base_key) {
                Some((_, write)) => {
                    let base_counter = if is_range_deleted { 0 } else { decode_counter(value) };
                    write.resulting_value(base_counter).map_or(ControlFlow::Continue(()), |value| visit(key, &value))
                }
                None if is_range_deleted => ControlFlow::Continue(()),
                None => visit(key, value),
            };
            stopped = flow.is_break();
            flow
        })?;
        if !stopped {
            let _ =
                buffered_writes.try_for_each(|(buffered_key, write)| visit_buffered(buffered_key, write, &mut *visit));
        }
        Ok(())
    }
}

/// Visits a row that exists only in the overlay.
fn visit_buffered(
    key: &OverlayKey,
    write: &PendingWrite,
    mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
) -> ControlFlow<()> {
    match write.resulting_value(0) {
        Some(value) => key.with_bytes(|key| visit(key, &value)),
        None => ControlFlow::Continue(()),
    }
}

/// Encodes a counter in the format of [`Write::Add`].
pub fn encode_counter(value: i64) -> Vec<u8> {
    value.to_le_bytes().to_vec()
}

/// Reads a counter. An absent one is zero.
pub(crate) fn read_counter(store: &dyn Read, key: &[u8]) -> Result<i64, StoreError> {
    Ok(store.get(key)?.map_or(0, |bytes| decode_counter(&bytes)))
}

/// Decodes a counter in the format of [`Write::Add`]. A value that is not eight bytes long counts as zero.
pub fn decode_counter(value: &[u8]) -> i64 {
    value.try_into().map_or(0, i64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::memory::MemoryStore;

    #[derive(Clone, Debug)]
    enum Step {
        Put(u8, u8),
        Delete(u8),
        DeleteRange(u8, u8),
        Add(u8, i8),
        Savepoint,
        Rollback,
        Release,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0u8..12, any::<u8>()).prop_map(|(key, value)| Step::Put(key, value)),
            2 => (0u8..12).prop_map(Step::Delete),
            1 => (0u8..12, 0u8..13).prop_map(|(from, to)| Step::DeleteRange(from, to)),
            // Counters have their own key range, as in the real layout.
            3 => (12u8..16, any::<i8>()).prop_map(|(key, delta)| Step::Add(key, delta)),
            1 => (12u8..16, 12u8..17).prop_map(|(from, to)| Step::DeleteRange(from, to)),
            2 => Just(Step::Savepoint),
            1 => Just(Step::Rollback),
            1 => Just(Step::Release),
        ]
    }

    fn rows(read: &dyn Read) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        read.scan(&[0], &[255], &mut visit).unwrap();
        rows
    }

    proptest! {
        /// Fails if `rollback` replays its undo log forwards.
        #[test]
        fn reads_like_a_store_written_at_once(before in proptest::collection::vec(step(), 0..20), steps in proptest::collection::vec(step(), 0..60)) {
            let mut base = MemoryStore::default();
            let write = |store: &mut MemoryStore, step: &Step| match *step {
                Step::Put(key, value) => store.write(vec![Write::Put { key: vec![key], value: vec![value] }]),
                Step::Delete(key) => store.write(vec![Write::Delete { key: vec![key] }]),
                Step::DeleteRange(from, to) => store.write(vec![Write::DeleteRange { from: vec![from], to: vec![to] }]),
                Step::Add(key, delta) => store.write(vec![Write::Add { key: vec![key], delta: delta.into() }]),
                _ => {}
            };
            for step in &before {
                write(&mut base, step);
            }
            let mut plain = base.clone();
            let mut overlay = Overlay::new(&base);
            let mut saved = Vec::new();
            for step in &steps {
                write(&mut plain, step);
                match *step {
                    Step::Put(key, value) => overlay.put(&[key], vec![value]),
                    Step::Delete(key) => overlay.delete(&[key]),
                    Step::DeleteRange(from, to) => overlay.delete_range(&[from], &[to]),
                    Step::Add(key, delta) => overlay.add_to_counter(&[key], delta.into()),
                    Step::Savepoint => saved.push((overlay.savepoint(), plain.clone())),
                    Step::Rollback => if let Some((savepoint, then)) = saved.pop() {
                        overlay.rollback(savepoint);
                        plain = then;
                    },
                    Step::Release => if let Some((savepoint, _)) = saved.pop() {
                        overlay.release_savepoint(savepoint);
                    },
                }
                prop_assert_eq!(rows(&overlay), rows(&plain));
                for key in 0..17 {
                    prop_assert_eq!(overlay.get(&[key]).unwrap(), plain.get(&[key]).unwrap());
                }
            }
            let writes = overlay.into_writes();
            base.write(writes);
            prop_assert_eq!(rows(&base), rows(&plain));
        }
    }
}
