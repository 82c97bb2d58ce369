//! One Raft group as seen from one node.
//!
//! - `hints`: the leader's announcements, which a node without a usable replica follows.
//! - `late_quorum`: waits for a busy majority before a write.
//! - `placement`: the nodes that have the replicas.
//! - `transfer`: ends this node's leadership.

pub(crate) mod hints;
mod late_quorum;
pub(crate) mod placement;
mod status;
pub(crate) mod transfer;

use std::any::Any;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::RaftMetrics;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::vote::leader_id_std::CommittedLeaderId;
use parking_lot::{Mutex, RwLock};
use raft_tuning::timing::Timing;
use tokio::sync::{oneshot, watch};

use crate::error::{GroupChangeError, Halt, ProposeError, ReadError, leader_rejection_from};
use crate::group::hints::LeaderHint;
use crate::group::late_quorum::LateQuorum;
use crate::group::placement::Placement;
use crate::log::skipped::SkippedEntries;
use crate::machine::StateMachine;
use crate::metrics;
use crate::replica::apply::ReplicaFailure;
use crate::replica::copies::CopyStatus;
use crate::replica::{Lease, RunningReplica};
use crate::status::{GroupStatus, Health, Leadership};
use crate::store::{CompactionBacklog, Store};
use crate::types::{Leader, Payload, TypeConfig, is_elected_leader, node_of_replica, since_last_reply};

/// The result of an applied proposal.
#[derive(Debug)]
pub struct AppliedProposal<R> {
    /// The entry's log index.
    pub index: u64,
    /// The state machine's reply. Its rows are already written.
    pub reply: R,
}

/// A handle to one group. It is cheap to clone, and stays valid across restarts of the local replica (*rebuilds*) until
/// the node shuts down.
pub struct Group<M: StateMachine> {
    pub(crate) inner: Arc<GroupInner>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Group::new(self.inner.clone())
    }
}

/// A proposal in the leader's queue.
#[must_use = "await `outcome` to learn whether the entry was applied"]
pub struct PendingProposal<R> {
    partition: u32,
    outcome: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
    reply: PhantomData<fn() -> R>,
}

impl<R: Any> PendingProposal<R> {
    /// Waits until the entry is applied on this node or its outcome becomes unknown. There is no timeout: a leader
    /// without a majority waits until it regains one or learns of another leader.
    pub async fn outcome(self) -> Result<AppliedProposal<R>, ProposeError> {
        let outcome = match self.outcome.await {
            Ok(Ok(mut response)) => {
                let index = response.log_id.index;
                let reply = response.data.0.take().and_then(|reply| reply.downcast().ok());
                // The reply is missing, or it has the type of another state machine, which is a bug.
                reply.map(|reply| AppliedProposal { index, reply: *reply }).ok_or(ProposeError::OutcomeUnknown)
            }
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(leader_rejection_from(forward).into()),
            Ok(Err(_)) | Err(_) => Err(ProposeError::OutcomeUnknown),
        };
        metrics::count_proposal(
            self.partition,
            match &outcome {
                Ok(_) => "applied",
                Err(e) if e.is_definitely_not_applied() => "refused",
                Err(_) => "unknown",
            },
        );
        outcome
    }
}

impl<M: StateMachine> Group<M> {
    pub(crate) fn new(inner: Arc<GroupInner>) -> Self {
        Group { inner, machine: PhantomData }
    }

    pub fn partition(&self) -> u32 {
        self.inner.partition
    }

    /// Proposes an entry and waits until it is applied on this node.
    ///
    /// The entry enters the log only while this node leads in `term`. The reply arrives after the entry is durable on a
    /// majority and its rows are readable here. Dropping the future does not cancel the proposal.
    pub async fn propose(&self, term: u64, payload: Bytes) -> Result<AppliedProposal<M::Reply>, ProposeError> {
        self.submit(term, payload).await?.outcome().await
    }

