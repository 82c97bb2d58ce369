//! A simulated node: its rows, state machine, checkpoints, crashes and restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use checkers::{attempts, convert, replicas};
use leader::due_times::{DueCounts, DueTracker, SplitTask};
use leader::queue::Queue;
use leader::rounds::Rounds;
use leader::time_rules::ClockSample;
use prost::Message as _;
use scheduler::command::{CommandKind, Entry};
use scheduler::injected_bugs::{self, Bug};
use scheduler::keys;
use scheduler::machine::{ApplyOutput, Machine};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::record::retention;
use scheduler::reply::{Effect, Receipt, Refusal, Reply, TriggerStatus as State};
use scheduler::upgrade::{LEVEL_0_3, PREVIOUS_RELEASE_LEVEL};

use crate::clock::Clock;
use crate::digest;
use crate::events::{MS, Micros};
use crate::rng::Rng;
use crate::swarm::Swarm;
use crate::world::dispatch::Hello;
use crate::world::log::{LOYAL, Member};
use crate::world::proposer::{BUSY_CALLS, LIMITS, Office, PendingRead, ReplyTo, Submitted};
use crate::world::upgrade::Changed;
use crate::world::workloads::gifts::domain::Composed;
use crate::world::{NodeEvent, Rows, World, wire};

/// The maximum number of entries that are applied together.
const BATCH_MAX: usize = 64;
/// The interval at which a node samples the other nodes' clocks.
const SAMPLE_EVERY: Micros = 500 * MS;

/// The rows of a replica that survive a crash.
#[derive(Clone, Debug)]
pub struct Checkpoint {
    /// The index and term of the last entry that the rows include.
    pub at: (u64, u64),
    pub rows: Rows,
}

/// One node.
#[derive(Debug)]
pub struct Node {
    /// The node's index.
    pub number: usize,
    /// The boot number, which increases with each crash.
    pub boot: u32,
    /// Whether the process is running.
    pub up: bool,
    /// The process is paused until this time.
    pub paused_until: Micros,
    pub clock: Clock,
    /// The Raft state.
    pub member: Member,
    /// The rows after the last applied entry.
    pub store: MemoryStore,
    /// The highest feature level that the node's build supports.
    pub build: u32,
    pub machine: Machine<Composed>,
    /// The feature levels that the other nodes have reported for their builds.
    pub levels: BTreeMap<usize, u32>,
    /// Index of the last entry applied.
    pub applied: u64,
    pub checkpoint: Checkpoint,
    /// The reason why the replica halted, if it did.
    pub halted: Option<String>,
    /// Tracks when triggers are due.
    pub dues: DueTracker,
    /// The counts of wheel slots since the last snapshot, which arrive again after the next one.
    earlier_counts: Vec<(SplitTask, DueCounts)>,
    /// The newest reading of each other node's clock.
    pub samples: BTreeMap<u64, ClockSample>,
    /// Commands not proposed yet.
    pub queue: Queue<ReplyTo>,
    pub rounds: Rounds<()>,
    /// Proposed entries that are not decided yet, by index (with openraft, by proposal number).
    pub submitted: BTreeMap<u64, Submitted>,
    /// Reads that wait for a majority.
    pub reads: Vec<PendingRead>,
    /// Set while the node is the leader and ready to serve.
    pub office: Option<Office>,
    /// Hellos that wait for a leader, by stream.
    pub hellos: BTreeMap<u64, Hello>,
}

impl Node {
    /// Creates a node whose build supports the feature level `build`. It has not booted yet.
    pub fn new(number: usize, build: u32, swarm: &Swarm, rng: &mut Rng) -> Self {
        let signed = |rng: &mut Rng, bound: u64| rng.below(2 * bound + 1) as i64 - bound as i64;
        let clock = Clock { offset: signed(rng, swarm.skew), drift_ppm: signed(rng, swarm.drift_ppm) };
        let store = MemoryStore::default();
        Node {
            number,
            boot: 0,
            up: true,
            paused_until: 0,
            clock,
            member: Member::default(),
            build,
            machine: machine_of(build),
            levels: BTreeMap::new(),
            applied: 0,
            checkpoint: Checkpoint { at: (0, 0), rows: Arc::new(store.clone()) },
            halted: None,
            dues: DueTracker::default(),
            earlier_counts: Vec::new(),
            store,
            samples: BTreeMap::new(),
            queue: Queue::new(LIMITS),
            rounds: Rounds::new(BUSY_CALLS),
            submitted: BTreeMap::new(),
            reads: Vec::new(),
            office: None,
            hellos: BTreeMap::new(),
        }
    }
}

