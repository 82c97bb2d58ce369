//! One node: the shared log, the Raft groups (one for each partition), and the connections to peers.
//!
//! - `host`: the state behind [`Node`], and the creation and removal of replicas.
//! - `running`: startup, shutdown, and operations on all groups.
//! - `cluster`: the bootstrap and membership changes. `admin` has the requests between nodes.
//! - `leaders`: decides and announces which node leads each group.
//! - `supervisor`: restarts a replica whose openraft task has died.
//! - `budgets`: divides the write buffers and open files among the replicas.
//! - `purge`: deletes the log entries that are no longer needed.
//! - `skip`: the agreement to skip an entry that halts the replicas.
//! - `threads`: Raft's own runtime, and the pool that applies entries.

pub(crate) mod admin;
pub(crate) mod budgets;
pub(crate) mod cluster;
mod config;
pub(crate) mod host;
pub(crate) mod leaders;
pub(crate) mod purge;
pub(crate) mod running;
pub mod scrub;
pub(crate) mod skip;
pub(crate) mod supervisor;
pub(crate) mod threads;

pub use config::{CheckpointConfig, Config};
pub use raft_tuning::timing::Timing;

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use raft_tuning::fitness::WillingnessToLead;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::error::{Error, GroupChangeError, PeerCallError};
use crate::group::Group;
use crate::group::placement::Placement;
use crate::machine::StateMachine;
use crate::node::host::NodeInner;
use crate::replica::apply::{TypeErasedStateMachine, TypeEraser};
use crate::status::GroupStatus;
use crate::types::Member;
use crate::wire::admin_request::Action;

/// Handles the requests that other nodes send with [`Node::call`].
pub trait CallHandler: Send + Sync + 'static {
    /// Handles a request from node `from`. An error is returned to it as text. This runs on the peer server, so it must
    /// be fast.
    fn call(&self, from: u64, request: Bytes) -> Result<Bytes, String>;

    /// Handles a [`Node::query`]. The future is polled on the threads of the peer server, so it must move real work
    /// elsewhere. It is dropped if the sender stops waiting.
    fn query(&self, _request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(std::future::ready(Err("this node answers no queries".into())))
    }
}

/// A handle to a running node, cheap to clone. The node runs until [`shutdown`](Self::shutdown), even if every handle
/// is dropped.
pub struct Node<M: StateMachine> {
    pub(crate) inner: Arc<NodeInner>,
    groups: Arc<[Group<M>]>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Clone for Node<M> {
    fn clone(&self) -> Self {
        Node { inner: self.inner.clone(), groups: self.groups.clone(), machine: PhantomData }
    }
}

// The methods delegate to non-generic code in `running` and `host`, so that dependent crates do not compile it again.
impl<M: StateMachine> Node<M> {
    /// Opens the data directory, the log and the groups in it, and serves peers on `listener`.
    ///
    /// `machine` creates the state machine of a partition, at startup and whenever a failed replica is reopened.
    /// Returns when every local replica is running. A node with an empty directory waits for [`Self::bootstrap`], or
    /// for a leader to add it. A group whose state machine cannot read its stored state stays halted; see
    /// [`group_statuses`](Self::group_statuses).
    pub async fn open(
        config: Config,
        listener: TcpListener,
        create_machine: impl Fn(u32) -> M + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let machines = Box::new(move |partition| {
            Box::new(TypeEraser(create_machine(partition))) as Box<dyn TypeErasedStateMachine>
        });
        let inner = NodeInner::open(config, listener, machines).await?;
        Ok(Node { groups: inner.groups.iter().cloned().map(Group::new).collect(), inner, machine: PhantomData })
    }

    /// Bootstraps the cluster with `members`, which must include this node. Call it on every member with the same list.
    ///
    /// Does nothing if this node was bootstrapped before. Otherwise it waits until every other member has confirmed
    /// that it never had contact with this node's replica, and for [`Config::wait_before_bootstrap`].
    pub async fn bootstrap(&self, members: &[Member]) -> Result<(), Error> {
        self.on_own_runtime(self.inner.clone().bootstrap(members.to_vec(), None)).await
    }

