//! The writer thread. It writes the queued requests of all groups at once, then syncs once.
//!
//! Requests accumulate while a sync runs, so batches grow when the disk is slow. There is no timer.
//!
//! A *segment* is one file of the log, and a group's *marks* are its vote and log positions. An entry is *live* until
//! its group purges or truncates it, or until `RemoveGroup` removes the whole group from the log. A `crash::point` is a
//! place where tests can kill the process; it does nothing in production builds.
//!
//! ```text
//! take a batch -> encode -> write -> sync -> record the locations -> reply -> shrink the cache, delete old segments
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;

use super::frame::{self, NO_GROUP, RecordKind};
use super::marks::GroupMarks;
use super::queue::{WriteOp, WriteRequest};
use super::segment::{RecordLocation, Segment};
use super::spare::SpareFiles;
use super::{LogId, SharedLog, metrics};
use crate::crash;
use crate::error::log::Error;

/// Most bytes taken from the queue for one write.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The bytes of live entries that one [`WriteOp::CopyForScrub`] copies out of a segment that a scrub must delete. The
/// limit is small, because copying delays the next write.
const SCRUB_COPY_BYTES: u64 = 1 << 20;
/// The size of the entry cache is checked each time that its budget, divided by this, has been written.
const CACHE_CHECK_DIVISOR: usize = 1024;
/// A sync that takes longer is logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Appends to the log and deletes old segments.
pub struct Writer {
    shared: Arc<SharedLog>,
    /// The files that are prepared or recycled for the next segments.
    spares: SpareFiles,
    /// The segment being written.
    segment: Arc<Segment>,
    /// Offset of the next write.
    write_offset: u64,
    /// Offset up to which the segment is durable.
    synced_offset: u64,
    /// The sequence numbers of the segments before the current one, oldest first.
    full_segments: VecDeque<u32>,
    /// The marks of every group after the last encoded record, for the next segment's header.
    marks: BTreeMap<u32, GroupMarks>,
    /// Records that are encoded but not yet written.
    buf: Vec<u8>,
    /// The group, id and location of each entry in this batch.
    batch_locations: Vec<(u32, LogId, RecordLocation)>,
    /// Whether a vote is encoded or written but not yet synced.
    has_unsynced_vote: bool,
    /// Number of requests handled, comparable with `WriteQueue::total_pushed`.
    handled_requests: u64,
    /// The oldest segment, if it is unused, and the value of `handled_requests` from which it can be deleted.
    pending_deletion: Option<(u32, u64)>,
    /// Bytes written since the size of the entry cache was checked.
    bytes_since_cache_check: usize,
    metrics: metrics::WriteMetrics,
}

/// Whether a write is followed by a sync.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    Synced,
    Unsynced,
}

impl Writer {
    /// Continues at offset `end` of the last segment in `shared`. Everything before that is durable.
    pub fn new(shared: Arc<SharedLog>, spares: SpareFiles, end: u64, marks: BTreeMap<u32, GroupMarks>) -> Writer {
        let mut full_segments: VecDeque<u32> = shared.segments.lock().keys().copied().collect();
        let last = full_segments.pop_back().expect("a log has a segment");
        let segment = shared.segments.lock()[&last].clone();
        Writer {
            shared,
            spares,
            segment,
            write_offset: end,
            synced_offset: end,
            full_segments,
            marks,
            buf: Vec::new(),
            batch_locations: Vec::new(),
            has_unsynced_vote: false,
            handled_requests: 0,
            pending_deletion: None,
            bytes_since_cache_check: 0,
            metrics: metrics::WriteMetrics::new(),
        }
    }

    /// Writes until the log is closed or fails.
    pub fn run(mut self) {
        let mut batch = Vec::new();
        loop {
            self.shared.queue.wait_and_take_batch(BATCH_BYTES_MAX, &mut batch);
            let closed = batch.is_empty();
            self.shared.write_latency.lock().busy_since = Some(Instant::now());
            let result = if closed { self.close() } else { self.handle_batch(&mut batch) };
            self.shared.write_latency.lock().busy_since = None;
            match result {
                Ok(()) if closed => return,
                Ok(()) => {}
                Err(error) => return self.fail(error, batch),
            }
        }
    }

