//! Helpers for the tests of the log: entries, waiting, and a disk that fails on demand.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use openraft::{EntryPayload, RaftLogReader};
use raft::log::{FileIo, FileWrappingIo, GroupLog, Log, LogConfig, LogFile};
use raft::types::{Payload, TypeConfig};

pub type Entry = openraft::alias::EntryOf<TypeConfig>;
pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::alias::VoteOf<TypeConfig>;

/// Returns a configuration with small segments, so that tests cross segment boundaries.
pub fn small() -> LogConfig {
    LogConfig { segment_bytes: 64 << 10, ..LogConfig::default() }
}

pub fn open(dir: &Path) -> Log {
    Log::open(dir, small(), Box::new(FileIo)).expect("opens")
}

pub fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(term), index }
}

pub fn vote(term: u64) -> Vote {
    Vote { leader_id: LeaderId { term, voted_for: 1 }, committed: true }
}

pub fn entry(term: u64, index: u64, payload: impl Into<Bytes>) -> Entry {
    Entry::new(log_id(term, index), EntryPayload::Normal(Payload(payload.into())))
}

/// Returns a payload that encodes its position, so that a misplaced record is detected.
pub fn payload(group_id: u32, term: u64, index: u64, bytes: usize) -> Vec<u8> {
    let tag = format!("{group_id}/{term}/{index};");
    tag.bytes().cycle().take(bytes).collect()
}

/// Appends and waits until durable. Checks the invariants before and after the wait.
pub async fn append(log: &mut GroupLog, entries: Vec<Entry>) -> io::Result<()> {
    let (callback, told) = flushed();
    log.append(entries, callback).await?;
    log.check_invariants();
    let outcome = told.await;
    log.check_invariants();
    outcome
}

/// Returns a callback for an append, and a future of its result.
pub fn flushed() -> (IOFlushed<TypeConfig>, BoxFuture<'static, io::Result<()>>) {
    let (tx, rx) = TypeConfig::oneshot();
    (IOFlushed::signal(tx), rx.map(|told| told.unwrap_or_else(|_| Err(io::Error::other("dropped")))).boxed())
}

/// Appends `range` with payloads of `bytes`.
pub async fn fill(log: &mut GroupLog, term: u64, range: std::ops::Range<u64>, bytes: usize) {
    let group_id = log.group_id();
    let entries = range.map(|i| entry(term, i, payload(group_id, term, i, bytes))).collect();
    append(log, entries).await.expect("appends");
}

pub async fn read(log: &GroupLog) -> Vec<Entry> {
    log.check_invariants();
    log.clone().try_get_log_entries(..).await.expect("reads")
}

/// Returns the index and payload of every entry.
pub async fn contents(log: &GroupLog) -> Vec<(u64, Bytes)> {
    let body = |entry: Entry| match entry.payload {
        EntryPayload::Normal(payload) => (entry.log_id.index, payload.0),
        _ => (entry.log_id.index, Bytes::new()),
    };
    read(log).await.into_iter().map(body).collect()
}

pub fn indexes(entries: &[Entry]) -> Vec<u64> {
    entries.iter().map(|e| e.index()).collect()
}

/// Waits until all earlier requests are durable and the writer has cleaned up after them.
pub async fn settle(log: &GroupLog) {
    // Flush twice. The first may share a batch with the earlier requests, and cleanup runs after the reply.
    log.flush().await.expect("flushes");
    log.flush().await.expect("flushes");
    log.check_invariants();
}

pub fn segments(dir: &Path) -> Vec<PathBuf> {
    let all = std::fs::read_dir(dir).expect("lists").map(|e| e.expect("entry").path());
    let mut segments: Vec<_> =
        all.filter(|p| p.file_name().is_some_and(|n| n.to_string_lossy().starts_with("segment-"))).collect();
    segments.sort();
    segments
}

/// Real files with injectable failures.
#[derive(Clone, Debug)]
pub struct Faulty {
    pub faults: Arc<Faults>,
}

#[derive(Debug)]
pub struct Faults {
    /// The number of syncs that still succeed. Negative means no limit.
    pub syncs_left: AtomicI64,
    /// The number of bytes that can still be written. Negative means no limit. A longer write is cut off.
    pub bytes_left: AtomicI64,
    /// The number of syncs started, including failed ones.
    pub syncs: AtomicU64,
    /// While true, syncs wait.
    closed: Mutex<bool>,
    changed: Condvar,
}

impl Faulty {
    pub fn new() -> Faulty {
        let faults = Faults {
            syncs_left: (-1).into(),
            bytes_left: (-1).into(),
            syncs: 0.into(),
            closed: Mutex::new(false),
            changed: Condvar::new(),
        };
        Faulty { faults: Arc::new(faults) }
    }

    /// Blocks all syncs until the result is dropped.
    pub fn close_gate(&self) -> Gate {
        *self.faults.closed.lock().expect("a gate") = true;
        Gate(self.faults.clone())
    }

    /// Waits until `count` syncs have started.
    pub async fn wait_for_sync(&self, count: u64) {
        // A task wakes the writer, so this must not block the runtime.
        let faults = self.faults.clone();
        let wait = move || {
            let mut closed = faults.closed.lock().expect("a gate");
            while faults.syncs.load(Ordering::SeqCst) < count {
                closed = faults.changed.wait(closed).expect("a gate");
            }
        };
        tokio::task::spawn_blocking(wait).await.expect("waits");
    }
}

impl FileWrappingIo for Faulty {
    fn wrap(&self, file: Box<dyn LogFile>) -> Box<dyn LogFile> {
        Box::new(FaultyFile { inner: file, faults: self.faults.clone() })
    }
}

/// Blocks syncs until it is dropped, which also happens when a test panics.
pub struct Gate(Arc<Faults>);

impl Drop for Gate {
    fn drop(&mut self) {
        *self.0.closed.lock().expect("a gate") = false;
        self.0.changed.notify_all();
    }
}

#[derive(Debug)]
struct FaultyFile {
    inner: Box<dyn LogFile>,
    faults: Arc<Faults>,
}

impl LogFile for FaultyFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let left = self.faults.bytes_left.load(Ordering::SeqCst);
        if left < 0 {
            return self.inner.write_all_at(buf, offset);
        }
        let part = buf.len().min(left as usize);
        self.inner.write_all_at(&buf[..part], offset)?;
        self.faults.bytes_left.fetch_sub(part as i64, Ordering::SeqCst);
        if part < buf.len() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn sync(&self) -> io::Result<()> {
        let mut closed = self.faults.closed.lock().expect("a gate");
        self.faults.syncs.fetch_add(1, Ordering::SeqCst);
        self.faults.changed.notify_all();
        while *closed {
            closed = self.faults.changed.wait(closed).expect("a gate");
        }
        drop(closed);
        match self.faults.syncs_left.load(Ordering::SeqCst) {
            0 => Err(io::Error::other("the disk is gone")),
            left => {
                if left > 0 {
                    self.faults.syncs_left.fetch_sub(1, Ordering::SeqCst);
                }
                self.inner.sync()
            }
        }
    }
}
