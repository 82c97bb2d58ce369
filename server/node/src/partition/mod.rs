//! One partition as this node sees it: its Raft group, its command queue and its terms as leader.
//!
//! Every node has a [`Partition`] for each partition, but that type gives no access to rows. Only a [`Replica`] reads
//! rows, the wheel and the *published state*: what the state machine keeps in memory for readers, such as its topics
//! and watermark. A node has a `Replica` only for some partitions.
//!
//! - `local` defines `Replica`, and `reads` has its reads. `triggers` converts stored triggers for clients.
//! - `commands` proposes commands. `term` runs the leader's tasks.
//! - `counts` counts triggers by state, and `failing` those that keep failing.
//! - `backlog` measures the triggers that wait for delivery. `blocked` finds those that have been blocked longest.

pub mod backlog;
mod blocked;
pub mod commands;
pub mod counts;
mod failing;
mod local;
mod reads;
mod term;
pub mod triggers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leader::time_rules::ClockSample;
use parking_lot::Mutex;
use scheduler::time::Timestamp;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use crate::config::Config;
use crate::error::Error;
use crate::extension::Extension;
use crate::fairness::Fairness;
use crate::leadership::activity::ActivityHistory;
use crate::leadership::canary::CanaryAge;
use crate::leadership::common_level::CommonFeatureLevel;
use crate::leadership::dispatch;
use crate::leadership::late_triggers::LateTriggers;
use crate::leadership::leader_clock::LeaderClock;
use crate::leadership::proposer::{Proposer, SharedProposalRounds};
use crate::replica::disk::DiskSpaceMonitor;
use crate::replica::feed::PublishedState;
use crate::replica::machine::PartitionMachine;
use crate::replica::record_watchers::RecordWatchers;
use crate::security::payload_keys::Keyring;
use crate::time::clock::Clock;
use crate::time::zones::TimeZones;

pub use local::Replica;

/// One partition, whose replicas may all be on other nodes. Clones share it.
#[derive(Clone)]
pub struct Partition(Arc<Shared>);

struct Shared {
    node_id: u64,
    number: u32,
    raft_group: raft::Group<PartitionMachine>,
    published_state: Arc<PublishedState>,
    proposer: Proposer,
    clock: Clock,
    /// The leadership as the proposer knows it. This node appears as leader only after it accepts commands.
    leadership: watch::Sender<raft::Leadership>,
    /// Present while this node leads and is ready.
    dispatcher: watch::Sender<Option<dispatch::DispatcherHandle>>,
    /// True while this node leads, has applied the entries of earlier terms, and has started the term's clock.
    is_leader_ready: watch::Sender<bool>,
    /// Has a token for each of this node's terms, until its leases are handed over.
    unfinished_terms: TaskTracker,
    payload_keyring: Keyring,
    time_zones: Arc<TimeZones>,
    extension: &'static dyn Extension,
    leader_clock: Mutex<Option<Arc<LeaderClock>>>,
    canary_age: CanaryAge,
    /// The number of partitions in the cluster.
    partition_count: u32,
    /// The delay after which a trigger counts as late.
    lateness_threshold: Duration,
    /// How long a topic without its own target may wait for its executors.
    default_lateness_target: Duration,
    late_triggers: LateTriggers,
    activity_history: ActivityHistory,
    /// The latest sample of each other node's clock.
    clock_samples: Mutex<BTreeMap<u64, ClockSample>>,
    /// The members of the cluster that respond, including this node. Empty until it has joined.
    responding_members: Mutex<Vec<u64>>,
    /// The feature level that all members have reported to support.
    common_feature_level: CommonFeatureLevel,
    /// Where the next scan of each topic's blocked lane starts.
    blocked_scan_cursors: blocked::ScanCursors,
}

/// The parts of a node that all its partitions share.
#[derive(Clone)]
pub(crate) struct SharedNodeResources {
    pub node_id: u64,
    /// Rejects writes while the disk is nearly full.
    pub disk: DiskSpaceMonitor,
    pub fairness: Fairness,
    pub rounds: Arc<SharedProposalRounds>,
    pub late_triggers: LateTriggers,
    pub activity_history: ActivityHistory,
    pub clock: Clock,
    pub payload_keyring: Keyring,
    pub time_zones: Arc<TimeZones>,
    pub extension: &'static dyn Extension,
}

