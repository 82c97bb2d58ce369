//! The interface between a replica's tasks and the world.
//!
//! Tasks cannot access the world that polls them. They queue requests in their process's port and wait for the
//! response. The world reads the port after every poll. A port lives as long as its process.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::EntryResponder;
use parking_lot::Mutex;
use scheduler::memory::MemoryStore;
use tokio::sync::oneshot;

use super::frame::{Body, Frame, Lane};
use super::runtime::Instant;
use super::types::{Mark, SnapshotMeta, TypeConfig};

/// The rows of a snapshot or a checkpoint.
pub type Rows = Arc<MemoryStore>;

/// A request to apply entries in order.
pub struct ApplyJob {
    /// The entries, each with the responder for its result.
    pub entries: Vec<EntryResponder<TypeConfig>>,
    /// Notified when the rows are written.
    pub done: oneshot::Sender<()>,
}

/// A request to install a snapshot.
pub struct InstallJob {
    pub meta: SnapshotMeta,
    pub rows: Rows,
    /// Notified when the snapshot is installed.
    pub done: oneshot::Sender<()>,
}

/// The outcome of a proposal.
#[derive(Debug)]
pub enum Outcome {
    /// It was applied on this node at this index.
    Applied(u64, super::types::Answers),
    /// It was not appended, because this replica is not the leader. Holds the leader, if known.
    NotLeader(Option<u64>),
    /// It was not appended, because no majority has acknowledged this leader recently.
    NoQuorum,
    /// It may or may not be committed.
    Unknown,
}

/// The outcome of a read barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barrier {
    /// Entries up to this index are applied, and this node was still the leader after the barrier began.
    Passed(u64),
    /// This replica is not the leader. Holds the leader, if known.
    NotLeader(Option<u64>),
    /// No majority responded in time.
    NoQuorum,
}

/// A replica's view of the current leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The newest known term.
    pub term: u64,
    /// The leader in that term.
    pub leader: Option<u64>,
    /// Whether this replica is the leader, elected by a majority.
    pub we_lead: bool,
}

/// A request or notification from a task to the world.
pub enum Effect {
    /// Write the queued frames of the log.
    Write,
    /// Apply entries.
    Apply(ApplyJob),
    /// Flush the rows to files.
    Checkpoint(oneshot::Sender<Mark>),
    /// Copy the current rows, to send them as a snapshot.
    Travel(oneshot::Sender<(Rows, Mark)>),
    /// Replace the rows with a snapshot.
    Install(InstallJob),
    /// Send a frame.
    Send(Lane, Frame),
    /// The core has started, and was sent through the channel in [`Start`](super::replica::Start).
    Started,
    /// The core failed to start, or has stopped.
    Ended(String),
    /// The term or the leader has changed.
    Leads(Leadership),
    /// The proposal with this number has an outcome.
    Decided(u64, Outcome),
    /// The read barrier with this number has ended.
    Barrier(u64, Barrier),
    /// The replica voted, or requested votes for itself: (term, candidate).
    Voted(u64, u64),
    /// Increment a coverage counter.
    Met(Met),
    /// A rule of Raft was broken.
    Broke(String),
}

/// A situation that the coverage counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Met {
    /// A vote request was rejected because the replica had just started.
    TooEarly,
    /// A vote request was rejected because a message from the leader had arrived recently.
    VoteDuringLease,
    /// A heartbeat was answered only after it had been repeated.
    LateReply,
    /// This many entries were truncated because they conflicted with another leader's.
    Truncated(u64),
    /// A pre-vote request was sent.
    PreVote,
    /// A replica was offered a snapshot that it did not need.
    NeedlessSnapshot,
    /// A snapshot transfer failed.
    BrokenTransfer,
    /// A read barrier that began under the lease passed.
    BarrierLeased,
    /// A read barrier failed.
    BarrierFailed,
    /// A read barrier that began without a lease passed.
    BarrierConfirmed,
    /// The leader rejected a proposal because it had no quorum.
    NoQuorum,
}

/// A callback for a response. It runs even if no task waits for the response any more.
pub type OnReply = Box<dyn FnOnce(&Body) + Send>;

/// A request in flight.
struct Asked {
    to: usize,
    lane: Lane,
    answer: oneshot::Sender<Result<Body, String>>,
    on_reply: Option<OnReply>,
}

#[derive(Default)]
struct Inner {
    asks: VecDeque<Effect>,
    asked: u64,
    waiting: BTreeMap<u64, Asked>,
    /// The number of times that each connection has broken.
    breaks: BTreeMap<(usize, Lane), u64>,
    is_silent: bool,
    mark: Mark,
    durable: Mark,
    holds: BTreeMap<u64, (u64, Option<Instant>)>,
    installing: bool,
}

/// The port of one process. Clones share the same state.
#[derive(Clone, Default)]
pub struct Port(Arc<Mutex<Inner>>);

/// A guard that prevents log purges above an index while a snapshot is sent, and for a short time afterwards.
pub struct Hold {
    number: u64,
    port: Port,
}

/// The time for which a hold outlives its snapshot transfer, so that the leader can learn the receiver's position.
const HOLD_AFTER: Duration = Duration::from_secs(10);