impl Node {
    /// Rebuilds the in-memory state from the rows. Fails if their feature level is too high for the node's build.
    pub fn restore(&mut self) -> Result<(), scheduler::store::StoreError> {
        self.dues.rebuild_from_rows(&self.store)?;
        self.machine.reload_from_store(&self.store)
    }

    /// Returns the number of entries of the current term that are in flight.
    #[must_use]
    pub fn under_way(&self) -> usize {
        self.submitted.values().filter(|submitted| submitted.term == self.member.term).count()
    }
}

/// Returns whether a command of an entry is a snooze.
fn is_snooze(payload: &Bytes, place: usize) -> bool {
    let entry = Entry::decode(payload.clone()).unwrap_or_default();
    let kind = entry.commands.get(place).and_then(|command| command.kind.as_ref());
    matches!(kind, Some(CommandKind::Retry(retry)) if retry.snooze)
}

/// Creates the state machine of a build.
#[must_use]
pub fn machine_of(build: u32) -> Machine<Composed> {
    Machine::with_supported_level(Composed { changed: Changed { build } }, build)
}

impl World {
    /// Starts a node's process from its durable state.
    pub fn boot(&mut self, number: usize) {
        let now = self.now();
        let files = self.rows_in_files(number);
        let node = &mut self.nodes[number];
        node.up = true;
        node.paused_until = 0;
        // On the first boot there is nothing to recover.
        if node.boot > 0 {
            (node.store, node.applied) = match &files {
                Some((rows, index)) => ((**rows).clone(), *index),
                None => ((*node.checkpoint.rows).clone(), node.checkpoint.at.0),
            };
            node.machine = machine_of(node.build);
            if let Err(error) = node.restore() {
                node.halted = Some(error.to_string());
                return self.broke(format!("node {number} cannot start: {error}"));
            }
        }
        if files.is_some() {
            self.count_slots(number);
            self.start_replica(number);
            return self.at_node(now + 30 * MS, number, NodeEvent::Sample);
        }
        let patience = if node.boot == 0 { 0 } else { node.clock.lasts(LOYAL) };
        node.member.restarted(now, patience, node.applied);
        self.count_slots(number);
        self.begin_elections(number);
        self.at_node(now + 30 * MS, number, NodeEvent::Sample);
    }

    /// Crashes a node. Its volatile state is lost, and its connections break.
    pub fn crash(&mut self, number: usize, power_lost: bool) {
        if !self.nodes[number].up {
            return;
        }
        self.coverage.crashes += 1;
        // Mark the node as down first, so that it sends no more responses.
        self.nodes[number].up = false;
        self.end_term(number);
        let node = &mut self.nodes[number];
        node.boot += 1;
        node.paused_until = 0;
        node.member.leads = None;
        node.samples.clear();
        node.levels.clear();
        node.hellos.clear();
        if self.cluster.is_some() {
            self.kill_replica(number, power_lost);
        } else {
            let crashed = node.member.log.crash(&mut self.fate, power_lost);
            self.coverage.unsynced_lost += crashed.lost;
            self.coverage.torn_tails += u64::from(crashed.torn);
        }
        self.cut_streams_of_node(number);
    }

    /// Restarts a crashed node, unless its replica has halted.
    pub fn start(&mut self, number: usize) {
        if !self.nodes[number].up && self.nodes[number].halted.is_none() {
            self.boot(number);
        }
    }

    /// Samples the clocks and feature levels of the other nodes that are reachable.
    pub fn sample_clocks(&mut self, number: usize) {
        let now = self.now();
        let mono = self.nodes[number].clock.mono_duration(now);
        for other in (0..self.nodes.len()).filter(|&other| other != number) {
            let there = &self.nodes[other];
            if there.up && there.paused_until <= now && self.net.is_joined(number, other) {
                // Add an error, because half of a round trip only approximates the delay of the response.
                let error = self.rng.below(4 * MS);
                let wall = there.clock.wall(self.epoch, now.saturating_sub(error));
                let level = there.build;
                self.nodes[number].samples.insert(other as u64, ClockSample { wall, monotonic: mono });
                self.nodes[number].levels.insert(other, level);
            }
        }
        self.sampled(number);
        let at = now + self.nodes[number].clock.lasts(SAMPLE_EVERY);
        self.at_node(at, number, NodeEvent::Sample);
    }

