//! Rejects new data when the disk is nearly full, or when its namespace has used its share (docs/adr/0056).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use leader::room::may_take;
use parking_lot::Mutex;

use super::StoredBytes;
use crate::error::Error;
use crate::fairness::{Fairness, Usage};

/// The bytes that may reach this disk for each byte of a command that this node admits: in the log, in a row, and in
/// the row of a retry or a dead letter. Each other leader sends as much again, and three nodes may share a disk. The
/// sum is doubled, because the stored bytes are measured half as often as the free space.
const DISK_BYTES_PER_COMMAND_BYTE: u64 = 64;
/// The largest namespace leaves this many bytes free for each that it stores. Compactions, retries and dead letters
/// copy its rows before the old ones are removed, without a call that could be rejected. Three nodes may share a disk.
const REWRITE_BYTES_PER_STORED_BYTE: u64 = 4;
/// Larger data is rewritten in parts.
const REWRITE_BYTES_MAX: u64 = 2 << 30;
/// Space is scarce if a namespace has this many times the room that is left, which is well below its share.
const SCARCE_STORED_PER_SPARE_BYTE: u64 = 4;

/// The free space of the disk, the minimum for writes, and the bytes of each namespace. They are measured periodically
/// and checked for every command that adds data. Clones share them.
#[derive(Clone, Debug)]
pub struct DiskSpaceMonitor {
    free_bytes: Arc<AtomicU64>,
    min_bytes: u64,
    is_shared: Arc<AtomicBool>,
    holdings: Arc<Mutex<Holdings>>,
}

#[derive(Debug, Default)]
struct Holdings {
    stored: Arc<StoredBytes>,
    /// The most bytes that one namespace has in `stored`.
    largest_stored: u64,
    /// The bytes of each namespace's recent commands, which the measurements may not show yet. A flood can fill a disk
    /// between two of them. Each measurement of the free space halves these numbers.
    recently_admitted: BTreeMap<String, u64>,
}

impl Holdings {
    fn stored_by(&self, namespace: &str) -> u64 {
        self.stored.by_namespace.get(namespace).map_or(0, |bytes| bytes.total)
    }

    /// Returns the space that the largest namespace must leave for a rewrite of its data.
    fn rewrite_bytes(&self) -> u64 {
        (self.largest_stored * REWRITE_BYTES_PER_STORED_BYTE).min(REWRITE_BYTES_MAX)
    }

    /// Returns whether more bytes fit into a namespace's share. The smaller namespaces may use the space for rewrites.
    fn fits_share(&self, namespace: &str, bytes: u64, spare_bytes: u64) -> bool {
        let stored_bytes = self.stored_by(namespace);
        let kept_bytes = if stored_bytes == self.largest_stored { self.rewrite_bytes() } else { 0 };
        may_take(stored_bytes, bytes, spare_bytes.saturating_sub(kept_bytes))
    }

    /// Returns the disk space that the recent commands of a namespace may still take.
    fn expected_from(&self, namespace: &str) -> u64 {
        self.recently_admitted.get(namespace).map_or(0, |bytes| bytes * DISK_BYTES_PER_COMMAND_BYTE)
    }
}

impl DiskSpaceMonitor {
    /// Creates a monitor that accepts writes until the first measurement.
    pub fn new(min_bytes: u64) -> DiskSpaceMonitor {
        let free_bytes = Arc::new(AtomicU64::new(u64::MAX));
        DiskSpaceMonitor { free_bytes, min_bytes, is_shared: Arc::default(), holdings: Arc::default() }
    }

