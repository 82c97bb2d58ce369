//! The lifecycle of a node, and operations on all of its groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use raft_tuning::fitness::WillingnessToLead;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::{Error, GroupChangeError};
use crate::group::GroupInner;
use crate::identity::DataDirectory;
use crate::identity::cluster_id::ClusterId;
use crate::log::{FileIo, Log, LogIo, SlowSyncIo};
use crate::net::bandwidth::BandwidthLimiter;
use crate::net::incoming::Acceptor;
use crate::net::link::{Dialer, PeerLinks};
use crate::net::server::Server;
use crate::node::cluster::old_copy::OldCopyDetector;
use crate::node::cluster::{addresses, cluster_id, founding, removal, stale};
use crate::node::host::{MachineFactory, NodeInner};
use crate::node::leaders::{balance, elections, hints};
use crate::node::threads::Threads;
use crate::node::{Config, admin, budgets, purge};
use crate::replica::APPLY_TIMEOUT;
use crate::runtime::concurrent::join_all;
use crate::runtime::ticker::Ticker;
use crate::status::Health;
use crate::store::StoreResources;
use crate::types::{Leader, Member, log_group_id, partition_of_log_group};
use crate::wire::AdminReply;
use crate::wire::admin_request::Action;

/// How long shutdown waits for readers to release the stores.
const READERS_TIMEOUT: Duration = Duration::from_secs(5);