    /// Like [`Self::bootstrap`], but partition p has replicas only on the nodes `voters[p]`. Partition 0 also gets a
    /// learner on every other member.
    ///
    /// Every member must be called with the same arguments, and waits until it has compared them with all others. After
    /// the bootstrap they have no effect, so they may become outdated.
    pub async fn bootstrap_with_placement(&self, members: &[Member], voters: &[Vec<u64>]) -> Result<(), Error> {
        self.on_own_runtime(self.inner.clone().bootstrap(members.to_vec(), Some(voters.to_vec()))).await
    }

    /// Fails if this initial member has lost its data, as soon as one of the other members knows that, even if the rest
    /// are down. This is the first check of [`Self::bootstrap`], for a caller that must wait for the other members
    /// before it can bootstrap.
    pub async fn fail_if_own_data_lost(&self, members: &[Member]) -> Result<(), Error> {
        self.on_own_runtime(cluster::founding::fail_if_own_data_lost(self.inner.clone(), members.to_vec())).await
    }

    pub fn id(&self) -> u64 {
        self.inner.id()
    }

    /// Returns the random id of the cluster. It is `None` on a node without replicas, and until all members of a
    /// restored or upgraded cluster have agreed on one.
    pub fn cluster_id(&self) -> Option<u64> {
        Some(self.inner.cluster_id.get()).filter(|id| *id != 0 && !self.inner.belongs_to_no_cluster())
    }

    /// Returns the group of a partition, or `None` if there is no such partition.
    pub fn group(&self, partition: u32) -> Option<&Group<M>> {
        self.groups.get(partition as usize)
    }

    /// Returns all groups, indexed by partition.
    pub fn groups(&self) -> &[Group<M>] {
        &self.groups
    }

    /// Returns every node of the cluster, sorted by id.
    pub fn members(&self) -> Vec<Member> {
        self.inner.members()
    }

    /// Returns whether, as far as this node knows, some member does not vote in some partition. That also holds while
    /// [`add_node`](Self::add_node) is unfinished.
    pub fn not_all_members_vote_everywhere(&self) -> bool {
        self.inner.not_all_members_vote_everywhere()
    }

    /// Returns whether this node has learned that it was removed from the cluster, although it still has replicas.
    pub fn is_removed(&self) -> bool {
        self.inner.is_removed()
    }

    /// Brings [`is_removed`](Self::is_removed) up to date. If this node knows no leader, it asks the other nodes, and
    /// waits briefly for them. The node also does this periodically.
    pub async fn refresh_is_removed(&self) {
        self.on_own_runtime(self.inner.refresh_is_removed()).await;
    }

    /// Returns how many files the local replicas may keep open: at least a quarter of the process's limit.
    pub fn store_open_files_max(&self) -> u64 {
        self.inner.store_resources.files_max_for(self.inner.local_replica_count())
    }

    /// Asks the leaders of all partitions where their replicas are. The result is indexed by partition, and has an
    /// error for each partition whose leader does not respond within a few election timeouts.
    pub async fn fetch_placements(&self) -> Vec<Result<Placement, GroupChangeError>> {
        self.on_own_runtime(self.inner.fetch_placements()).await
    }

    /// Returns, for each other member, the time since its last reply to any request, or since the first request if it
    /// never replied.
    pub fn times_since_last_reply(&self) -> BTreeMap<u64, Duration> {
        let others = self.members().into_iter().filter(|member| member.node != self.id());
        others
            .map(|member| {
                (member.node, self.inner.peer_connections.time_since_last_reply(member.node, &member.peer_endpoint))
            })
            .collect()
    }

    /// Returns the reason why the latest connection to a member was rejected, such as another cluster or certificate.
    pub fn connection_rejection_reason(&self, node: u64) -> Option<String> {
        self.inner.peer_connections.dialer().rejection_reason(node)
    }

    /// Sets the handler of other nodes' [`call`](Self::call)s. Until then, calls are rejected.
    pub fn set_call_handler(&self, handler: Arc<dyn CallHandler>) {
        let mut slot = self.inner.call_handler.write();
        *slot = Some(handler);
    }

    /// Sends a request to the [`CallHandler`] of another node. Keep it small: it shares a connection with heartbeats.
    pub async fn call(&self, node: u64, request: Bytes, timeout: Duration) -> Result<Bytes, PeerCallError> {
        self.on_own_runtime(self.inner.send_call(node, request, timeout)).await
    }

