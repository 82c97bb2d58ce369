//! Changes all topic settings at random while work is in flight, in two of every eight seeds, and checks the topics'
//! rates.
//!
//! At the end of the run, every topic is resumed and its rate is raised if it is too low. All due triggers must then
//! fire.

use std::collections::BTreeMap;

use scheduler::command::{CommandKind, DeleteTopic, RetryPolicy, SetNamespace, SetPause, SetTopic, TopicSettings};
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::machine::Machine;
use scheduler::read;

use crate::events::{MS, Micros};
use crate::rng::Rng;
use crate::swarm::Swarm;
use crate::world::workloads::caller::NAMESPACE;
use crate::world::workloads::gifts::domain::Composed;
use crate::world::workloads::worker::TOPICS;
use crate::world::{About, CallerEvent, Event, Rpc, World};

/// The promise that [`World::watch_pace`] checks.
pub const PACE: &str = "a topic keeps to its rate";
/// The promise that [`World::held_back`] checks at the end of a run.
pub const STANDING: &str = "no topic stands still";
/// The base of this workload's settings versions. It is higher than the versions that other callers use.
const FIRST_VERSION: u64 = 1_000;
/// Rates, in thousandths of a trigger per second.
const RATES: [u64; 6] = [0, 0, 500, 3_000, 10_000, 30_000];
/// The minimum rate at the end of a run, so that a backlog drains in time.
const RATE_AT_LAST: u64 = 10_000;
/// The unit of the retentions. They are long, so that triggers are still readable for the final checks.
const DAY_MS: u64 = 86_400_000;

/// The state of the caller that changes settings, and the observed rates of the topics.
#[derive(Debug)]
pub struct Topics {
    /// The index of that caller.
    operator: usize,
    rng: Rng,
    version: u64,
    /// The index of the last entry that was checked.
    seen: u64,
    paces: BTreeMap<TopicId, Pace>,
    /// The violations of rate limits.
    pub broken: Vec<String>,
}

/// The progress of a topic since its settings last changed.
#[derive(Debug)]
struct Pace {
    /// The version of the settings.
    version: u64,
    since: Micros,
    /// The newest term at the time of the change.
    term: u64,
    /// The released mark of each lane, by class.
    released: [Option<Position>; Class::COUNT],
    /// The number of triggers that the rate limit has released.
    fired: u64,
    /// The number of triggers that had been skipped for lateness at the time of the change, in all topics.
    skipped_before: u64,
}

/// Returns whether settings change at random in this seed.
#[must_use]
pub fn change(seed: u64) -> bool {
    seed % 8 >= 6
}

impl Topics {
    /// Returns this workload for a seed, or `None` if the seed does not have it.
    #[must_use]
    pub fn of(seed: u64, swarm: &Swarm) -> Option<Box<Topics>> {
        (change(seed) && swarm.callers > 0).then(|| {
            // Use a separate generator, so that this workload does not change the runs of other seeds.
            let rng = Rng::new(seed ^ 0x0074_6f70_6963_7321);
            let (operator, version) = (swarm.callers, FIRST_VERSION);
            Box::new(Topics { operator, rng, version, seen: 0, paces: BTreeMap::new(), broken: Vec::new() })
        })
    }

    fn set(&mut self, topic: &str, settings: TopicSettings) -> Rpc {
        self.version += 1;
        let (namespace, topic, version) = (NAMESPACE.to_owned(), topic.to_owned(), self.version);
        Rpc::Decide(CommandKind::SetTopic(SetTopic { namespace, topic, version, settings: Some(settings) }))
    }

    /// Returns the next pause or resume of the namespace.
    fn next_pause(&mut self, paused: bool) -> SetPause {
        self.version += 1;
        let (stamp, pause) = (self.version * 2 + u64::from(paused), paused.then(Default::default));
        SetPause { namespace: NAMESPACE.to_owned(), topic: String::new(), stamp, pause }
    }

