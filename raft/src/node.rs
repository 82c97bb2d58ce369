//! One node: the shared log, the groups, the connections to peers.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::apply::{Machine, Typed};
use crate::error::{CallError, ChangeError, Error};
use crate::group::Group;
use crate::host::NodeInner;
use crate::log::LogConfig;
use crate::machine::StateMachine;
use crate::net::transport::{Plain, Transport};
use crate::replica::PARTITIONS_MAX;
use crate::status::GroupStatus;
use crate::store::StoreConfig;
use crate::types::Member;
use crate::wire::order::Order;
pub use raft_tuning::timing::Timing;

/// Everything a node needs to know to start.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the cluster; peers and data directories of another name are refused. 1 to 64 bytes without line breaks.
    pub cluster: String,
    /// This node's id and addresses. Ids count from 1 and fit 31 bits.
    pub member: Member,
    /// Whether others reach this node by the addresses in `member`: then they replace what the groups say of it. Default yes.
    pub announce: bool,
    /// The data directory; created if absent. One process at a time.
    pub dir: PathBuf,
    /// How many groups; fixed when the directory is first used. Default 4; 1 to 1,024.
    pub partitions: u32,
    /// Time-outs.
    pub timing: Timing,
    /// Checkpoints and what may be dropped from the log.
    pub checkpoints: Checkpoints,
    /// The log.
    pub log: LogConfig,
    /// Added to every sync of the log, to measure as if on a slower disk. Default 0.
    pub sync_delay: Duration,
    /// The rows' store.
    pub store: StoreConfig,
    /// Whether leaders are spread over the nodes: partition p prefers the (p mod n)-th voter. Default yes.
    pub balance: bool,
    /// How connections to and from peers are made. Default: plain TCP.
    pub transport: Arc<dyn Transport>,
}

impl Config {
    /// The defaults for a node of a cluster.
    pub fn new(cluster: impl Into<String>, member: Member, dir: impl Into<PathBuf>) -> Self {
        Config {
            cluster: cluster.into(),
            member,
            announce: true,
            dir: dir.into(),
            partitions: 4,
            timing: Timing::default(),
            checkpoints: Checkpoints::default(),
            log: LogConfig::default(),
            sync_delay: Duration::ZERO,
            store: StoreConfig::default(),
            balance: true,
            transport: Arc::new(Plain),
        }
    }

    /// Whether a node has used this data directory before.
    pub fn is_used(dir: &std::path::Path) -> bool {
        dir.join(crate::identity::NODE).exists()
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        let refuse = |field, reason| Err(Error::Config { field, reason });
        if !(1..=64).contains(&self.cluster.len()) || self.cluster.contains(['\n', '\r']) {
            let reason = format!("{:?} is not 1 to 64 bytes without line breaks", self.cluster);
            return refuse("cluster", reason);
        }
        if !(1..=u64::from(i32::MAX as u32)).contains(&self.member.node) {
            let reason = format!("{} is not between 1 and {}", self.member.node, i32::MAX);
            return refuse("member.node", reason);
        }
        if !(1..=PARTITIONS_MAX).contains(&self.partitions) {
            let reason = format!("{} is not between 1 and {PARTITIONS_MAX}", self.partitions);
            return refuse("partitions", reason);
        }
        self.store.check()?;
        self.checkpoints.check()?;
        check_timing(&self.timing)
    }
}

fn check_timing(timing: &Timing) -> Result<(), Error> {
    let refuse = |field, reason| Err(Error::Config { field, reason });
    let (least, most) = (Duration::from_millis(10), Duration::from_secs(10));
    if !(least..=most).contains(&timing.heartbeat) {
        let reason = format!("{:?} is not between {least:?} and {most:?}", timing.heartbeat);
        return refuse("timing.heartbeat", reason);
    }
    let least_election = timing.lease() + timing.heartbeat * 5 / 2;
    if timing.election_min < least_election {
        let reason = format!(
            "{:?} is below {least_election:?}, which is half of timing.election_max plus 2.5 heartbeats",
            timing.election_min
        );
        return refuse("timing.election_min", reason);
    }
    let most = Duration::from_secs(60);
    if timing.election_max <= timing.election_min || timing.election_max > most {
        let reason = format!(
            "{:?} is not between timing.election_min, {:?}, and {most:?}",
            timing.election_max, timing.election_min
        );
        return refuse("timing.election_max", reason);
    }
    Ok(())
}

