//! Implements openraft's log storage for one group, on the log that all groups share. `group_id` is the group's id in
//! that log, and its *marks* are its vote and log positions.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;

use super::group::{GroupState, entry_bytes};
use super::queue::{ReplySender, WriteOp};
use super::segment::{RecordLocation, Segment};
use super::{Entry, LockedGroup, LogId, SharedLog, Vote, frame};
use crate::error::log::Error;
use crate::log::skipped::SkippedEntries;
use crate::types::TypeConfig;

/// The log of one group, which is both openraft's storage and its reader. Clones share the same log.
///
/// Every change is readable when the call returns. [`append`](RaftLogStorage::append) reports through its callback, in
/// call order, when the entries are durable. [`save_vote`](RaftLogStorage::save_vote) returns when the vote is durable.
/// Truncations, purges and commit marks become durable with the next entry or vote at the latest. A purge may reach
/// beyond the last entry.
///
/// Errors are final: either the log has stopped, or the caller violated a precondition.
#[derive(Clone)]
pub struct GroupLog {
    group_id: u32,
    group: Arc<LockedGroup>,
    shared: Arc<SharedLog>,
    skipped: Arc<SkippedEntries>,
}

impl GroupLog {
    pub(super) fn new(group_id: u32, group: Arc<LockedGroup>, shared: Arc<SharedLog>) -> GroupLog {
        GroupLog { group_id, group, shared, skipped: Arc::default() }
    }

    /// Returns the same log, except that replication reads the `skipped` entries as blank ones. An operator skips an
    /// entry that halts a replica.
    pub(crate) fn with_skipped_entries(self, skipped: Arc<SkippedEntries>) -> GroupLog {
        GroupLog { skipped, ..self }
    }

    async fn read(&self, plan: ReadPlan) -> io::Result<Vec<Entry>> {
        let mut entries = plan.read().await?;
        self.skipped.replace_skipped_with_blanks(&mut entries);
        Ok(entries)
    }

    pub fn group_id(&self) -> u32 {
        self.group_id
    }

    /// Panics if an [invariant](super#invariants) of the log is broken for this group. It visits every live entry, so
    /// only tests call it. The writer may run meanwhile.
    pub fn check_invariants(&self) {
        let state = self.group.lock();
        state.check_invariants();
        for seq in state.locations.usage_by_segment().keys() {
            assert!(self.shared.segments.lock().contains_key(seq), "pinned segment {seq} is gone");
        }
    }

    /// Waits until all earlier requests of this group are durable.
    ///
    /// Call it between stopping a group and opening it again.
    pub async fn flush(&self) -> io::Result<()> {
        self.shared.queue_and_wait(self.group_id, WriteOp::SyncBarrier).await
    }

    /// Durably deletes the group's entries and its vote. Use it only for a replica that has left this node permanently.
    /// One that is still a member could vote twice and lose acknowledged entries.
    pub async fn delete_entries_and_vote(&self) -> io::Result<()> {
        let (done, reply) = oneshot::channel();
        {
            let mut state = self.group.lock();
            self.queue_write(WriteOp::RemoveGroup(done))?;
            *state = GroupState::default();
        }
        writer_result(reply.await)
    }

    /// Queues a request for the log's writer thread. Hold the group's lock if the request changes the group.
    fn queue_write(&self, op: WriteOp) -> io::Result<()> {
        self.shared.queue.push(self.group_id, op).map_err(io::Error::other)
    }