    fn set_namespace(&mut self, paused: bool) -> Rpc {
        let SetPause { namespace, stamp: pause_stamp, pause, .. } = self.next_pause(paused);
        let version = self.version;
        Rpc::Decide(CommandKind::SetNamespace(SetNamespace { namespace, version, pause, settings: None, pause_stamp }))
    }

    fn change_any(&mut self, level: u32) -> Rpc {
        // Every pair of a pause and a resume, with and without a version, occurs in turn.
        if level >= scheduler::upgrade::LEVEL_0_4 && matches!(self.version % 32, 6 | 15 | 22 | 23) {
            return Rpc::Decide(CommandKind::SetPause(self.next_pause(self.version % 8 == 6)));
        }
        if level >= scheduler::upgrade::LEVEL_0_2 && self.version % 8 >= 6 {
            return self.set_namespace(self.version % 8 == 6);
        }
        let topic = TOPICS[self.rng.below(TOPICS.len() as u64) as usize];
        let settings = self.settings();
        if level >= scheduler::upgrade::LEVEL_0_4 && self.version % 16 == 3 {
            self.version += 1;
            let (namespace, topic, version) = (NAMESPACE.to_owned(), topic.to_owned(), self.version);
            return Rpc::Decide(CommandKind::DeleteTopic(DeleteTopic { namespace, topic, version, pause_stamp: 0 }));
        }
        self.set(topic, settings)
    }

    /// Returns a request that resumes the namespace, or the next topic that is paused or too slow. It changes no other
    /// setting, so that it does not wake a topic that is stuck for another reason.
    fn let_go(&mut self, machine: &Machine<Composed>) -> Option<Rpc> {
        if machine.topics().iter().any(|topic| topic.namespace_paused) {
            return Some(self.set_namespace(false));
        }
        let slow = |settings: &TopicSettings| (1..RATE_AT_LAST).contains(&settings.rate_milli_per_second);
        let ours = machine.topics().iter().filter(|topic| topic.namespace == NAMESPACE);
        let topic = ours.into_iter().find(|topic| topic.settings.paused || slow(&topic.settings))?;
        let rate = if slow(&topic.settings) { RATE_AT_LAST } else { topic.settings.rate_milli_per_second };
        let settings = TopicSettings { paused: false, rate_milli_per_second: rate, ..topic.settings.clone() };
        Some(self.set(&topic.name, settings))
    }

    fn settings(&mut self) -> TopicSettings {
        let rng = &mut self.rng;
        TopicSettings {
            paused: rng.chance(250_000),
            lease_ms: rng.between(1_000, 5_000),
            retry: Some(RetryPolicy {
                max_attempts: rng.between(2, 6) as u32,
                initial_backoff_ms: rng.between(1, 500),
                max_backoff_ms: rng.between(500, 3_000),
                multiplier_percent: rng.between(100, 400) as u32,
                jitter_percent_plus_one: rng.between(1, 51) as u32,
            }),
            rate_milli_per_second: rng.pick(&RATES).copied().unwrap_or(0),
            concurrency_per_partition: rng.below(5) as u32,
            retention_ms: rng.between(1, 400) * DAY_MS,
            rate_per_second_total: 0,
            max_run_ms: if rng.chance(400_000) { rng.between(1_000, 4_000) } else { 0 },
            concurrency_total: 0,
            pause: None,
            lateness_target_ms: 0,
            history: 0,
            deadline_ms: if self.version.is_multiple_of(3) { 2_000 } else { 0 },
            retry_origin: None,
            pause_stamp: 0,
        }
    }
}

impl World {
    /// Schedules the first change of settings.
    pub fn plan_settings(&mut self) {
        if let Some(topics) = &mut self.topics {
            let (at, operator) = (topics.rng.below(5_000 * MS), topics.operator);
            self.queue.at(at, Event::Caller(operator, CallerEvent::Next));
        }
    }

