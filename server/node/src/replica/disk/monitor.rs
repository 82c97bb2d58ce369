//! Rejects new data when the disk is nearly full, or when its namespace has used its share (docs/adr/0056).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leader::room::may_take;
use parking_lot::Mutex;

use super::StoredBytes;
use crate::error::Error;
use crate::sharing::{Sharing, Usage};

/// The bytes that may reach this disk for each byte of a command that this node admits: in the log, in a row, and in
/// the row of a retry or a dead letter. Each other leader sends as much again, and three nodes may share a disk.
const DISK_BYTES_PER_COMMAND_BYTE: u64 = 32;
/// Space is scarce if a namespace has this many times the room that is left, which is well below its share.
const SCARCE_STORED_PER_SPARE_BYTE: u64 = 4;

/// The free space of the disk, the minimum for writes, and the bytes of each namespace. They are measured periodically
/// and checked for every command that adds data. Clones share them.
#[derive(Clone, Debug)]
pub struct DiskSpaceMonitor {
    free_bytes: Arc<AtomicU64>,
    min_bytes: u64,
    holdings: Arc<Mutex<Holdings>>,
}

#[derive(Debug, Default)]
struct Holdings {
    stored: Arc<StoredBytes>,
    /// The bytes of each namespace's recent commands, which the measurements may not show yet. A flood can fill a disk
    /// between two of them. Each measurement of the free space halves these numbers.
    recently_admitted: BTreeMap<String, u64>,
}

impl Holdings {
    fn stored_by(&self, namespace: &str) -> u64 {
        self.stored.by_namespace.get(namespace).map_or(0, |bytes| bytes.total)
    }

    /// Returns the disk space that the recent commands of a namespace may still take.
    fn expected_from(&self, namespace: &str) -> u64 {
        self.recently_admitted.get(namespace).map_or(0, |bytes| bytes * DISK_BYTES_PER_COMMAND_BYTE)
    }
}

impl DiskSpaceMonitor {
    /// Creates a monitor that accepts writes until the first measurement.
    pub fn new(min_bytes: u64) -> DiskSpaceMonitor {
        DiskSpaceMonitor { free_bytes: Arc::new(AtomicU64::new(u64::MAX)), min_bytes, holdings: Arc::default() }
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
        self.holdings.lock().recently_admitted.retain(|_, bytes| {
            *bytes /= 2;
            *bytes > 0
        });
    }

    /// Returns the latest measurement of the stored bytes.
    pub fn stored_bytes(&self) -> Arc<StoredBytes> {
        self.holdings.lock().stored.clone()
    }

    pub(super) fn set_stored_bytes(&self, stored: StoredBytes) {
        self.holdings.lock().stored = Arc::new(stored);
    }

    /// Fails with [`Error::DiskLow`] if the free space is below the minimum.
    pub fn require_free_space(&self) -> Result<(), Error> {
        let free_bytes = self.free_bytes();
        if free_bytes < self.min_bytes { Err(Error::DiskLow { free_bytes, min_bytes: self.min_bytes }) } else { Ok(()) }
    }

    /// Checks that a namespace may add commands of this size. It may not take the last room of a shared disk.
    pub fn admit(&self, sharing: &Sharing, namespace: &str, bytes: usize) -> Result<(), Error> {
        self.require_free_space()?;
        if !sharing.is_disk_shared() {
            return Ok(());
        }
        let bytes = bytes as u64;
        let mut holdings = self.holdings.lock();
        let stored_bytes = holdings.stored_by(namespace);
        let spare_bytes = self.free_bytes_above_minimum();
        if !may_take(stored_bytes, holdings.expected_from(namespace) + bytes, spare_bytes) {
            drop(holdings);
            sharing.account(namespace).add(Usage::Rejections, 1);
            if may_take(stored_bytes, bytes, spare_bytes) {
                // Only the rate is too high for the room that is left, so the caller need not delete anything.
                let what = "the disk's room for this namespace's recent writes";
                return Err(Error::Overloaded { what, retry_after: Duration::from_secs(1) });
            }
            let namespace = namespace.to_owned();
            return Err(Error::DiskShareUsed { namespace, free_bytes: self.free_bytes(), min_bytes: self.min_bytes });
        }
        if let Some(admitted) = holdings.recently_admitted.get_mut(namespace) {
            *admitted += bytes;
        } else {
            holdings.recently_admitted.insert(namespace.to_owned(), bytes);
        }
        Ok(())
    }

    /// Returns the namespaces whose stored bytes exceed their share of a shared disk, the largest first. Below the
    /// minimum it returns none, because all are rejected alike.
    pub fn namespaces_without_room(&self) -> Vec<String> {
        let Some(spare_bytes) = self.free_bytes().checked_sub(self.min_bytes) else { return Vec::new() };
        let stored = self.stored_bytes();
        let mut full: Vec<_> =
            stored.by_namespace.iter().filter(|(_, bytes)| !may_take(bytes.total, 0, spare_bytes)).collect();
        full.sort_by_key(|(_, bytes)| Reverse(bytes.total));
        full.into_iter().map(|(namespace, _)| namespace.clone()).collect()
    }

