//! The write batch of one apply.

/// Changes that are written atomically and in order.
///
/// The methods panic on a key that is empty or starts with a zero byte. Such keys are reserved for this crate.
#[derive(Default)]
pub struct Batch {
    pub(super) inner: rocksdb::WriteBatch,
}

fn assert_not_reserved(key: &[u8]) {
    assert!(key.first().is_some_and(|&b| b != 0), "a row's key must not be empty or start with a zero byte: {key:?}");
}

impl Batch {
    /// Preallocates `bytes` if the batch is still empty, to avoid repeated copying as it grows.
    pub fn reserve(&mut self, bytes: usize) {
        if self.is_empty() {
            self.inner = rocksdb::WriteBatch::with_capacity_bytes(bytes);
        }
    }

    /// Sets a value.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        assert_not_reserved(key);
        self.inner.put(key, value);
    }

    /// Removes one row, if it exists.
    pub fn delete(&mut self, key: &[u8]) {
        assert_not_reserved(key);
        self.inner.delete(key);
    }

    /// Removes every row with `from <= key < to`; nothing when `from >= to`.
    pub fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        assert_not_reserved(from);
        if from < to {
            self.inner.delete_range(from, to);
        }
    }

    /// Adds to a counter, which is an `i64` in 8 little-endian bytes and zero if absent. Wraps on overflow.
    pub fn add_to_counter(&mut self, key: &[u8], delta: i64) {
        assert_not_reserved(key);
        self.inner.merge(key, delta.to_le_bytes());
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.inner.len()
    }

    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    /// Returns the encoded size of the changes.
    pub fn size_bytes(&self) -> usize {
        self.inner.size_in_bytes()
    }
}
