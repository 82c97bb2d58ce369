//! Limits on open files. By default RocksDB keeps every table open, and a process at its limit can open neither tables
//! nor connections.

/// Recommended number of open tables per store. With fewer, tables are reopened often.
const PER_STORE_RECOMMENDED: u64 = 128;

/// The fewest files of a store. RocksDB reserves ten of them for files other than tables.
const PER_STORE_MIN: u64 = 32;

/// A node's stores together get the process's limit divided by this number. The log, connections and other nodes in the
/// process share the rest.
const STORES_DIVISOR: u64 = 4;

/// Returns the most open files that a process can ask for. macOS reports no hard limit, but may reject more than its
/// `OPEN_MAX`.
pub fn reachable_file_limit(hard_limit: u64) -> u64 {
    if cfg!(target_os = "macos") { hard_limit.min(10_240) } else { hard_limit }
}

/// Raises the process's limit of open files as far as it can, and returns the limit in effect.
pub(super) fn raise_and_get_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    #[expect(unsafe_code, reason = "no safe form in std; both calls read and write the one value they are given")]
    unsafe {
        if libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) != 0 {
            return u64::MAX;
        }
        let raised = libc::rlimit { rlim_cur: reachable_file_limit(limit.rlim_max), ..limit };
        if limit.rlim_cur < raised.rlim_cur && libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) == 0 {
            limit = raised;
        }
    }
    limit.rlim_cur
}

/// Returns how many files each store may keep open.
pub(super) fn open_files_per_store(limit: u64, stores: usize) -> i32 {
    i32::try_from((limit / STORES_DIVISOR / stores as u64).max(PER_STORE_MIN)).unwrap_or(i32::MAX)
}

/// Returns how many files this many stores may keep open together: their part of `limit`, or more if that is not enough
/// for the minimum of each.
pub(super) fn open_files_for_all_stores(limit: u64, stores: usize) -> u64 {
    (limit / STORES_DIVISOR).max(PER_STORE_MIN * stores as u64)
}

/// Returns the limit below which even a node with almost no data runs out of files. The process needs about 32 itself.
/// A store needs six besides its tables, and about nine tables around its smallest compactions.
pub(super) fn required_limit(stores: usize) -> u64 {
    32 + 15 * stores as u64
}

/// Returns the recommended limit for this many stores, if `limit` is lower.
pub(super) fn recommended_limit_if_higher(limit: u64, stores: usize) -> Option<u64> {
    let wanted = PER_STORE_RECOMMENDED * STORES_DIVISOR * stores as u64;
    (limit < wanted).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Store, StoreConfig};

    #[test]
    fn stores_have_their_share_and_a_low_limit_is_reported() {
        assert_eq!((open_files_per_store(1 << 20, 4), recommended_limit_if_higher(1 << 20, 4)), (65_536, None));
        assert_eq!((open_files_per_store(1_024, 4), recommended_limit_if_higher(1_024, 4)), (64, Some(2_048)));
        assert_eq!((open_files_per_store(256, 16), recommended_limit_if_higher(256, 16)), (32, Some(8_192)));
        assert_eq!(open_files_per_store(u64::MAX, 1), i32::MAX);
        assert_eq!([0, 8, 16].map(|stores| open_files_for_all_stores(1_024, stores)), [256, 256, 512]);
    }

    #[test]
    fn opening_a_store_raises_the_limit() {
        let limit = || {
            let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
            #[expect(unsafe_code, reason = "see above")]
            let read = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
            assert_eq!(read, 0);
            limit
        };
        let lowered = libc::rlimit { rlim_cur: 200, ..limit() };
        #[expect(unsafe_code, reason = "see above; a process of its own runs each test")]
        let set = unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const lowered) };
        assert_eq!((set, limit().rlim_cur), (0, 200));
        let dir = tempfile::tempdir().unwrap();
        Store::open_standalone(dir.path(), &StoreConfig::default(), None).unwrap();
        assert_eq!(limit().rlim_cur, reachable_file_limit(limit().rlim_max));
    }
}