    /// Returns whether some namespace is rejected, or soon will be.
    pub(super) fn is_space_scarce(&self) -> bool {
        let holdings = self.holdings.lock();
        let largest = holdings.stored.by_namespace.values().map(|bytes| bytes.total).max().unwrap_or(0);
        let expected = holdings.recently_admitted.values().sum::<u64>() * DISK_BYTES_PER_COMMAND_BYTE;
        // The recent bytes may just have been halved.
        self.free_bytes_above_minimum() <= largest / SCARCE_STORED_PER_SPARE_BYTE + 2 * expected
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
    use super::super::NamespaceBytes;
    use super::*;

    const MIB: u64 = 1 << 20;
    const MIN_BYTES: u64 = 500 * MIB;
    const ROOM_BYTES: u64 = 1_600 * MIB;

    fn with_topics_of<const COUNT: usize>(namespaces: [&str; COUNT]) -> Sharing {
        let sharing = Sharing::default();
        sharing.end_period(&namespaces.into());
        sharing
    }

    /// Lets the namespace `noisy` write all that is admitted to a fake disk, on which a command takes `copies` times
    /// its size. Returns the monitor when nothing more is admitted.
    fn fill(sharing: &Sharing, copies: u64) -> DiskSpaceMonitor {
        let disk = DiskSpaceMonitor::new(MIN_BYTES);
        let mut used = 0;
        for _ in 0..2_000 {
            disk.set_free_bytes((MIN_BYTES + ROOM_BYTES).saturating_sub(used));
            let bytes = |total| NamespaceBytes { total, dead_letters: 0 };
            let by_namespace = [("noisy".to_owned(), bytes(used)), ("quiet".to_owned(), bytes(MIB))].into();
            disk.set_stored_bytes(StoredBytes { by_namespace, unattributed: 0 });
            let admitted = (0..1_000).take_while(|_| disk.admit(sharing, "noisy", 64 << 10).is_ok()).count();
            used += admitted as u64 * (64 << 10) * copies;
        }
        disk
    }

    /// Fails if the commands since the last measurement are ignored: the flood would overshoot the minimum.
    #[test]
    fn a_flood_leaves_room_for_other_namespaces() {
        for copies in [1, 9, 27] {
            let sharing = with_topics_of(["noisy", "quiet"]);
            let disk = fill(&sharing, copies);
            assert!((99..=101).contains(&(disk.free_bytes_above_minimum() / MIB)), "{disk:?}");
            assert!(matches!(disk.admit(&sharing, "noisy", 1 << 20), Err(Error::DiskShareUsed { .. })));
            assert!(disk.is_space_scarce());
            for other in ["quiet", "new"] {
                disk.admit(&sharing, other, 1 << 20).unwrap();
                assert_eq!(sharing.account(other).total(Usage::Rejections), 0);
            }
            assert!(sharing.account("noisy").total(Usage::Rejections) > 0);

            disk.set_free_bytes(MIN_BYTES + 90 * MIB);
            assert_eq!(disk.namespaces_without_room(), ["noisy"]);
            disk.set_free_bytes(MIN_BYTES - 1);
            assert_eq!(disk.namespaces_without_room(), [""; 0]);
            disk.set_free_bytes(MIN_BYTES + ROOM_BYTES);
            assert!(disk.admit(&sharing, "noisy", 1 << 20).is_ok() && !disk.is_space_scarce());
        }
    }

    #[test]
    fn a_rate_that_is_too_high_for_the_room_is_only_slowed() {
        let sharing = with_topics_of(["noisy", "quiet"]);
        let disk = DiskSpaceMonitor::new(MIN_BYTES);
        disk.set_free_bytes(MIN_BYTES + ROOM_BYTES);
        let first_error = (0..ROOM_BYTES / MIB).find_map(|_| disk.admit(&sharing, "noisy", 1 << 20).err());
        assert!(matches!(first_error, Some(Error::Overloaded { .. })), "{first_error:?}");
        disk.set_free_bytes(MIN_BYTES + ROOM_BYTES);
        disk.admit(&sharing, "noisy", 1 << 20).unwrap();
    }

    #[test]
    fn a_namespace_alone_gets_all_the_room_even_after_a_call_with_a_mistyped_name() {
        let sharing = with_topics_of(["noisy"]);
        sharing.count_direct_call("niosy");
        let disk = fill(&sharing, 1);
        assert!(matches!(disk.admit(&sharing, "noisy", 1), Err(Error::DiskLow { .. })));
        assert_eq!(sharing.account("noisy").total(Usage::Rejections), 0);
    }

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
