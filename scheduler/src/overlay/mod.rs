//! A write buffer on top of a store. Reads through the overlay see the buffered writes.

mod key;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use self::key::Key;
use crate::store::{Change, Read, StoreError, Write};

/// Buffers writes over a base store, with savepoints.
///
/// One overlay serves all entries of one write batch. Later writes to a key replace earlier ones, and counter deltas
/// are summed, so each key yields at most one write.
pub struct Overlay<'a> {
    base: &'a dyn Read,
    rows: BTreeMap<Key, Slot>,
    /// Ranges deleted from the base. A range delete also removes earlier writes from `rows`, so `rows` always takes
    /// precedence.
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
    /// The results of `prefetch`, sorted by key.
    known: Vec<(Key, Option<Bytes>)>,
    undo: Vec<Undo>,
    savepoints: usize,
}

/// A point to roll back to. Savepoints must be rolled back or released in reverse order of creation.
#[must_use = "a savepoint is either rolled back or released"]
#[derive(Debug)]
pub struct Savepoint {
    undo: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Slot {
    Put(Vec<u8>),
    Deleted,
    /// A delta to add to the base's counter.
    Add(i64),
}

impl Slot {
    /// Returns the value. `below` is the base's value if the row is a counter.
    fn resolved(&self, below: i64) -> Option<Cow<'_, [u8]>> {
        match self {
            Slot::Put(value) => Some(Cow::Borrowed(value)),
            Slot::Deleted => None,
            Slot::Add(delta) => Some(Cow::Owned(encode_counter(below.wrapping_add(*delta)))),
        }
    }
}

enum Undo {
    Row(Key, Option<Slot>),
    Range(Vec<(Key, Slot)>),
}

