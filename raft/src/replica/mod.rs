//! One running replica of a group: its Raft core, state machine and rows.
//!
//! The **core** is openraft's task. A new replica starts empty, and is **filled** once it has applied the entry that
//! gave it its final role: voter, or any member in partition 0.
//!
//! - `adapter` implements openraft's state machine trait, and `apply` applies the entries on the threads of `pool`.
//! - `barrier` confirms the leadership for linearizable reads.
//! - `copies` tracks the replicas that a leader is filling from a snapshot.
//! - `gate` keeps calls away from a core that is stopping.
//! - `lag` measures how far the replica is behind its leader.
//! - `progress` has the state that a replica's parts share, such as its last checkpoint and the reason for a failure.
//! - `uptime` is the clock of the leader lease.

pub(crate) mod adapter;
pub(crate) mod apply;
pub(crate) mod barrier;
pub(crate) mod copies;
pub(crate) mod gate;
pub(crate) mod lag;
pub(crate) mod pool;
pub(crate) mod progress;
#[cfg(test)]
mod storage_suite_tests;
mod uptime;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::network::NetSnapshot;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{Config as RaftConfig, Raft, RaftMetrics, RaftNetworkFactory};
use openraft_rt::WatchReceiver;
use raft_tuning::leadership::{FollowerAcks, LeaderContact, allow_elections};
use raft_tuning::timing::Timing;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::error::{Error, Halt};
use crate::log::Log;
use crate::log::skipped::SkippedEntries;
use crate::replica::adapter::{ReplicaRows, SnapshotData, StateMachineAdapter};
use crate::replica::apply::{Applier, ReplicaFailure, TypeErasedStateMachine};
use crate::replica::barrier::ReadBarrier;
use crate::replica::copies::ReplicasFillingFromSnapshot;
use crate::replica::gate::CoreShutdownGate;
use crate::replica::lag::ReplicaLag;
use crate::replica::pool::ApplyPool;
use crate::runtime::concurrent::spawn;
use crate::types::{
    BOOTSTRAP_REPLICA_SEQUENCE, LogId, StoredMembership, TypeConfig, Vote, is_elected_leader, log_group_id,
    node_of_replica, replica_id,
};

/// How often a stuck apply is logged, and how long shutdown waits for it.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 30_000 });

/// The maximum number of control requests (heartbeats and votes) that wait for one core.
const CONTROL_REQUESTS_MAX: usize = 32;

/// The maximum number of streams of appends that wait for one core. After each timeout, a leader sends its entries
/// again on a new stream, so a replica whose disk hangs would fill the memory with copies.
pub(crate) const APPEND_SESSIONS_MAX: usize = 8;

pub(crate) type Lease = raft_tuning::leadership::Lease<TypeConfig, StateMachineAdapter>;

/// The parameters of [`RunningReplica::start`].
pub(crate) struct StartParameters<'a, N> {
    pub(crate) partition: u32,
    pub(crate) machine: Box<dyn TypeErasedStateMachine>,
    pub(crate) raft_config: Arc<RaftConfig>,
    pub(crate) network: N,
    // The replica shares the next four with `network`.
    pub(crate) follower_acks: Arc<FollowerAcks>,
    pub(crate) replicas_filling_from_snapshot: Arc<ReplicasFillingFromSnapshot>,
    pub(crate) appends_paused: Arc<AtomicBool>,
    pub(crate) core_shutdown_gate: Arc<CoreShutdownGate>,
    pub(crate) log: &'a Log,
    pub(crate) applied_index: watch::Sender<u64>,
    pub(crate) skipped_entries: Arc<SkippedEntries>,
    pub(crate) timing: Timing,
    pub(crate) apply_pool: Arc<ApplyPool>,
}

