//! The queue of write requests from the Raft groups to the log's writer thread, bounded in bytes.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

use super::group::entry_bytes;
use super::{Entry, LogId, Vote};
use crate::error::log::Error;
use crate::types::TypeConfig;

/// Reports whether a request became durable.
pub type ReplySender = oneshot::Sender<io::Result<()>>;

/// An operation on one group's log.
pub enum WriteOp {
    /// Append entries, sync and reply.
    Append(Vec<Entry>, IOFlushed<TypeConfig>),
    /// Save a vote, sync and reply.
    Vote(Vote, ReplySender),
    /// Drop the entries after this one, or all entries for `None`.
    TruncateAfter(Option<LogId>),
    /// Drop entries up to this one.
    Purge(LogId),
    /// Save the id of the last committed entry together with the next write.
    SaveCommittedId(Option<LogId>),
    /// Drop the whole group, sync and reply.
    RemoveGroup(ReplySender),
    /// Sync all earlier requests and reply.
    SyncBarrier(ReplySender),
    /// Begin a scrub: continue in the new file at this path, and reply. No earlier file is recycled after that.
    BeginScrub(PathBuf, ReplySender),
    /// Reply, and then copy some of the unpurged entries that precede the last [`WriteOp::BeginScrub`], so that their
    /// old files can be deleted.
    CopyForScrub(ReplySender),
}

/// A [`WriteOp`] of a group.
pub struct WriteRequest {
    /// The group's id in the log.
    pub group_id: u32,
    pub op: WriteOp,
}

impl WriteOp {
    fn bytes(&self) -> usize {
        match self {
            WriteOp::Append(entries, _) => entries.iter().map(entry_bytes).sum(),
            // An estimate for a request without entries.
            _ => 96,
        }
    }

    /// Returns whether this should wake the writer. A new committed id alone does not, because after a crash the leader
    /// sends it again.
    fn is_urgent(&self) -> bool {
        !matches!(self, WriteOp::SaveCommittedId(_))
    }

    /// Reports the error to the waiter, if there is one.
    pub fn fail(self, error: &Arc<Error>) {
        let error = || io::Error::other(error.clone());
        match self {
            WriteOp::Append(_, done) => done.io_completed(Err(error())),
            WriteOp::Vote(_, done)
            | WriteOp::RemoveGroup(done)
            | WriteOp::SyncBarrier(done)
            | WriteOp::BeginScrub(_, done)
            | WriteOp::CopyForScrub(done) => {
                drop(done.send(Err(error())));
            }
            WriteOp::TruncateAfter(_) | WriteOp::Purge(_) | WriteOp::SaveCommittedId(_) => {}
        }
    }
}

/// The requests of all groups, in the order in which the writer must handle them.
pub struct WriteQueue {
    state: Mutex<QueueState>,
    work_ready: Arc<Condvar>,
    space_freed: Notify,
    bytes_max: usize,
}

#[derive(Default)]
struct QueueState {
    requests: VecDeque<WriteRequest>,
    bytes: usize,
    total_pushed: u64,
    /// Whether the writer has a reason to take the requests. See [`WriteOp::is_urgent`].
    has_urgent_request: bool,
    close_reason: Option<Arc<Error>>,
}

/// Wakes the writer when it is dropped, so also if its task never runs.
struct WakeWriterOnDrop(Arc<Condvar>);

impl Drop for WakeWriterOnDrop {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

impl WriteQueue {
    /// Creates a queue that is full at `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> WriteQueue {
        WriteQueue { state: Mutex::default(), work_ready: Arc::default(), space_freed: Notify::new(), bytes_max }
    }

    /// Waits until the queue is not full. Each caller may then add one request of any size.
    pub async fn wait_for_space(&self) {
        loop {
            let freed = self.space_freed.notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            if self.has_space() {
                return;
            }
            freed.await;
        }
    }

    fn has_space(&self) -> bool {
        let state = self.state.lock();
        state.bytes < self.bytes_max || state.close_reason.is_some()
    }

    /// Adds a request. Fails if the queue is closed.
    pub fn push(&self, group_id: u32, op: WriteOp) -> Result<(), Arc<Error>> {
        let is_append = matches!(op, WriteOp::Append(..));
        let mut state = self.state.lock();
        if let Some(error) = &state.close_reason {
            return Err(error.clone());
        }
        state.bytes += op.bytes();
        state.total_pushed += 1;
        let wake = op.is_urgent() && !state.has_urgent_request;
        state.has_urgent_request |= wake;
        state.requests.push_back(WriteRequest { group_id, op });
        drop(state);
        if wake {
            let wake = WakeWriterOnDrop(self.work_ready.clone());
            if is_append && let Ok(runtime) = Handle::try_current() {
                // Let the other groups of this round append first, so that one sync serves them all.
                runtime.spawn(async move {
                    tokio::task::yield_now().await;
                    drop(wake);
                });
            }
        }
        Ok(())
    }

    /// Returns the total number of requests added so far.
    pub fn total_pushed(&self) -> u64 {
        self.state.lock().total_pushed
    }

    /// Returns the size of the queued requests.
    pub fn queued_bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Waits for an urgent request, then moves about `bytes_max` bytes into `batch`, at least one request. Moves
    /// nothing if the queue is closed and empty.
    pub fn wait_and_take_batch(&self, bytes_max: usize, batch: &mut Vec<WriteRequest>) {
        let mut state = self.state.lock();
        while !state.has_urgent_request && state.close_reason.is_none() {
            self.work_ready.wait(&mut state);
        }
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some(request) = state.requests.pop_front()
        {
            bytes += request.op.bytes();
            batch.push(request);
        }
        state.bytes -= bytes;
        state.has_urgent_request = !state.requests.is_empty();
        drop(state);
        self.space_freed.notify_waiters();
    }

    /// Rejects further requests with `error`. Queued requests can still be taken. The first error is kept.
    pub fn close(&self, error: Arc<Error>) {
        self.state.lock().close_reason.get_or_insert(error);
        self.work_ready.notify_one();
        self.space_freed.notify_waiters();
    }
}