/// When groups write checkpoints, and how much log may wait for one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoints {
    /// A checkpoint follows this many bytes of log of one group. Default 64 MiB; at least 1.
    pub log_bytes: u64,
    /// A checkpoint follows this long after the last one, if anything was applied. Default 5 min.
    pub age: Duration,
    /// Over this many bytes the log of a group is cut at the checkpoint even if a follower still needs it. Default 1 GiB.
    pub log_bytes_max: u64,
    /// How long after it was last heard a follower still holds the log. Default 10 min.
    pub follower_patience: Duration,
    /// How often this is looked at. Default 5 s; 10 ms to 60 s.
    pub interval: Duration,
}

impl Default for Checkpoints {
    fn default() -> Self {
        Checkpoints {
            log_bytes: 64 << 20,
            age: Duration::from_secs(300),
            log_bytes_max: 1 << 30,
            follower_patience: Duration::from_secs(600),
            interval: Duration::from_secs(5),
        }
    }
}

impl Checkpoints {
    fn check(&self) -> Result<(), Error> {
        let refuse = |field, reason| Err(Error::Config { field, reason });
        if self.log_bytes == 0 {
            return refuse("checkpoints.log_bytes", "0 is below the minimum of 1".into());
        }
        if self.log_bytes_max < self.log_bytes {
            let reason = format!("{} is below checkpoints.log_bytes, {}", self.log_bytes_max, self.log_bytes);
            return refuse("checkpoints.log_bytes_max", reason);
        }
        let (least, most) = (Duration::from_millis(10), Duration::from_secs(60));
        if !(least..=most).contains(&self.interval) {
            let reason = format!("{:?} is not between {least:?} and {most:?}", self.interval);
            return refuse("checkpoints.interval", reason);
        }
        Ok(())
    }
}

/// Answers what the layer above of other nodes sends with [`Node::call`].
pub trait CallHandler: Send + Sync + 'static {
    /// Answers a request of node `from`; an error is told to it as text. Must be quick: it runs on the peer server.
    fn call(&self, from: u64, request: Bytes) -> Result<Bytes, String>;
}

/// A running node; cheap to clone. It runs until [`shutdown`](Self::shutdown), whatever is dropped.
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

// What the methods do is in functions that know nothing of `M` (`running`, `host`): the crates that use a node need not compile it again.
impl<M: StateMachine> Node<M> {
    /// Opens the data directory, the log and the groups found there, and serves peers on `listener`.
    ///
    /// `machine` makes the state machine of a partition: once at start, again after each rebuild. Returns when every group here has its
    /// rows open and takes part; an empty directory waits for [`init`](Self::init), or for a leader that adds this node. A group whose
    /// machine halts on its state is left halted, see [`status`](Self::status).
    pub async fn open(
        config: Config,
        listener: TcpListener,
        machine: impl Fn(u32) -> M + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let machines = Box::new(move |partition| Box::new(Typed(machine(partition))) as Box<dyn Machine>);
        let inner = NodeInner::open(config, listener, machines).await?;
        Ok(Node { groups: inner.groups.iter().cloned().map(Group::new).collect(), inner, machine: PhantomData })
    }

    /// Founds the cluster with these members, this node among them; to be called on each of them with the same list.
    ///
    /// Does nothing when this node's directory was founded before. Waits until every other member was reached once, to learn that none of
    /// them has heard from this replica before.
    pub async fn init(&self, members: &[Member]) -> Result<(), Error> {
        self.within(self.inner.clone().found(members.to_vec())).await
    }

    /// This node's id.
    pub fn id(&self) -> u64 {
        self.inner.me()
    }

    /// The group of a partition; `None` when there is no such partition.
    pub fn group(&self, partition: u32) -> Option<&Group<M>> {
        self.groups.get(partition as usize)
    }

    /// All groups, by partition.
    pub fn groups(&self) -> &[Group<M>] {
        &self.groups
    }

    /// Every node that is a member of a group, by id.
    pub fn members(&self) -> Vec<Member> {
        self.inner.members()
    }

    /// How long ago each other member last answered this node, whatever it was asked; since it was first asked, if it never did.
    pub fn silences(&self) -> BTreeMap<u64, Duration> {
        let others = self.members().into_iter().filter(|member| member.node != self.id());
        others.map(|member| (member.node, self.inner.links.silence(member.node, &member.peer_endpoint))).collect()
    }