pub(crate) struct RunningReplica {
    pub(crate) id: u64,
    /// Every call that sends a message to the core must pass `core_shutdown_gate`. A stop closes that gate first,
    /// because openraft logs an error for each call that finds its core stopped.
    pub(crate) raft: Raft<TypeConfig, StateMachineAdapter>,
    pub(crate) core_shutdown_gate: Arc<CoreShutdownGate>,
    pub(crate) rows: Arc<ReplicaRows>,
    pub(crate) read_barrier: ReadBarrier,
    pub(crate) follower_acks: Arc<FollowerAcks>,
    /// While it leads: the replicas that it is filling from a snapshot.
    pub(crate) replicas_filling_from_snapshot: Arc<ReplicasFillingFromSnapshot>,
    /// Whether this leader has paused its appends, so that its followers elect another one. See `elections`.
    pub(crate) appends_paused: Arc<AtomicBool>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) lag: Arc<ReplicaLag>,
    /// Enforces [`CONTROL_REQUESTS_MAX`].
    control_permits: Arc<Semaphore>,
    /// Enforces [`APPEND_SESSIONS_MAX`].
    session_permits: Arc<Semaphore>,
    /// Whether it ran before, and was not created just now.
    is_reopened: bool,
    /// Whether it has applied the entry that made it a full member, or was one from the start.
    is_filled: AtomicBool,
    /// Whether a leader has reported a later membership without it.
    pub(crate) is_removed: AtomicBool,
    /// Whether it may have been removed while the node was down. It stays so until a leader contacts it.
    pub(crate) may_have_been_removed: AtomicBool,
    /// Closes after the last apply.
    applier_alive: watch::Receiver<()>,
    opened_at: Instant,
}

impl RunningReplica {
    /// Starts the replica on its rows.
    pub(crate) async fn start<N>(
        rows: Arc<ReplicaRows>,
        parameters: StartParameters<'_, N>,
    ) -> Result<RunningReplica, Error>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: NetSnapshot<TypeConfig, SnapshotData = SnapshotData>,
    {
        rows.compaction_filter.set(parameters.machine.compaction_filter());
        let store = rows.store();
        let (applier, applier_alive) = Applier::new(
            parameters.apply_pool,
            parameters.partition,
            parameters.machine,
            store.clone(),
            rows.progress.clone(),
            parameters.applied_index,
            parameters.skipped_entries.clone(),
        );
        applier.switch_to_store(store).await.map_err(|failure| {
            rows.progress.record_failure(&failure);
            Error::from(failure)
        })?;
        applier.publish_applied_index(rows.store().applied_state()?.applied_index());
        // The file `CURRENT` names this replica. It also counts the replicas that the directory has held, each of which
        // has its own group in the shared log.
        let current_file = rows.current_file.lock().clone();
        let mut log = parameters
            .log
            .group(log_group_id(parameters.partition, current_file.replicas_created))
            .with_skipped_entries(parameters.skipped_entries);
        let has_voted = {
            let vote = log.get_log_reader().await.read_vote().await;
            vote.map_err(|e| Error::io("read the vote", e))?.is_some()
        };
        let state = log.get_log_state().await.map_err(|e| Error::io("read the log", e))?;
        let applied = rows.store().applied_state()?.last_applied;
        if let Some(halt) =
            detect_log_gap(applied, state.last_purged_log_id).or_else(|| detect_lost_log(applied, has_voted))
        {
            rows.progress.record_failure(&ReplicaFailure::Halt(halt.clone()));
            return Err(Error::Halt(halt));
        }
        let adapter = StateMachineAdapter::new(rows.clone(), applier);
        let raft = Raft::build(current_file.replica_id, parameters.raft_config, parameters.network, log, adapter)
            .await
            .map_err(|fatal| match rows.progress.failure() {
                Some(failure) => Error::from(failure.clone()),
                None => Error::Raft(fatal.to_string()),
            })?;
        let is_only_voter =
            rows.progress.applied_state_at_last_checkpoint().membership.voter_ids().eq([current_file.replica_id]);
        // A replica that has run before, in a group with other voters, may have granted a lease to a leader.
        let contact = Arc::new(LeaderContact::new(parameters.timing, has_voted && !is_only_voter));
        // A restarted replica must not vote for a while, as a leader's lease may depend on it. Starting an election
        // would be a vote for itself.
        raft.runtime_config().elect(contact.has_pre_restart_lease_expired());
        // A replica that the cluster's bootstrap created is a full member from the start.
        let is_filled = current_file.replica_id
            == replica_id(node_of_replica(current_file.replica_id), BOOTSTRAP_REPLICA_SEQUENCE)
            || is_full_member(&rows.store().applied_state()?.membership, parameters.partition, current_file.replica_id);
        raft.run();
        let replica = RunningReplica {
            id: current_file.replica_id,
            raft,
            core_shutdown_gate: parameters.core_shutdown_gate,
            rows,
            read_barrier: ReadBarrier::default(),
            follower_acks: parameters.follower_acks,
            replicas_filling_from_snapshot: parameters.replicas_filling_from_snapshot,
            appends_paused: parameters.appends_paused,
            leader_contact: contact,
            lag: Arc::new(ReplicaLag::new(has_voted)),
            control_permits: Arc::new(Semaphore::new(CONTROL_REQUESTS_MAX)),
            session_permits: Arc::new(Semaphore::new(APPEND_SESSIONS_MAX)),
            is_reopened: has_voted,
            is_filled: AtomicBool::new(is_filled),
            is_removed: AtomicBool::new(false),
            may_have_been_removed: AtomicBool::new(false),
            applier_alive,
            opened_at: Instant::now(),
        };
        Ok(replica)
    }

