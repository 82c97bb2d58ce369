//! One running replica of a group: its Raft core, state machine and rows.

pub(crate) mod adapter;
pub(crate) mod apply;
pub(crate) mod barrier;
pub(crate) mod copies;
pub(crate) mod gate;
pub(crate) mod lag;
pub(crate) mod pool;
pub(crate) mod progress;
mod uptime;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::network::NetSnapshot;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{Config as RaftConfig, Raft, RaftMetrics, RaftNetworkFactory};
use openraft_rt::WatchReceiver;
use raft_tuning::leadership::{Acks, Contact, allow_elections};
use raft_tuning::timing::Timing;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::error::{Error, Halt};
use crate::log::Log;
use crate::log::skipped::Skipped;
use crate::replica::adapter::{Adapter, Rows, SnapshotData};
use crate::replica::apply::{Applier, Failure, Machine};
use crate::replica::barrier::Barrier;
use crate::replica::copies::Copies;
use crate::replica::gate::Gate;
use crate::replica::lag::Lag;
use crate::replica::pool::Pool;
use crate::ticker::Ticker;
use crate::types::{FOUNDING, LogId, StoredMembership, TypeConfig, Vote, leads, log_group, node_of, replica_id};

/// How often a stuck apply is logged, and how long shutdown waits for it.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 30_000 });

/// Most heartbeats and votes that wait for one core.
const CONTROL_REQUESTS_MAX: usize = 32;

pub(crate) type Lease = raft_tuning::leadership::Lease<TypeConfig, Adapter>;

/// The parameters of [`RunningReplica::start`].
pub(crate) struct Start<'a, N> {
    pub(crate) partition: u32,
    pub(crate) machine: Box<dyn Machine>,
    pub(crate) raft_config: Arc<RaftConfig>,
    pub(crate) network: N,
    // The replica shares the next four with `network`.
    pub(crate) acks: Arc<Acks>,
    pub(crate) copies: Arc<Copies>,
    pub(crate) silent: Arc<AtomicBool>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) log: &'a Log,
    pub(crate) applied: watch::Sender<u64>,
    pub(crate) skipped: Arc<Skipped>,
    pub(crate) timing: Timing,
    pub(crate) ticker: Ticker,
    pub(crate) pool: Arc<Pool>,
}

pub(crate) struct RunningReplica {
    pub(crate) id: u64,
    /// Every call that sends a message to the core must pass `gate`.
    pub(crate) raft: Raft<TypeConfig, Adapter>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) rows: Arc<Rows>,
    pub(crate) barrier: Barrier,
    pub(crate) acks: Arc<Acks>,
    pub(crate) copies: Arc<Copies>,
    /// Whether this leader has paused its appends. See `elections`.
    pub(crate) silent: Arc<AtomicBool>,
    pub(crate) contact: Arc<Contact>,
    pub(crate) lag: Arc<Lag>,
    control_permits: Arc<Semaphore>,
    /// Whether it ran before, and was not created just now.
    is_reopened: bool,
    /// Whether it has applied the entry that made it a full member, or was one from the start.
    is_filled: AtomicBool,
    /// Whether a leader has reported a later membership without it.
    pub(crate) is_removed: AtomicBool,
    /// Whether it may have been removed while the node was down. It stays so until a leader contacts it.
    pub(crate) is_in_doubt: AtomicBool,
    /// Closes after the last apply.
    applies: watch::Receiver<()>,
    opened: Instant,
}