impl Drop for Hold {
    fn drop(&mut self) {
        let until = <Instant as openraft_rt::Instant>::now() + HOLD_AFTER;
        if let Some(hold) = self.port.0.lock().holds.get_mut(&self.number) {
            hold.1 = Some(until);
        }
    }
}

/// A guard that exists while a snapshot is being received.
pub struct Turn(Port);

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.0.lock().installing = false;
    }
}

impl Port {
    /// Creates the port for boot number `life` of a node, whose rows are durable up to `mark`.
    #[must_use]
    pub fn new(life: u32, mark: Mark) -> Self {
        // Number requests by boot, so that a response from before a crash cannot match a new request.
        let inner = Inner { asked: u64::from(life) << 32, mark: mark.clone(), durable: mark, ..Inner::default() };
        Port(Arc::new(Mutex::new(inner)))
    }

    /// Queues a request.
    pub fn ask(&self, ask: Effect) {
        self.0.lock().asks.push_back(ask);
    }

    /// Queues a request and waits for its response. Returns `None` if the world drops the request.
    pub async fn wait<T>(&self, ask: impl FnOnce(oneshot::Sender<T>) -> Effect) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.ask(ask(answer));
        answered.await.ok()
    }

    /// Removes the oldest queued request.
    pub fn next(&self) -> Option<Effect> {
        self.0.lock().asks.pop_front()
    }

    /// Sends a request to another node. The returned channel receives the response or an error.
    pub fn converse(
        &self,
        lane: Lane,
        to: usize,
        mut frame: Frame,
        on_reply: Option<OnReply>,
    ) -> oneshot::Receiver<Result<Body, String>> {
        let (answer, answered) = oneshot::channel();
        let mut inner = self.0.lock();
        inner.asked += 1;
        frame.number = inner.asked;
        inner.waiting.insert(frame.number, Asked { to, lane, answer, on_reply });
        inner.asks.push_back(Effect::Send(lane, frame));
        answered
    }

    /// Passes a response to the task that waits for it.
    pub fn answered(&self, number: u64, body: Body) {
        let waiting = self.0.lock().waiting.remove(&number);
        if let Some(Asked { answer, on_reply, .. }) = waiting {
            if let Some(on_reply) = on_reply {
                on_reply(&body);
            }
            // The task may have timed out.
            let _ = answer.send(Ok(body));
        }
    }

    /// Fails all requests in flight on a connection that has broken.
    pub fn broken(&self, to: usize, lane: Lane) {
        let mut inner = self.0.lock();
        *inner.breaks.entry((to, lane)).or_default() += 1;
        let gone: Vec<u64> = inner
            .waiting
            .iter()
            .filter(|(_, asked)| asked.to == to && asked.lane == lane)
            .map(|(number, _)| *number)
            .collect();
        let gone: Vec<_> = gone.into_iter().filter_map(|number| inner.waiting.remove(&number)).collect();
        drop(inner);
        for Asked { answer, .. } in gone {
            let _ = answer.send(Err("the connection broke".into()));
        }
    }

    /// Returns a new session number.
    #[must_use]
    pub fn session(&self) -> u64 {
        let mut inner = self.0.lock();
        inner.asked += 1;
        inner.asked
    }

    /// Returns a number that distinguishes the current connection to a node from earlier ones.
    #[must_use]
    pub fn connection(&self, to: usize, lane: Lane) -> u64 {
        self.0.lock().breaks.get(&(to, lane)).copied().unwrap_or(0)
    }

    /// Returns whether the leader has paused its appends.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.0.lock().is_silent
    }

    pub fn set_silent(&self, is_silent: bool) {
        self.0.lock().is_silent = is_silent;
    }

    /// Returns the applied position of the rows.
    #[must_use]
    pub fn mark(&self) -> Mark {
        self.0.lock().mark.clone()
    }

    pub fn set_mark(&self, mark: Mark) {
        self.0.lock().mark = mark;
    }

    /// Returns the applied position of the newest checkpoint.
    #[must_use]
    pub fn durable(&self) -> Mark {
        self.0.lock().durable.clone()
    }

    /// Records a completed checkpoint. The durable position never decreases.
    pub fn set_durable(&self, mark: Mark) {
        let mut inner = self.0.lock();
        if mark.index() >= inner.durable.index() {
            inner.durable = mark;
        }
    }

    /// Prevents log purges above `index`.
    #[must_use]
    pub fn hold(&self, index: u64) -> Hold {
        let mut inner = self.0.lock();
        inner.asked += 1;
        let number = inner.asked;
        inner.holds.insert(number, (index, None));
        Hold { number, port: self.clone() }
    }

    /// Returns the lowest index that is still held.
    #[must_use]
    pub fn held(&self, now: Instant) -> Option<u64> {
        let mut inner = self.0.lock();
        inner.holds.retain(|_, (_, until)| until.is_none_or(|until| until > now));
        inner.holds.values().map(|(index, _)| *index).min()
    }

    /// Returns a guard for receiving a snapshot, or `None` if another snapshot is being received.
    #[must_use]
    pub fn take_turn(&self) -> Option<Turn> {
        let busy = std::mem::replace(&mut self.0.lock().installing, true);
        (!busy).then(|| Turn(self.clone()))
    }
}

/// A proposal for the replica: (number, term, encoded entry).
pub type Proposal = (u64, u64, Bytes);
