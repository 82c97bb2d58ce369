//! The Raft log of a node, shared by all its groups.
//!
//! A group must sync each entry before it acknowledges it. With a file per group, a node with 64 busy groups would need
//! 64 syncs where one is enough. So all groups append to the same file. One thread writes it, and one sync covers all
//! waiting requests (group commit).
//!
//! The price is that the groups' entries are mixed, while each group purges at its own pace:
//!
//! ```text
//!  segment 7            segment 8            segment 9, being written
//! | A1 B1 A2 A3 |      | A4 B2 A5 A6 |      | A7 purge(A, up to 6) B3 ...
//! ```
//!
//! Group A needs only A7, but B1 and B2 keep both old files. Segments are deleted oldest first. Segment 7 can go when B
//! purges B1, or when the writer has copied B1 to the end of the log.
//!
//! # Terms
//!
//! - A **segment** is one file of the log. It is **sealed** once the writer has moved on to the next one.
//! - An entry is **live** until its group purges or truncates it, or the whole group is removed (*forgotten*). A live
//!   entry **pins** its segment.
//! - The **marks** of a group are its vote, and the positions of its first, last, committed and purged entries.
//! - A `group_id` is a group's id in the log. Each replica that a node creates gets a new one.
//! - A **torn** write is one of which only a part reached the disk before a crash.
//!
//! # Invariants
//!
//! These hold whenever a group's lock is free. Tests call [`GroupLog::check_invariants`] after their steps.
//!
//! 1. A group has one location for each index from its first entry to its last. It may still be "unwritten".
//! 2. Its usage of each segment is the sum of the entries that it has there.
//! 3. Its cache holds its newest entries without a gap, and knows their size.
//! 4. Each live entry is cached or written, so it can be read.
//! 5. Each pinned segment is still part of the log.
//!
//! # Parts
//!
//! - A [`Log`] is a directory of segment files (`segment`). A record (`frame`) is a vote, an entry, a truncation, a
//!   purge or a commit mark of one group. Each segment's header repeats the marks (`marks`) of all groups, so that
//!   older segments can be deleted.
//! - A [`GroupLog`] is openraft's view of one group (`store`). It updates the state in memory (`group`), queues the
//!   record (`queue`) and returns. The writer (`writer`) reports in order when records are durable.
//! - A segment is deleted or recycled (`spare`) when no group has live entries in it. If a group that purges late pins
//!   an old segment, its live entries are copied to the end of the log.
//! - Purged entries stay in segments and recycled files. `scrub` replaces all of those files.
//! - At startup the whole log is read (`recover`). A torn last write is cut off. Damage to acknowledged records
//!   prevents the start.
//! - A failed write or sync is final: all queued requests and later calls fail, and [`Log::watch_failure`] reports the
//!   error. The node must exit, because the kernel may drop pages that it could not write.
//! - `io` has the file operations, and `latency` times the writes. `membership` encodes a group's members, `skipped`
//!   lists the entries that operators have skipped, and `verify` checks the log of a stopped node.

mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
#[cfg(test)]
mod golden;
mod group;
mod io;
mod latency;
mod marks;
mod membership;
pub mod metrics;
mod queue;
mod recover;
mod scrub;
mod segment;
pub(crate) mod skipped;
mod spare;
mod store;
pub(crate) mod verify;
mod writer;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use self::group::GroupState;
use self::latency::WriteLatency;
use self::queue::WriteQueue;
use self::segment::Segment;
use self::spare::SpareFiles;
use self::writer::Writer;
use crate::types::{Entry, LogId, Vote};

pub use self::io::{FileIo, FileWrappingIo, LogFile, LogIo, SlowSyncIo};
pub use self::store::GroupLog;
pub use crate::error::log::Error;

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::membership::{decode as decode_membership, encode as encode_membership};

/// Settings of a [`Log`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// Size of new segment files, in bytes. Default 64 MiB, 64 KiB to 1 GiB. An entry may take up to a quarter of it.
    pub segment_bytes: u64,
    /// Number of full segments above which the oldest one is compacted: its live entries are copied to the end of the
    /// log if they fill at most a quarter of it. Default 8, 1 to 4096.
    pub segments_max: usize,
    /// Size of the entry cache for all groups, in bytes. Entries that are not durable yet may exceed it, and
    /// uncommitted entries may fill up to twice this size. Default 64 MiB, 0 to 64 GiB.
    pub cache_bytes: usize,
    /// Size of the write queue, in bytes. Appends wait while it is full. Default 32 MiB, 4 KiB to 4 GiB.
    pub queue_bytes: usize,
    /// Most bytes in one read for replication. A larger entry is returned alone. Default 2 MiB, 4 KiB to 64 MiB.
    pub read_bytes: usize,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 64 << 20,
            segments_max: 8,
            cache_bytes: 64 << 20,
            queue_bytes: 32 << 20,
            read_bytes: 2 << 20,
        }
    }
}