    /// Adds an entry to the leader's queue. Entries enter the log in the order in which these calls return.
    ///
    /// Waits only for space in the queue. `term` fences the entry as in [`propose`](Self::propose), and the
    /// [`PendingProposal`] reports a lost term.
    pub async fn submit(&self, term: u64, payload: Bytes) -> Result<PendingProposal<M::Reply>, ProposeError> {
        let outcome = self.inner.submit(term, payload).await;
        if outcome.is_err() {
            metrics::count_proposal(self.inner.partition, "refused");
        }
        Ok(PendingProposal { partition: self.inner.partition, outcome: outcome?, reply: PhantomData })
    }

    /// Waits while a majority is so late that a proposal could fail with [`ProposeError::NoQuorum`]. The wait lasts
    /// at most the longest election timeout, and is not repeated until the majority has acknowledged something new.
    pub async fn wait_for_late_quorum(&self) {
        let Ok(metrics) = self.inner.running_replica().map(|replica| replica.raft.metrics()) else { return };
        self.inner.late_quorum.wait(metrics, &self.inner.timing).await;
    }

    /// Waits until everything committed before the call is readable in this node's
    /// [`store_if_open`](Self::store_if_open). Returns an index up to which the store is applied.
    ///
    /// While the [lease](Self::has_valid_leader_lease) is valid this needs no network. Otherwise it takes one round
    /// trip to a majority, shared by concurrent callers. It succeeds only on the leader and fails after two election
    /// timeouts.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        self.inner.read_barrier().await
    }

    /// Returns the local store, or `None` if no replica runs here. Installing a snapshot replaces the store, so call
    /// this for every read and do not keep the result.
    pub fn store_if_open(&self) -> Option<Store> {
        self.inner.running_replica().ok().map(|replica| replica.rows.store())
    }

    /// Returns whether this node has a usable replica. One that is still being filled with the group's data, or that
    /// may have been removed from the group, has a [`store_if_open`](Self::store_if_open) but is not usable. This can
    /// change at any time.
    pub fn has_member_replica_with_data(&self) -> bool {
        self.inner.has_member_replica_with_data()
    }

    /// Returns where the replicas are, as far as this node knows, without asking another node. It may lag behind
    /// [`Node::fetch_placements`](crate::Node::fetch_placements), and is `None` until this node has learned the
    /// members.
    pub fn placement(&self) -> Option<Placement> {
        self.inner.placement()
    }

    /// Watches the leadership, starting with its current value. Without a usable replica, it follows the hints that
    /// leaders send to all nodes.
    ///
    /// `we_lead` means that a majority elected this node. It may not have applied earlier leaders' entries yet, so pass
    /// a [`read_barrier`](Self::read_barrier) before acting on the state.
    pub fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.subscribe()
    }

    /// Returns whether this node has no replica at all, not even one that has halted or is being filled.
    pub fn has_no_replica(&self) -> bool {
        self.inner.health() == Health::NoReplica
    }

    /// Returns the replicas that this leader is filling from a snapshot, or has failed to fill.
    pub fn snapshot_copies(&self) -> Vec<CopyStatus> {
        self.inner.snapshot_copies()
    }

    /// Watches the last index applied on this node.
    pub fn watch_applied_index(&self) -> watch::Receiver<u64> {
        self.inner.applied_index.subscribe()
    }

    /// Returns whether this node leads and a majority acknowledged it so recently that no other node can lead yet.
    ///
    /// Followers grant no votes for half of their longest election timeout. The leader relies on at most two thirds of
    /// that time, so their clocks may run up to 50% faster than its own.
    pub fn has_valid_leader_lease(&self) -> bool {
        self.inner.running_replica().is_ok_and(|replica| self.inner.leader_lease(&replica).is_valid())
    }

    /// Returns the time since a majority last acknowledged this leader, measured from when the requests were sent.
    /// Returns `None` if this node does not lead or was never acknowledged.
    pub fn time_since_quorum_ack(&self) -> Option<Duration> {
        let replica = self.inner.running_replica().ok()?;
        self.inner.leader_lease(&replica).time_since_quorum_ack()
    }

    /// Returns whether the group has a live leader: within the longest election timeout, either a majority acknowledged
    /// this node, or another leader contacted it.
    pub fn has_live_leader(&self) -> bool {
        self.inner.has_live_leader()
    }

    /// Returns the number of entries that the replica on this node has yet to apply, while it is catching up. It is
    /// 0 until a leader has reported its commit index.
    ///
    /// A replica catches up after it starts, and after it has fallen ten seconds behind. One that is still being filled
    /// does not count, nor does one whose group has no leader.
    pub fn entries_behind_if_catching_up(&self) -> Option<u64> {
        self.inner.entries_behind_if_catching_up()
    }

    /// Returns the group's status for operators.
    pub fn status(&self) -> GroupStatus {
        self.inner.status()
    }

    /// Transfers leadership to the replica on `node` and waits until it leads.
    ///
    /// This node must be the leader, and the target must be a voter that is at most a few entries behind. During the
    /// transfer, proposals fail with [`ProposeError::NoQuorum`].
    pub async fn transfer_leadership(&self, node: u64) -> Result<(), GroupChangeError> {
        self.inner.transfer_leadership(node).await
    }

    /// Ends `term` by restarting the local replica, for a leader that must leave its term and has no transfer target.
    /// The node then takes part in the election and may win it.
    ///
    /// Does nothing if this node does not lead in `term`. Fails with [`GroupChangeError::Unavailable`] if no replica
    /// runs here. The restart counts as a rebuild, and too many rebuilds in a short time end the process.
    pub async fn end_term_by_restart(&self, term: u64) -> Result<(), GroupChangeError> {
        self.inner.end_term_by_restart(term).await
    }

    /// Halts the local replica because its rows cannot be read or decoded, so it must not serve reads or lead. The
    /// other replicas continue.
    ///
    /// Returns when the Raft core has ended. Does nothing if no replica runs here.
    pub async fn halt(&self, reason: &str) {
        self.inner.halt(reason).await;
    }
}