    /// Plans a read of the entries in `start..end` that the log has: older ones from disk, newer ones from the cache.
    /// Stops before exceeding `bytes_max`, but always includes the first entry.
    fn plan_read(&self, start: u64, end: u64, bytes_max: usize) -> ReadPlan {
        let state = self.group.lock();
        let start = start.max(state.marks.first_index);
        let end = end.min(state.marks.next_index());
        let first_cached = state.first_cached_index().max(start);
        let mut plan = ReadPlan {
            group_id: self.group_id,
            start,
            locations: Vec::new(),
            segments: BTreeMap::new(),
            cached: Vec::new(),
        };
        let mut bytes = 0;
        let mut fits = |entry_size: usize| {
            bytes += entry_size;
            bytes == entry_size || bytes <= bytes_max
        };
        for index in start..end.min(first_cached) {
            let location = state.locations.get(index).expect("an index of the log");
            if !fits(location.bytes as usize) {
                return plan;
            }
            plan.locations.push(location);
            // The group is still locked, and the segment of a live entry always exists.
            plan.segments
                .entry(location.segment_seq)
                .or_insert_with(|| self.shared.segments.lock()[&location.segment_seq].clone());
        }
        for index in first_cached..end {
            let entry = state.cached_entry(index).expect("in memory from here on");
            if !fits(entry_bytes(entry)) {
                break;
            }
            plan.cached.push(entry.clone());
        }
        plan
    }
}

impl fmt::Debug for GroupLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupLog").field("group_id", &self.group_id).finish_non_exhaustive()
    }
}

impl RaftLogReader<TypeConfig> for GroupLog {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.read(self.plan_read(start, end, usize::MAX)).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.group.lock().marks.vote)
    }

    /// Stops at [`LogConfig::read_bytes`](super::LogConfig::read_bytes). Returns nothing if `start` has been purged,
    /// because the follower would treat later entries as if they followed its own.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let plan = self.plan_read(start, end, self.shared.config.read_bytes);
        if plan.start > start {
            return Ok(Vec::new());
        }
        self.read(plan).await
    }

    /// Streams the entries as they were at the call, reading lazily from disk. Fails if `range` begins with purged
    /// entries, because the state machine must not skip any.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let plan = self.plan_read(start, end, usize::MAX);
        let starts_in_purged = plan.start > start && start < end && self.group.lock().marks.purged.is_some();
        let purged = starts_in_purged.then(|| {
            let message = format!("entries from {start} were requested, but those before {} are purged", plan.start);
            Err(io::Error::new(io::ErrorKind::NotFound, message))
        });
        let bytes_per_read_max = self.shared.config.read_bytes;
        let (disk, cached) = plan.split(bytes_per_read_max);
        let from_disk = stream::iter(disk).then(ReadPlan::read).flat_map(|read| match read {
            Ok(entries) => stream::iter(entries.into_iter().map(Ok).collect::<Vec<_>>()),
            Err(error) => stream::iter(vec![Err(error)]),
        });
        stream::iter(purged).chain(from_disk).chain(stream::iter(cached.into_iter().map(Ok)))
    }
}

impl RaftLogStorage<TypeConfig> for GroupLog {
    type LogReader = GroupLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.group.lock();
        Ok(LogState { last_purged_log_id: state.marks.purged, last_log_id: state.marks.last_log_id })
    }

    async fn get_log_reader(&mut self) -> GroupLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, reply) = oneshot::channel();
        {
            let mut state = self.group.lock();
            self.queue_write(WriteOp::Vote(*vote, done))?;
            state.marks.vote = Some(*vote);
        }
        writer_result(reply.await)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut state = self.group.lock();
        self.queue_write(WriteOp::SaveCommittedId(committed))?;
        state.marks.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.group.lock().marks.committed)
    }

    /// Waits while the queue holds [`LogConfig::queue_bytes`](super::LogConfig::queue_bytes). Fails and appends nothing
    /// if an entry leaves a gap or exceeds [`LogConfig::entry_bytes_max`](super::LogConfig::entry_bytes_max).
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let limit = self.shared.config.entry_bytes_max();
        if let Some(entry) = entries.iter().find(|e| entry_bytes(e) > limit) {
            let message = format!("entry {} is larger than {limit} bytes", entry.log_id.index);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        self.shared.queue.wait_for_space().await;
        let mut state = self.group.lock();
        let mut marks = state.marks.clone();
        for entry in &entries {
            marks.append(entry.log_id).map_err(|message| io::Error::new(io::ErrorKind::InvalidInput, message))?;
        }
        let copies = entries.clone();
        self.queue_write(WriteOp::Append(entries, callback))?;
        state.append(marks, copies.into_iter());
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let mut state = self.group.lock();
        self.queue_write(WriteOp::TruncateAfter(last_log_id))?;
        state.marks.truncate(last_log_id);
        state.drop_removed_entries();
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let mut state = self.group.lock();
        self.queue_write(WriteOp::Purge(upto))?;
        state.marks.purge(upto);
        state.drop_removed_entries();
        Ok(())
    }
}