    /// Makes the next call of the caller that changes settings. Returns false for any other caller.
    pub fn change_setting(&mut self, caller: usize) -> bool {
        let (now, quiet) = (self.now(), self.quiet);
        let Some(topics) = self.topics.as_mut().filter(|topics| topics.operator == caller) else { return false };
        let ask = if quiet {
            let leader = self.nodes.iter().find(|node| node.office.is_some());
            leader.and_then(|leader| topics.let_go(&leader.machine))
        } else {
            let level = self.nodes.iter().map(|node| node.machine.feature_level()).max().unwrap_or(0);
            topics.rng.coin().then(|| topics.change_any(level))
        };
        match ask {
            Some(ask) => {
                self.coverage.settings_changed += 1;
                self.begin_call(caller, ask, About::Nothing);
            }
            None => {
                let at = now + topics.rng.below(2_000 * MS);
                self.queue.at(at, Event::Caller(caller, CallerEvent::Next));
            }
        }
        true
    }

    /// Returns the delay between applying one of the dispatcher's commands and notifying it of the decision.
    pub fn decision_lag(&mut self) -> Micros {
        let Some(topics) = &mut self.topics else { return 0 };
        if topics.rng.coin() { topics.rng.below(5 * MS) } else { 0 }
    }

    /// Checks the topics' rates after a node has applied entries up to `index`, unless another node did so first.
    pub fn watch_pace(&mut self, number: usize, index: u64) {
        let (now, term) = (self.now(), self.nodes.iter().map(|node| node.member.term).max().unwrap_or(0));
        let Some(topics) = self.topics.as_mut().filter(|topics| topics.seen < index) else { return };
        topics.seen = index;
        let skipped = self.coverage.skipped_late;
        let node = &self.nodes[number];
        for topic in node.machine.topics().iter() {
            let released = topic.lane_marks.map(|marks| marks.released);
            let begin = || Pace {
                version: topic.settings_version,
                since: now,
                term,
                released,
                fired: 0,
                skipped_before: skipped,
            };
            let pace = topics.paces.entry(topic.id).or_insert_with(begin);
            if pace.version != topic.settings_version {
                *pace = begin();
            }
            let rate = topic.settings.rate_milli_per_second;
            if rate == 0 || pace.released == released {
                continue;
            }
            for (class, (before, after)) in pace.released.into_iter().zip(released).enumerate() {
                if let (Some(before), Some(after)) = (before, after)
                    && let Some(class) = Class::ALL.get(class)
                {
                    let lane = LaneId::new(topic.id, *class);
                    let fired = read::positions_in_range(&node.store, lane, before, after, usize::MAX);
                    pace.fired += fired.map_or(0, |fired| fired.len() as u64);
                }
            }
            pace.released = released;
            // Allow 5 % for clock drift. Each term starts with a new token bucket, and each of the five lanes may have
            // had one bucket's worth of releases in flight.
            let bucket = (rate / 10_000).max(1);
            let may = rate * (now - pace.since) / MS / 1_000_000 * 21 / 20 + (1 + term - pace.term) * 5 * bucket + 1;
            // A trigger that is past its deadline uses none of the rate.
            if pace.fired > may + (skipped - pace.skipped_before) && topics.broken.len() < 20 {
                let (name, fired, passed) = (&topic.name, pace.fired, (now - pace.since) / MS);
                topics.broken.push(format!("{fired} triggers of {name} fired in {passed} ms at {rate}/1000 a second"));
            }
        }
    }

    /// Describes a topic that has due triggers that have not fired, if there is one.
    #[must_use]
    pub fn held_back(&self, leader: usize) -> Option<String> {
        self.topics.as_ref()?;
        let node = &self.nodes[leader];
        let due = Position::last_possible_at(node.machine.watermark());
        node.machine.topics().iter().find_map(|topic| {
            let waits = Class::DELIVERABLE.into_iter().any(|class| {
                let released = topic.lane_marks[class as usize].released;
                let lane = LaneId::new(topic.id, class);
                released.is_some_and(|from| {
                    read::positions_in_range(&node.store, lane, from, due, 1).is_ok_and(|waiting| !waiting.is_empty())
                })
            });
            waits.then(|| format!("triggers of {} are due and have not fired: {:?}", topic.name, topic.settings))
        })
    }
}