impl LogConfig {
    /// Returns the size limit of an entry, in bytes.
    pub fn entry_bytes_max(&self) -> usize {
        usize::try_from(self.segment_bytes / 4).unwrap_or(usize::MAX)
    }

    fn check(&self) -> Result<(), Error> {
        let bounds = [
            ("segment_bytes", self.segment_bytes, 64 << 10, 1 << 30),
            ("segments_max", self.segments_max as u64, 1, 4096),
            ("cache_bytes", self.cache_bytes as u64, 0, 64 << 30),
            ("queue_bytes", self.queue_bytes as u64, 4 << 10, 4 << 30),
            ("read_bytes", self.read_bytes as u64, 4 << 10, 64 << 20),
        ];
        match bounds.into_iter().find(|(_, value, min, max)| value < min || value > max) {
            Some((field, value, min, max)) => Err(Error::Config { field, value, min, max }),
            None => Ok(()),
        }
    }
}

/// Returns whether `dir` contains a segment.
pub(crate) fn has_segments(dir: &Path) -> std::io::Result<bool> {
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(e),
    };
    let names: Vec<_> = entries.map(|entry| entry.map(|e| e.file_name())).collect::<Result<_, _>>()?;
    Ok(names.iter().any(|name| segment::parse_file_name(Path::new(name)).is_some()))
}

/// Current statistics of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Number of segment files, including the one being written.
    pub segments: usize,
    /// Their size on disk, in bytes.
    pub bytes: u64,
    /// Bytes of live entries per group. These keep segments from being deleted.
    pub pinned_bytes: BTreeMap<u32, u64>,
    /// Size of the entry cache after a recent write.
    pub cached_bytes: usize,
    pub queued_bytes: usize,
}

/// The log of a node. Dropping it writes and syncs the queued requests and waits for that. A remaining [`GroupLog`] can
/// then read but not write.
pub struct Log {
    shared: Arc<SharedLog>,
    writer: Option<JoinHandle<()>>,
    /// Released after the writer has ended.
    _lock: Box<dyn Any + Send + Sync>,
}

impl Log {
    /// Opens or creates the log in `dir`, and blocks while it reads all of it. Everything found is durable on return.
    ///
    /// Fails if another process has the log open, if acknowledged records are damaged or missing, if a newer version
    /// wrote it, or on an I/O error.
    pub fn open(dir: impl AsRef<Path>, config: LogConfig, io: Box<dyn LogIo>) -> Result<Log, Error> {
        config.check()?;
        let dir = dir.as_ref();
        let io: Arc<dyn LogIo> = Arc::from(io);
        io.list_or_create_dir(dir).map_err(Error::io("list", dir))?;
        let lock = io
            .try_lock_dir(dir)
            .map_err(Error::io("lock", dir))?
            .ok_or_else(|| Error::InUse { dir: dir.to_owned() })?;

        let recovered = recover::recover(&*io, dir, config.segment_bytes)?;
        let mut spares = SpareFiles::new(io.clone(), dir, config.segment_bytes, recovered.spare);
        let mut segments = recovered.segments;
        let mut end = recovered.end_offset;
        if segments.is_empty() {
            // The first segment has the number 1, no predecessor whose end it records, and no groups in its header.
            let (first, header_end) = Segment::create(&*io, dir, spares.take_or_create()?, 1, 0, std::iter::empty())?;
            segments.push(first);
            end = header_end;
        }
        metrics::set_segment_count(segments.len());
        let marks = recovered.groups.iter().map(|(group_id, (marks, _))| (*group_id, marks.clone())).collect();
        let groups = recovered.groups.into_iter().map(|(group_id, (marks, locations))| {
            (group_id, Arc::new(LockedGroup { state: GroupState::recovered(marks, locations).into() }))
        });
        let shared = Arc::new(SharedLog {
            dir: dir.to_owned(),
            io,
            queue: WriteQueue::new(config.queue_bytes),
            config,
            groups: Mutex::new(groups.collect()),
            segments: Mutex::new(segments.into_iter().map(|segment| (segment.seq, Arc::new(segment))).collect()),
            first_recyclable_seq: AtomicU32::new(0),
            cached_bytes: AtomicUsize::new(0),
            write_latency: Mutex::default(),
            failure: watch::Sender::new(None),
        });
        let writer = Writer::new(shared.clone(), spares, end, marks);
        let guard = WriterGuard(shared.clone());
        let run = move || {
            // The guard releases all waiters if the writer panics.
            let _guard = guard;
            writer.run();
        };
        let thread = std::thread::Builder::new().name("log-writer".to_owned()).spawn(run);
        let writer = Some(thread.map_err(Error::io("start the writer of", dir))?);
        Ok(Log { shared, writer, _lock: lock })
    }