    /// Applies the entries that are committed and in this node's log.
    pub fn apply(&mut self, number: usize) {
        loop {
            let node = &self.nodes[number];
            if node.halted.is_some() {
                return;
            }
            let to = node.member.commit.min(node.applied + BATCH_MAX as u64);
            let mut batch: Vec<(u64, u64, Option<Bytes>)> = Vec::new();
            for index in node.applied + 1..=to {
                let Some(entry) = node.member.log.get(index) else { break };
                batch.push((index, entry.term, entry.payload.clone()));
            }
            let Some(&(last, term, _)) = batch.last() else { return };
            // Randomly apply entries in one write or separately. The result must be the same.
            let together = batch.len() > 1 && self.rng.coin();
            let size = if together { batch.len() } else { 1 };
            for part in batch.chunks(size) {
                if let Err(reason) = self.apply_part(number, part) {
                    self.nodes[number].halted = Some(reason.clone());
                    self.broke(format!("node {number} halted: {reason}"));
                    return self.end_term(number);
                }
            }
            self.nodes[number].applied = last;
            self.after_apply(number, (last, term));
        }
    }

    /// Applies entries in one write. Returns the reason as an error if the state machine halts.
    pub fn apply_part(&mut self, number: usize, part: &[(u64, u64, Option<Bytes>)]) -> Result<(), String> {
        let now = self.now();
        let node = &mut self.nodes[number];
        injected_bugs::set_current_node(node.clock.wall(self.epoch, now), number as u64);
        let mut overlay = Overlay::new(&node.store);
        let mut all: Vec<(u64, &Bytes, ApplyOutput)> = Vec::new();
        let mut raised = 0;
        for (index, term, payload) in part {
            self.committed.insert(*index, *term);
            let Some(payload) = payload else { continue };
            let level = node.machine.feature_level();
            let applied = node.machine.apply(*index, payload.clone(), &mut overlay).map_err(|halt| halt.to_string())?;
            if let Some(links) = &mut self.links {
                links.applied(payload, &applied, &overlay);
            }
            raised += u64::from(applied.feature_level > level);
            self.coverage.levels_raised_from_previous +=
                u64::from(level == PREVIOUS_RELEASE_LEVEL && applied.feature_level > level);
            all.push((*index, payload, applied));
        }
        let writes = overlay.into_writes();
        self.coverage.levels_raised += raised;
        if let [(index, ..)] = all.as_slice() {
            let digest = digest::of_writes(&writes);
            self.trace.add(digest);
            self.applied.push(replicas::Applied { replica: number as u64, index: *index, digest });
        }
        let changed_sales = self.changed_sales(&writes);
        self.nodes[number].store.write(writes);
        for (index, payload, applied) in all {
            self.met(number, index, payload, &applied);
            self.publish(number, index, applied);
        }
        if let Some((last, ..)) = part.last() {
            self.watch_pace(number, *last);
            self.watch_sales(number, *last, &changed_sales);
        }
        Ok(())
    }

    fn publish(&mut self, number: usize, index: u64, mut applied: ApplyOutput) {
        let replies = std::mem::take(&mut applied.replies);
        let watermark = applied.watermark;
        let fed = self.nodes[number].dues.handle_entry(applied, |_, _| ());
        match self.host(number) {
            // With openraft, the replica passes the replies to the proposer.
            Some(host) => drop(host.replies.insert(index, (watermark, replies))),
            None => self.answer_submitted(number, index, watermark, replies),
        }
        self.feed_dispatcher(number, fed);
    }

    fn after_apply(&mut self, number: usize, at: (u64, u64)) {
        self.count_slots(number);
        let node = &mut self.nodes[number];
        // A checkpoint must not be ahead of the durable log.
        if at.0 - node.checkpoint.at.0 >= self.swarm.checkpoint_every && at.0 <= node.member.log.synced() {
            // Simulate a compaction. It decides what to drop by the marks of the previous checkpoint.
            if self.rng.coin()
                && let Ok(marks) = retention::read_marks(&*node.checkpoint.rows)
            {
                node.store.retain(|key, value| !marks.may_drop_row(key, value));
            }
            node.checkpoint = Checkpoint { at, rows: Arc::new(node.store.clone()) };
            node.member.log.purge(at.0.saturating_sub(self.swarm.keep));
            self.coverage.checkpoints += 1;
        }
        self.confirmed(number);
        self.propose_soon(number);
    }

    /// Starts counting the rows of the wheel slots that must be split next.
    pub fn count_slots(&mut self, number: usize) {
        if !injected_bugs::is_any_enabled() {
            self.nodes[number].dues.wheel().check_invariants();
        }
        for counting in self.nodes[number].dues.begin_splits() {
            match counting.count_triggers_in_slot(&self.nodes[number].store) {
                Ok(counts) => {
                    self.nodes[number].earlier_counts.push((counting, counts.clone()));
                    // A slow count on a follower may be overtaken by a snapshot.
                    let is_slow = self.nodes[number].office.is_none() && self.rng.chance(250_000);
                    let at = self.now() + self.rng.below(if is_slow { 400 * MS } else { 10 * MS });
                    self.at_node(at, number, NodeEvent::Counted(counting, counts));
                }
                Err(error) => self.broke(format!("node {number} cannot count: {error}")),
            }
        }
    }