    /// Writes a batch, syncs if a request needs it, replies, and frees cache and segments. On an error, `batch` keeps
    /// the requests that got no reply.
    fn handle_batch(&mut self, batch: &mut Vec<WriteRequest>) -> Result<(), Error> {
        let mut needs_sync = false;
        for request in batch.iter() {
            needs_sync |= self.encode(request)?;
        }
        self.flush(if needs_sync { Durability::Synced } else { Durability::Unsynced })?;
        self.metrics.record_batch_requests(batch.len());
        self.handled_requests += batch.len() as u64;
        for entries in self.batch_locations.chunk_by(|(group_id, ..), (next_group_id, ..)| group_id == next_group_id) {
            let (group_id, ..) = entries[0];
            let group = self.shared.get_or_create_group(group_id);
            let mut state = group.lock();
            entries.iter().for_each(|(_, id, location)| state.record_written(*id, *location));
        }
        self.batch_locations.clear();
        if batch.iter().any(|request| matches!(request.op, WriteOp::Purge(_))) {
            crash::point("purge-written");
        }
        let drops_entries = batch.iter().any(|request| {
            matches!(request.op, WriteOp::Purge(_) | WriteOp::TruncateAfter(_) | WriteOp::RemoveGroup(_))
        });
        let should_copy_for_scrub = batch.iter().any(|request| matches!(request.op, WriteOp::CopyForScrub(_)));
        reply_to_batch(batch);
        crash::point("log-told");
        // The check locks every group, so most small writes skip it.
        if drops_entries || self.bytes_since_cache_check >= self.shared.config.cache_bytes / CACHE_CHECK_DIVISOR {
            self.bytes_since_cache_check = 0;
            self.shrink_cache();
        }
        if drops_entries
            || should_copy_for_scrub
            || self.pending_deletion.is_some()
            || self.full_segments.len() > self.shared.config.segments_max
        {
            self.reclaim_segments(should_copy_for_scrub)?;
        }
        Ok(())
    }

    /// Encodes one request. Returns whether it needs a sync.
    fn encode(&mut self, request: &WriteRequest) -> Result<bool, Error> {
        let group_id = request.group_id;
        match &request.op {
            WriteOp::Append(entries, _) => {
                for entry in entries {
                    let location =
                        self.encode_record(group_id, RecordKind::Entry, &|buf| frame::put_entry(buf, entry))?;
                    self.batch_locations.push((group_id, entry.log_id, location));
                    let marks = self.marks.entry(group_id).or_default();
                    marks.append(entry.log_id).expect("checked when it was queued");
                }
            }
            WriteOp::Vote(vote, _) => {
                self.encode_record(group_id, RecordKind::Vote, &|buf| frame::put_vote(buf, vote))?;
                self.has_unsynced_vote = true;
                self.marks.entry(group_id).or_default().vote = Some(*vote);
            }
            WriteOp::TruncateAfter(after) => {
                self.encode_record(group_id, RecordKind::Truncate, &|buf| {
                    frame::put_optional_log_id(buf, after.as_ref())
                })?;
                self.marks.entry(group_id).or_default().truncate(*after);
            }
            WriteOp::Purge(upto) => {
                self.encode_record(group_id, RecordKind::Purge, &|buf| frame::put_log_id(buf, upto))?;
                self.marks.entry(group_id).or_default().purge(*upto);
            }
            WriteOp::SaveCommittedId(id) => {
                self.encode_record(group_id, RecordKind::Committed, &|buf| {
                    frame::put_optional_log_id(buf, id.as_ref())
                })?;
                self.marks.entry(group_id).or_default().committed = *id;
            }
            WriteOp::RemoveGroup(_) => {
                self.encode_record(group_id, RecordKind::RemoveGroup, &|_| {})?;
                self.marks.remove(&group_id);
            }
            WriteOp::BeginScrub(path, _) => {
                self.flush(Durability::Synced)?;
                self.spares.replace_next_segment_file(path)?;
                self.start_segment()?;
                // Earlier segments may hold erased data, so their files must be deleted instead of recycled.
                self.shared.first_recyclable_seq.store(self.segment.seq, Ordering::Relaxed);
            }
            WriteOp::SyncBarrier(_) | WriteOp::CopyForScrub(_) => {}
        }
        Ok(matches!(
            request.op,
            WriteOp::Append(..) | WriteOp::Vote(..) | WriteOp::RemoveGroup(_) | WriteOp::SyncBarrier(_)
        ))
    }