impl RunningReplica {
    /// Starts the replica on its rows.
    pub(crate) async fn start<N>(rows: Arc<Rows>, start: Start<'_, N>) -> Result<RunningReplica, Error>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: NetSnapshot<TypeConfig, SnapshotData = SnapshotData>,
    {
        rows.filter.set(start.machine.compaction_filter());
        let store = rows.slot.get();
        let (applier, applies) = Applier::new(
            start.pool,
            start.partition,
            start.machine,
            store.clone(),
            rows.progress.clone(),
            start.applied,
            start.skipped.clone(),
        );
        applier.restored(store).await.map_err(|failure| {
            rows.progress.fail(&failure);
            Error::from(failure)
        })?;
        applier.publish(rows.slot.get().mark()?.applied.map_or(0, |id| id.index));
        let current = rows.current.lock().clone();
        let mut log = start.log.group(log_group(start.partition, current.incarnation)).without(start.skipped);
        let promised = {
            let vote = log.get_log_reader().await.read_vote().await;
            vote.map_err(|e| Error::io("read the vote", e))?.is_some()
        };
        let state = log.get_log_state().await.map_err(|e| Error::io("read the log", e))?;
        let applied = rows.slot.get().mark()?.applied;
        if let Some(halt) = out_of_reach(applied, state.last_purged_log_id).or_else(|| forgotten(applied, promised)) {
            rows.progress.fail(&Failure::Halt(halt.clone()));
            return Err(Error::Halt(halt));
        }
        let adapter = Adapter::new(rows.clone(), applier);
        let raft =
            Raft::build(current.replica, start.raft_config, start.network, log, adapter).await.map_err(|fatal| {
                match rows.progress.failure() {
                    Some(failure) => Error::from(failure.clone()),
                    None => Error::Raft(fatal.to_string()),
                }
            })?;
        let alone = rows.progress.durable_mark().membership.voter_ids().eq([current.replica]);
        let contact = Arc::new(Contact::new(start.timing, promised && !alone));
        // Starting an election would be a vote for itself.
        raft.runtime_config().elect(contact.may_be_elected());
        let is_filled = current.replica == replica_id(node_of(current.replica), FOUNDING)
            || is_full_member(&rows.slot.get().mark()?.membership, start.partition, current.replica);
        start.ticker.within(|| raft.run());
        let replica = RunningReplica {
            id: current.replica,
            raft,
            gate: start.gate,
            rows,
            barrier: Barrier::default(),
            acks: start.acks,
            copies: start.copies,
            silent: start.silent,
            contact,
            lag: Arc::new(Lag::new(promised)),
            control_permits: Arc::new(Semaphore::new(CONTROL_REQUESTS_MAX)),
            is_reopened: promised,
            is_filled: AtomicBool::new(is_filled),
            is_removed: AtomicBool::new(false),
            is_in_doubt: AtomicBool::new(false),
            applies,
            opened: Instant::now(),
        };
        Ok(replica)
    }

    /// Returns whether this replica is a full member of its group and has been filled with the group's data. `applied`
    /// is the last index that it has applied.
    pub(crate) fn is_complete(&self, applied: u64) -> bool {
        let raft_metrics = self.raft.server_metrics();
        let raft_metrics = raft_metrics.borrow_watched();
        let (committed, effective) = (&raft_metrics.committed_membership_config, &raft_metrics.membership_config);
        let counts = |membership: &StoredMembership| is_full_member(membership, self.rows.partition, self.id);
        if !self.is_filled.load(Ordering::Relaxed) {
            if !counts(committed) || committed.log_id().is_some_and(|id| id.index > applied) {
                return false;
            }
            self.is_filled.store(true, Ordering::Relaxed);
        }
        // A core that has just started reports no membership.
        effective.log_id().is_none() || counts(effective)
    }

    /// See [`Group::behind`](crate::Group::behind). `is_led` is whether the group has a live leader.
    pub(crate) fn behind(&self, applied: u64, is_led: bool, timing: &Timing) -> Option<u64> {
        let (raft_metrics, now) = (self.raft_metrics(), Instant::now());
        if leads(&raft_metrics) {
            // A leader counts its uncommitted entries too, so it is behind when it cannot commit.
            self.lag.note(raft_metrics.vote.leader_id.term, raft_metrics.last_log_index.unwrap_or(0), true, now);
        }
        // After a restart, the rows may be older than the entry that made it a member.
        let is_member = self.is_complete(applied)
            || (self.is_reopened && is_full_member(&raft_metrics.membership_config, self.rows.partition, self.id));
        if !is_member || self.is_removed.load(Ordering::Relaxed) {
            return None;
        }
        // A follower applies entries before they are on its disk, but acknowledges them only afterwards.
        let flushed = self.raft.watch_log_progress().get().and_then(|flushed| flushed.last_log_id);
        // The position is unknown until the first sync after a start or a vote.
        let stored = flushed.or_else(|| self.rows.progress.durable_mark().applied).map_or(0, |id| id.index);
        let confirmed = self.lag.confirmed(now).filter(|_| self.is_reopened).unwrap_or(stored);
        let done = if leads(&raft_metrics) { applied } else { applied.min(stored).min(confirmed) };
        // A leader needs a moment to find a restarted replica.
        self.lag.behind(done, now).filter(|_| is_led || self.opened.elapsed() < timing.election_max * 4)
    }

    /// Enables or disables elections for this replica, depending on its contact with the leader.
    pub(crate) fn stand(&self, reluctant: bool, we_lead: bool) {
        let is_eligible = !we_lead && !self.is_removed.load(Ordering::Relaxed);
        allow_elections(&self.raft, is_eligible && self.contact.may_start_election(reluctant));
    }

    /// Makes the core send a heartbeat to each follower that has not just acknowledged an append. Does not wait,
    /// because a stuck core must not delay the other groups.
    pub(crate) fn send_heartbeats(self: Arc<Self>) {
        let Ok(permit) = self.control_permit() else { return };
        tokio::spawn(async move {
            let _permit = permit;
            let _token = self.gate.enter()?;
            self.raft.trigger().heartbeat().await
        });
    }

    /// Stops the core and waits, without a timeout, for the last apply. Two threads writing the same rows would corrupt
    /// them.
    pub(crate) async fn stop(&self) {
        self.stop_core().await;
        ended(self.rows.partition, self.applies.clone()).await;
    }

    /// Ends the calls into the core, and then the core.
    pub(crate) async fn stop_core(&self) {
        self.gate.close().await;
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(partition = self.rows.partition, %error, "the Raft core did not shut down cleanly");
        }
    }

