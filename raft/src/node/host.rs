//! The state behind a [`Node`](crate::Node): creating, opening and removing replicas, and sending requests to peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::Config as RaftConfig;
use parking_lot::{Mutex, RwLock};
use raft_tuning::fitness::WillingnessToLead;
use tokio::sync::{MutexGuard, Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::{Error, PeerCallError};
use crate::group::GroupInner;
use crate::identity::DataDirectory;
use crate::identity::cluster_id::ClusterId;
use crate::identity::counters::DirectoryCounters;
use crate::log::Log;
use crate::net::bandwidth::BandwidthLimiter;
use crate::net::client::ClientFactory;
use crate::net::link::PeerLinks;
use crate::net::{LocalNode, PeerIdentity, TrafficLane};
use crate::node::threads::Threads;
use crate::node::{CallHandler, Config, supervisor};
use crate::replica::adapter::ReplicaRows;
use crate::replica::apply::TypeErasedStateMachine;
use crate::replica::{RunningReplica, StartParameters};
use crate::runtime::ticker::Ticker;
use crate::status::Health;
use crate::store::{CurrentFile, GroupDir, StoreResources};
use crate::types::{Member, log_group_id, node_of_replica};
use crate::wire::frame::Body;
use crate::wire::{self, AdminReply, Frame};
use crate::{crash, metrics};

/// How long the deletion of a replica waits for the readers of its store.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates the state machine of a partition.
pub(crate) type MachineFactory = Box<dyn Fn(u32) -> Box<dyn TypeErasedStateMachine> + Send + Sync>;

/// The state shared by all handles to a node and by its tasks.
pub(crate) struct NodeInner {
    pub(crate) threads: Threads,
    pub(crate) config: Config,
    pub(crate) data_directory: DataDirectory,
    pub(crate) cluster_id: Arc<ClusterId>,
    /// The counters with which nodes detect a data directory that was replaced with an older copy.
    pub(crate) directory_counters: Arc<DirectoryCounters>,
    pub(crate) store_resources: StoreResources,
    pub(crate) peer_connections: Arc<PeerLinks>,
    pub(crate) groups: Vec<Arc<GroupInner>>,
    pub(crate) raft_config: Arc<RaftConfig>,
    /// The schedule of the node's periodic ticks, at which it sends heartbeats.
    pub(crate) ticker: Ticker,
    pub(crate) machine_factory: MachineFactory,
    /// The log that all partitions share. `None` after shutdown.
    pub(crate) log: Mutex<Option<Arc<Log>>>,
    /// The application's handler of requests between nodes. `None` while the node starts.
    pub(crate) call_handler: RwLock<Option<Arc<dyn CallHandler>>>,
    pub(crate) fatal_error: watch::Sender<Option<String>>,
    /// While set, this node avoids leadership: during a shutdown, or for as long as an operator wants.
    pub(crate) is_draining_leadership: AtomicBool,
    /// While set, this node leads only groups that no other node can lead.
    pub(crate) is_disk_nearly_full: AtomicBool,
    /// How much more disk space this node may use, as the application reports it.
    pub(crate) spare_disk_bytes: AtomicU64,
    /// The same, plus the application's reserve, which only work that frees space may use.
    pub(crate) free_disk_bytes: AtomicU64,
    /// Whether this node is fit and willing to lead, as the application reports it.
    pub(crate) willingness_to_lead: watch::Sender<WillingnessToLead>,
    /// Whether another node has reported a membership without this one. See the module `removal`.
    pub(crate) is_removal_reported: AtomicBool,
    /// For each partition, the node that an operator has chosen to lead it, or 0 for none.
    pub(crate) pinned_leaders: Vec<AtomicU64>,
    /// Starts the next check for checkpoints and purges at once.
    pub(crate) purge_wanted: Notify,
    pub(crate) shutdown_token: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// The bootstrap members, used until the groups' memberships are known.
    pub(crate) initial_members: RwLock<Vec<Member>>,
    /// The digest of the layout (which nodes hold each partition's replicas) that this node was asked to bootstrap.
    pub(crate) bootstrap_layout_digest: Mutex<Option<u32>>,
    /// See [`Config::snapshot_bytes_per_second`].
    pub(crate) snapshot_bandwidth_limiter: Option<BandwidthLimiter>,
    /// Held while a replica is opened or closed.
    pub(crate) replica_open_close_lock: tokio::sync::Mutex<()>,
}

impl NodeInner {
    /// Returns this node's id.
    pub(crate) fn id(&self) -> u64 {
        self.config.member.node
    }

    /// Starts a task for which the shutdown waits.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        crate::runtime::concurrent::spawn(self.tasks.track_future(work));
    }

    /// Returns the group of a partition, or an error text if there is none.
    pub(crate) fn group(&self, partition: u32) -> Result<&Arc<GroupInner>, String> {
        self.groups.get(partition as usize).ok_or_else(|| format!("there is no partition {partition}"))
    }

    /// Creates a state machine for a partition.
    pub(crate) fn new_state_machine(&self, partition: u32) -> Box<dyn TypeErasedStateMachine> {
        (self.machine_factory)(partition)
    }

    /// Returns the log. Fails after shutdown.
    pub(crate) fn log(&self) -> Result<Arc<Log>, Error> {
        self.log.lock().clone().ok_or_else(|| Error::Raft("the node is shut down".into()))
    }

    /// Returns whether the log has failed. That ends the process, so the caller need not report or retry anything.
    pub(crate) fn log_failed(&self) -> bool {
        self.log().is_ok_and(|log| log.watch_failure().borrow().is_some())
    }

    /// See [`Log::write_latency`].
    pub(crate) fn log_write_latency(&self) -> Duration {
        self.log().map(|log| log.write_latency()).unwrap_or_default()
    }

    /// Signals that the process must exit. The first reason is kept.
    pub(crate) fn report_fatal(&self, reason: String) {
        self.fatal_error.send_if_modified(|fatal| {
            let is_first = fatal.is_none();
            if is_first {
                tracing::error!(reason, "fatal error; this node must stop");
                *fatal = Some(reason);
            }
            is_first
        });
    }

    /// Starts a replica on its opened store, `rows`. The caller puts it into its group.
    pub(crate) async fn start_replica(
        self: &Arc<Self>,
        group: &GroupInner,
        rows: Arc<ReplicaRows>,
        machine: Box<dyn TypeErasedStateMachine>,
    ) -> Result<Arc<RunningReplica>, Error> {
        let own_replica_id = rows.current_file.lock().replica_id;
        let network = ClientFactory {
            local_node: self.clone(),
            peer_connections: self.peer_connections.clone(),
            partition: group.partition,
            own_replica_id,
            follower_acks: Arc::default(),
            replicas_filling_from_snapshot: Arc::default(),
            appends_paused: Arc::default(),
            core_shutdown_gate: Arc::default(),
        };
        let log = self.log()?;
        let start = StartParameters {
            partition: group.partition,
            machine,
            raft_config: self.raft_config.clone(),
            follower_acks: network.follower_acks.clone(),
            replicas_filling_from_snapshot: network.replicas_filling_from_snapshot.clone(),
            appends_paused: network.appends_paused.clone(),
            core_shutdown_gate: network.core_shutdown_gate.clone(),
            network,
            log: &log,
            applied_index: group.applied_index.clone(),
            skipped_entries: group.skipped_entries.clone(),
            timing: self.config.timing.clone(),
            apply_pool: self.threads.apply_pool.clone(),
        };
        let replica = Arc::new(RunningReplica::start(rows, start).await?);
        // `false`: a replica that has just started does not lead.
        replica.update_election_permission(self.avoids_leadership(), false);
        Ok(replica)
    }

    /// Opens and starts the replica that the group's `CURRENT` file names. If the state machine cannot understand its
    /// stored state, the group is marked as halted and this returns `Ok`.
    pub(crate) async fn open_replica(
        self: &Arc<Self>,
        group: &Arc<GroupInner>,
        group_dir: GroupDir,
        current: CurrentFile,
    ) -> Result<(), Error> {
        group.skipped_entries.load(&self.data_directory.partition_dir(group.partition))?;
        let machine = self.new_state_machine(group.partition);
        let store_resources = self.store_resources.clone();
        let partition = group.partition;
        let opened = tokio::task::spawn_blocking(move || {
            ReplicaRows::open(partition, group_dir, current, store_resources, &*machine).map(|rows| (rows, machine))
        });
        let (rows, machine) = opened.await.map_err(|e| Error::Raft(e.to_string()))??;
        let closed = rows.store().wait_until_closed();
        match self.start_replica(group, rows, machine).await {
            Ok(replica) => {
                group.set_replica_and_health(Some(replica.clone()), Health::Running);
                supervisor::supervise(self, group, replica);
                Ok(())
            }
            Err(halt @ Error::Halt(_)) => {
                // Another thread may close the store, and a shutdown waits only for the stores of running replicas.
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
                supervisor::handle_failure(self, group, halt);
                Ok(())
            }
            Err(e) => Err(e),
        }
    }

    /// Returns the directory of a group.
    pub(crate) fn group_dir(&self, partition: u32) -> GroupDir {
        GroupDir::new(self.data_directory.partition_dir(partition))
    }

    /// Like [`create_replica`](Self::create_replica), at the request of a leader of the cluster with this id.
    pub(crate) async fn create_replica_for_cluster(
        self: &Arc<Self>,
        cluster_id: u64,
        group: &Arc<GroupInner>,
        replica_id: u64,
        term: u64,
    ) -> Result<(), String> {
        if node_of_replica(replica_id) == self.id() {
            let _guard = self.replica_open_close_lock.lock().await;
            self.check_or_adopt_cluster_id(cluster_id)?;
        }
        self.create_replica(group, replica_id, term).await.map_err(|error| error.to_string())
    }

    /// Creates an empty replica, replacing any older one. `term` is that of the leader that asks, or 0 if unknown.
    pub(crate) async fn create_replica(
        self: &Arc<Self>,
        group: &Arc<GroupInner>,
        replica_id: u64,
        term: u64,
    ) -> Result<(), Error> {
        let refuse = |reason: String| Err(Error::Raft(reason));
        if node_of_replica(replica_id) != self.id() {
            return refuse(format!("replica {replica_id:#x} is not for node {}", self.id()));
        }
        let guard = self.replica_open_close_lock.lock().await;
        let group_dir = self.group_dir(group.partition);
        // Replica id 0 in `CURRENT` means that the replica was deleted.
        if let Some(existing) = self.current_file(group)?.filter(|existing| existing.replica_id != 0) {
            if existing.replica_id == replica_id && group.running_replica().is_ok() {
                return Ok(());
            }
            if existing.replica_id >= replica_id {
                return refuse(format!(
                    "cannot create replica {replica_id:#x}: this node already had replica {:#x}, which is not older",
                    existing.replica_id
                ));
            }
            // Replica ids come from log indexes. A deposed leader can have a longer log than its successor, so its
            // request could have a higher id, and replace a voter that the successor has added.
            if term != 0 && group.running_replica().is_ok_and(|running| running.newest_entry_term() > term) {
                return refuse(format!(
                    "cannot create replica {replica_id:#x} in term {term}: replica {:#x} has entries of a later term",
                    existing.replica_id
                ));
            }
            self.delete_replica_locked(&guard, group, existing.replica_id).await?;
        }
        self.store_resources.check_open_file_limit(self.local_replica_count() + 1)?;
        let existing = group_dir.open_and_clean_up()?;
        let current = CurrentFile {
            replica_id,
            replicas_created: existing.as_ref().map_or(0, |previous| previous.replicas_created) + 1,
            rows_dir_number: existing.as_ref().map_or(0, |previous| previous.rows_dir_number) + 1,
        };
        group_dir.write_current_file(&current).map_err(|e| Error::io("write CURRENT", e))?;
        tracing::info!(partition = group.partition, replica = format!("{replica_id:#x}"), "created a replica");
        self.open_replica(group, group_dir, current).await
    }

    /// Deletes a replica that was removed from its group. Does nothing if it is not on this node.
    pub(crate) async fn delete_replica(&self, group: &GroupInner, replica_id: u64) -> Result<(), Error> {
        let guard = self.replica_open_close_lock.lock().await;
        self.delete_replica_locked(&guard, group, replica_id).await
    }

    /// Like [`delete_replica`](Self::delete_replica), for a caller that holds `replica_open_close_lock`.
    ///
    /// `CURRENT` is replaced first. After a crash, the next start deletes what is left of the rows and the log.
    pub(crate) async fn delete_replica_locked(
        &self,
        _guard: &MutexGuard<'_, ()>,
        group: &GroupInner,
        replica_id: u64,
    ) -> Result<(), Error> {
        let Some(existing) = self.current_file(group)?.filter(|existing| existing.replica_id == replica_id) else {
            return Ok(());
        };
        let partition = group.partition;
        let group_dir = self.group_dir(group.partition);
        tracing::info!(partition, replica = format!("{replica_id:#x}"), "deleting a removed replica");
        let running = group.running_replica().ok();
        group.set_replica_and_health(None, Health::NoReplica);
        let mut closed = None;
        if let Some(running) = running {
            running.stop().await;
            closed = Some(running.rows.store().wait_until_closed());
        }
        // Set this again, because the replica may have overwritten its health before it stopped.
        group.set_replica_and_health(None, Health::NoReplica);
        group.applied_index.send_replace(0);
        metrics::reset_replica_gauges(partition);
        // Tests can crash the process at these named points.
        crash::point_during_move("move-stopped").await;
        // Installing a snapshot may have changed the rows directory since `existing` was read.
        let existing = group_dir.read_current_file()?.unwrap_or(existing);
        group_dir.mark_deleted(&existing).map_err(|e| Error::io("write CURRENT", e))?;
        // At this point `CURRENT` marks the replica as deleted, but its log and its rows still exist.
        crash::point_during_move("move-vacated").await;
        group.skipped_entries.load(&self.data_directory.partition_dir(partition))?;
        self.delete_replica_log(log_group_id(partition, existing.replicas_created)).await?;
        if let Some(closed) = closed {
            // A reader that takes longer keeps the open files, and the disk space, until it ends.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
        }
        // `None`: no directory of rows is kept.
        let deletion = tokio::task::spawn_blocking(move || group_dir.delete_dirs_except(None)).await;
        deletion.map_err(|e| Error::Raft(e.to_string()))?.map_err(|e| Error::io("delete the rows", e))
    }

    /// Returns the group's `CURRENT` record. The caller holds `replica_open_close_lock`.
    fn current_file(&self, group: &GroupInner) -> Result<Option<CurrentFile>, Error> {
        match group.running_replica() {
            Ok(replica) => Ok(Some(replica.rows.current_file.lock().clone())),
            Err(reason) if matches!(group.health(), Health::Rebuilding | Health::Stopped) => Err(Error::Raft(reason)),
            Err(_) => self.group_dir(group.partition).read_current_file(),
        }
    }

    /// Deletes the vote and the entries of a deleted replica from the shared log.
    pub(crate) async fn delete_replica_log(&self, log_group: u32) -> Result<(), Error> {
        let log = self.log()?.group(log_group);
        log.delete_entries_and_vote().await.map_err(|e| Error::io("delete a replica's log", e))
    }

    /// Sends a request to the node at `address`, over the connection for control traffic, and waits for the reply.
    pub(crate) async fn send_control_request(
        &self,
        node: u64,
        address: &str,
        partition: u32,
        body: Body,
        timeout: Duration,
    ) -> Result<Body, PeerCallError> {
        let frame = Frame { group: partition, body: Some(body), ..Frame::default() };
        let connection = self.peer_connections.get_or_create(node, address, TrafficLane::Control);
        let answer = connection.send_and_wait(frame, timeout).await;
        answer
            .map_err(|e| PeerCallError::Unreachable(e.0))?
            .body
            .ok_or_else(|| PeerCallError::Unreachable("empty reply".into()))
    }

    /// Sends an admin request to a node, which may be this one.
    pub(crate) async fn send_admin_request(
        self: &Arc<Self>,
        to: &Member,
        partition: u32,
        request: impl Into<wire::AdminRequest>,
        timeout: Duration,
    ) -> Result<AdminReply, PeerCallError> {
        let request = wire::AdminRequest { cluster_id: self.cluster_id.get(), ..request.into() };
        if to.node == self.id() {
            return Ok(self.clone().handle_admin_request(partition, request).await);
        }
        let request = Body::AdminRequest(request);
        match self
            .send_control_request(to.node, &self.with_current_addresses(to).peer_endpoint, partition, request, timeout)
            .await?
        {
            Body::AdminReply(reply) => Ok(reply),
            _ => Err(PeerCallError::Unreachable("unexpected reply type".into())),
        }
    }

    /// Sends a request to the call handler of a node, which may be this one.
    pub(crate) fn send_call(
        &self,
        node: u64,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, PeerCallError>> {
        self.route_call(node, request, timeout).boxed()
    }

    async fn route_call(&self, node: u64, request: Bytes, timeout: Duration) -> Result<Bytes, PeerCallError> {
        if node == self.id() {
            return self.handle_sync_call(node, request).map_err(PeerCallError::Refused);
        }
        let member = self.member(node).ok_or(PeerCallError::UnknownNode(node))?;
        self.call_at_address(&member, request, timeout).await
    }

    /// Sends a request to the call handler of another node.
    pub(crate) async fn call_at_address(
        &self,
        member: &Member,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerCallError> {
        let call = Body::Call(wire::Call { request });
        // The call concerns the whole node, so the partition number 0 is only a placeholder.
        match self.send_control_request(member.node, &member.peer_endpoint, 0, call, timeout).await? {
            Body::CallReply(wire::CallReply { outcome: Some(outcome) }) => match outcome {
                wire::call_reply::Outcome::Reply(reply) => Ok(reply),
                wire::call_reply::Outcome::Refused(reason) => Err(PeerCallError::Refused(reason)),
            },
            _ => Err(PeerCallError::Unreachable("unexpected reply type".into())),
        }
    }
}

impl LocalNode for NodeInner {
    fn cluster_name(&self) -> &str {
        &self.config.cluster
    }

    fn is_disk_hung(&self) -> bool {
        self.log_write_latency() > self.config.timing.election_max * 2
    }

    fn own_member(&self) -> &Member {
        &self.config.member
    }

    fn admit_caller(&self, caller: PeerIdentity) -> Result<(), String> {
        self.check_caller_cluster(caller)?;
        self.config.handshake_check.as_ref().map_or(Ok(()), |admission| admission.check_sender(caller.node))
    }

    fn replica(&self, partition: u32, replica_id: u64) -> Result<Arc<RunningReplica>, String> {
        let group =
            self.groups.get(partition as usize).ok_or_else(|| format!("there is no partition {partition} here"))?;
        let replica = group.running_replica()?;
        if replica.id != replica_id {
            return Err(format!("partition {partition} has replica {:#x} here, not {replica_id:#x}", replica.id));
        }
        Ok(replica)
    }

    fn record_sender_durably(&self, replica: u64) -> Result<(), String> {
        if self.directory_counters.latest.lock().is_outdated {
            return Err("this node has outdated data".into());
        }
        self.data_directory.record_sender_durably(replica).map_err(|e| {
            // The file `HEARD` lists the replicas that this node has had contact with. A peer's message must not be
            // used unless its sender is recorded there.
            if e.kind() != std::io::ErrorKind::WouldBlock {
                self.report_fatal(format!("cannot write HEARD: {e}"));
            }
            format!("cannot record the peer in HEARD: {e}")
        })
    }

    fn record_disconnect(&self, node: u64) {
        for replica in self.groups.iter().filter_map(|group| group.running_replica().ok()) {
            replica.leader_contact.record_disconnect(node);
        }
    }

    fn snapshot_bandwidth_limiter(&self, partition: u32, target_replica_id: u64) -> Option<&BandwidthLimiter> {
        // A voter that has fallen behind weakens the majority, so it is not slowed down.
        let membership = self.groups.get(partition as usize)?.best_known_membership()?;
        self.snapshot_bandwidth_limiter
            .as_ref()
            .filter(|_| membership.voter_ids().all(|voter| voter != target_replica_id))
    }

    fn spare_disk_bytes(&self) -> u64 {
        self.spare_disk_bytes.load(Ordering::Relaxed)
    }

    fn handle_sync_call(&self, from: u64, request: Bytes) -> Result<Bytes, String> {
        let handler = self.call_handler.read().clone();
        match handler {
            Some(handler) => handler.call(from, request),
            None => Err("this node is still starting".into()),
        }
    }

    fn handle_async_query(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let handler = self.call_handler.read().clone();
        match handler {
            Some(handler) => handler.query(request),
            None => std::future::ready(Err("this node is still starting".into())).boxed(),
        }
    }

    fn handle_admin_request(
        self: Arc<Self>,
        partition: u32,
        request: wire::AdminRequest,
    ) -> BoxFuture<'static, AdminReply> {
        crate::node::admin::handle(self, partition, request).boxed()
    }
}