    /// Encodes a record and returns its future location. Starts a new segment if the current one is full.
    fn encode_record(
        &mut self,
        group_id: u32,
        kind: RecordKind,
        body: &dyn Fn(&mut Vec<u8>),
    ) -> Result<RecordLocation, Error> {
        // The second attempt is made in a new segment.
        for _ in 0..2 {
            let start = self.buf.len();
            if start == 0 {
                self.encode_batch_start();
            }
            let record_start = self.buf.len();
            frame::append_record(&mut self.buf, &self.segment.checksum_seed, group_id, kind, body);
            if self.write_offset + self.buf.len() as u64 <= self.segment.file_bytes {
                let offset = self.write_offset as usize + record_start;
                let bytes = self.buf.len() - record_start;
                return Ok(RecordLocation {
                    segment_seq: self.segment.seq,
                    offset: offset as u32,
                    bytes: bytes as u32,
                });
            }
            self.buf.truncate(start);
            self.flush(Durability::Synced)?;
            self.start_segment()?;
        }
        let source = io::Error::new(io::ErrorKind::FileTooLarge, "a record is larger than a segment");
        Err(Error::Io { action: "write", path: self.segment.path.clone(), source })
    }

    /// Encodes the record that begins each write, from which recovery learns how much was durable before it.
    fn encode_batch_start(&mut self) {
        frame::append_record(&mut self.buf, &self.segment.checksum_seed, NO_GROUP, RecordKind::Batch, |buf| {
            buf.extend_from_slice(&self.synced_offset.to_le_bytes());
        });
    }

    /// Writes the encoded records.
    fn flush(&mut self, durability: Durability) -> Result<(), Error> {
        if !self.buf.is_empty() {
            crash::point("log-encoded");
            if crash::is_armed("log-half-written") {
                let half = &self.buf[..self.buf.len() / 2];
                self.segment
                    .file
                    .write_all_at(half, self.write_offset)
                    .map_err(Error::io("write", &self.segment.path))?;
                crash::point("log-half-written");
            }
            self.segment
                .file
                .write_all_at(&self.buf, self.write_offset)
                .map_err(Error::io("write", &self.segment.path))?;
            self.metrics.record_write(self.buf.len());
            self.bytes_since_cache_check += self.buf.len();
            self.write_offset += self.buf.len() as u64;
            self.buf.clear();
            self.buf.shrink_to(2 * BATCH_BYTES_MAX);
        }
        if durability == Durability::Synced && self.synced_offset < self.write_offset {
            crash::point("log-written");
            if self.has_unsynced_vote {
                crash::point("vote-written");
            }
            let began = Instant::now();
            self.segment.file.sync().map_err(Error::io("sync", &self.segment.path))?;
            self.shared.write_latency.lock().record_sync();
            let took = began.elapsed();
            self.metrics.record_sync(took);
            if took > SLOW_SYNC {
                tracing::warn!(milliseconds = took.as_millis() as u64, "slow sync of the log");
            }
            self.synced_offset = self.write_offset;
            crash::point("log-synced");
            if std::mem::take(&mut self.has_unsynced_vote) {
                crash::point("vote-synced");
            }
        }
        self.spares.prepare_next_if_due(self.write_offset, self.segment.file_bytes);
        Ok(())
    }