/// The state shared by all handles to a group.
pub(crate) struct GroupInner {
    pub(crate) partition: u32,
    pub(crate) timing: Timing,
    /// Largest entry, in bytes.
    pub(crate) entry_bytes_max: usize,
    local_replica: RwLock<LocalReplicaState>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) applied_index: watch::Sender<u64>,
    /// The number of times that the local replica was restarted within this process.
    pub(crate) replica_restart_count: AtomicU64,
    /// The log entries that an operator has chosen to skip, and the entry on which the replica has halted.
    pub(crate) skipped_entries: Arc<SkippedEntries>,
    /// When this node last became the leader.
    pub(crate) leads_since: Mutex<Instant>,
    late_quorum: LateQuorum,
    /// The newest term in which this node started a leadership transfer. A transfer cannot be cancelled.
    pub(crate) last_transfer_term: Arc<AtomicU64>,
    /// Held during a membership change.
    pub(crate) membership_lock: tokio::sync::Mutex<()>,
    /// Held from the creation of a replica until it is a member.
    pub(crate) replica_joining_lock: tokio::sync::Mutex<()>,
    /// The leader's last announcement. It names the leader and the members while this node has no usable replica.
    pub(crate) leader_hint: Mutex<Option<LeaderHint>>,
}

struct LocalReplicaState {
    replica: Option<Arc<RunningReplica>>,
    health: Health,
}

impl GroupInner {
    pub(crate) fn new(partition: u32, timing: Timing, entry_bytes_max: usize) -> Self {
        GroupInner {
            partition,
            timing,
            entry_bytes_max,
            local_replica: RwLock::new(LocalReplicaState { replica: None, health: Health::NoReplica }),
            leadership: watch::Sender::default(),
            applied_index: watch::Sender::default(),
            replica_restart_count: AtomicU64::new(0),
            skipped_entries: Arc::default(),
            leads_since: Mutex::new(Instant::now()),
            late_quorum: LateQuorum::default(),
            last_transfer_term: Arc::default(),
            membership_lock: tokio::sync::Mutex::default(),
            replica_joining_lock: tokio::sync::Mutex::default(),
            leader_hint: Mutex::default(),
        }
    }

    /// Returns the running replica, or the reason why there is none.
    pub(crate) fn running_replica(&self) -> Result<Arc<RunningReplica>, String> {
        let state = self.local_replica.read();
        match &state.replica {
            Some(replica) => Ok(replica.clone()),
            None => Err(match &state.health {
                Health::NoReplica => format!("partition {} has no replica here", self.partition),
                Health::Running | Health::Rebuilding => {
                    format!("partition {} is restarting", self.partition)
                }
                Health::Halted(reason) => format!("partition {} {reason}", self.partition),
                Health::Stopped => "shutting down".into(),
            }),
        }
    }