    /// Like [`call`](Self::call), to another node that need not be a member yet.
    pub async fn call_at_address(
        &self,
        to: &Member,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerCallError> {
        self.on_own_runtime(self.inner.call_at_address(to, request, timeout)).await
    }

    /// Opens a new connection to a node that need not be a member yet, and runs the application's check of peers
    /// ([`Config::handshake_check`]) on it. Fails with [`PeerCallError::Refused`] if one side rejects the other, which
    /// a retry would not change.
    pub async fn probe_connection(&self, to: &Member, timeout: Duration) -> Result<(), PeerCallError> {
        self.on_own_runtime(crate::net::link::probe_new_connection(self.inner.peer_connections.dialer(), to, timeout))
            .await
    }

    /// Sends a request to [`CallHandler::query`] of another node, over a connection that heartbeats do not use. The
    /// request and the response may have almost 64 MiB each. There is no timeout: drop the future to cancel.
    pub async fn query(&self, node: u64, request: Bytes) -> Result<Bytes, PeerCallError> {
        let member = self.inner.member(node).ok_or(PeerCallError::UnknownNode(node))?;
        self.on_own_runtime(crate::net::query::send(&self.inner.peer_connections, member, request)).await
    }

    /// Returns the status of all groups.
    pub fn group_statuses(&self) -> Vec<GroupStatus> {
        self.inner.groups.iter().map(|group| group.status()).collect()
    }

    /// Returns the log's statistics, or `None` after [`shutdown`](Self::shutdown).
    pub fn log_stats(&self) -> Option<crate::log::Stats> {
        self.inner.log().ok().map(|log| log.stats())
    }

    /// Watches for a reason why the process must exit: the log failed, or a group cannot be kept running.
    pub fn watch_fatal_error(&self) -> watch::Receiver<Option<String>> {
        self.inner.fatal_error.subscribe()
    }

    /// Reports a reason of the application why the process must exit, through
    /// [`watch_fatal_error`](Self::watch_fatal_error).
    pub fn report_fatal(&self, reason: String) {
        self.inner.report_fatal(reason);
    }

    /// Moves leadership of every group away from this node, and keeps it away until the drain ends. Waits up to 30 s
    /// until this node leads nothing.
    ///
    /// The node still leads a partition whose other members elect no leader in time, because they are down or drained
    /// too. The drain does not survive a restart.
    pub async fn drain(&self) -> Result<(), GroupChangeError> {
        self.on_own_runtime(self.inner.drain()).await
    }

    /// Like [`drain`](Self::drain), for a node that is about to stop. It waits only while another voter may still take
    /// over, but without a timeout. Returns the partitions that this node still leads.
    pub async fn drain_before_shutdown(&self) -> Vec<u32> {
        self.on_own_runtime(leaders::balance::drain_before_shutdown(&self.inner)).await
    }

    /// Starts a [`drain`](Self::drain) without waiting for it, or ends one.
    pub fn set_draining_leadership(&self, draining: bool) {
        self.inner.set_draining_leadership(draining);
    }

    /// Sets whether this node may lead, as its [fitness](crate::fitness) demands.
    pub fn set_willingness_to_lead(&self, willingness: WillingnessToLead) {
        self.inner
            .willingness_to_lead
            .send_if_modified(|current| std::mem::replace(current, willingness) != willingness);
    }

    /// See [`Log::write_latency`](crate::log::Log::write_latency).
    pub fn log_write_latency(&self) -> Duration {
        self.inner.log_write_latency()
    }

    pub fn timing(&self) -> &Timing {
        &self.inner.config.timing
    }

    /// Pins the preferred leader of a partition, or with `None` lets the balancer choose again. Set the same pins on
    /// every node, because the current leader decides on a transfer. The pin is not durable.
    pub fn set_pinned_leader(&self, partition: u32, node: Option<u64>) {
        if let Some(pinned) = self.inner.pinned_leaders.get(partition as usize) {
            pinned.store(node.unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Marks this node's disk as full or not. A full node would reject every proposal, so it leads only if no other
    /// node can.
    pub fn set_disk_nearly_full(&self, full: bool) {
        self.inner.is_disk_nearly_full.store(full, Ordering::Relaxed);
    }

    /// Reports how much more disk space this node may use. That limits the log that it keeps, and the snapshots that it
    /// accepts for a new replica. Default: no limit.
    pub fn set_spare_disk_bytes(&self, bytes: u64) {
        self.inner.spare_disk_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Reports all free disk space. A scrub or a compaction may use it for a short time. Default: no limit.
    pub fn set_free_disk_bytes(&self, bytes: u64) {
        self.inner.free_disk_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Adds a node to every group, first as a learner and, once it has caught up, as a voter. Works on any node. After
    /// an error, call it again to continue.
    pub async fn add_node(&self, member: Member) -> Result<(), GroupChangeError> {
        self.on_own_runtime(self.inner.send_to_all_leaders(Action::Add(member.into()))).await
    }

    /// Adds a node only as a learner of partition 0, and waits until it has caught up. It can then be given replicas
    /// with [`move_partition`](Self::move_partition). Works on any node. After an error, call it again to continue.
    pub async fn add_node_as_learner(&self, member: Member) -> Result<(), GroupChangeError> {
        self.on_own_runtime(self.inner.add_node_as_learner(member)).await
    }

    /// Makes exactly these members the voters of a partition. New replicas catch up before the former ones are removed
    /// and deleted. In partition 0, a former voter stays as a learner.
    ///
    /// Works on any node, and needs a majority of both the present and the new voters. After an error, call it again to
    /// continue, or with other voters to undo what it began. A copy that takes more than 10 minutes is reported as
    /// [`GroupChangeError::TimedOut`] and goes on.
    pub async fn move_partition(&self, partition: u32, voters: &[u64]) -> Result<(), GroupChangeError> {
        self.on_own_runtime(self.inner.move_partition(partition, voters)).await
    }

    /// Changes the addresses of a member in every group. The member must respond at the new ones. Fails with
    /// [`GroupChangeError::Permanent`] if the member announces other addresses. Works on any node.
    pub async fn change_member_address(&self, member: Member) -> Result<(), GroupChangeError> {
        self.on_own_runtime(self.inner.change_member_address(member)).await
    }

    /// Removes a node from every group. Works on any node. After an error, call it again to continue.
    pub async fn remove_node(&self, node: u64) -> Result<(), GroupChangeError> {
        if !self.members().iter().any(|m| m.node == node) {
            return Err(GroupChangeError::UnknownNode(node));
        }
        self.on_own_runtime(self.inner.send_to_all_leaders(Action::Remove(node))).await
    }

    /// Skips an entry that halts the replicas of a partition: every member applies it as an empty entry. Returns those
    /// members. Halted replicas then reopen.
    ///
    /// Fails if a member has applied the entry, if `digest` (the CRC-32 of the entry's payload) differs from the one in
    /// the halt reason, or if a majority is still running. Every member except the `excluded_nodes` must respond. Works
    /// on any node. After an error, call it again to continue.
    pub async fn skip_entry(
        &self,
        partition: u32,
        index: u64,
        digest: u32,
        excluded_nodes: &[u64],
    ) -> Result<Vec<u64>, GroupChangeError> {
        self.on_own_runtime(skip::skip_on_all_members(
            &self.inner,
            partition,
            crate::wire::EntryName { index, digest },
            excluded_nodes,
        ))
        .await
    }

    /// Transfers leadership of a partition to `node`. Works on any node.
    pub async fn transfer_leadership(&self, partition: u32, node: u64) -> Result<(), GroupChangeError> {
        self.on_own_runtime(self.inner.send_to_leader(partition, Action::Transfer(node))).await
    }

    /// Stops all groups, the peer server and the log. Proposals in flight end with an unknown outcome.
    ///
    /// On return no file in the data directory is open, unless the caller held a [`Store`](crate::Store) or a
    /// [`Snapshot`](crate::Snapshot) for more than 5 s.
    pub async fn shutdown(&self) {
        self.on_own_runtime(self.inner.shutdown()).await;
    }

    /// Tells the followers at once what this node has committed. Otherwise a busy leader tells them up to
    /// [`COMMIT_INTERVAL`](raft_tuning::commits::COMMIT_INTERVAL) later.
    pub fn send_commits_now(&self) {
        self.inner.peer_connections.send_commits_now();
    }

    /// Returns the runtime of the Raft cores, for tasks that propose entries. A slow task there delays heartbeats.
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        self.inner.threads.runtime_handle()
    }

    /// Makes the tasks and sockets that `call` creates belong to the node's own runtime.
    fn on_own_runtime<F: Future>(&self, call: F) -> impl Future<Output = F::Output> {
        self.inner.threads.on_runtime(call)
    }
}