impl NodeInner {
    /// See [`Node::open`](crate::Node::open).
    pub(crate) fn open(
        config: Config,
        listener: TcpListener,
        machines: MachineFactory,
    ) -> BoxFuture<'static, Result<Arc<Self>, Error>> {
        async move {
            config.check()?;
            let threads = Threads::start().map_err(|e| Error::io("start the threads of the node", e))?;
            let ticker = Ticker::new(config.timing.heartbeat, config.member.node);
            let raft_config = raft_tuning::timing::raft_config(&config.cluster, &config.timing)
                .map_err(|e| Error::Config { field: "timing", reason: e.to_string() })?
                .into();
            let storage_config = config.clone();
            let opening = tokio::task::spawn_blocking(move || open_storage(&storage_config));
            let (data_directory, log, store_resources) = opening.await.map_err(|e| Error::Raft(e.to_string()))??;

            let stop = CancellationToken::new();
            let entry_bytes_max = config.log.entry_bytes_max().min(crate::net::MESSAGE_BYTES_MAX / 4);
            let groups: Vec<_> = (0..config.partitions)
                .map(|partition| Arc::new(GroupInner::new(partition, config.timing.clone(), entry_bytes_max)))
                .collect();
            let cluster_id = Arc::new(ClusterId::open(&config.dir, &groups[0])?);
            let dialer = Dialer::new(&config.cluster, config.member.node, config.transport.clone())
                .with_cluster_id(cluster_id.clone())
                .with_handshake_check(config.handshake_check.clone());
            // The leader that an operator has chosen for each partition, or 0 for none.
            let pinned = (0..config.partitions).map(|_| AtomicU64::new(0)).collect();
            let log_failed = log.watch_failure();
            let inner = Arc::new(NodeInner {
                threads,
                snapshot_bandwidth_limiter: BandwidthLimiter::new(config.snapshot_bytes_per_second),
                config,
                data_directory,
                cluster_id,
                // Nodes exchange these counters to detect a data directory that was replaced with an older copy.
                directory_counters: dialer.directory_counters.clone(),
                store_resources,
                peer_connections: Arc::new(PeerLinks::new(dialer, stop.clone())),
                groups,
                raft_config,
                ticker,
                machine_factory: machines,
                log: Mutex::new(Some(Arc::new(log))),
                call_handler: RwLock::default(),
                fatal_error: watch::Sender::default(),
                is_draining_leadership: AtomicBool::new(false),
                is_disk_nearly_full: AtomicBool::new(false),
                spare_disk_bytes: AtomicU64::new(u64::MAX),
                free_disk_bytes: AtomicU64::new(u64::MAX),
                willingness_to_lead: watch::Sender::new(WillingnessToLead::Willing),
                is_removal_reported: AtomicBool::new(false),
                pinned_leaders: pinned,
                purge_wanted: Default::default(),
                shutdown_token: stop,
                tasks: TaskTracker::new(),
                initial_members: RwLock::default(),
                bootstrap_layout_digest: Mutex::default(),
                replica_open_close_lock: tokio::sync::Mutex::default(),
            });
            if let Err(error) = inner.threads.on_runtime(inner.start_services(listener, log_failed)).await {
                inner.shutdown().await;
                return Err(error);
            }
            Ok(inner)
        }
        .boxed()
    }

    /// Opens the replicas, and starts the peer server and the periodic tasks.
    async fn start_services(
        self: &Arc<Self>,
        listener: TcpListener,
        mut log_failed: watch::Receiver<Option<Arc<crate::log::Error>>>,
    ) -> Result<(), Error> {
        let node = self;
        if !node.log()?.group_ids().is_empty() {
            // Without data the node may still join the cluster, but not bootstrap one.
            node.check_not_in_other_cluster()?;
        }
        // This task stops the node if it runs on an older copy of its data directory.
        let old_copy_detector = OldCopyDetector::open(node.clone())?;
        node.open_replicas().await?;
        // Move the listener from the caller's runtime to the node's own.
        let listener = listener.into_std().and_then(TcpListener::from_std);
        let listener = listener.map_err(|e| Error::io("take over the port for peers", e))?;
        let service = Server::service(node.clone(), node.directory_counters.clone(), node.shutdown_token.clone());
        let (connection_sender, incoming) = mpsc::channel(16);
        let acceptor = Acceptor::new(node.config.transport.clone(), node.config.partitions);
        node.spawn(acceptor.run(listener, connection_sender, node.shutdown_token.clone()));
        let serve = tonic::transport::Server::builder()
            .initial_stream_window_size(8 << 20)
            .initial_connection_window_size(8 << 20)
            // The caller replaces a dead connection by itself. These pings only free what it leaves behind.
            .http2_keepalive_interval(Some(timeouts::DISCONNECT_DETECTION_MAX))
            .http2_keepalive_timeout(Some(timeouts::PING_TIMEOUT))
            // After a stall, all streams that peers reset in the meantime arrive at once. By default, 20 of them close
            // the connection.
            .http2_max_pending_accept_reset_streams(Some(16_384))
            .add_service(service)
            .serve_with_incoming_shutdown(ReceiverStream::new(incoming), node.shutdown_token.clone().cancelled_owned());
        let inner = node.clone();
        node.spawn(async move {
            if let Err(error) = serve.await {
                inner.report_fatal(format!("the peer server ended: {error}"));
            }
        });
        let inner = node.clone();
        node.spawn(async move {
            let failed = tokio::select! {
                failed = log_failed.wait_for(Option::is_some) => failed.ok().and_then(|failure| failure.clone()),
                () = inner.shutdown_token.cancelled() => None,
            };
            if let Some(error) = failed {
                inner.report_fatal(format!("the log failed: {error}"));
            }
        });
        node.spawn(old_copy_detector.run());
        // Spreads the leaders across the nodes.
        node.spawn(balance::run(node.clone()));
        // Sends the leaders' heartbeats, and decides when the other replicas may start an election.
        node.spawn(elections::run(node.clone()));
        // Announces a new address of this node, and writes changed addresses into memberships.
        node.spawn(addresses::run(node.clone()));
        node.spawn(purge::run(node.clone()));
        // Learns the leaders of the partitions that have no replica here.
        node.spawn(hints::run(node.clone()));
        // Deletes replicas that are no longer members of their group.
        node.spawn(stale::run(node.clone()));
        // Detects that this node was removed from the cluster.
        node.spawn(removal::run(node.clone()));
        // Divides the write buffers and the open files among the replicas.
        node.spawn(budgets::run(node.clone()));
        node.spawn(cluster_id::agreement::run(node.clone()));
        Ok(())
    }

    /// Opens the replicas in the data directory, and finishes deletions that a crash interrupted.
    async fn open_replicas(self: &Arc<Self>) -> Result<(), Error> {
        // A partition's file `CURRENT` names its replica on this node. Replica id 0 means that it was deleted.
        let stored =
            (0..self.config.partitions).filter_map(|partition| self.group_dir(partition).read_current_file().ok()?);
        self.store_resources.check_open_file_limit(stored.filter(|current| current.replica_id != 0).count())?;
        let log_group_ids = self.log()?.group_ids();
        for group in &self.groups {
            let partition = group.partition;
            let group_dir = self.group_dir(group.partition);
            let Some(current) = group_dir.open_and_clean_up()? else { continue };
            // Each replica that a partition has had here has its own group id in the shared log, numbered by its
            // incarnation. Replica id 0 means that the latest one was deleted too.
            let first_live_log_group =
                log_group_id(partition, current.replicas_created + u32::from(current.replica_id == 0));
            for deleted in log_group_ids
                .iter()
                .copied()
                .filter(|id| partition_of_log_group(*id) == partition && *id < first_live_log_group)
            {
                self.delete_replica_log(deleted).await?;
            }
            if current.replica_id != 0 {
                self.open_replica(group, group_dir, current).await?;
            }
        }
        // If not every node has every partition, a partition may have moved away while this node was down.
        let partition_zero =
            self.groups[0].running_replica().ok().map(|replica| replica.rows.store().applied_state()).transpose()?;
        let may_have_learners = partition_zero.is_some_and(|applied_state| {
            applied_state.last_applied.is_none()
                || applied_state.membership.membership().non_write_voter_ids().next().is_some()
        });
        if may_have_learners || self.groups.iter().any(|group| group.health() == Health::NoReplica) {
            for replica in self.groups[1..].iter().filter_map(|group| group.running_replica().ok()) {
                replica.may_have_been_removed.store(true, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// See [`Node::bootstrap`](crate::Node::bootstrap).
    pub(crate) fn bootstrap(
        self: Arc<Self>,
        members: Vec<Member>,
        voters: Option<Vec<Vec<u64>>>,
    ) -> BoxFuture<'static, Result<(), Error>> {
        async move { founding::bootstrap(&self, &members, voters).await }.boxed()
    }

    /// See [`Node::drain`](crate::Node::drain).
    pub(crate) fn drain(self: &Arc<Self>) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        async move {
            self.set_draining_leadership(true);
            let timeout = Duration::from_secs(30);
            tokio::time::timeout(timeout, self.give_up_leadership()).await.map_err(|_| {
                GroupChangeError::TimedOut(format!("this node still leads after {timeout:?}: no other voter is ready"))
            })?
        }
        .boxed()
    }

    /// Transfers leadership until this node leads nothing. It has no timeout.
    async fn give_up_leadership(self: &Arc<Self>) -> Result<(), GroupChangeError> {
        // An election may be finishing right now, so wait for two consecutive checks at which this node leads nothing.
        let mut led_nothing = false;
        loop {
            let still_led = balance::transfer_all_leaderships(self).await;
            if still_led.is_empty() && led_nothing {
                return Ok(());
            }
            led_nothing = still_led.is_empty();
            let is_only_voter = |partition: &u32| {
                self.groups[*partition as usize].placement().is_some_and(|placement| placement.voters.len() == 1)
            };
            if !led_nothing && still_led.iter().all(is_only_voter) && self.not_all_members_vote_everywhere() {
                return Err(GroupChangeError::Refused(format!(
                    "this node is the only voter of partitions {still_led:?}"
                )));
            }
            tokio::time::sleep(self.config.timing.heartbeat).await;
        }
    }

    /// Returns whether this node should lead only groups that no other node can lead.
    pub(crate) fn avoids_leadership(&self) -> bool {
        self.is_draining_leadership.load(Ordering::Relaxed)
            || self.is_disk_nearly_full.load(Ordering::Relaxed)
            || *self.willingness_to_lead.borrow() != WillingnessToLead::Willing
    }

    pub(crate) fn set_draining_leadership(&self, draining: bool) {
        self.is_draining_leadership.store(draining, Ordering::Relaxed);
    }

    /// Sends an admin request to the leader of each group in turn.
    pub(crate) fn send_to_all_leaders(self: &Arc<Self>, action: Action) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        async move {
            let mut partitions: Vec<u32> = (0..self.config.partitions).collect();
            if matches!(action, Action::Remove(_)) && self.not_all_members_vote_everywhere() {
                // Do partition 0 last. A node that has left it no longer learns the leaders of other partitions, and is
                // unknown to the nodes that share no other partition with it.
                partitions.rotate_left(1);
            }
            for partition in partitions {
                self.send_to_leader(partition, action.clone()).await?;
            }
            Ok(())
        }
        .boxed()
    }

    /// Sends an admin request to the leader of a group, and retries if the leader changes.
    pub(crate) fn send_to_leader(
        self: &Arc<Self>,
        partition: u32,
        action: Action,
    ) -> BoxFuture<'_, Result<(), GroupChangeError>> {
        async move { self.ask_leader(partition, action).await.map(drop) }.boxed()
    }

    /// Like [`send_to_leader`](Self::send_to_leader), and returns the leader's reply.
    pub(crate) async fn ask_leader(
        self: &Arc<Self>,
        partition: u32,
        action: Action,
    ) -> Result<AdminReply, GroupChangeError> {
        let group = self.group(partition).map_err(GroupChangeError::Refused)?;
        let timing = &self.config.timing;
        let retry_period = timing.election_max * 4;
        // A new replica may need a full snapshot. The leader's own timeouts are shorter than this one.
        let request_timeout =
            if matches!(action, Action::Describe(_)) { retry_period } else { Duration::from_secs(630) };
        // These requests are retried with the next leader if the current one fails: `Place` sets the voters, `Join`
        // adds a learner, and `Describe` reads the leader's view of the group.
        let retries_unavailable = matches!(action, Action::Place(_) | Action::Join(_) | Action::Describe(_));
        let mut failing_since: Option<Instant> = None;
        let mut suggested_leader: Option<Leader> = None;
        loop {
            let sent_at = Instant::now();
            let error = match suggested_leader.take().or_else(|| group.leader()) {
                Some(leader) => {
                    let reply = self
                        .send_admin_request(&Member::from(leader), partition, action.clone(), request_timeout)
                        .await;
                    let reply_copy = reply.as_ref().ok().cloned().unwrap_or_default();
                    match admin::reply_to_result(reply) {
                        Ok(()) => return Ok(reply_copy),
                        Err(error) => error,
                    }
                }
                None => GroupChangeError::NotLeader { leader: None },
            };
            match &error {
                GroupChangeError::NotLeader { leader } => {
                    suggested_leader.clone_from(leader);
                    // A leader that worked on the request before it stepped down has made progress.
                    failing_since = failing_since.filter(|_| sent_at.elapsed() < timing.election_max);
                }
                GroupChangeError::Unavailable(_) if retries_unavailable => {}
                _ => return Err(error),
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() >= retry_period
                || self.shutdown_token.is_cancelled()
            {
                return Err(error);
            }
            tokio::time::sleep(timing.heartbeat).await;
        }
    }

    /// See [`Node::shutdown`](crate::Node::shutdown).
    pub(crate) fn shutdown(self: &Arc<Self>) -> BoxFuture<'_, ()> {
        async move {
            let node = self;
            node.shutdown_token.cancel();
            let mut closing = Vec::new();
            for group in &node.groups {
                let _guard = node.replica_open_close_lock.lock().await;
                let replica = group.running_replica().ok();
                group.set_replica_and_health(None, Health::Stopped);
                if let Some(replica) = replica {
                    if tokio::time::timeout(APPLY_TIMEOUT, replica.stop()).await.is_err() {
                        tracing::error!(
                            partition = group.partition,
                            "shutting down while entries are still being applied"
                        );
                    }
                    closing.push(replica.rows.store().wait_until_closed());
                }
            }
            node.tasks.close();
            node.tasks.wait().await;
            let log = node.log.lock().take();
            // Dropping the log writes the queued requests and blocks until they are durable.
            let _ = tokio::task::spawn_blocking(move || drop(log)).await;
            // Closing connections may still hold a store. Wait, so that the caller can reuse the directory.
            if tokio::time::timeout(READERS_TIMEOUT, join_all(closing)).await.is_err() {
                tracing::warn!("a store is still being read after shutdown");
            }
        }
        .boxed()
    }
}

/// Locks and checks the data directory, recovers the log, and creates the resources of the stores. Blocks.
fn open_storage(config: &Config) -> Result<(DataDirectory, Log, StoreResources), Error> {
    let mut data_directory = DataDirectory::open(&config.dir, &config.cluster, config.member.node, config.partitions)?;
    let io: Box<dyn LogIo> = if config.simulated_sync_delay.is_zero() {
        Box::new(FileIo)
    } else {
        Box::new(SlowSyncIo(config.simulated_sync_delay))
    };
    let log = Log::open(data_directory.log_dir(), config.log.clone(), io)?;
    // Checks that every group in the log has its replica, or writes the file `NODE` into a new directory.
    data_directory.finish_opening(&log.group_ids())?;
    let store_resources = StoreResources::new(&config.store, config.partitions as usize)?;
    Ok((data_directory, log, store_resources))
}
