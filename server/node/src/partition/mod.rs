//! One partition on this node: its group, its queue, what it applied, and its terms of leadership.

pub mod backlog;
pub mod commands;
mod reads;
mod term;
pub mod triggers;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leader::time_rules::Sample;
use scheduler::time::Timestamp;
use tokio::sync::watch;

use crate::config::Config;
use crate::error::Error;
use crate::leadership::canary::Canary;
use crate::leadership::common_level::CommonLevel;
use crate::leadership::dispatch;
use crate::leadership::late_triggers::LateTriggers;
use crate::leadership::leader_clock::LeaderClock;
use crate::leadership::proposer::Proposer;
use crate::replica::disk::DiskGuard;
use crate::replica::feed::Feed;
use crate::replica::machine::Adapter;
use crate::security::payload_keys::Keyring;
use crate::time::clock::Clock;

/// One partition on this node; cheap to clone.
#[derive(Clone)]
pub struct Partition(Arc<Shared>);

struct Shared {
    node: u64,
    number: u32,
    group: raft::Group<Adapter>,
    feed: Arc<Feed>,
    proposer: Proposer,
    clock: Clock,
    /// Who leads, as far as the queue has been told: a leader is one only once it takes commands.
    leadership: watch::Sender<raft::Leadership>,
    /// Present while this node leads and is ready.
    dispatcher: watch::Sender<Option<dispatch::Handle>>,
    /// This node leads, and has applied what earlier terms left.
    caught_up: watch::Sender<bool>,
    keyring: Keyring,
    leader_clock: Mutex<Option<Arc<LeaderClock>>>,
    canary: Canary,
    /// Partitions of the cluster.
    partitions: u32,
    late_bound: Duration,
    late: LateTriggers,
    /// The newest reading of each other node's clock.
    samples: Mutex<BTreeMap<u64, Sample>>,
    /// The feature level all members know, as far as they have said.
    common_level: CommonLevel,
}

impl Partition {
    /// Of this group on this node, which tells what it applied to `feed` and what was late to `late`.
    #[expect(clippy::too_many_arguments, reason = "each is a part of the node that all partitions share")]
    pub fn new(
        node: u64,
        group: raft::Group<Adapter>,
        feed: Arc<Feed>,
        config: &Config,
        disk: DiskGuard,
        late: LateTriggers,
        clock: Clock,
        keyring: Keyring,
    ) -> Partition {
        let number = group.partition();
        Partition(Arc::new(Shared {
            node,
            number,
            proposer: Proposer::new(number, config.proposer, disk),
            canary: Canary::new(config.canary_interval, clock.clone()),
            partitions: config.partitions,
            late_bound: config.late_bound,
            late,
            group,
            feed,
            clock,
            leadership: watch::Sender::default(),
            dispatcher: watch::Sender::new(None),
            caught_up: watch::Sender::new(false),
            keyring,
            leader_clock: Mutex::new(None),
            samples: Mutex::default(),
            common_level: CommonLevel::default(),
        }))
    }

    /// Its number.
    pub fn number(&self) -> u32 {
        self.0.number
    }

    /// Its group.
    pub fn group(&self) -> &raft::Group<Adapter> {
        &self.0.group
    }

    /// What it applied.
    pub fn feed(&self) -> &Arc<Feed> {
        &self.0.feed
    }

    /// Its queue.
    pub fn proposer(&self) -> &Proposer {
        &self.0.proposer
    }

    /// This node's keys of sealed payloads.
    pub fn keyring(&self) -> &Keyring {
        &self.0.keyring
    }

    /// Whether this node leads and has applied what earlier terms left. Its queue takes commands a moment before that.
    pub(crate) fn has_caught_up(&self) -> bool {
        *self.0.caught_up.borrow()
    }

    /// Waits until [`has_caught_up`](Self::has_caught_up). Fails if this node does not lead.
    pub async fn catch_up(&self) -> Result<(), Error> {
        if self.has_caught_up() {
            return Ok(());
        }
        let mut caught_up = self.0.caught_up.subscribe();
        while !self.has_caught_up() {
            if !self.leads() {
                return Err(self.not_leader());
            }
            let _ = caught_up.changed().await;
        }
        Ok(())
    }

    /// Client address of the node that leads, when another one does.
    pub fn leader_endpoint(&self) -> Option<String> {
        self.elsewhere(&self.0.group.leadership().borrow())
    }

    /// Where another node leads. Between standing for election and being elected a node shows itself as the leader, which
    /// is of no use to anybody who looks for one.
    fn elsewhere(&self, leadership: &raft::Leadership) -> Option<String> {
        leadership.leader.as_ref().filter(|leader| leader.node != self.0.node).map(|leader| leader.endpoint.clone())
    }

    /// Whether somebody leads for certain.
    pub fn has_leader(&self) -> bool {
        is_led(self.0.node, &self.0.leadership.borrow()) && self.0.group.is_led()
    }