    /// Returns whether several namespaces use this disk. If not, one may take all the room above the minimum.
    pub fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::Relaxed)
    }

    pub(crate) fn set_shared(&self, is_shared: bool) {
        self.is_shared.store(is_shared, Ordering::Relaxed);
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
        let mut holdings = self.holdings.lock();
        holdings.largest_stored = stored.largest().map_or(0, |(_, bytes)| bytes.total);
        holdings.stored = Arc::new(stored);
    }

    /// Fails with [`Error::DiskLow`] if the free space is below the minimum.
    pub fn require_free_space(&self) -> Result<(), Error> {
        let free_bytes = self.free_bytes();
        if free_bytes < self.min_bytes { Err(Error::DiskLow { free_bytes, min_bytes: self.min_bytes }) } else { Ok(()) }
    }

    /// Checks that a namespace may add commands of this size. It may not take the last room of a shared disk.
    pub fn admit(&self, fairness: &Fairness, namespace: &str, bytes: usize) -> Result<(), Error> {
        self.require_free_space()?;
        if !self.is_shared() {
            return Ok(());
        }
        let admission = self.admit_to_shared_disk(namespace, bytes as u64);
        admission.inspect_err(|_| fairness.account(namespace).add(Usage::Rejections, 1))
    }

    fn admit_to_shared_disk(&self, namespace: &str, bytes: u64) -> Result<(), Error> {
        let mut holdings = self.holdings.lock();
        let spare_bytes = self.free_bytes_above_minimum();
        if !holdings.fits_share(namespace, bytes, spare_bytes) {
            let namespace = namespace.to_owned();
            return Err(Error::DiskShareUsed { namespace, free_bytes: self.free_bytes(), min_bytes: self.min_bytes });
        }
        // This limit ignores the space for rewrites. A flood would otherwise slow down before the end of its share, and
        // never get the error and the alarm that name the remedy.
        if !may_take(holdings.stored_by(namespace), holdings.expected_from(namespace) + bytes, spare_bytes) {
            let what = "the disk's room for this namespace's recent writes";
            return Err(Error::Overloaded { what, retry_after: Duration::from_secs(1) });
        }
        if let Some(admitted) = holdings.recently_admitted.get_mut(namespace) {
            *admitted += bytes;
        } else {
            holdings.recently_admitted.insert(namespace.to_owned(), bytes);
        }
        Ok(())
    }

    /// Returns whether the stored bytes of a namespace exceed its share of a shared disk.
    pub fn has_used_share(&self, namespace: &str) -> bool {
        self.is_shared() && !self.holdings.lock().fits_share(namespace, 0, self.free_bytes_above_minimum())
    }

    /// Returns whether some namespace is rejected, or soon will be.
    pub(super) fn is_space_scarce(&self) -> bool {
        let holdings = self.holdings.lock();
        let needed = holdings.rewrite_bytes() + holdings.largest_stored / SCARCE_STORED_PER_SPARE_BYTE;
        let expected = holdings.recently_admitted.values().sum::<u64>() * DISK_BYTES_PER_COMMAND_BYTE;
        // The recent bytes may just have been halved.
        self.free_bytes_above_minimum() <= needed + 2 * expected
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
    use super::super::DataKind;
    use super::*;

    const MIB: u64 = 1 << 20;
    const MIN_BYTES: u64 = 500 * MIB;
    const ROOM_BYTES: u64 = 1_600 * MIB;

    fn shared_disk() -> DiskSpaceMonitor {
        let disk = DiskSpaceMonitor::new(MIN_BYTES);
        disk.set_shared(true);
        disk
    }

    fn set_stored(disk: &DiskSpaceMonitor, noisy_bytes: u64, quiet_bytes: u64) {
        let mut stored = StoredBytes::default();
        for (namespace, bytes) in [("noisy", noisy_bytes), ("quiet", quiet_bytes)] {
            stored.by_namespace.entry(namespace.to_owned()).or_default().add(DataKind::Due, "mail", bytes);
        }
        disk.set_stored_bytes(stored);
    }

    /// Lets the namespace `noisy` write all that is admitted to a fake disk. A command takes `copies` times its size on
    /// each of the nodes that share the disk. Returns the used bytes.
    fn fill(disk: &DiskSpaceMonitor, fairness: &Fairness, nodes: u64, copies: u64) -> u64 {
        let mut used = 0;
        for _ in 0..200 {
            disk.set_free_bytes((MIN_BYTES + ROOM_BYTES).saturating_sub(used));
            set_stored(disk, used / nodes, MIB);
            let admitted = (0..1_000).take_while(|_| disk.admit(fairness, "noisy", 64 << 10).is_ok()).count();
            used += admitted as u64 * (64 << 10) * copies * nodes;
        }
        used
    }

    /// Fails if the commands since the last measurement are ignored: the flood would overshoot the minimum.
    #[test]
    fn a_flood_leaves_room_for_other_namespaces() {
        for (nodes, copies) in [(1, 1), (1, 9), (3, 9)] {
            let disk = shared_disk();
            let fairness = Fairness::default();
            fill(&disk, &fairness, nodes, copies);
            assert!(matches!(disk.admit(&fairness, "noisy", 1), Err(Error::DiskShareUsed { .. })), "{disk:?}");
            assert!(disk.has_used_share("noisy") && !disk.has_used_share("quiet") && disk.is_space_scarce());
            for other in ["quiet", "new"] {
                disk.admit(&fairness, other, 1 << 20).unwrap();
                assert_eq!(fairness.account(other).total(Usage::Rejections), 0);
            }
            assert!(fairness.account("noisy").total(Usage::Rejections) > 0);

            disk.set_free_bytes(MIN_BYTES + 10 * ROOM_BYTES);
            assert!(disk.admit(&fairness, "noisy", 1 << 20).is_ok() && !disk.is_space_scarce());
        }
    }

    #[test]
    fn other_namespaces_can_write_while_all_rows_of_a_flood_are_copied() {
        for nodes in [1, 3] {
            let disk = shared_disk();
            let fairness = Fairness::default();
            let used = fill(&disk, &fairness, nodes, 1);
            disk.set_free_bytes(disk.free_bytes().saturating_sub(used));
            set_stored(&disk, 2 * used / nodes, MIB);
            disk.admit(&fairness, "quiet", 1 << 20).unwrap();
        }
    }

    #[test]
    fn only_the_largest_namespace_leaves_space_for_rewrites_and_at_most_2_gib() {
        const GIB: u64 = 1 << 30;
        let disk = shared_disk();
        set_stored(&disk, 150 * GIB, 149 * GIB);
        disk.set_free_bytes(MIN_BYTES + 12 * GIB);
        assert!(!disk.has_used_share("noisy"));
        disk.set_free_bytes(MIN_BYTES + 11 * GIB);
        assert!(disk.has_used_share("noisy") && !disk.has_used_share("quiet"));
    }

    #[test]
    fn a_rate_that_is_too_high_for_the_room_is_only_slowed() {
        let disk = shared_disk();
        let fairness = Fairness::default();
        disk.set_free_bytes(MIN_BYTES + ROOM_BYTES);
        let first_error = (0..ROOM_BYTES / MIB).find_map(|_| disk.admit(&fairness, "noisy", 1 << 20).err());
        assert!(matches!(first_error, Some(Error::Overloaded { .. })), "{first_error:?}");
        disk.set_free_bytes(MIN_BYTES + ROOM_BYTES);
        disk.admit(&fairness, "noisy", 1 << 20).unwrap();
    }

    #[test]
    fn a_namespace_alone_gets_all_the_room() {
        let disk = DiskSpaceMonitor::new(MIN_BYTES);
        let fairness = Fairness::default();
        assert!(fill(&disk, &fairness, 1, 1) >= ROOM_BYTES);
        assert!(matches!(disk.admit(&fairness, "noisy", 1), Err(Error::DiskLow { .. })));
        assert_eq!(fairness.account("noisy").total(Usage::Rejections), 0);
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