impl Partition {
    /// Creates the partition of a Raft group.
    pub(crate) fn new(
        raft_group: raft::Group<PartitionMachine>,
        published_state: Arc<PublishedState>,
        config: &Config,
        resources: SharedNodeResources,
    ) -> Partition {
        let SharedNodeResources {
            node_id,
            disk,
            fairness,
            rounds,
            late_triggers,
            activity_history: activity,
            clock,
            payload_keyring,
            time_zones,
            extension,
        } = resources;
        let number = raft_group.partition();
        Partition(Arc::new(Shared {
            node_id,
            number,
            proposer: Proposer::new(number, config.proposer, disk, fairness, rounds),
            canary_age: CanaryAge::new(config.canary_interval, clock.clone()),
            partition_count: config.partition_count,
            lateness_threshold: config.late_bound,
            default_lateness_target: config.default_lateness_target,
            late_triggers,
            activity_history: activity,
            raft_group,
            published_state,
            clock,
            leadership: watch::Sender::default(),
            dispatcher: watch::Sender::new(None),
            is_leader_ready: watch::Sender::new(false),
            unfinished_terms: TaskTracker::new(),
            payload_keyring,
            time_zones,
            extension,
            leader_clock: Mutex::new(None),
            clock_samples: Mutex::default(),
            responding_members: Mutex::default(),
            common_feature_level: CommonFeatureLevel::default(),
            blocked_scan_cursors: blocked::ScanCursors::default(),
        }))
    }

    pub fn number(&self) -> u32 {
        self.0.number
    }

    /// Returns the recent work of topics in all partitions that this node has led.
    pub fn node_activity_history(&self) -> &ActivityHistory {
        &self.0.activity_history
    }

    pub fn raft_group(&self) -> &raft::Group<PartitionMachine> {
        &self.0.raft_group
    }

    /// Returns the time of the newest entry on this node, or the earliest time if it has no replica.
    pub fn local_watermark(&self) -> Timestamp {
        self.0.published_state.watermark()
    }

    /// Returns the feature level of the newest entry on this node, or 0 if it has no replica.
    pub fn local_replica_feature_level(&self) -> u32 {
        self.0.published_state.watch_apply_progress().borrow().feature_level
    }

    /// Returns the watchers of business records. They are notified only while this node has a replica.
    pub fn business_record_watchers(&self) -> &RecordWatchers {
        self.0.published_state.business_record_watchers()
    }

    pub fn proposer(&self) -> &Proposer {
        &self.0.proposer
    }

    /// Returns this node's keys that encrypt the payloads of namespaces.
    pub fn payload_keyring(&self) -> &Keyring {
        &self.0.payload_keyring
    }