    /// Starts a new segment. The current one must be fully durable.
    fn start_segment(&mut self) -> Result<(), Error> {
        let spare = self.spares.take_or_create()?;
        let seq = self.segment.seq.checked_add(1).expect("2^32 segments");
        let groups = self.marks.iter().map(|(group_id, marks)| (*group_id, marks));
        let io = &*self.shared.io;
        let dir = &self.shared.dir;
        crash::point("segment-taken");
        let (segment, header_end) = Segment::create(io, dir, spare, seq, self.write_offset, groups)?;
        crash::point("segment-created");
        self.full_segments.push_back(self.segment.seq);
        self.segment = Arc::new(segment);
        self.write_offset = header_end;
        self.synced_offset = header_end;
        self.shared.segments.lock().insert(seq, self.segment.clone());
        metrics::set_segment_count(self.full_segments.len() + 1);
        Ok(())
    }

    /// Keeps the entry cache near its budget, evicting from the largest group first.
    fn shrink_cache(&self) {
        let groups = self.shared.groups();
        let budget = self.shared.config.cache_bytes;
        let mut by_size: Vec<_> = groups.values().map(|group| (group.lock().cache_bytes(), group)).collect();
        by_size.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        let mut cached: usize = by_size.iter().map(|(bytes, _)| bytes).sum();
        // Above twice the budget, evict uncommitted entries too. Reading them from disk is better than running out of
        // memory.
        for (limit, even_uncommitted) in [(budget, false), (2 * budget, true)] {
            for (_, group) in &by_size {
                if cached > limit {
                    cached -= group.lock().evict_from_cache(cached - limit, even_uncommitted).min(cached);
                }
            }
        }
        self.shared.cached_bytes.store(cached, Ordering::Relaxed);
        metrics::set_cache_bytes(cached);
    }

