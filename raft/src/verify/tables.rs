//! Verifies every block of every live table (SST file) through RocksDB's C interface. The Rust binding has no method
//! for this.

#![expect(
    unsafe_code,
    reason = "rocksdb_verify_checksum is only in the C interface, and the binding does not show its handles"
)]

use std::ffi::{CStr, CString, c_char, c_uint, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::ptr::null_mut;

use librocksdb_sys as ffi;

/// Discards a log message. A custom logger keeps RocksDB from creating a LOG file in the directory.
unsafe extern "C" fn discard_log_message(_: *mut c_void, _: c_uint, _: *mut c_char, _: usize) {}

/// The RocksDB handles for one check, freed on drop.
struct Handles {
    options: *mut ffi::rocksdb_options_t,
    logger: *mut ffi::rocksdb_logger_t,
    db: *mut ffi::rocksdb_t,
}

impl Drop for Handles {
    fn drop(&mut self) {
        // SAFETY: each pointer is null or came from RocksDB, and is freed once. The database is closed before its
        // options and logger are destroyed.
        unsafe {
            if !self.db.is_null() {
                ffi::rocksdb_close(self.db);
            }
            ffi::rocksdb_options_destroy(self.options);
            ffi::rocksdb_logger_destroy(self.logger);
        }
    }
}

/// Verifies the checksums of all tables in the MANIFEST in `dir`. Stops at the first mismatch.
pub(crate) fn verify_checksums(dir: &Path) -> Result<(), String> {
    let path = CString::new(dir.as_os_str().as_bytes()).map_err(|_| "a zero byte in the path".to_owned())?;
    let mut error: *mut c_char = null_mut();
    // SAFETY: every pointer is one of these: a handle that RocksDB created; the path, which is zero-terminated and
    // outlives the call; or the address of `error`, which RocksDB sets to null or to a string that it allocated.
    unsafe {
        // 4 is RocksDB's log level FATAL.
        let logger = ffi::rocksdb_logger_create_callback_logger(4, Some(discard_log_message), null_mut());
        let options = ffi::rocksdb_options_create();
        let mut handles = Handles { options, logger, db: null_mut() };
        ffi::rocksdb_options_set_info_log(options, logger);
        // 0 turns off `error_if_wal_file_exists`.
        handles.db = ffi::rocksdb_open_for_read_only(options, path.as_ptr(), 0, &mut error);
        if error.is_null() {
            ffi::rocksdb_verify_checksum(handles.db, &mut error);
        }
    }
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: `error` is not null, so it is a zero-terminated string that RocksDB allocated. It is freed once, after
    // the copy.
    let text = unsafe {
        let text = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        text
    };
    Err(text)
}

/// Extracts the file and offset from a RocksDB message of the form `… in FILE offset N size M`.
pub(super) fn location_in_error(error: &str) -> Option<(PathBuf, Option<u64>)> {
    let words: Vec<&str> = error.split_whitespace().collect();
    let at = words.iter().position(|word| word.ends_with(".sst"))?;
    let offset = match words.get(at + 1..at + 3) {
        Some(["offset", number]) => number.trim_end_matches(',').parse().ok(),
        _ => None,
    };
    Some((PathBuf::from(words[at]), offset))
}