    /// Returns a copy of openraft's metrics. Holding a borrow would block the core.
    pub(crate) fn raft_metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    pub(crate) fn current_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Returns whether every entry up to `last` is on this replica's disk under this leader's vote.
    ///
    /// A leader whose requests time out assumes that the follower lags, and sends it a snapshot of entries that it
    /// already has. Installing several of those in a row crashes the core (openraft issue 2116).
    pub(crate) fn holds(&self, vote: &Vote, last: &LogId) -> bool {
        let Some(flushed) = self.raft.watch_log_progress().get() else {
            return false;
        };
        // A replica that has a later entry of a leader also has that leader's earlier entries.
        flushed.vote == *vote
            && flushed.last_log_id.is_some_and(|id| id.leader_id == last.leader_id && id.index >= last.index)
    }

    /// Returns the term of the last entry on this replica's disk, or 0 if it has none.
    pub(crate) fn newest_entry_term(&self) -> u64 {
        let flushed = self.raft.watch_log_progress().get().and_then(|flushed| flushed.last_log_id);
        flushed.max(self.raft_metrics().last_applied).map_or(0, |id| id.leader_id.term)
    }

    /// Returns a rejection if granting this vote could break a leader's lease.
    fn too_early(&self, request: &VoteRequest<TypeConfig>) -> Option<VoteResponse<TypeConfig>> {
        if self.contact.may_vote(self.current_vote().leader_id.term, request.leadership_transfer) {
            return None;
        }
        let last = self.raft.data_metrics().borrow_watched().last_log;
        Some(VoteResponse::new(self.current_vote(), last, false))
    }

    /// Returns the permit for a heartbeat or a vote to wait for the core. Fails if the core is stuck.
    pub(crate) fn control_permit(&self) -> Result<OwnedSemaphorePermit, &'static str> {
        self.control_permits.clone().try_acquire_owned().map_err(|_| "the replica has not answered earlier requests")
    }

    /// Handles a vote request.
    pub(crate) async fn vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, String> {
        match self.too_early(&request) {
            Some(refused) => Ok(refused),
            None => self.gate.call(self.raft.vote(request)).await.map_err(|e| e.to_string()),
        }
    }

    /// Handles a pre-vote request.
    pub(crate) async fn pre_vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, String> {
        match self.too_early(&request) {
            Some(refused) => Ok(refused),
            None => self.gate.call(self.raft.pre_vote(request)).await.map_err(|e| e.to_string()),
        }
    }
}

/// Returns whether a replica has its final role in `membership`. Only partition 0 has permanent learners.
fn is_full_member(membership: &StoredMembership, partition: u32, id: u64) -> bool {
    if partition == 0 { membership.get_node(&id).is_some() } else { membership.voter_ids().any(|voter| voter == id) }
}

/// Waits until a replica's [`Applier`] is gone. openraft's worker drops it after the core has ended.
async fn ended(partition: u32, mut applies: watch::Receiver<()>) {
    // Nothing is ever sent, so `changed` returns only when the channel closes.
    while tokio::time::timeout(APPLY_TIMEOUT, applies.changed()).await.is_err() {
        tracing::error!(partition, "applying entries is stuck; the replica cannot restart until that finishes");
    }
}

/// Detects a gap between the rows and the log. The log is purged only up to a durable checkpoint, so a gap means that
/// the store's files were lost or replaced. The replica would serve stale data.
fn out_of_reach(applied: Option<LogId>, purged: Option<LogId>) -> Option<Halt> {
    let (applied, purged) = (applied.map_or(0, |id| id.index), purged?.index);
    (applied < purged).then(|| Halt {
        index: purged,
        reason: format!("the rows end at entry {applied}, but the log begins after entry {purged}"),
    })
}

/// Detects a lost log. A replica that applied an entry must have a vote in the log.
fn forgotten(applied: Option<LogId>, promised: bool) -> Option<Halt> {
    let index = applied.filter(|_| !promised)?.index;
    let reason = "the log has no record of this replica: its votes and acknowledged entries are lost";
    Some(Halt { index, reason: reason.to_owned() })
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Halt(halt) => Error::Halt(halt),
            Failure::Store(error) => Error::Store(error),
        }
    }
}
