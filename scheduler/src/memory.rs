//! An in-memory store for tests and the simulation.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::machine::domain::Domain;
use crate::machine::{ApplyOutput, Halt, Machine};
use crate::overlay::{Overlay, decode_counter, encode_counter};
use crate::store::{Read, StoreError, Write};

/// Rows in a `BTreeMap`. A clone is a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryStore {
    rows: BTreeMap<Vec<u8>, Bytes>,
}

impl MemoryStore {
    /// Applies an entry, and stores its writes unless the machine halts.
    pub fn apply(&mut self, machine: &mut Machine<impl Domain>, index: u64, entry: Bytes) -> Result<ApplyOutput, Halt> {
        let mut overlay = Overlay::new(self);
        let applied = machine.apply(index, entry, &mut overlay)?;
        self.write(overlay.into_writes());
        Ok(applied)
    }

    /// Applies the writes in order.
    pub fn write(&mut self, writes: Vec<Write>) {
        for write in writes {
            match write {
                Write::Put { key, value } => drop(self.rows.insert(key, Bytes::from(value))),
                Write::Delete { key } => drop(self.rows.remove(&key)),
                // `split_off` and `append` would take time proportional to all rows.
                Write::DeleteRange { from, to } if from < to => {
                    self.rows.extract_if(from..to, |_, _| true).for_each(drop);
                }
                Write::DeleteRange { .. } => {}
                // Adds to a counter.
                Write::Add { key, delta } => {
                    let sum = self.rows.get(&key).map_or(0, |value| decode_counter(value)).wrapping_add(delta);
                    self.rows.insert(key, Bytes::from(encode_counter(sum)));
                }
            }
        }
    }

    pub fn rows(&self) -> &BTreeMap<Vec<u8>, Bytes> {
        &self.rows
    }

    /// Keeps only the rows for which `keep` returns true, like a compaction filter.
    pub fn retain(&mut self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) {
        self.rows.retain(|key, value| keep(key, value));
    }

    /// Returns a hash of all rows.
    pub fn digest(&self) -> [u8; 32] {
        let mut hasher = Sha256::new();
        for (key, value) in &self.rows {
            hasher.update((key.len() as u64).to_be_bytes());
            hasher.update(key);
            hasher.update((value.len() as u64).to_be_bytes());
            hasher.update(value);
        }
        hasher.finalize().into()
    }
}

impl Read for MemoryStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.rows.get(key).cloned())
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
        for (key, value) in self.rows.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))) {
            if visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}
