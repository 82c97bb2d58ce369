//! The writer thread. It writes the queued requests of all groups at once, then syncs once.
//!
//! Requests accumulate while a sync runs, so batches grow when the disk is slow. There is no timer.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;

use super::frame::{self, Kind, NO_GROUP};
use super::marks::Marks;
use super::queue::{Op, Request};
use super::segment::{Location, Segment};
use super::spare::Spares;
use super::{LogId, Shared, metrics};
use crate::crash;
use crate::error::log::Error;

/// Most bytes taken from the queue for one write.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// Bytes copied for one [`Op::Evacuate`], which delays the next write.
const EVACUATE_BYTES: u64 = 1 << 20;
/// How often the entry cache is checked while as many bytes are written as it holds.
const CACHE_CHECKS: usize = 1024;
/// A sync that takes longer is logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Appends to the log and deletes old segments.
pub struct Writer {
    shared: Arc<Shared>,
    spares: Spares,
    /// The segment being written.
    segment: Arc<Segment>,
    /// Offset of the next write.
    end: u64,
    /// Offset up to which the segment is durable.
    synced: u64,
    /// Full segments, oldest first.
    sealed: VecDeque<u32>,
    /// The marks of every group after the last encoded record, for the next segment's header.
    marks: BTreeMap<u32, Marks>,
    /// Records that are encoded but not yet written.
    buf: Vec<u8>,
    /// The locations of the entries in this batch.
    places: Vec<(u32, LogId, Location)>,
    /// Whether a vote is encoded or written but not yet synced.
    voting: bool,
    /// Number of requests handled, comparable with `Queue::pushed`.
    handled: u64,
    /// The oldest segment, if it is unused, and the value of `handled` from which it can be deleted.
    condemned: Option<(u32, u64)>,
    /// Bytes written since the size of the entry cache was checked.
    unchecked_bytes: usize,
    metrics: metrics::Writes,
}

impl Writer {
    /// Continues at offset `end` of the last segment in `shared`. Everything before that is durable.
    pub fn new(shared: Arc<Shared>, spares: Spares, end: u64, marks: BTreeMap<u32, Marks>) -> Writer {
        let mut sealed: VecDeque<u32> = shared.segments.lock().keys().copied().collect();
        let last = sealed.pop_back().expect("a log has a segment");
        let segment = shared.segments.lock()[&last].clone();
        Writer {
            shared,
            spares,
            segment,
            end,
            synced: end,
            sealed,
            marks,
            buf: Vec::new(),
            places: Vec::new(),
            voting: false,
            handled: 0,
            condemned: None,
            unchecked_bytes: 0,
            metrics: metrics::Writes::new(),
        }
    }