    /// Who answers other nodes' [`call`](Self::call)s here. Before it is set they are refused.
    pub fn set_call_handler(&self, handler: Arc<dyn CallHandler>) {
        let mut slot = self.inner.handler.write().unwrap_or_else(PoisonError::into_inner);
        *slot = Some(handler);
    }

    /// Asks the layer above on another node, over the control lane. Keep it small: heartbeats share the connection.
    pub async fn call(&self, node: u64, request: Bytes, deadline: Duration) -> Result<Bytes, CallError> {
        self.within(self.inner.send_call(node, request, deadline)).await
    }

    /// Figures of all groups.
    pub fn status(&self) -> Vec<GroupStatus> {
        self.inner.groups.iter().map(|group| group.status()).collect()
    }

    /// What the log holds; `None` after [`shutdown`](Self::shutdown).
    pub fn log_stats(&self) -> Option<crate::log::Stats> {
        self.inner.log().ok().map(|log| log.stats())
    }

    /// Says why the process must end: the log failed, or a group cannot be kept running. `None` while all is well.
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.inner.fatal.subscribe()
    }

    /// Moves leadership of every group away from this node and keeps it away until the drain ends; waits until this node leads
    /// nothing, at most 30 s. It leads again when a partition has had no leader for longer than others take to elect one: when they are
    /// down, or drained too. The mark is not durable.
    pub async fn drain(&self) -> Result<(), ChangeError> {
        self.within(self.inner.drain()).await
    }

    /// Starts a [`drain`](Self::drain) without waiting for it, or ends one.
    pub fn set_draining(&self, draining: bool) {
        self.inner.set_draining(draining);
    }

    /// Marks this node as unhealthy for a reason that the layer above knows. Other nodes then lead, if they can.
    pub fn set_unhealthy(&self, unhealthy: bool) {
        self.inner.unhealthy.store(unhealthy, Ordering::Relaxed);
    }

    /// Makes the balancer prefer a node for a partition, or its own choice again with `None`. Every node needs the
    /// same pins, because the leader balances. The pin is not durable.
    pub fn set_pinned(&self, partition: u32, node: Option<u64>) {
        if let Some(pinned) = self.inner.pinned.get(partition as usize) {
            pinned.store(node.unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Says whether this node's disk has room. One that has none would lead and refuse all that is proposed: others lead, if they can.
    pub fn set_full(&self, full: bool) {
        self.inner.full.store(full, Ordering::Relaxed);
    }

    /// Makes a node a voter of every group: as a learner first, a voter once it has caught up. May be called on any node; repeat it after
    /// an error, what is done stays done.
    pub async fn add_node(&self, member: Member) -> Result<(), ChangeError> {
        self.within(self.inner.everywhere(Order::Add(member.into()))).await
    }

    /// Takes a node out of every group. May be called on any node; repeat it after an error.
    pub async fn remove_node(&self, node: u64) -> Result<(), ChangeError> {
        if !self.members().iter().any(|m| m.node == node) {
            return Err(ChangeError::UnknownNode(node));
        }
        self.within(self.inner.everywhere(Order::Remove(node))).await
    }

    /// Has every member apply an entry that halts them as an empty one, and returns those members. Halted replicas then open again.
    ///
    /// Refused if a member has applied the entry, if `digest` is not the one that the halt names, or if a majority still runs. Every member
    /// must answer, except those in `without`. May be called on any node; repeat it after an error.
    pub async fn skip_entry(
        &self,
        partition: u32,
        index: u64,
        digest: u32,
        without: &[u64],
    ) -> Result<Vec<u64>, ChangeError> {
        self.within(crate::skip::skip(&self.inner, partition, crate::wire::EntryName { index, digest }, without)).await
    }

    /// Hands leadership of a partition to a node, whoever leads it now.
    pub async fn transfer(&self, partition: u32, node: u64) -> Result<(), ChangeError> {
        self.within(self.inner.at_leader(partition, Order::Transfer(node))).await
    }

    /// Stops all groups, then the server and the log. Proposals under way end with an unknown outcome. When it returns nothing is open in
    /// the data directory, unless a [`Store`](crate::Store) or a [`Snapshot`](crate::Snapshot) was kept for 5 s longer.
    pub async fn shutdown(&self) {
        self.within(self.inner.shutdown()).await;
    }

    /// Has the node's own threads do what a call starts.
    fn within<F: Future>(&self, call: F) -> impl Future<Output = F::Output> {
        self.inner.threads.within(call)
    }
}