    /// Finishes the split of a wheel slot, and checks that the wheel agrees with the rows.
    pub fn counted(&mut self, number: usize, counting: SplitTask, counts: DueCounts) {
        let Some(drift) = self.nodes[number].dues.finish_split(counting, counts) else {
            self.coverage.stale_counts += 1;
            return;
        };
        self.coverage.splits += 1;
        let split = counting.slot;
        if !drift.0.is_empty() {
            self.broke(format!("node {number}: the wheel and the rows have come apart in {split:?}: {drift:?}"));
        }
        self.count_slots(number);
        self.propose_soon(number);
    }

    /// Replaces a replica's state with a snapshot.
    pub fn install(&mut self, number: usize, at: (u64, u64), rows: Rows) {
        self.coverage.snapshots += 1;
        let mut store = (*rows).clone();
        if injected_bugs::is_enabled(Bug::SnapshotForgetsIds) {
            store.retain(|key, _| key.first() != Some(&keys::ID));
        }
        let node = &mut self.nodes[number];
        node.checkpoint = Checkpoint { at, rows: Arc::new(store.clone()) };
        node.store = store;
        node.member.log.reset(at);
        node.member.commit = node.member.commit.max(at.0);
        node.applied = at.0;
        let restored = node.restore();
        if let Err(error) = restored {
            self.broke(format!("node {number} cannot take the snapshot: {error}"));
        }
        // By chance alone, a snapshot overtakes the count of a slot that it changes in under one run in a thousand.
        let overtaken = std::mem::take(&mut self.nodes[number].earlier_counts);
        self.count_slots(number);
        for (counting, counts) in overtaken {
            self.counted(number, counting, counts);
        }
    }

    /// Records the attempts that an applied entry counted, and updates the coverage.
    fn met(&mut self, number: usize, index: u64, payload: &Bytes, applied: &ApplyOutput) {
        for (place, reply) in applied.replies.iter().enumerate() {
            if let Reply::Ended(receipt) | Reply::OutcomeDecided(receipt) = reply
                && receipt.outcome == State::Aborted
            {
                self.record_if_expired(payload, place, receipt.generation.number());
            }
        }
        let coverage = &mut self.coverage;
        for (place, reply) in applied.replies.iter().enumerate() {
            if let Reply::OutcomeDecided(Receipt {
                outcome: outcome @ (State::Retrying | State::DeadLettered),
                generation,
                attempt,
                fencing_token: token,
                ..
            }) = reply
            {
                let (generation, attempt) = (generation.number(), *attempt);
                let token = convert::token(token.map(wire::token).as_ref());
                let asks_snooze = is_snooze(payload, place);
                let is_snooze = asks_snooze && applied.feature_level >= LEVEL_0_3;
                coverage.snoozes += u64::from(is_snooze);
                coverage.snoozes_as_retries += u64::from(asks_snooze && !is_snooze);
                // A snooze beyond the deadline ends the trigger, and its receipt has no token.
                if !is_snooze || *outcome == State::Retrying {
                    self.counted.push(attempts::Counted { index, place, generation, attempt, token, is_snooze });
                }
            }
            match reply {
                Reply::Scheduled { replayed: true, .. } => coverage.repeated_schedules += 1,
                Reply::Ended(receipt) | Reply::Moved(receipt)
                    if receipt.log_index < index && receipt.outcome != State::Retrying =>
                {
                    coverage.repeated_requests += 1;
                }
                Reply::Refused(Refusal::AlreadyFired(receipt))
                    if receipt.fired.is_some_and(|fired| fired.index == index) =>
                {
                    coverage.cancel_raced_fire += 1;
                }
                Reply::OutcomeDecided(receipt) if receipt.outcome == State::DeadLettered => {
                    coverage.dead_letters += 1;
                }
                Reply::RunDecided { rejected } => coverage.rejected_in_runs += rejected.len() as u64,
                Reply::Superseded => coverage.superseded += 1,
                _ => {}
            }
        }
        let floors =
            applied.effects.iter().filter(|effect| matches!(effect, Effect::LaneOrTopicChanged { .. })).count();
        coverage.lanes_changed += floors as u64;
        if number == 0 {
            coverage.entries += 1;
        }
    }
}