    /// Returns the log of one group, which is empty for a new group. Panics if `group_id` is `u32::MAX`, which is
    /// reserved.
    pub fn group(&self, group_id: u32) -> GroupLog {
        assert_ne!(group_id, frame::NO_GROUP, "not a group");
        GroupLog::new(group_id, self.shared.get_or_create_group(group_id), self.shared.clone())
    }

    /// Returns the groups that have any state in the log, in ascending order.
    pub fn group_ids(&self) -> Vec<u32> {
        let groups = self.shared.groups();
        groups
            .into_iter()
            .filter(|(_, group)| group.lock().marks != Default::default())
            .map(|(group_id, _)| group_id)
            .collect()
    }

    /// Returns the vote and the last entry of each group that has a vote.
    pub(crate) fn votes_and_last_log_ids(&self) -> Vec<(Vote, Option<LogId>)> {
        let marks = self.shared.groups().into_values().map(|group| group.lock().marks.clone());
        marks.filter_map(|marks| Some((marks.vote?, marks.last_log_id))).collect()
    }

    pub fn stats(&self) -> Stats {
        let (segments, bytes) = {
            let segments = self.shared.segments.lock();
            (segments.len(), segments.values().map(|segment| segment.file_bytes).sum())
        };
        let pinned =
            |group: &LockedGroup| group.lock().locations.usage_by_segment().values().map(|usage| usage.bytes).sum();
        Stats {
            segments,
            bytes,
            pinned_bytes: self
                .shared
                .groups()
                .into_iter()
                .map(|(group_id, group)| (group_id, pinned(&group)))
                .collect(),
            cached_bytes: self.shared.cached_bytes.load(Ordering::Relaxed),
            queued_bytes: self.shared.queue.queued_bytes(),
        }
    }

    /// Returns how long a write takes at present. It keeps growing while the disk hangs, and is zero for an idle log.
    pub fn write_latency(&self) -> Duration {
        self.shared.write_latency.lock().current()
    }

    /// Watches for a failed write or sync. After one the node must exit, because it can acknowledge nothing more.
    pub fn watch_failure(&self) -> watch::Receiver<Option<Arc<Error>>> {
        self.shared.failure.subscribe()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.shared.queue.close(Arc::new(Error::Closed));
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("the log writer panicked");
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("dir", &self.shared.dir).finish_non_exhaustive()
    }
}

/// The state shared by the writer and the groups' handles.
struct SharedLog {
    dir: PathBuf,
    io: Arc<dyn LogIo>,
    config: LogConfig,
    queue: WriteQueue,
    groups: Mutex<BTreeMap<u32, Arc<LockedGroup>>>,
    segments: Mutex<BTreeMap<u32, Arc<Segment>>>,
    /// The number of the first segment that was written after the last scrub began, or 0. Earlier segments may hold
    /// erased data, so they are never recycled.
    first_recyclable_seq: AtomicU32,
    cached_bytes: AtomicUsize,
    write_latency: Mutex<WriteLatency>,
    failure: watch::Sender<Option<Arc<Error>>>,
}

impl SharedLog {
    fn get_or_create_group(&self, group_id: u32) -> Arc<LockedGroup> {
        let mut groups = self.groups.lock();
        groups.entry(group_id).or_insert_with(|| Arc::new(LockedGroup { state: Default::default() })).clone()
    }

    fn groups(&self) -> BTreeMap<u32, Arc<LockedGroup>> {
        self.groups.lock().clone()
    }
}

/// One group's state. Requests are queued under this lock, so they reach the disk in the order of the changes in
/// memory.
struct LockedGroup {
    /// The lock of the standard library, because it is poisoned if a change panics halfway.
    state: std::sync::Mutex<GroupState>,
}

impl LockedGroup {
    fn lock(&self) -> std::sync::MutexGuard<'_, GroupState> {
        self.state.lock().expect("a change of a group's log panicked halfway")
    }
}

/// Fails the log and releases all waiters if the writer thread panics.
struct WriterGuard(Arc<SharedLog>);

impl Drop for WriterGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let error = Arc::new(Error::Closed);
            self.0.queue.close(error.clone());
            self.0.failure.send_replace(Some(error));
            // Dropping a request wakes its waiter.
            self.0.queue.wait_and_take_batch(usize::MAX, &mut Vec::new());
        }
    }
}