    /// Returns whether this replica is a full member of its group and has been filled with the group's data. `applied`
    /// is the last index that it has applied.
    pub(crate) fn is_full_member_with_data(&self, applied: u64) -> bool {
        let raft_metrics = self.raft.server_metrics();
        let raft_metrics = raft_metrics.borrow_watched();
        let committed = &raft_metrics.committed_membership_config;
        let effective = &raft_metrics.membership_config;
        let has_final_role = |membership: &StoredMembership| is_full_member(membership, self.rows.partition, self.id);
        if !self.is_filled.load(Ordering::Relaxed) {
            if !has_final_role(committed) || committed.log_id().is_some_and(|id| id.index > applied) {
                return false;
            }
            self.is_filled.store(true, Ordering::Relaxed);
        }
        // A core that has just started reports no membership.
        effective.log_id().is_none() || has_final_role(effective)
    }

    /// Returns the number of entries that this replica has yet to apply while it is catching up, and otherwise `None`.
    pub(crate) fn entries_behind_if_catching_up(
        &self,
        applied: u64,
        has_live_leader: bool,
        timing: &Timing,
    ) -> Option<u64> {
        let raft_metrics = self.raft_metrics();
        let now = Instant::now();
        if is_elected_leader(&raft_metrics) {
            // A leader counts its uncommitted entries too, so it is behind when it cannot commit.
            self.lag.record_target_index(
                raft_metrics.vote.leader_id.term,
                raft_metrics.last_log_index.unwrap_or(0),
                // The index is current: no later entry was committed.
                true,
                now,
            );
        }
        // After a restart, the rows may be older than the entry that made it a member.
        let is_member = self.is_full_member_with_data(applied)
            || (self.is_reopened && is_full_member(&raft_metrics.membership_config, self.rows.partition, self.id));
        if !is_member || self.is_removed.load(Ordering::Relaxed) {
            return None;
        }
        // A follower applies entries before they are on its disk, but acknowledges them only afterwards.
        let flushed = self.raft.watch_log_progress().get().and_then(|flushed| flushed.last_log_id);
        // The position is unknown until the first sync after a start or a vote.
        let stored = flushed
            .or_else(|| self.rows.progress.applied_state_at_last_checkpoint().last_applied)
            .map_or(0, |id| id.index);
        // Entries count towards a majority only when the leader knows that they are stored here.
        let confirmed = self.lag.index_confirmed_by_leader(now).filter(|_| self.is_reopened).unwrap_or(stored);
        let reached_index = if is_elected_leader(&raft_metrics) { applied } else { applied.min(stored).min(confirmed) };
        // A leader needs a moment to find a restarted replica.
        self.lag
            .entries_behind_if_catching_up(reached_index, now)
            .filter(|_| has_live_leader || self.opened_at.elapsed() < timing.election_max * 4)
    }

    /// Enables or disables elections for this replica, depending on its contact with the leader.
    pub(crate) fn update_election_permission(&self, avoids_leadership: bool, we_lead: bool) {
        let is_eligible = !we_lead && !self.is_removed.load(Ordering::Relaxed);
        allow_elections(&self.raft, is_eligible && self.leader_contact.may_start_election(avoids_leadership));
    }

    /// Makes the core send a heartbeat to each follower that has not just acknowledged an append. Does not wait,
    /// because a stuck core must not delay the other groups.
    pub(crate) fn send_heartbeats(self: Arc<Self>) {
        let Ok(permit) = self.try_acquire_control_permit() else { return };
        spawn(async move {
            let _permit = permit;
            let _token = self.core_shutdown_gate.enter()?;
            self.raft.trigger().heartbeat().await
        });
    }