impl<'a> Overlay<'a> {
    pub fn new(base: &'a dyn Read) -> Self {
        Overlay { base, rows: BTreeMap::new(), ranges: Vec::new(), known: Vec::new(), undo: Vec::new(), savepoints: 0 }
    }

    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.set(key, Slot::Put(value));
    }

    /// Removes a key, if it exists.
    pub fn delete(&mut self, key: &[u8]) {
        self.set(key, Slot::Deleted);
    }

    /// Removes every key with `from <= key < to`.
    pub fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        if from >= to {
            return;
        }
        let mut inside = self.rows.split_off(&Key::from(from));
        self.rows.append(&mut inside.split_off(&Key::from(to)));
        if self.savepoints > 0 {
            self.undo.push(Undo::Range(inside.into_iter().collect()));
        }
        self.ranges.push((from.to_vec(), to.to_vec()));
    }

    /// Adds to a counter.
    pub fn add(&mut self, key: &[u8], delta: i64) {
        let key = Key::from(key);
        let before = match self.rows.entry(key.clone()) {
            Entry::Occupied(mut row) => {
                let slot = row.get_mut();
                let before = slot.clone();
                match slot {
                    Slot::Add(sum) => *sum = sum.wrapping_add(delta),
                    Slot::Put(value) => *value = encode_counter(decode_counter(value).wrapping_add(delta)),
                    Slot::Deleted => *slot = Slot::Put(encode_counter(delta)),
                }
                Some(before)
            }
            Entry::Vacant(row) => {
                row.insert(Slot::Add(delta));
                None
            }
        };
        self.remember(key, before);
    }

    fn set(&mut self, key: &[u8], slot: Slot) {
        let key = Key::from(key);
        let before = self.rows.insert(key.clone(), slot);
        self.remember(key, before);
    }

    fn remember(&mut self, key: Key, before: Option<Slot>) {
        if self.savepoints > 0 {
            self.undo.push(Undo::Row(key, before));
        }
    }

    /// Reads several rows from the base in one batch, if the base supports that. Until the next call, reads of these
    /// rows are served from memory. Use it only for keys that [`Read::get_many`] allows.
    pub fn prefetch(&mut self, keys: &[Vec<u8>]) -> Result<(), StoreError> {
        if keys.len() < 2 {
            return Ok(());
        }
        if let Some(values) = self.base.get_many(keys)? {
            if values.len() != keys.len() {
                return Err(StoreError(format!("{} values for {} keys", values.len(), keys.len())));
            }
            // The previous entry's rows are no longer needed.
            self.known.clear();
            self.known.extend(keys.iter().map(|key| Key::from(key.as_slice())).zip(values));
            self.known.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        }
        Ok(())
    }

    /// Returns the value written to this overlay, ignoring the base.
    pub fn written(&self, key: &[u8]) -> Option<Bytes> {
        match self.rows.get(&Key::from(key)) {
            Some(Slot::Put(value)) => Some(Bytes::copy_from_slice(value)),
            _ => None,
        }
    }

    pub fn savepoint(&mut self) -> Savepoint {
        self.savepoints += 1;
        Savepoint { undo: self.undo.len() }
    }

    /// Undoes every write since the savepoint.
    pub fn rollback(&mut self, savepoint: Savepoint) {
        for undo in self.undo.drain(savepoint.undo..).rev() {
            match undo {
                Undo::Row(key, Some(slot)) => drop(self.rows.insert(key, slot)),
                Undo::Row(key, None) => drop(self.rows.remove(&key)),
                Undo::Range(rows) => {
                    self.ranges.pop();
                    self.rows.extend(rows);
                }
            }
        }
        self.savepoints -= 1;
    }

    /// Keeps the writes since the savepoint. An outer savepoint can still undo them.
    pub fn release(&mut self, savepoint: Savepoint) {
        let _ = savepoint;
        self.savepoints -= 1;
        if self.savepoints == 0 {
            self.undo.clear();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.ranges.is_empty()
    }

    /// Returns the writes in the order in which they must be applied: range deletes first, then the others by key.
    pub fn into_writes(self) -> Vec<Write> {
        let mut writes = Vec::with_capacity(self.ranges.len() + self.rows.len());
        self.each_change(|change| writes.push(change.into()));
        writes
    }

    /// Calls `call` with every write, in the order of [`into_writes`](Self::into_writes).
    pub fn each_change(&self, mut call: impl FnMut(Change<'_>)) {
        for (from, to) in &self.ranges {
            call(Change::DeleteRange { from, to });
        }
        for (key, slot) in &self.rows {
            key.with(|key| match slot {
                Slot::Put(value) => call(Change::Put { key, value }),
                Slot::Deleted => call(Change::Delete { key }),
                Slot::Add(delta) => call(Change::Add { key, delta: *delta }),
            });
        }
    }

    /// Returns the approximate size of the writes, including their keys.
    pub fn bytes(&self) -> usize {
        self.rows.values().map(|slot| if let Slot::Put(value) = slot { 64 + value.len() } else { 64 }).sum()
    }

    fn removed(&self, key: &[u8]) -> bool {
        self.ranges.iter().any(|(from, to)| from.as_slice() <= key && key < to.as_slice())
    }

    fn base_get(&self, key: &Key, bytes: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.removed(bytes) {
            return Ok(None);
        }
        match self.known.binary_search_by(|(known, _)| known.cmp(key)) {
            Ok(at) => Ok(self.known[at].1.clone()),
            Err(_) => self.base.get(bytes),
        }
    }
}

impl Read for Overlay<'_> {
    fn get(&self, bytes: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = Key::from(bytes);
        match self.rows.get(&key) {
            Some(Slot::Put(value)) => Ok(Some(Bytes::copy_from_slice(value))),
            Some(Slot::Deleted) => Ok(None),
            Some(Slot::Add(delta)) => {
                let below = self.base_get(&key, bytes)?.map_or(0, |value| decode_counter(&value));
                Ok(Some(Bytes::from(encode_counter(below.wrapping_add(*delta)))))
            }
            None => self.base_get(&key, bytes),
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
        let mut above = self.rows.range((Bound::Included(Key::from(from)), Bound::Excluded(Key::from(to)))).peekable();
        let mut stopped = false;
        self.base.scan(from, to, &mut |key, value| {
            let removed = self.removed(key);
            if above.peek().is_none() {
                let flow = if removed { ControlFlow::Continue(()) } else { visit(key, value) };
                stopped = flow.is_break();
                return flow;
            }
            let place = Key::from(key);
            while let Some((own, slot)) = above.next_if(|(own, _)| **own < place) {
                if show(own, slot, &mut *visit).is_break() {
                    stopped = true;
                    return ControlFlow::Break(());
                }
            }
            let flow = match above.next_if(|(own, _)| **own == place) {
                Some((_, slot)) => {
                    let below = if removed { 0 } else { decode_counter(value) };
                    slot.resolved(below).map_or(ControlFlow::Continue(()), |value| visit(key, &value))
                }
                None if removed => ControlFlow::Continue(()),
                None => visit(key, value),
            };
            stopped = flow.is_break();
            flow
        })?;
        if !stopped {
            let _ = above.try_for_each(|(own, slot)| show(own, slot, &mut *visit));
        }
        Ok(())
    }
}

/// Visits a row that exists only in the overlay.
fn show(key: &Key, slot: &Slot, mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>) -> ControlFlow<()> {
    match slot.resolved(0) {
        Some(value) => key.with(|key| visit(key, &value)),
        None => ControlFlow::Continue(()),
    }
}

/// Encodes a counter in the format of [`Write::Add`].
pub fn encode_counter(value: i64) -> Vec<u8> {
    value.to_le_bytes().to_vec()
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
                    Step::Add(key, delta) => overlay.add(&[key], delta.into()),
                    Step::Savepoint => saved.push((overlay.savepoint(), plain.clone())),
                    Step::Rollback => if let Some((savepoint, then)) = saved.pop() {
                        overlay.rollback(savepoint);
                        plain = then;
                    },
                    Step::Release => if let Some((savepoint, _)) = saved.pop() {
                        overlay.release(savepoint);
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