    /// Writes until the log is closed or fails.
    pub fn run(mut self) {
        let mut batch = Vec::new();
        loop {
            self.shared.queue.take(BATCH_BYTES_MAX, &mut batch);
            let closed = batch.is_empty();
            self.shared.write_latency.lock().busy_since = Some(Instant::now());
            let result = if closed { self.close() } else { self.step(&mut batch) };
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
    fn step(&mut self, batch: &mut Vec<Request>) -> Result<(), Error> {
        let mut sync = false;
        for request in batch.iter() {
            sync |= self.encode(request)?;
        }
        self.flush(sync)?;
        self.metrics.batch(batch.len());
        self.handled += batch.len() as u64;
        for group in self.places.chunk_by(|a, b| a.0 == b.0) {
            let shared = self.shared.group(group[0].0);
            let mut state = shared.lock();
            group.iter().for_each(|(_, id, place)| state.written(*id, *place));
        }
        self.places.clear();
        if batch.iter().any(|request| matches!(request.op, Op::Purge(_))) {
            crash::point("purge-written");
        }
        let freed = batch.iter().any(|r| matches!(r.op, Op::Purge(_) | Op::Truncate(_) | Op::Forget(_)));
        let evacuates = batch.iter().any(|request| matches!(request.op, Op::Evacuate(_)));
        tell(batch);
        crash::point("log-told");
        // The check locks every group, so most small writes skip it.
        if freed || self.unchecked_bytes >= self.shared.config.cache_bytes / CACHE_CHECKS {
            self.unchecked_bytes = 0;
            self.evict();
        }
        if freed || evacuates || self.condemned.is_some() || self.sealed.len() > self.shared.config.segments_max {
            self.collect(evacuates)?;
        }
        Ok(())
    }

    /// Encodes one request. Returns whether it needs a sync.
    fn encode(&mut self, request: &Request) -> Result<bool, Error> {
        let gid = request.gid;
        match &request.op {
            Op::Append(entries, _) => {
                for entry in entries {
                    let place = self.put(gid, Kind::Entry, &|buf| frame::put_entry(buf, entry))?;
                    self.places.push((gid, entry.log_id, place));
                    let marks = self.marks.entry(gid).or_default();
                    marks.append(entry.log_id).expect("checked when it was queued");
                }
            }
            Op::Vote(vote, _) => {
                self.put(gid, Kind::Vote, &|buf| frame::put_vote(buf, vote))?;
                self.voting = true;
                self.marks.entry(gid).or_default().vote = Some(*vote);
            }
            Op::Truncate(after) => {
                self.put(gid, Kind::Truncate, &|buf| frame::put_optional_log_id(buf, after.as_ref()))?;
                self.marks.entry(gid).or_default().truncate(*after);
            }
            Op::Purge(upto) => {
                self.put(gid, Kind::Purge, &|buf| frame::put_log_id(buf, upto))?;
                self.marks.entry(gid).or_default().purge(*upto);
            }
            Op::Committed(id) => {
                self.put(gid, Kind::Committed, &|buf| frame::put_optional_log_id(buf, id.as_ref()))?;
                self.marks.entry(gid).or_default().committed = *id;
            }
            Op::Forget(_) => {
                self.put(gid, Kind::Forget, &|_| {})?;
                self.marks.remove(&gid);
            }
            Op::Seal(path, _) => {
                self.flush(true)?;
                self.spares.replace(path)?;
                self.roll()?;
                self.shared.fresh.store(self.segment.seq, Ordering::Relaxed);
            }
            Op::Barrier(_) | Op::Evacuate(_) => {}
        }
        Ok(matches!(request.op, Op::Append(..) | Op::Vote(..) | Op::Forget(_) | Op::Barrier(_)))
    }

    /// Encodes a record and returns its future location. Starts a new segment if the current one is full.
    fn put(&mut self, gid: u32, kind: Kind, body: &dyn Fn(&mut Vec<u8>)) -> Result<Location, Error> {
        for _ in 0..2 {
            let start = self.buf.len();
            if start == 0 {
                let durable = self.synced;
                frame::put(&mut self.buf, &self.segment.seed, NO_GROUP, Kind::Batch, |buf| {
                    buf.extend_from_slice(&durable.to_le_bytes());
                });
            }
            let at = self.buf.len();
            frame::put(&mut self.buf, &self.segment.seed, gid, kind, body);
            if self.end + self.buf.len() as u64 <= self.segment.bytes {
                let (offset, bytes) = (self.end as usize + at, self.buf.len() - at);
                return Ok(Location { seq: self.segment.seq, offset: offset as u32, bytes: bytes as u32 });
            }
            self.buf.truncate(start);
            self.flush(true)?;
            self.roll()?;
        }
        let source = io::Error::new(io::ErrorKind::FileTooLarge, "a record is larger than a segment");
        Err(Error::Io { action: "write", path: self.segment.path.clone(), source })
    }

    /// Writes the encoded records, and syncs the segment if `sync` is set.
    fn flush(&mut self, sync: bool) -> Result<(), Error> {
        if !self.buf.is_empty() {
            crash::point("log-encoded");
            if crash::is_armed("log-half-written") {
                let half = &self.buf[..self.buf.len() / 2];
                self.segment.file.write_all_at(half, self.end).map_err(Error::io("write", &self.segment.path))?;
                crash::point("log-half-written");
            }
            self.segment.file.write_all_at(&self.buf, self.end).map_err(Error::io("write", &self.segment.path))?;
            self.metrics.wrote(self.buf.len());
            self.unchecked_bytes += self.buf.len();
            self.end += self.buf.len() as u64;
            self.buf.clear();
            self.buf.shrink_to(2 * BATCH_BYTES_MAX);
        }
        if sync && self.synced < self.end {
            crash::point("log-written");
            if self.voting {
                crash::point("vote-written");
            }
            let began = Instant::now();
            self.segment.file.sync().map_err(Error::io("sync", &self.segment.path))?;
            self.shared.write_latency.lock().record_sync();
            let took = began.elapsed();
            self.metrics.synced(took);
            if took > SLOW_SYNC {
                tracing::warn!(milliseconds = took.as_millis() as u64, "slow sync of the log");
            }
            self.synced = self.end;
            crash::point("log-synced");
            if std::mem::take(&mut self.voting) {
                crash::point("vote-synced");
            }
        }
        self.spares.prepare(self.end, self.segment.bytes);
        Ok(())
    }

    /// Starts a new segment. The current one must be fully durable.
    fn roll(&mut self) -> Result<(), Error> {
        let spare = self.spares.take()?;
        let seq = self.segment.seq.checked_add(1).expect("2^32 segments");
        let groups = self.marks.iter().map(|(gid, marks)| (*gid, marks));
        let (io, dir) = (&*self.shared.io, &self.shared.dir);
        crash::point("segment-taken");
        let (segment, end) = Segment::create(io, dir, spare, seq, self.end, groups)?;
        crash::point("segment-created");
        self.sealed.push_back(self.segment.seq);
        self.segment = Arc::new(segment);
        (self.end, self.synced) = (end, end);
        self.shared.segments.lock().insert(seq, self.segment.clone());
        metrics::segments(self.sealed.len() + 1);
        Ok(())
    }

    /// Keeps the entry cache near its budget, evicting from the largest group first.
    fn evict(&self) {
        let groups = self.shared.groups();
        let budget = self.shared.config.cache_bytes;
        let mut by_size: Vec<_> = groups.values().map(|g| (g.lock().cache_bytes(), g)).collect();
        by_size.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        let mut cached: usize = by_size.iter().map(|(bytes, _)| bytes).sum();
        // Above twice the budget, evict uncommitted entries too. Reading them from disk is better than running out of
        // memory.
        for (limit, hard) in [(budget, false), (2 * budget, true)] {
            for (_, group) in &by_size {
                if cached > limit {
                    cached -= group.lock().evict(cached - limit, hard).min(cached);
                }
            }
        }
        self.shared.cached_bytes.store(cached, Ordering::Relaxed);
        metrics::cached(cached);
    }

    /// Deletes the oldest segments while they hold no live entries, and compacts them if there are too many. With
    /// `evacuates`, it compacts a part of one that precedes the last [`Op::Seal`].
    fn collect(&mut self, mut evacuates: bool) -> Result<(), Error> {
        while let Some(&oldest) = self.sealed.front() {
            if let Some((seq, after)) = self.condemned
                && seq == oldest
            {
                // The groups' state in memory is ahead of the disk. The purge that freed the segment may still be
                // queued, and after a crash recovery would look for the purged entries.
                if self.handled < after {
                    return Ok(());
                }
                self.flush(true)?;
                crash::point("segment-condemned");
                self.drop_segment(oldest)?;
                crash::point("segment-dropped");
                continue;
            }
            let groups = self.shared.groups();
            let pins: Vec<_> = groups.values().filter_map(|g| g.lock().places.pins().get(&oldest).copied()).collect();
            let bytes: u64 = pins.iter().map(|pin| pin.bytes).sum();
            if pins.is_empty() {
                self.condemned = Some((oldest, self.shared.queue.pushed()));
            } else if self.sealed.len() > self.shared.config.segments_max && 4 * bytes <= self.segment.bytes {
                self.rewrite(oldest, u64::MAX)?;
            } else if oldest < self.shared.fresh.load(Ordering::Relaxed) && std::mem::take(&mut evacuates) {
                self.rewrite(oldest, EVACUATE_BYTES)?;
            } else {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Copies the live entries of a segment to the end of the log, until it has copied `bytes_max`.
    fn rewrite(&mut self, seq: u32, bytes_max: u64) -> Result<(), Error> {
        let segment = self.shared.segments.lock()[&seq].clone();
        let mut moved = Vec::new();
        let mut bytes = 0;
        for (gid, group) in self.shared.groups() {
            let live = group.lock().places.in_segment(seq);
            for (index, old) in live {
                if bytes >= bytes_max {
                    break;
                }
                let body = segment.read(gid, old).map_err(Error::io("read", &segment.path))?;
                let new = self.put(gid, Kind::Rewrite, &|buf| buf.extend_from_slice(&body))?;
                bytes += u64::from(new.bytes);
                moved.push((group.clone(), index, old, new));
            }
        }
        // The copies are readable after this, and are synced before the old segment is deleted.
        self.flush(false)?;
        for (group, index, old, new) in moved {
            let mut group = group.lock();
            if group.places.get(index) == Some(old) {
                group.places.set(index, new);
            }
        }
        metrics::rewrote(bytes);
        tracing::debug!(segment = seq, bytes, "copied the live entries of an old log segment");
        Ok(())
    }

    /// Removes the oldest segment from the log.
    fn drop_segment(&mut self, seq: u32) -> Result<(), Error> {
        self.sealed.pop_front();
        self.condemned = None;
        let segment = self.shared.segments.lock().remove(&seq);
        metrics::segments(self.sealed.len() + 1);
        match segment.map(Arc::try_unwrap) {
            Some(Ok(segment)) if seq < self.shared.fresh.load(Ordering::Relaxed) => self.spares.remove(&segment.path),
            Some(Ok(segment)) => self.spares.recycle(segment),
            // A reader still uses the file, so it can be unlinked but not recycled.
            Some(Err(segment)) => self.spares.remove(&segment.path),
            None => Ok(()),
        }
    }

    /// Syncs, then records that everything is durable, so that recovery can distinguish damage in the last write from a
    /// torn write.
    fn close(&mut self) -> Result<(), Error> {
        self.flush(true)?;
        if self.end + 64 <= self.segment.bytes {
            let durable = self.synced;
            frame::put(&mut self.buf, &self.segment.seed, NO_GROUP, Kind::Batch, |buf| {
                buf.extend_from_slice(&durable.to_le_bytes());
            });
            self.flush(true)?;
        }
        Ok(())
    }

    /// Stops the log and fails all waiting requests.
    fn fail(self, error: Error, batch: Vec<Request>) {
        tracing::error!(%error, "the log has failed and accepts no more writes");
        let error = Arc::new(error);
        self.shared.queue.close(error.clone());
        self.shared.failed.send_replace(Some(error.clone()));
        let mut left = batch;
        loop {
            for request in left.drain(..) {
                request.op.fail(&error);
            }
            self.shared.queue.take(usize::MAX, &mut left);
            if left.is_empty() {
                return;
            }
        }
    }
}

/// Reports in order that the batch is durable. For appends, a group's last notification covers its earlier ones.
fn tell(batch: &mut Vec<Request>) {
    let mut appended = BTreeMap::new();
    for request in batch.drain(..) {
        match request.op {
            Op::Append(_, done @ IOFlushed::Notify(_)) => drop(appended.insert(request.gid, done)),
            Op::Append(_, done) => done.io_completed(Ok(())),
            Op::Vote(_, done) | Op::Forget(done) | Op::Barrier(done) | Op::Seal(_, done) | Op::Evacuate(done) => {
                drop(done.send(Ok(())));
            }
            Op::Truncate(_) | Op::Purge(_) | Op::Committed(_) => {}
        }
    }
    for done in appended.into_values() {
        done.io_completed(Ok(()));
    }
}