    /// Deletes the oldest segments while they hold no live entries. If there are too many segments, it first copies the
    /// live entries out of the oldest, provided that they fill at most a quarter of it. With `should_copy_for_scrub`,
    /// it also copies some out of a segment that a scrub waits for.
    fn reclaim_segments(&mut self, mut should_copy_for_scrub: bool) -> Result<(), Error> {
        while let Some(&oldest) = self.full_segments.front() {
            if let Some((seq, after)) = self.pending_deletion
                && seq == oldest
            {
                // The groups' state in memory is ahead of the disk. The purge that freed the segment may still be
                // queued, and after a crash recovery would look for the purged entries.
                if self.handled_requests < after {
                    return Ok(());
                }
                self.flush(Durability::Synced)?;
                crash::point("segment-condemned");
                self.drop_segment(oldest)?;
                crash::point("segment-dropped");
                continue;
            }
            let groups = self.shared.groups();
            let usages: Vec<_> = groups
                .values()
                .filter_map(|group| group.lock().locations.usage_by_segment().get(&oldest).copied())
                .collect();
            let bytes: u64 = usages.iter().map(|usage| usage.bytes).sum();
            if usages.is_empty() {
                self.pending_deletion = Some((oldest, self.shared.queue.total_pushed()));
            } else if self.full_segments.len() > self.shared.config.segments_max && 4 * bytes <= self.segment.file_bytes
            {
                self.copy_live_entries(oldest, u64::MAX)?;
            } else if oldest < self.shared.first_recyclable_seq.load(Ordering::Relaxed)
                && std::mem::take(&mut should_copy_for_scrub)
            {
                self.copy_live_entries(oldest, SCRUB_COPY_BYTES)?;
            } else {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Copies the live entries of a segment to the end of the log, until it has copied `bytes_max`.
    fn copy_live_entries(&mut self, seq: u32, bytes_max: u64) -> Result<(), Error> {
        let segment = self.shared.segments.lock()[&seq].clone();
        let mut moved = Vec::new();
        let mut bytes = 0;
        for (group_id, group) in self.shared.groups() {
            let live = group.lock().locations.in_segment(seq);
            for (index, old) in live {
                if bytes >= bytes_max {
                    break;
                }
                let body = segment.read_record_body(group_id, old).map_err(Error::io("read", &segment.path))?;
                // `Rewrite` marks the record as a copy of an entry, and not as a new append.
                let new = self.encode_record(group_id, RecordKind::Rewrite, &|buf| buf.extend_from_slice(&body))?;
                bytes += u64::from(new.bytes);
                moved.push((group.clone(), index, old, new));
            }
        }
        // The copies are readable after this, and are synced before the old segment is deleted.
        self.flush(Durability::Unsynced)?;
        for (group, index, old, new) in moved {
            let mut group = group.lock();
            if group.locations.get(index) == Some(old) {
                group.locations.set(index, new);
            }
        }
        metrics::count_rewritten_bytes(bytes);
        tracing::debug!(segment = seq, bytes, "copied the live entries of an old log segment");
        Ok(())
    }

    /// Removes the oldest segment from the log.
    fn drop_segment(&mut self, seq: u32) -> Result<(), Error> {
        self.full_segments.pop_front();
        self.pending_deletion = None;
        let segment = self.shared.segments.lock().remove(&seq);
        metrics::set_segment_count(self.full_segments.len() + 1);
        match segment.map(Arc::try_unwrap) {
            Some(Ok(segment)) if seq < self.shared.first_recyclable_seq.load(Ordering::Relaxed) => {
                self.spares.delete_file(&segment.path)
            }
            Some(Ok(segment)) => self.spares.recycle(segment),
            // A reader still uses the file, so it can be unlinked but not recycled.
            Some(Err(segment)) => self.spares.delete_file(&segment.path),
            None => Ok(()),
        }
    }

    /// Syncs, then records that everything is durable, so that recovery can distinguish damage in the last write from a
    /// torn write.
    fn close(&mut self) -> Result<(), Error> {
        self.flush(Durability::Synced)?;
        // 64 bytes are enough for the batch record. It is left out if the segment is that full.
        if self.write_offset + 64 <= self.segment.file_bytes {
            self.encode_batch_start();
            self.flush(Durability::Synced)?;
        }
        Ok(())
    }

    /// Stops the log and fails all waiting requests.
    fn fail(self, error: Error, batch: Vec<WriteRequest>) {
        tracing::error!(%error, "the log has failed and accepts no more writes");
        let error = Arc::new(error);
        self.shared.queue.close(error.clone());
        self.shared.failure.send_replace(Some(error.clone()));
        let mut unanswered = batch;
        loop {
            for request in unanswered.drain(..) {
                request.op.fail(&error);
            }
            self.shared.queue.wait_and_take_batch(usize::MAX, &mut unanswered);
            if unanswered.is_empty() {
                return;
            }
        }
    }
}

/// Reports in order that the batch is durable. For appends, a group's last notification covers its earlier ones.
fn reply_to_batch(batch: &mut Vec<WriteRequest>) {
    let mut appended = BTreeMap::new();
    for request in batch.drain(..) {
        match request.op {
            WriteOp::Append(_, done @ IOFlushed::Notify(_)) => drop(appended.insert(request.group_id, done)),
            WriteOp::Append(_, done) => done.io_completed(Ok(())),
            WriteOp::Vote(_, done)
            | WriteOp::RemoveGroup(done)
            | WriteOp::SyncBarrier(done)
            | WriteOp::BeginScrub(_, done)
            | WriteOp::CopyForScrub(done) => {
                drop(done.send(Ok(())));
            }
            WriteOp::TruncateAfter(_) | WriteOp::Purge(_) | WriteOp::SaveCommittedId(_) => {}
        }
    }
    for done in appended.into_values() {
        done.io_completed(Ok(()));
    }
}
