//! The queue of write requests from the groups to the writer, bounded in bytes.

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
pub type Done = oneshot::Sender<io::Result<()>>;

/// An operation on one group's log.
pub enum Op {
    /// Append entries, sync and reply.
    Append(Vec<Entry>, IOFlushed<TypeConfig>),
    /// Save a vote, sync and reply.
    Vote(Vote, Done),
    /// Drop entries after this one.
    Truncate(Option<LogId>),
    /// Drop entries up to this one.
    Purge(LogId),
    /// Save a commit mark together with the next write.
    Committed(Option<LogId>),
    /// Drop the whole group, sync and reply.
    Forget(Done),
    /// Sync all earlier requests and reply.
    Barrier(Done),
    /// Continue in the new file at this path, and reply. No earlier file is recycled after that.
    Seal(PathBuf, Done),
    /// Reply, and then copy some of the live entries that precede the last [`Op::Seal`].
    Evacuate(Done),
}

/// An [`Op`] of a group.
pub struct Request {
    pub gid: u32,
    pub op: Op,
}

impl Op {
    fn bytes(&self) -> usize {
        match self {
            Op::Append(entries, _) => entries.iter().map(entry_bytes).sum(),
            _ => 96,
        }
    }

    /// Returns whether this should wake the writer. A commit mark alone does not, because after a crash the leader
    /// sends it again.
    fn is_urgent(&self) -> bool {
        !matches!(self, Op::Committed(_))
    }

    /// Reports the error to the waiter, if there is one.
    pub fn fail(self, error: &Arc<Error>) {
        let error = || io::Error::other(error.clone());
        match self {
            Op::Append(_, done) => done.io_completed(Err(error())),
            Op::Vote(_, done) | Op::Forget(done) | Op::Barrier(done) | Op::Seal(_, done) | Op::Evacuate(done) => {
                drop(done.send(Err(error())));
            }
            Op::Truncate(_) | Op::Purge(_) | Op::Committed(_) => {}
        }
    }
}

pub struct Queue {
    inner: Mutex<Inner>,
    ready: Arc<Condvar>,
    space: Notify,
    bytes_max: usize,
}

#[derive(Default)]
struct Inner {
    requests: VecDeque<Request>,
    bytes: usize,
    pushed: u64,
    urgent: bool,
    closed: Option<Arc<Error>>,
}

/// Wakes the writer when it is dropped, so also if its task never runs.
struct Wake(Arc<Condvar>);

impl Drop for Wake {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

impl Queue {
    /// Creates a queue that is full at `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Queue {
        Queue { inner: Mutex::default(), ready: Arc::default(), space: Notify::new(), bytes_max }
    }

    /// Waits until the queue is not full. Each caller may then add one request of any size.
    pub async fn space(&self) {
        loop {
            let freed = self.space.notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            if self.has_space() {
                return;
            }
            freed.await;
        }
    }

    fn has_space(&self) -> bool {
        let inner = self.inner.lock();
        inner.bytes < self.bytes_max || inner.closed.is_some()
    }

    /// Adds a request. Fails if the queue is closed.
    pub fn push(&self, gid: u32, op: Op) -> Result<(), Arc<Error>> {
        let is_append = matches!(op, Op::Append(..));
        let mut inner = self.inner.lock();
        if let Some(error) = &inner.closed {
            return Err(error.clone());
        }
        inner.bytes += op.bytes();
        inner.pushed += 1;
        let wake = op.is_urgent() && !inner.urgent;
        inner.urgent |= wake;
        inner.requests.push_back(Request { gid, op });
        drop(inner);
        if wake {
            let wake = Wake(self.ready.clone());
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
    pub fn pushed(&self) -> u64 {
        self.inner.lock().pushed
    }

    /// Returns the size of the queued requests.
    pub fn bytes(&self) -> usize {
        self.inner.lock().bytes
    }

    /// Waits for an urgent request, then moves about `bytes_max` bytes into `batch`, at least one request. Moves
    /// nothing if the queue is closed and empty.
    pub fn take(&self, bytes_max: usize, batch: &mut Vec<Request>) {
        let mut inner = self.inner.lock();
        while !inner.urgent && inner.closed.is_none() {
            self.ready.wait(&mut inner);
        }
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some(request) = inner.requests.pop_front()
        {
            bytes += request.op.bytes();
            batch.push(request);
        }
        inner.bytes -= bytes;
        inner.urgent = !inner.requests.is_empty();
        drop(inner);
        self.space.notify_waiters();
    }

    /// Rejects further requests with `error`. Queued requests can still be taken. The first error is kept.
    pub fn close(&self, error: Arc<Error>) {
        self.inner.lock().closed.get_or_insert(error);
        self.ready.notify_one();
        self.space.notify_waiters();
    }
}
