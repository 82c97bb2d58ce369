//! The state behind a [`Node`](crate::Node): creating, opening and removing replicas, and sending requests to peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::Config as RaftConfig;
use parking_lot::{Mutex, RwLock};
use raft_tuning::fitness::Candidacy;
use tokio::sync::{MutexGuard, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::{CallError, Error};
use crate::group::GroupInner;
use crate::identity::Identity;
use crate::identity::cluster_id::ClusterId;
use crate::identity::counters::KnownCounters;
use crate::log::Log;
use crate::net::client::Network;
use crate::net::link::Links;
use crate::net::pacer::BandwidthLimiter;
use crate::net::{Caller, Host, Lane};
use crate::node::threads::Threads;
use crate::node::{CallHandler, Config, supervisor};
use crate::replica::adapter::ReplicaRows;
use crate::replica::apply::AnyMachine;
use crate::replica::{RunningReplica, StartParameters};
use crate::status::Health;
use crate::store::{CurrentFile, GroupDir, StoreResources};
use crate::ticker::Ticker;
use crate::types::{Member, log_group, node_of};
use crate::wire::frame::Body;
use crate::wire::{self, AdminReply, Frame};
use crate::{crash, metrics};

/// How long the deletion of a replica waits for the readers of its store.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates the state machine of a partition.
pub(crate) type MachineFactory = Box<dyn Fn(u32) -> Box<dyn AnyMachine> + Send + Sync>;

/// The state shared by all handles to a node and by its tasks.
pub(crate) struct NodeInner {
    pub(crate) threads: Threads,
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    pub(crate) cluster_id: Arc<ClusterId>,
    /// The counters with which nodes detect a data directory that was replaced with an older copy.
    pub(crate) counters: Arc<KnownCounters>,
    pub(crate) store_resources: StoreResources,
    pub(crate) links: Arc<Links>,
    pub(crate) groups: Vec<Arc<GroupInner>>,
    pub(crate) raft_config: Arc<RaftConfig>,
    pub(crate) ticker: Ticker,
    pub(crate) machines: MachineFactory,
    pub(crate) log: Mutex<Option<Arc<Log>>>,
    pub(crate) handler: RwLock<Option<Arc<dyn CallHandler>>>,
    pub(crate) fatal: watch::Sender<Option<String>>,
    pub(crate) draining: AtomicBool,
    /// While set, this node leads only groups that no other node can lead.
    pub(crate) is_disk_full: AtomicBool,
    /// How much more disk space this node may use, as the application reports it.
    pub(crate) spare_bytes: AtomicU64,
    /// Whether this node is fit and willing to lead, as the application reports it.
    pub(crate) candidacy: watch::Sender<Candidacy>,
    /// Whether another node has reported a membership without this one. See `removal`.
    pub(crate) removed: AtomicBool,
    /// For each partition, the node that an operator has chosen to lead it, or 0 for none.
    pub(crate) pinned: Vec<AtomicU64>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// The bootstrap members, used until the groups' memberships are known.
    pub(crate) founders: RwLock<Vec<Member>>,
    /// The digest of the layout that this node was asked to bootstrap.
    pub(crate) layout: Mutex<Option<u32>>,
    /// See [`Config::snapshot_bytes_per_second`].
    pub(crate) pacer: Option<BandwidthLimiter>,
    /// Held while a replica is opened or closed.
    pub(crate) replica_lock: tokio::sync::Mutex<()>,
}

impl NodeInner {
    /// Returns this node's id.
    pub(crate) fn id(&self) -> u64 {
        self.config.member.node
    }

    /// Returns the group of a partition, or an error text if there is none.
    pub(crate) fn group(&self, partition: u32) -> Result<&Arc<GroupInner>, String> {
        self.groups.get(partition as usize).ok_or_else(|| format!("there is no partition {partition}"))
    }

    /// Creates a state machine for a partition.
    pub(crate) fn machine(&self, partition: u32) -> Box<dyn AnyMachine> {
        (self.machines)(partition)
    }

    /// Returns the log. Fails after shutdown.
    pub(crate) fn log(&self) -> Result<Arc<Log>, Error> {
        self.log.lock().clone().ok_or_else(|| Error::Raft("the node is shut down".into()))
    }

    /// Returns whether the log has failed. That ends the process, so the caller need not report or retry anything.
    pub(crate) fn log_failed(&self) -> bool {
        self.log().is_ok_and(|log| log.failed().borrow().is_some())
    }

    /// See [`Log::write_latency`].
    pub(crate) fn write_latency(&self) -> Duration {
        self.log().map(|log| log.write_latency()).unwrap_or_default()
    }

    /// Signals that the process must exit. The first reason is kept.
    pub(crate) fn report_fatal(&self, reason: String) {
        self.fatal.send_if_modified(|fatal| {
            let is_first = fatal.is_none();
            if is_first {
                tracing::error!(reason, "fatal error; this node must stop");
                *fatal = Some(reason);
            }
            is_first
        });
    }

    /// Starts a replica on open rows. The caller puts it into its group.
    pub(crate) async fn start_replica(
        self: &Arc<Self>,
        group: &GroupInner,
        rows: Arc<ReplicaRows>,
        machine: Box<dyn AnyMachine>,
    ) -> Result<Arc<RunningReplica>, Error> {
        let me = rows.current.lock().replica;
        let network = Network {
            host: self.clone(),
            links: self.links.clone(),
            partition: group.partition,
            me,
            acks: Arc::default(),
            copies: Arc::default(),
            appends_paused: Arc::default(),
            gate: Arc::default(),
        };
        let log = self.log()?;
        let start = StartParameters {
            partition: group.partition,
            machine,
            raft_config: self.raft_config.clone(),
            acks: network.acks.clone(),
            copies: network.copies.clone(),
            appends_paused: network.appends_paused.clone(),
            gate: network.gate.clone(),
            network,
            log: &log,
            applied: group.applied.clone(),
            skipped: group.skipped.clone(),
            timing: self.config.timing.clone(),
            ticker: self.ticker,
            pool: self.threads.pool.clone(),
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
        group.skipped.load(&self.identity.state_dir(group.partition))?;
        let machine = self.machine(group.partition);
        let store_resources = self.store_resources.clone();
        let partition = group.partition;
        let opened = tokio::task::spawn_blocking(move || {
            ReplicaRows::open(partition, group_dir, current, store_resources, &*machine).map(|rows| (rows, machine))
        });
        let (rows, machine) = opened.await.map_err(|e| Error::Raft(e.to_string()))??;
        let closed = rows.store().closed();
        match self.start_replica(group, rows, machine).await {
            Ok(replica) => {
                group.set(Some(replica.clone()), Health::Running);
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
        GroupDir::new(self.identity.state_dir(partition))
    }

    /// Like [`create_replica`](Self::create_replica), at the request of a leader of the cluster with this id.
    pub(crate) async fn create_for(
        self: &Arc<Self>,
        cluster_id: u64,
        group: &Arc<GroupInner>,
        replica: u64,
        term: u64,
    ) -> Result<(), String> {
        if node_of(replica) == self.id() {
            let _guard = self.replica_lock.lock().await;
            self.attach(cluster_id)?;
        }
        self.create(group, replica, term).await.map_err(|error| error.to_string())
    }

    /// Creates an empty replica, replacing any older one. `term` is that of the leader that asks, or 0 if unknown.
    pub(crate) async fn create(
        self: &Arc<Self>,
        group: &Arc<GroupInner>,
        replica: u64,
        term: u64,
    ) -> Result<(), Error> {
        let refuse = |reason: String| Err(Error::Raft(reason));
        if node_of(replica) != self.id() {
            return refuse(format!("replica {replica:#x} is not for node {}", self.id()));
        }
        let guard = self.replica_lock.lock().await;
        let group_dir = self.group_dir(group.partition);
        // Replica id 0 in `CURRENT` means that the replica was deleted.
        if let Some(existing) = self.current_file(group)?.filter(|existing| existing.replica != 0) {
            if existing.replica == replica && group.replica().is_ok() {
                return Ok(());
            }
            if existing.replica >= replica {
                return refuse(format!(
                    "cannot create replica {replica:#x}: this node already had replica {:#x}, which is not older",
                    existing.replica
                ));
            }
            // Replica ids come from log indexes. A deposed leader can have a longer log than its successor, so its
            // request could have a higher id, and replace a voter that the successor has added.
            if term != 0 && group.replica().is_ok_and(|present| present.newest_entry_term() > term) {
                return refuse(format!(
                    "cannot create replica {replica:#x} in term {term}: replica {:#x} has entries of a later term",
                    existing.replica
                ));
            }
            self.destroy_locked(&guard, group, existing.replica).await?;
        }
        self.store_resources.check_file_limit(self.local_replicas() + 1)?;
        let existing = group_dir.open()?;
        let current = CurrentFile {
            replica,
            incarnation: existing.as_ref().map_or(0, |previous| previous.incarnation) + 1,
            epoch: existing.as_ref().map_or(0, |previous| previous.epoch) + 1,
        };
        group_dir.set(&current).map_err(|e| Error::io("write CURRENT", e))?;
        tracing::info!(partition = group.partition, replica = format!("{replica:#x}"), "created a replica");
        self.open_replica(group, group_dir, current).await
    }

    /// Deletes a replica that was removed from its group. Does nothing if it is not on this node.
    pub(crate) async fn destroy(&self, group: &GroupInner, replica: u64) -> Result<(), Error> {
        let guard = self.replica_lock.lock().await;
        self.destroy_locked(&guard, group, replica).await
    }

    /// Like [`delete_replica`](Self::delete_replica), for a caller that holds `replica_lock`.
    ///
    /// `CURRENT` is replaced first. After a crash, the next start deletes what is left of the rows and the log.
    pub(crate) async fn destroy_locked(
        &self,
        _guard: &MutexGuard<'_, ()>,
        group: &GroupInner,
        replica: u64,
    ) -> Result<(), Error> {
        let Some(existing) = self.current_file(group)?.filter(|existing| existing.replica == replica) else {
            return Ok(());
        };
        let partition = group.partition;
        let group_dir = self.group_dir(group.partition);
        tracing::info!(partition, replica = format!("{replica:#x}"), "deleting a removed replica");
        let running = group.replica().ok();
        group.set(None, Health::Vacant);
        let mut closed = None;
        if let Some(running) = running {
            running.stop().await;
            closed = Some(running.rows.store().closed());
        }
        // The replica may have published its state until it stopped.
        group.set(None, Health::Vacant);
        group.applied.send_replace(0);
        metrics::replica_deleted(partition);
        crash::step("move-stopped").await;
        // Installing a snapshot may have changed the rows directory since `existing` was read.
        let existing = group_dir.read()?.unwrap_or(existing);
        group_dir.mark_deleted(&existing).map_err(|e| Error::io("write CURRENT", e))?;
        crash::step("move-vacated").await;
        group.skipped.load(&self.identity.state_dir(partition))?;
        self.forget(log_group(partition, existing.incarnation)).await?;
        if let Some(closed) = closed {
            // A reader that takes longer keeps the open files, and the disk space, until it ends.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
        }
        let swept = tokio::task::spawn_blocking(move || group_dir.sweep(None)).await;
        swept.map_err(|e| Error::Raft(e.to_string()))?.map_err(|e| Error::io("delete the rows", e))
    }

    /// Returns the group's `CURRENT` record. The caller holds `replica_lock`.
    fn current_file(&self, group: &GroupInner) -> Result<Option<CurrentFile>, Error> {
        match group.replica() {
            Ok(replica) => Ok(Some(replica.rows.current.lock().clone())),
            Err(reason) if matches!(group.health(), Health::Rebuilding | Health::Stopped) => Err(Error::Raft(reason)),
            Err(_) => self.group_dir(group.partition).read(),
        }
    }

    /// Deletes the vote and the entries of a deleted replica from the shared log.
    pub(crate) async fn forget(&self, log_group: u32) -> Result<(), Error> {
        let log = self.log()?.group(log_group);
        log.forget().await.map_err(|e| Error::io("delete a replica's log", e))
    }

    /// Sends a request over the control lane to the node at `address` and waits for the reply.
    pub(crate) async fn ask(
        &self,
        node: u64,
        address: &str,
        partition: u32,
        body: Body,
        deadline: Duration,
    ) -> Result<Body, CallError> {
        let frame = Frame { group: partition, body: Some(body), ..Frame::default() };
        let link = self.links.get(node, address, Lane::Control);
        let answer = link.ask(frame, deadline).await;
        answer
            .map_err(|e| CallError::Unreachable(e.0))?
            .body
            .ok_or_else(|| CallError::Unreachable("empty reply".into()))
    }

    /// Sends an admin request to a node, which may be this one.
    pub(crate) async fn send_admin(
        self: &Arc<Self>,
        to: &Member,
        partition: u32,
        request: impl Into<wire::AdminRequest>,
        deadline: Duration,
    ) -> Result<AdminReply, CallError> {
        let request = wire::AdminRequest { cluster_id: self.cluster_id.get(), ..request.into() };
        if to.node == self.id() {
            return Ok(self.clone().admin(partition, request).await);
        }
        let request = Body::AdminRequest(request);
        match self.ask(to.node, &self.current_address(to).peer_endpoint, partition, request, deadline).await? {
            Body::AdminReply(reply) => Ok(reply),
            _ => Err(CallError::Unreachable("unexpected reply type".into())),
        }
    }

    /// Sends a request to the call handler of a node, which may be this one.
    pub(crate) fn send_call(
        &self,
        node: u64,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        self.route_call(node, request, deadline).boxed()
    }

    async fn route_call(&self, node: u64, request: Bytes, deadline: Duration) -> Result<Bytes, CallError> {
        if node == self.id() {
            return self.call(node, request).map_err(CallError::Refused);
        }
        let member = self.members().into_iter().find(|m| m.node == node);
        self.call_at(&member.ok_or(CallError::UnknownNode(node))?, request, deadline).await
    }

    /// Sends a request to the call handler of another node.
    pub(crate) async fn call_at(
        &self,
        member: &Member,
        request: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let call = Body::Call(wire::Call { request });
        match self.ask(member.node, &member.peer_endpoint, 0, call, deadline).await? {
            Body::CallReply(wire::CallReply { outcome: Some(outcome) }) => match outcome {
                wire::call_reply::Outcome::Reply(reply) => Ok(reply),
                wire::call_reply::Outcome::Refused(reason) => Err(CallError::Refused(reason)),
            },
            _ => Err(CallError::Unreachable("unexpected reply type".into())),
        }
    }
}

impl Host for NodeInner {
    fn cluster(&self) -> &str {
        &self.config.cluster
    }

    fn member(&self) -> &Member {
        &self.config.member
    }

    fn admit(&self, caller: Caller) -> Result<(), String> {
        self.check_cluster(caller)?;
        self.config.admission.as_ref().map_or(Ok(()), |admission| admission.check_sender(caller.node))
    }

    fn replica(&self, partition: u32, to: u64) -> Result<Arc<RunningReplica>, String> {
        let group =
            self.groups.get(partition as usize).ok_or_else(|| format!("there is no partition {partition} here"))?;
        let replica = group.replica()?;
        if replica.id != to {
            return Err(format!("partition {partition} has replica {:#x} here, not {to:#x}", replica.id));
        }
        Ok(replica)
    }

    fn record_sender(&self, replica: u64) -> Result<(), String> {
        if self.counters.latest.lock().is_outdated {
            return Err("this node has outdated data".into());
        }
        self.identity.record_sender(replica).map_err(|e| {
            // The file `HEARD` lists the replicas that this node has had contact with. A peer's message must not be
            // used unless its sender is recorded there.
            if e.kind() != std::io::ErrorKind::WouldBlock {
                self.report_fatal(format!("cannot write HEARD: {e}"));
            }
            format!("cannot record the peer in HEARD: {e}")
        })
    }

    fn record_disconnect(&self, node: u64) {
        for replica in self.groups.iter().filter_map(|group| group.replica().ok()) {
            replica.contact.record_disconnect(node);
        }
    }

    fn pacer(&self, partition: u32, to: u64) -> Option<&BandwidthLimiter> {
        // A voter that has fallen behind weakens the majority, so it is not slowed down.
        let membership = self.groups.get(partition as usize)?.membership()?;
        self.pacer.as_ref().filter(|_| membership.voter_ids().all(|voter| voter != to))
    }

    fn spare_bytes(&self) -> u64 {
        self.spare_bytes.load(Ordering::Relaxed)
    }

    fn call(&self, from: u64, request: Bytes) -> Result<Bytes, String> {
        let handler = self.handler.read().clone();
        match handler {
            Some(handler) => handler.call(from, request),
            None => Err("this node is still starting".into()),
        }
    }

    fn query(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let handler = self.handler.read().clone();
        match handler {
            Some(handler) => handler.query(request),
            None => std::future::ready(Err("this node is still starting".into())).boxed(),
        }
    }

    fn admin(self: Arc<Self>, partition: u32, request: wire::AdminRequest) -> BoxFuture<'static, AdminReply> {
        crate::node::admin::handle(self, partition, request).boxed()
    }
}