/// A consistent view of the entries to read: their locations on disk, then the cached ones.
struct ReadPlan {
    group_id: u32,
    start: u64,
    locations: Vec<RecordLocation>,
    segments: BTreeMap<u32, Arc<Segment>>,
    cached: Vec<Entry>,
}

impl ReadPlan {
    /// Reads the entries on disk on a blocking thread, and appends the cached ones.
    async fn read(self) -> io::Result<Vec<Entry>> {
        let ReadPlan { group_id, start, locations, segments, cached } = self;
        if locations.is_empty() {
            return Ok(cached);
        }
        let read = move || {
            let entries = (start..).zip(locations).map(|(index, location)| {
                let segment = &segments[&location.segment_seq];
                let damaged = |message: String| {
                    let message = format!("{} at offset {}: {message}", segment.path.display(), location.offset);
                    io::Error::new(io::ErrorKind::InvalidData, message)
                };
                let entry = frame::decode_entry(segment.read_record_body(group_id, location)?).map_err(damaged)?;
                match entry.log_id.index == index {
                    true => Ok(entry),
                    false => Err(damaged(format!("entry {} instead of {index}", entry.log_id.index))),
                }
            });
            entries.collect::<io::Result<Vec<Entry>>>()
        };
        let mut entries = tokio::task::spawn_blocking(read).await.map_err(io::Error::other)??;
        entries.extend(cached);
        Ok(entries)
    }

    /// Splits the plan into disk reads of about `bytes` each, and the cached entries.
    fn split(self, bytes: usize) -> (Vec<ReadPlan>, Vec<Entry>) {
        let ReadPlan { group_id, start, locations, segments, cached } = self;
        let mut parts: Vec<ReadPlan> = Vec::new();
        let mut part_bytes = usize::MAX;
        for (index, location) in (start..).zip(locations) {
            if part_bytes >= bytes {
                part_bytes = 0;
                let segments = BTreeMap::new();
                parts.push(ReadPlan { group_id, start: index, locations: Vec::new(), segments, cached: Vec::new() });
            }
            let part = parts.last_mut().expect("one was just begun");
            part.locations.push(location);
            part.segments.entry(location.segment_seq).or_insert_with(|| segments[&location.segment_seq].clone());
            part_bytes += location.bytes as usize;
        }
        (parts, cached)
    }
}

impl SharedLog {
    /// Queues a request that changes no group's state, and waits for the writer's reply.
    pub(super) async fn queue_and_wait(
        &self,
        group_id: u32,
        op: impl FnOnce(ReplySender) -> WriteOp,
    ) -> io::Result<()> {
        let (done, reply) = oneshot::channel();
        self.queue.push(group_id, op(done)).map_err(io::Error::other)?;
        writer_result(reply.await)
    }
}

/// Converts a range to `(start, end)`, with `end` exclusive.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

/// Returns the writer's reply, or [`Error::Closed`] if the writer has ended.
fn writer_result(reply: Result<io::Result<()>, oneshot::error::RecvError>) -> io::Result<()> {
    reply.unwrap_or_else(|_| Err(io::Error::other(Error::Closed)))
}
