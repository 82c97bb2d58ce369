//! The part of the node's write buffers and open files that one store, a replica's RocksDB database, may use. It can
//! change while the store is open.

use std::ffi::{CStr, CString, c_char};

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB, Options};

use crate::error::StoreError;

/// The budgets of one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreBudget {
    pub(super) memtable_bytes: usize,
    pub(super) open_files_max: i32,
}

impl StoreBudget {
    /// Sets the options of a store that is about to be opened.
    pub(super) fn configure(self, options: &mut Options) {
        options.set_write_buffer_size(self.memtable_bytes);
        options.set_max_open_files(self.open_files_max);
        // Each shard of RocksDB's table cache rounds its part of the limit up. With the default of 64 shards, a store
        // could keep 64 tables open, however low its limit is.
        options.set_table_cache_num_shard_bits(2);
    }

    /// Changes the options of an open store. Blocks, because RocksDB writes them to a file.
    pub(super) fn apply_to_open_store(self, db: &DB) -> Result<(), StoreError> {
        // RocksDB derives the block size like this, but only when it opens a store.
        let block_bytes = (self.memtable_bytes / 8).next_multiple_of(4 << 10);
        db.set_options(&[
            ("write_buffer_size", self.memtable_bytes.to_string().as_str()),
            ("arena_block_size", block_bytes.to_string().as_str()),
        ])?;
        set_db_option(db, c"max_open_files", self.open_files_max)
    }
}

#[expect(unsafe_code, reason = "the binding can change only the options of a column family")]
pub(super) fn set_db_option(db: &DB, name: &CStr, value: i32) -> Result<(), StoreError> {
    let value = CString::new(value.to_string()).expect("a number has no zero byte");
    let keys = [name.as_ptr()];
    let values = [value.as_ptr()];
    let mut error: *mut c_char = std::ptr::null_mut();
    // SAFETY: the database and both zero-terminated strings outlive the call. RocksDB leaves `error` null, or sets it
    // to a zero-terminated string that it allocated, which is freed once, after the copy.
    unsafe {
        ffi::rocksdb_set_db_options(db.as_raw_ptr(), 1, keys.as_ptr(), values.as_ptr(), &raw mut error);
        if error.is_null() {
            return Ok(());
        }
        let text = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        Err(StoreError(text))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Batch, ReadRows, Store, StoreConfig, StoreResources};
    use super::*;

    /// Fails if a store keeps more tables open than a share that it got while it was open.
    #[test]
    fn a_smaller_share_closes_tables() {
        let dir = tempfile::tempdir().unwrap();
        let store_resources = StoreResources::new(&StoreConfig::default(), 1).unwrap();
        let store = Store::open(dir.path(), &store_resources, None).unwrap();
        store.db().set_options(&[("disable_auto_compactions", "true")]).unwrap();
        store.set_budget(StoreBudget { memtable_bytes: 64 << 10, open_files_max: 32 }).unwrap();
        let keys: Vec<String> = (0..50).map(|number| format!("row-{number}")).collect();
        for key in &keys {
            let mut batch = Batch::default();
            batch.put(key.as_bytes(), b"value");
            store.write(batch).unwrap();
            store.flush().unwrap();
        }
        assert!(keys.iter().all(|key| store.get(key.as_bytes()).unwrap().is_some()));
        let open = std::fs::read_dir("/proc/self/fd").unwrap().filter_map(|fd| fd.ok()?.path().read_link().ok());
        let open = open.filter(|file| file.starts_with(dir.path())).count();
        assert!((10..=32).contains(&open), "{open} files are open");
    }
}