    /// See [`Group::has_member_replica_with_data`].
    pub(crate) fn has_member_replica_with_data(&self) -> bool {
        let Ok(replica) = self.running_replica() else { return false };
        let we_lead = self.leadership.borrow().we_lead;
        let applied = *self.applied_index.borrow();
        // Leading, or contact from a leader, shows that the replica is still a member.
        if replica.may_have_been_removed.load(Ordering::Relaxed) {
            if !we_lead && !replica.leader_contact.has_had_contact() {
                return false;
            }
            replica.may_have_been_removed.store(false, Ordering::Relaxed);
        }
        !replica.is_removed.load(Ordering::Relaxed) && (we_lead || replica.is_full_member_with_data(applied))
    }

    /// Returns the leader, if this node knows it.
    pub(crate) fn leader(&self) -> Option<Leader> {
        self.leadership.borrow().leader.clone()
    }

    pub(crate) fn health(&self) -> Health {
        let state = self.local_replica.read();
        state.health.clone()
    }

    /// Sets the running replica and the health. Without a replica, only a hint can name the leader.
    pub(crate) fn set_replica_and_health(&self, replica: Option<Arc<RunningReplica>>, health: Health) {
        let has_replica = replica.is_some();
        {
            let mut state = self.local_replica.write();
            *state = LocalReplicaState { replica, health };
        }
        if !has_replica {
            self.leadership.send_modify(|leadership| {
                leadership.leader = None;
                leadership.we_lead = false;
            });
            self.publish_or_expire_hint();
        }
    }

    // These futures are boxed so that crates with a state machine do not compile their bodies again.
    fn submit(
        &self,
        term: u64,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<oneshot::Receiver<ClientWriteResult<TypeConfig>>, ProposeError>> {
        self.enqueue(term, payload).boxed()
    }

    async fn enqueue(
        &self,
        term: u64,
        payload: Bytes,
    ) -> Result<oneshot::Receiver<ClientWriteResult<TypeConfig>>, ProposeError> {
        if payload.len() > self.entry_bytes_max {
            return Err(ProposeError::TooLarge { bytes: payload.len(), limit: self.entry_bytes_max });
        }
        let replica = match self.running_replica() {
            Ok(replica) => replica,
            Err(_) if self.health() == Health::Stopped => return Err(ProposeError::ShuttingDown),
            Err(_) if self.is_only_on_other_nodes() => return Err(ProposeError::NotLeader { leader: self.leader() }),
            Err(reason) => return Err(ProposeError::Unavailable { reason }),
        };
        {
            let leadership = self.leadership.borrow();
            if !leadership.we_lead || leadership.term != term {
                return Err(ProposeError::NotLeader { leader: leadership.leader.clone() });
            }
        }
        let (responder, outcome) = ProgressResponder::complete_only();
        let write = replica.raft.write(Payload(payload)).with_leader(CommittedLeaderId::new(term)).responder(responder);
        // All calls to the Raft core, openraft's main task, pass this gate, which closes before the core is stopped.
        let sent = replica.core_shutdown_gate.run_unless_closed(write.into_future()).await;
        sent.map_err(|fatal| ProposeError::Unavailable { reason: fatal.to_string() })?;
        Ok(outcome)
    }

    pub(crate) fn read_barrier(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        self.confirm_leadership().boxed()
    }

    fn transfer_leadership(&self, node: u64) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        transfer::transfer_leadership(self, node).boxed()
    }