    /// Waits until the partition is up here and has a leader; false when the node stops before.
    pub async fn led(&self) -> bool {
        let mut leadership = self.0.leadership.subscribe();
        if leadership.wait_for(|now| is_led(self.0.node, now)).await.is_err() {
            return false;
        }
        // A node that starts remembers who led, and has to hear of a leader first.
        while !self.has_leader() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let mut progress = self.0.feed.progress();
        while self.0.group.store().is_none() {
            if progress.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// That this node does not lead, and who does.
    pub fn not_leader(&self) -> Error {
        Error::NotLeader { partition: self.0.number, leader: self.leader_endpoint() }
    }

    /// The dispatcher, while this node leads and is ready.
    pub fn dispatcher(&self) -> Option<dispatch::Handle> {
        self.0.dispatcher.borrow().clone()
    }

    /// Follows the dispatcher from term to term.
    pub fn dispatchers(&self) -> watch::Receiver<Option<dispatch::Handle>> {
        self.0.dispatcher.subscribe()
    }

    /// Waits for the dispatcher while this node leads.
    ///
    /// # Errors
    ///
    /// This node does not lead.
    pub async fn ready(&self) -> Result<dispatch::Handle, Error> {
        let mut handle = self.0.dispatcher.subscribe();
        let mut leadership = self.0.group.leadership();
        loop {
            let current = handle.borrow_and_update().clone();
            if let Some(handle) = current {
                return Ok(handle);
            }
            if self.elsewhere(&leadership.borrow_and_update()).is_some() {
                return Err(self.not_leader());
            }
            tokio::select! {
                _ = handle.changed() => {}
                _ = leadership.changed() => {}
            }
        }
    }

    /// Why time is held, when it is.
    pub fn clock_hold(&self) -> Option<String> {
        self.leader_clock().and_then(|clock| clock.alarm())
    }

    /// How long ago the newest canary that came through was due, or this node began to look, if that is later. Of a
    /// partition led elsewhere, as its leader told last; `None` where there are none, or nobody tells.
    pub fn canary_age(&self) -> Option<Duration> {
        // Nodes on a virtual clock ask nobody for the time, and with it for canaries.
        let told = !self.0.clock.is_virtual() && self.0.group.store().is_some();
        if told || self.leads() { self.0.canary.age() } else { None }
    }

    /// Its age, when it is so great that triggers may not be firing.
    pub fn canary_overdue(&self) -> Option<Duration> {
        self.canary_age().filter(|age| self.0.canary.age_max().is_some_and(|age_max| *age > age_max))
    }

    /// From what age on a canary is overdue; `None` where there are none.
    pub fn canary_age_max(&self) -> Option<Duration> {
        self.0.canary.age_max()
    }

    /// Another node, which leads, told the age of its canary at this moment of the monotonic clock.
    pub fn told_canary(&self, age: Duration, at: Duration) {
        if !self.leads() {
            self.0.canary.told(age, at);
        }
    }

    /// Whether this node leads it.
    pub fn leads(&self) -> bool {
        self.0.proposer.is_leading()
    }

    /// Accepts this node's clock.
    ///
    /// # Errors
    ///
    /// This node does not lead.
    pub fn accept_clock(&self) -> Result<Timestamp, Error> {
        self.leader_clock().map(|clock| clock.accept()).ok_or_else(|| self.not_leader())
    }

    /// Another node's clock was read; and the voters may have changed.
    pub fn sample(&self, node: u64, sample: Sample) {
        // Kept for the next term too: it begins with a question that the newest samples answer.
        self.samples().insert(node, sample);
        if let Some(clock) = self.leader_clock() {
            clock.set_voters(voters(&self.0.group));
            clock.sample(node, sample);
            clock.now();
            self.0.proposer.set_hold(clock.hold());
        }
    }

    /// All members know this feature level: the leader of that term may write at it.
    pub fn set_common_level(&self, term: u64, level: u32) {
        self.0.common_level.set(term, level);
    }

    /// The feature level of an entry that is proposed now.
    pub fn writes_at(&self) -> u32 {
        let term = self.0.group.leadership().borrow().term;
        self.0.common_level.in_term(term).max(self.0.feed.progress().borrow().level)
    }

    /// The time of an entry that is proposed now; where this node does not lead, that of the newest one here.
    pub fn present(&self) -> Timestamp {
        self.leader_clock().map_or(Timestamp::MIN, |clock| clock.now()).max(self.0.feed.watermark())
    }

    /// Returns the time by which a read of this replica decides that something has ended. Call it before reading the
    /// rows, or it may be later than a change that they lack.
    ///
    /// It is the time of the newest entry here, unless this node leads and a majority has confirmed that just now.
    pub fn log_time(&self) -> Timestamp {
        if self.leads() && self.0.group.lease_valid() { self.present() } else { self.0.feed.watermark() }
    }

    /// Returns the present for estimates. A follower's clock may be wrong, so no state may depend on it.
    pub fn estimated_present(&self) -> Timestamp {
        if self.leads() { self.present() } else { self.0.clock.wall().max(self.present()) }
    }

    fn samples(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Sample>> {
        self.0.samples.lock().expect("never held over a panic")
    }

    fn leader_clock(&self) -> Option<Arc<LeaderClock>> {
        self.leader_clock_slot().clone()
    }

    fn leader_clock_slot(&self) -> std::sync::MutexGuard<'_, Option<Arc<LeaderClock>>> {
        self.0.leader_clock.lock().expect("never held over a panic")
    }
}

fn is_led(node: u64, leadership: &raft::Leadership) -> bool {
    leadership.we_lead || leadership.leader.as_ref().is_some_and(|leader| leader.node != node)
}

fn voters(group: &raft::Group<Adapter>) -> Vec<u64> {
    group.status().replicas.iter().filter(|replica| replica.voter).map(|replica| replica.node).collect()
}