    /// Stops the core and waits, without a timeout, for the last apply. Two threads writing the same rows would corrupt
    /// them.
    pub(crate) async fn stop(&self) {
        self.stop_openraft_core().await;
        wait_for_last_apply(self.rows.partition, self.applier_alive.clone()).await;
    }

    /// Ends the calls into the core, and then the core.
    pub(crate) async fn stop_openraft_core(&self) {
        self.core_shutdown_gate.close().await;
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
    /// already has.
    pub(crate) fn has_durable_entries_up_to(&self, vote: &Vote, last: &LogId) -> bool {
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
    fn reject_during_lease(&self, request: &VoteRequest<TypeConfig>) -> Option<VoteResponse<TypeConfig>> {
        let is_transfer = request.leadership_transfer_from.is_some();
        if self.leader_contact.may_vote(self.current_vote().leader_id.term, is_transfer) {
            return None;
        }
        let last = self.raft.data_metrics().borrow_watched().last_log;
        // `false`: the vote is not granted.
        Some(VoteResponse::new(self.current_vote(), last, false))
    }

    /// Returns the permit for a heartbeat or a vote to wait for the core. Fails if the core is stuck.
    pub(crate) fn try_acquire_control_permit(&self) -> Result<OwnedSemaphorePermit, &'static str> {
        self.control_permits.clone().try_acquire_owned().map_err(|_| "the replica has not answered earlier requests")
    }

    /// Returns the permit for a stream of appends. Fails if the core is stuck.
    pub(crate) fn try_acquire_session_permit(&self) -> Result<OwnedSemaphorePermit, &'static str> {
        self.session_permits.clone().try_acquire_owned().map_err(|_| "the replica has not answered earlier appends")
    }

    /// Handles a vote request.
    pub(crate) async fn vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, String> {
        match self.reject_during_lease(&request) {
            Some(refused) => Ok(refused),
            None => self.core_shutdown_gate.run_unless_closed(self.raft.vote(request)).await.map_err(|e| e.to_string()),
        }
    }

    /// Handles a pre-vote request.
    pub(crate) async fn pre_vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, String> {
        match self.reject_during_lease(&request) {
            Some(refused) => Ok(refused),
            None => {
                self.core_shutdown_gate.run_unless_closed(self.raft.pre_vote(request)).await.map_err(|e| e.to_string())
            }
        }
    }
}

/// Returns whether a replica has its final role in `membership`. Only partition 0 has permanent learners.
fn is_full_member(membership: &StoredMembership, partition: u32, id: u64) -> bool {
    if partition == 0 {
        return membership.get_node(&id).is_some();
    }
    // `voter_ids` would build a set on each call.
    membership.membership().get_joint_config().iter().any(|voters| voters.contains(&id))
}

/// Waits until a replica's [`Applier`] is gone. openraft's worker drops it after the core has ended.
async fn wait_for_last_apply(partition: u32, mut applier_alive: watch::Receiver<()>) {
    // Nothing is ever sent, so `changed` returns only when the channel closes.
    while tokio::time::timeout(APPLY_TIMEOUT, applier_alive.changed()).await.is_err() {
        tracing::error!(partition, "applying entries is stuck; the replica cannot restart until that finishes");
    }
}

/// Detects a gap between the rows and the log. The log is purged only up to a durable checkpoint, so a gap means that
/// the store's files were lost or replaced. The replica would serve stale data.
fn detect_log_gap(applied: Option<LogId>, purged: Option<LogId>) -> Option<Halt> {
    let applied = applied.map_or(0, |id| id.index);
    let purged = purged?.index;
    (applied < purged).then(|| Halt {
        index: purged,
        reason: format!("the rows end at entry {applied}, but the log begins after entry {purged}"),
    })
}

/// Detects a lost log. A replica that applied an entry must have a vote in the log.
fn detect_lost_log(applied: Option<LogId>, has_voted: bool) -> Option<Halt> {
    let index = applied.filter(|_| !has_voted)?.index;
    let reason = "the log has no record of this replica: its votes and acknowledged entries are lost";
    Some(Halt { index, reason: reason.to_owned() })
}

impl From<ReplicaFailure> for Error {
    fn from(failure: ReplicaFailure) -> Self {
        match failure {
            ReplicaFailure::Halt(halt) => Error::Halt(halt),
            ReplicaFailure::Store(error) => Error::Store(error),
        }
    }
}