    fn end_term_by_restart(&self, term: u64) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        transfer::end_term_by_restart(self, term).boxed()
    }

    fn halt<'a>(&'a self, reason: &'a str) -> BoxFuture<'a, ()> {
        async move {
            let Ok(replica) = self.running_replica() else { return };
            let index = *self.applied_index.borrow();
            let reason = reason.to_owned();
            replica.rows.progress.record_failure(&ReplicaFailure::Halt(Halt { index, reason }));
            // The task that supervises the replica notices that openraft's core has ended, and marks the group as
            // halted.
            replica.stop_openraft_core().await;
        }
        .boxed()
    }

    /// See [`Group::read_barrier`].
    async fn confirm_leadership(&self) -> Result<u64, ReadError> {
        let replica = match self.running_replica() {
            Ok(replica) => replica,
            Err(_) if self.health() == Health::Stopped => return Err(ReadError::ShuttingDown),
            Err(_) if self.is_only_on_other_nodes() => return Err(ReadError::NotLeader { leader: self.leader() }),
            Err(reason) => return Err(ReadError::Unavailable { reason }),
        };
        {
            let leadership = self.leadership.borrow();
            if !leadership.we_lead {
                return Err(ReadError::NotLeader { leader: leadership.leader.clone() });
            }
        }
        let timeout = self.timing.election_max * 2;
        replica
            .read_barrier
            .wait(self.partition, self.leader_lease(&replica), replica.core_shutdown_gate.clone(), timeout)
            .await
    }

    /// Returns openraft's metrics, or `None` if no replica runs.
    pub(crate) fn raft_metrics(&self) -> Option<RaftMetrics<TypeConfig>> {
        Some(self.running_replica().ok()?.raft_metrics())
    }

    /// Returns openraft's metrics if this node leads. While openraft waits for the disk it may not know of a new
    /// leader, so its term is compared with the published one.
    pub(crate) fn raft_metrics_if_leader(&self) -> Option<RaftMetrics<TypeConfig>> {
        let term = self.leadership.borrow().term;
        self.raft_metrics()
            .filter(|raft_metrics| is_elected_leader(raft_metrics) && raft_metrics.vote.leader_id.term >= term)
    }

    pub(crate) fn leader_lease(&self, replica: &RunningReplica) -> Lease {
        Lease {
            raft: replica.raft.clone(),
            follower_acks: replica.follower_acks.clone(),
            last_transfer_term: self.last_transfer_term.clone(),
            timing: self.timing.clone(),
        }
    }

    /// Returns the compaction backlog of the local store, or zero if there is none.
    pub(crate) fn compaction_backlog(&self) -> CompactionBacklog {
        self.running_replica().map(|replica| replica.rows.store().compaction_backlog()).unwrap_or_default()
    }
}

/// Derives the leadership from openraft's metrics.
pub(crate) fn leadership_from_metrics(metrics: &openraft::metrics::RaftServerMetrics<TypeConfig>) -> Leadership {
    let leader = metrics.current_leader.and_then(|id| {
        let member = metrics.membership_config.membership().get_node(&id)?;
        Some(Leader::from(member.clone()))
    });
    Leadership {
        term: metrics.vote.leader_id.term,
        we_lead: metrics.state.is_leader()
            && metrics.vote.committed
            && metrics.current_leader == Some(metrics.id)
            && node_of_replica(metrics.id) != 0,
        leader,
    }
}

/// Returns the replica and its metrics if this node leads the group.
pub(crate) fn require_leading_replica_and_metrics(
    group: &GroupInner,
) -> Result<(Arc<RunningReplica>, RaftMetrics<TypeConfig>), GroupChangeError> {
    let replica = match group.running_replica() {
        Ok(replica) => replica,
        Err(_) if group.is_only_on_other_nodes() => return Err(GroupChangeError::NotLeader { leader: group.leader() }),
        Err(reason) => return Err(GroupChangeError::Unavailable(reason)),
    };
    let raft_metrics = replica.raft_metrics();
    if is_elected_leader(&raft_metrics) {
        return Ok((replica, raft_metrics));
    }
    let membership = raft_metrics.membership_config.membership();
    let leader = raft_metrics.current_leader.filter(|id| *id != raft_metrics.id);
    let leader = leader.and_then(|id| membership.get_node(&id)).cloned();
    Err(GroupChangeError::NotLeader { leader: leader.map(Leader::from) })
}

/// Returns whether a replica replied to its leader within the last two election timeouts.
pub(crate) fn has_replied_recently(group: &GroupInner, raft_metrics: &RaftMetrics<TypeConfig>, id: u64) -> bool {
    id == raft_metrics.id
        || since_last_reply(raft_metrics, id).is_some_and(|silence| silence < group.timing.election_max * 2)
}