    pub fn extension(&self) -> &'static dyn Extension {
        self.0.extension
    }

    /// Returns this node's time zone data.
    pub fn time_zones(&self) -> &TimeZones {
        &self.0.time_zones
    }

    /// Returns whether this node leads, has applied the entries of earlier terms, and has started the term's clock. Its
    /// queue accepts commands slightly earlier.
    pub(crate) fn is_leader_ready(&self) -> bool {
        *self.0.is_leader_ready.borrow()
    }

    /// Waits until this leader has applied the entries of earlier terms, and has started the term's clock. Fails if
    /// this node does not lead.
    pub async fn wait_until_leader_ready(&self) -> Result<(), Error> {
        if self.is_leader_ready() {
            return Ok(());
        }
        let mut ready_changes = self.0.is_leader_ready.subscribe();
        while !self.is_leader_ready() {
            if !self.is_leader() {
                return Err(self.not_leader_error());
            }
            let _ = ready_changes.changed().await;
        }
        Ok(())
    }

    /// Like [`Self::wait_until_leader_ready`], and fails with [`Error::NoQuorum`] if that takes longer than `timeout`.
    pub async fn wait_until_leader_ready_within(&self, timeout: Duration) -> Result<(), Error> {
        if self.is_leader_ready() {
            return Ok(());
        }
        let timed_out = |_| Error::NoQuorum { partition: self.0.number, reason: "its new leader is not ready".into() };
        // Boxed, because the future of every call includes this one.
        Box::pin(tokio::time::timeout(timeout, self.wait_until_leader_ready())).await.map_err(timed_out)?
    }

    /// Returns the id of the leader, as far as this node knows.
    pub fn leader_node_id(&self) -> Option<u64> {
        self.0.raft_group.watch_leadership().borrow().leader.as_ref().map(|leader| leader.node)
    }

    /// Returns the leader's client address, if another node leads.
    pub fn leader_endpoint(&self) -> Option<String> {
        self.remote_leader_endpoint(&self.0.raft_group.watch_leadership().borrow())
    }

    /// Returns the address of the leader unless it is this node. A candidate lists itself as leader before it is
    /// elected, which is useless for forwarding.
    fn remote_leader_endpoint(&self, leadership: &raft::Leadership) -> Option<String> {
        leadership
            .leader
            .as_ref()
            .filter(|leader| leader.node != self.0.node_id)
            .map(|leader| leader.client_endpoint.clone())
    }

    /// Returns whether the partition certainly has a leader.
    pub fn has_confirmed_leader(&self) -> bool {
        has_elected_leader(self.0.node_id, &self.0.leadership.borrow()) && self.0.raft_group.has_live_leader()
    }

    /// Returns whether this node can serve the partition: it has a leader, and if it is partition 0, this node's
    /// replica is a member that has received the group's data. A replica that has halted knows no leader.
    pub fn can_be_served_here(&self) -> bool {
        self.has_confirmed_leader() && (self.0.number != 0 || self.member_replica_with_data().is_some())
    }

    /// Waits until [`can_be_served_here`](Self::can_be_served_here). Returns false if the node stops first.
    pub async fn wait_until_served(&self) -> bool {
        let mut leadership = self.0.leadership.subscribe();
        if leadership.wait_for(|current| has_elected_leader(self.0.node_id, current)).await.is_err() {
            return false;
        }
        // After a restart the node remembers the previous leader, so wait for actual contact with one.
        while !self.can_be_served_here() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        true
    }

    /// Returns the error for a call that needs the leader, with the leader's address if it is known.
    pub fn not_leader_error(&self) -> Error {
        Error::NotLeader { partition: self.0.number, leader: self.leader_endpoint() }
    }

    /// Returns the dispatcher, if this node leads and is ready.
    pub fn dispatcher(&self) -> Option<dispatch::DispatcherHandle> {
        self.0.dispatcher.borrow().clone()
    }

    /// Subscribes to the dispatcher, which changes with each term.
    pub fn watch_dispatcher(&self) -> watch::Receiver<Option<dispatch::DispatcherHandle>> {
        self.0.dispatcher.subscribe()
    }

    /// Waits for the dispatcher. Fails if another node leads.
    pub async fn wait_for_dispatcher(&self) -> Result<dispatch::DispatcherHandle, Error> {
        let mut handle = self.0.dispatcher.subscribe();
        let mut leadership = self.0.raft_group.watch_leadership();
        loop {
            let current = handle.borrow_and_update().clone();
            if let Some(handle) = current {
                return Ok(handle);
            }
            if self.remote_leader_endpoint(&leadership.borrow_and_update()).is_some() {
                return Err(self.not_leader_error());
            }
            tokio::select! {
                _ = handle.changed() => {}
                _ = leadership.changed() => {}
            }
        }
    }

    /// Returns the clock alarm of this leader, such as the reason why the partition's time does not follow its clock.
    pub fn clock_alarm(&self) -> Option<String> {
        self.leader_clock().and_then(|clock| clock.alarm())
    }

    /// Returns the time since the newest completed canary was due, or since this node started. A follower counts from
    /// the leader's latest report. `None` if canaries are off, or if this node gets no reports.
    pub fn canary_age(&self) -> Option<Duration> {
        // Canary ages arrive with the other nodes' clock samples, which a node on a virtual clock ignores.
        let is_member_without_replica =
            || self.0.raft_group.has_no_replica() && !self.0.responding_members.lock().is_empty();
        let receives_reports =
            !self.0.clock.is_virtual() && (self.0.raft_group.store_if_open().is_some() || is_member_without_replica());
        if receives_reports || self.is_leader() { self.0.canary_age.age() } else { None }
    }

    /// Returns the canary's age if it is so high that triggers may not be firing.
    pub fn canary_age_if_overdue(&self) -> Option<Duration> {
        self.canary_age().filter(|age| self.0.canary_age.overdue_age().is_some_and(|age_max| *age > age_max))
    }

    /// Returns the age above which the canary is overdue. `None` if canaries are off.
    pub fn canary_overdue_age(&self) -> Option<Duration> {
        self.0.canary_age.overdue_age()
    }

    /// Records the canary age that the leader reported at the monotonic time `at`.
    pub fn record_canary_age(&self, age: Duration, at: Duration) {
        if !self.is_leader() {
            self.0.canary_age.record_reported_age(age, at);
        }
    }

    /// Returns whether this node leads the partition.
    pub fn is_leader(&self) -> bool {
        self.0.proposer.is_leading()
    }

    /// Makes the partition's time follow this node's clock on an operator's request, even if no majority of clocks
    /// agrees with it. Returns the new time. Fails if this node does not lead.
    pub fn accept_own_clock(&self) -> Result<Timestamp, Error> {
        self.leader_clock().map(|clock| clock.accept_own_clock()).ok_or_else(|| self.not_leader_error())
    }

    /// Records which members of the cluster respond.
    pub fn set_responding_members(&self, nodes: &[u64]) {
        nodes.clone_into(&mut self.0.responding_members.lock());
    }

    /// Returns the nodes whose clocks count: the voters of the partition, and all other members that respond. So two
    /// wrong clocks in a large cluster cannot move the time of a partition with three voters, and a partition that has
    /// a majority keeps its time however many other nodes are down.
    fn nodes_whose_clocks_count(&self) -> Vec<u64> {
        let replicas = self.0.raft_group.status().replicas;
        let mut nodes = self.0.responding_members.lock().clone();
        nodes.extend(replicas.iter().filter(|replica| replica.is_voter).map(|replica| replica.node));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Records a sample of another node's clock, and refreshes the list of the clocks that count.
    pub fn record_clock_sample(&self, node: u64, sample: ClockSample) {
        // Keep it for the next term too, which checks its clock against the latest samples when it starts.
        self.0.clock_samples.lock().insert(node, sample);
        if let Some(clock) = self.leader_clock() {
            clock.set_nodes_whose_clocks_count(self.nodes_whose_clocks_count());
            clock.record_sample(node, sample);
            // The partition's time may be held, for example after a clock jump. Reading the clock decides that again,
            // with the new sample.
            clock.now();
            self.0.proposer.set_clock_hold_reason(clock.hold_reason());
        }
    }

    /// Records that all members support `level`, so that the leader of `term` may write at it.
    pub fn set_common_feature_level(&self, term: u64, level: u32) {
        self.0.common_feature_level.set(term, level);
    }

    /// Returns the feature level of an entry that is proposed now. It is at least that of the previous release.
    pub fn feature_level_for_writes(&self) -> u32 {
        let term = self.0.raft_group.watch_leadership().borrow().term;
        self.0
            .common_feature_level
            .in_term(term)
            .max(self.0.published_state.watch_apply_progress().borrow().feature_level)
    }

    /// See [`Replica::current_time`].
    fn leader_time_or_watermark(&self) -> Timestamp {
        self.leader_clock().map_or(Timestamp::MIN, |clock| clock.now()).max(self.0.published_state.watermark())
    }

    /// Returns the current time for estimates. A follower's clock may be wrong, so no state may depend on it.
    pub fn current_time_for_estimates(&self) -> Timestamp {
        if self.is_leader() {
            self.leader_time_or_watermark()
        } else {
            self.0.clock.wall_time().max(self.leader_time_or_watermark())
        }
    }

    fn leader_clock(&self) -> Option<Arc<LeaderClock>> {
        self.0.leader_clock.lock().clone()
    }
}

fn has_elected_leader(own_node_id: u64, leadership: &raft::Leadership) -> bool {
    leadership.we_lead || leadership.leader.as_ref().is_some_and(|leader| leader.node != own_node_id)
}
