//! Rejects writes when the disk is nearly full.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::Error;

/// The free space of the disk, and the minimum for writes. It is measured periodically and checked for every command.
/// Clones share it.
#[derive(Clone, Debug)]
pub struct DiskSpaceMonitor {
    free_bytes: Arc<AtomicU64>,
    min_bytes: u64,
}

impl DiskSpaceMonitor {
    /// Creates a monitor that accepts writes until the first measurement.
    pub fn new(min_bytes: u64) -> DiskSpaceMonitor {
        DiskSpaceMonitor { free_bytes: Arc::new(AtomicU64::new(u64::MAX)), min_bytes }
    }

    /// Measures the file system that holds `dir`.
    pub fn measure(&self, dir: &Path) {
        match free_bytes(dir) {
            Ok(free) => self.set_free_bytes(free),
            Err(error) => tracing::warn!(dir = %dir.display(), %error, "cannot measure the free disk space"),
        }
    }

    /// Returns the result of the latest measurement.
    pub fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// Returns the free space above the minimum.
    pub fn free_bytes_above_minimum(&self) -> u64 {
        self.free_bytes().saturating_sub(self.min_bytes)
    }

    /// Records a measurement.
    fn set_free_bytes(&self, free_bytes: u64) {
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
    }

    /// Fails with [`Error::DiskLow`] if the free space is below the minimum.
    pub fn require_free_space(&self) -> Result<(), Error> {
        let free_bytes = self.free_bytes();
        if free_bytes < self.min_bytes { Err(Error::DiskLow { free_bytes, min_bytes: self.min_bytes }) } else { Ok(()) }
    }
}

#[expect(unsafe_code, reason = "the standard library has no statvfs")]
fn free_bytes(dir: &Path) -> std::io::Result<u64> {
    use std::os::unix::ffi::OsStrExt;
    let path = std::ffi::CString::new(dir.as_os_str().as_bytes())?;
    let mut stats = std::mem::MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: the path ends with a zero byte and the buffer is as large as the call writes.
    let result = unsafe { libc::statvfs(path.as_ptr(), stats.as_mut_ptr()) };
    if result != 0 {
        return Err(std::io::Error::last_os_error());
    }
    // SAFETY: the call succeeded, so it has filled the buffer.
    let stats = unsafe { stats.assume_init() };
    #[allow(clippy::useless_conversion, reason = "the count has 32 bits on macOS")]
    let free_blocks = u64::from(stats.f_bavail);
    Ok(free_blocks.saturating_mul(stats.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn below_the_mark_writes_are_refused_until_there_is_room() {
        let guard = DiskSpaceMonitor::new(1_000);
        assert!(guard.require_free_space().is_ok());
        guard.set_free_bytes(999);
        assert!(matches!(guard.require_free_space(), Err(Error::DiskLow { free_bytes: 999, min_bytes: 1_000 })));
        guard.set_free_bytes(1_000);
        assert!(guard.require_free_space().is_ok());
    }

    #[test]
    fn a_directory_that_exists_has_some_room() {
        let guard = DiskSpaceMonitor::new(1);
        guard.measure(Path::new("/"));
        assert!(guard.free_bytes() < u64::MAX && guard.require_free_space().is_ok());
    }
}
