//! Partitions on a virtual clock: the real state machines, wheels, dispatchers and coordinator of shares, and workers
//! whose jobs take time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use business::SchedulingBusinesses;
use business::series::{
    self, Command as SeriesCommand, CommandKind as SeriesKind, SeriesBusiness, Settings, TIMER_TOPIC,
};
use leader::driver::{DispatcherProposal, Driver};
use leader::due_times::{DueTracker, NextEntry};
use leader::rows::StoreAsRowSource;
use node::extension::{BuiltInTopic, BuiltInTopics, NoExtension};
use node::leadership::activity::ActivityHistory;
use node::leadership::dispatch::DispatchStatus;
use node::leadership::targets::{DefaultTargets, LatenessTargets};
use node::partition::commands;
use node::time::zones::TimeZones;
use prost::Message;
use scheduler::command::{Business, Command, CommandKind, Entry};
use scheduler::dispatcher::{
    Action, Config, Delivery, ExecutorLeaseRef, Hello, OutcomeReporterId, ProposalResult, ReportedOutcome, SessionId,
    TermStart, TopicName, WorkResult,
};
use scheduler::machine::{FEATURE_LEVEL, Machine};
use scheduler::memory::MemoryStore;
use scheduler::read;
use scheduler::reply::Reply;
use scheduler::shares::Coordinator;
use scheduler::time::{Delay, Now, Timestamp, Uptime};

use crate::series::{RuleWithDaysOff, plan, upcoming};
use crate::verdict::LOOKAHEAD_MS;
use crate::verdict::evidence::{self, EvidenceQuery, PartitionEvidence};
use crate::verdict::load::{self, ClusterEvidence, ClusterLoad};

pub const NAMESPACE: &str = "shop";
pub const DEFAULT_TARGET: Duration = Duration::from_secs(300);
const TARGETS: DefaultTargets = DefaultTargets {
    built_in: BuiltInTopics(&[BuiltInTopic::new("notify.*").with_target_secs(60)]),
    other_topics: DEFAULT_TARGET,
};

/// The times of one trigger.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    pub due: u64,
    pub dispatched: u64,
    pub ended: u64,
}

pub struct World {
    pub now: u64,
    /// The mean run time of each topic. A job takes up to a tenth more or less.
    pub run_ms: BTreeMap<String, u64>,
    pub jobs: BTreeMap<String, Vec<Job>>,
    /// The topics whose jobs become dead letters.
    pub broken: BTreeSet<&'static str>,
    /// The topics whose jobs ask for a retry in a day.
    pub retrying: BTreeSet<&'static str>,
    /// The deliveries that the alerts count as late.
    pub missed: u64,
    /// Whether the leaders are too new to know all executors.
    pub awaits_executors: bool,
    partitions: Vec<Partition>,
    workers: Vec<Worker>,
    coordinator: Coordinator,
    history: ActivityHistory,
    zones: TimeZones,
    /// By end and sequence number, each with its partition and worker.
    running: BTreeMap<(u64, u64), (usize, usize, Delivery)>,
    sequence: u64,
    /// The partition that is offered the free handlers first.
    turn: usize,
}

struct Partition {
    machine: Machine<SchedulingBusinesses>,
    store: MemoryStore,
    dues: DueTracker,
    driver: Driver,
    targets: LatenessTargets,
    polled_topics: Vec<TopicName>,
}

/// A worker that takes only what it can start.
struct Worker {
    name: String,
    free: u32,
    /// By partition.
    sessions: Vec<SessionId>,
}

fn clock(ms: u64) -> Now {
    Now { time: Timestamp::from_millis(ms), uptime: Uptime::from_millis(ms) }
}

fn series_command(id: &str, kind: SeriesKind) -> bytes::Bytes {
    commands::encode_business_command::<SeriesBusiness>(&SeriesCommand { series: id.into(), kind: Some(kind) })
}

impl Partition {
    fn new(partition: u32, now: u64, lease_slack: Delay) -> Partition {
        let term = TermStart { epoch: 1, term: 1, first_index: 1, watermark_at_start: Timestamp::MIN };
        let mut new = Partition {
            machine: Machine::new(SchedulingBusinesses),
            store: MemoryStore::default(),
            dues: DueTracker::default(),
            polled_topics: Vec::new(),
            driver: Driver::new(
                Config { partition, lease_slack, ..Config::default() },
                term,
                clock(now),
                Duration::from_millis(now),
            ),
            targets: LatenessTargets::default(),
        };
        new.apply(now, Vec::new());
        new
    }

    /// Applies one entry.
    fn apply(&mut self, now: u64, commands: Vec<CommandKind>) -> Vec<Reply> {
        let commands = commands.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
        let entry = Entry { time: now, commands, feature_level: FEATURE_LEVEL }.encode_to_vec().into();
        let index = self.machine.applied_index() + 1;
        let mut applied = self.store.apply(&mut self.machine, index, entry).unwrap();
        let replies = std::mem::take(&mut applied.replies);
        let fed = self.dues.handle_entry(applied, |_, _| {});
        let topic = |id| {
            let found = read::topic(&self.store, id);
            found.iter().flatten().for_each(|topic| self.targets.update_topic(topic, clock(now).time, TARGETS));
            found
        };
        self.driver.handle_entry(clock(now), fed, topic).unwrap();
        while let splits @ [_, ..] = &self.dues.begin_splits()[..] {
            for split in splits {
                self.dues.finish_split(*split, split.count_triggers_in_slot(&self.store).unwrap());
            }
        }
        replies
    }

    fn evidence(&self, now: u64, awaits_executors: bool) -> PartitionEvidence {
        let dispatch_status = DispatchStatus {
            dispatcher_snapshot: self.driver.dispatcher.status(clock(now)),
            recently_polled_topics: self.polled_topics.clone(),
            unlisted_workers: Default::default(),
            awaits_executors,
            lateness: Default::default(),
            lateness_targets: Default::default(),
            applied_index: self.machine.applied_index(),
            is_proposing: false,
            unary_renewal_count: 0,
            next_wake: None,
        };
        let query = EvidenceQuery { namespace: "*".into() };
        let dues = evidence::WheelCounts::of(self.dues.wheel(), now);
        let topics = query
            .read(&NoExtension, &self.store, &read::topics(&self.store).unwrap(), &dues, &dispatch_status, now)
            .unwrap();
        let polled_topics = query.polled_topics(&dispatch_status);
        PartitionEvidence { topics: topics.into_values().collect(), has_new_leader: false, polled_topics }
    }

    fn next_entry(&self) -> Option<u64> {
        match self.dues.next_entry_needed() {
            NextEntry::SoonForInternalWork => Some(0),
            NextEntry::At(at) => Some(at.as_millis()),
            NextEntry::Never => None,
        }
    }
}

impl World {
    pub fn new(now: u64, partitions: u32) -> World {
        World::with_lease_slack(now, partitions, Config::default().lease_slack)
    }

    /// The workers renew no lease, so long jobs need a long slack.
    pub fn with_lease_slack(now: u64, partitions: u32, lease_slack: Delay) -> World {
        let mut world = World {
            now,
            run_ms: BTreeMap::new(),
            jobs: BTreeMap::new(),
            broken: BTreeSet::new(),
            retrying: BTreeSet::new(),
            missed: 0,
            awaits_executors: false,
            partitions: (0..partitions).map(|number| Partition::new(number, now, lease_slack)).collect(),
            workers: Vec::new(),
            coordinator: Coordinator::new(1, partitions),
            history: ActivityHistory::new(Timestamp::from_millis(now)),
            zones: TimeZones::bundled(),
            running: BTreeMap::new(),
            sequence: 0,
            turn: 0,
        };
        world.connect("timers", &[TIMER_TOPIC], 1_000);
        world
    }

    pub fn partitions(&self) -> usize {
        self.partitions.len()
    }

    /// Starts a worker. It replaces an idle one of the same name.
    pub fn connect(&mut self, name: &str, topics: &[&str], handlers: u32) {
        let hello = Hello {
            executor: name.into(),
            namespace: NAMESPACE.into(),
            topics: topics.iter().map(|&topic| topic.into()).collect(),
            in_flight_max: handlers,
            handler_count: handlers,
            bytes_max: usize::MAX,
            ..Hello::default()
        };
        let open = |it: &mut Partition| {
            it.driver.dispatcher.open_session(clock(self.now), hello.clone(), &StoreAsRowSource(&it.store))
        };
        let sessions = self.partitions.iter_mut().map(open).map(|welcome| welcome.unwrap().session).collect();
        self.workers.push(Worker { name: name.into(), free: handlers, sessions });
    }

    /// Records a past poll that only the leader of this partition remembers.
    pub fn remember_poll(&mut self, partition: usize, topic: &str) {
        self.partitions[partition].polled_topics.push((NAMESPACE.into(), topic.into()));
    }

    /// Applies commands that must be accepted.
    pub fn ask(&mut self, partition: usize, commands: Vec<CommandKind>) {
        let replies = self.partitions[partition].apply(self.now, commands);
        assert!(!replies.iter().any(|reply| matches!(reply, Reply::Refused(_))), "{replies:?}");
    }

    pub fn put_series(&mut self, partition: usize, id: &str, settings: Settings) {
        let calendar = RuleWithDaysOff::from_rule(&settings.rule, &self.zones).unwrap();
        let body = series_command(id, SeriesKind::Put(Box::new(plan::put_command(settings, 0, &calendar, self.now))));
        self.ask(partition, vec![CommandKind::Business(Business { namespace: NAMESPACE.into(), body })]);
    }

    /// Gives the node an empty memory, as a restart does. Returns the former one.
    pub fn take_history(&mut self) -> ActivityHistory {
        std::mem::replace(&mut self.history, ActivityHistory::new(Timestamp::from_millis(self.now)))
    }

    pub fn restore_history(&mut self, history: ActivityHistory) {
        self.history = history;
    }

    /// Returns the number of series that the alert on skipping counts.
    pub fn skipping_series(&self) -> usize {
        let mut count = 0;
        for partition in &self.partitions {
            series::for_each_series_that_keeps_skipping(
                &partition.store,
                self.now,
                |_, _| DEFAULT_TARGET.as_millis() as u64,
                |_| count += 1,
            )
            .unwrap();
        }
        count
    }

    /// Gathers the evidence as a node does.
    pub fn night(&self) -> ClusterLoad {
        let now = self.now;
        let parts =
            self.partitions.iter().map(|partition| Some(partition.evidence(now, self.awaits_executors))).collect();
        let summaries = self.history.summaries(|_| true).into_iter();
        let recent =
            summaries.map(|it| ((it.namespace.clone(), it.topic.clone()), it.into_recent_activity())).collect();
        load::combine(
            ClusterEvidence { now, by_partition: parts, recent_activity: recent, is_activity_incomplete: false },
            TARGETS,
            |namespace, series| {
                upcoming::occurrence_timestamps(
                    &self.partitions[0].store,
                    &self.zones,
                    (namespace, series),
                    (now, now + LOOKAHEAD_MS),
                )
            },
        )
    }

    /// Runs the clock from event to event.
    pub fn play_until(&mut self, end: u64) {
        while self.now <= end {
            while self.step() {}
            let mut next = vec![self.coordinator.next_wake().map(Uptime::as_millis)];
            next.push(self.running.keys().next().map(|(end, _)| *end));
            for partition in &mut self.partitions {
                self.history.record(partition.driver.dispatcher.take_activity());
                next.extend([partition.next_entry(), partition.driver.dispatcher.next_wake().map(Uptime::as_millis)]);
            }
            if self.now == end {
                return;
            }
            self.now = next.into_iter().flatten().fold(end, u64::min).max(self.now + 1);
        }
    }

    /// Does what is due now, and returns whether there may be more.
    fn step(&mut self) -> bool {
        let now = clock(self.now);
        while let Some(first) = self.running.first_entry().filter(|first| first.key().0 <= self.now) {
            let ((_, sequence), (partition, worker, delivery)) = first.remove_entry();
            let result = self.result_of(partition, &delivery);
            let Delivery { row, token, .. } = delivery;
            let lease = ExecutorLeaseRef {
                namespace: NAMESPACE.into(),
                id: row.id,
                generation: row.position.generation,
                token,
                attempt: row.attempt,
                progress: None,
            };
            let worker = &mut self.workers[worker];
            worker.free += 1;
            let origin = OutcomeReporterId::Session(worker.sessions[partition]);
            let outcomes = vec![ReportedOutcome { sequence, lease, result }];
            self.partitions[partition].driver.dispatcher.report_outcomes(
                now,
                origin,
                &worker.name.as_str().into(),
                outcomes,
            );
        }
        let mut has_more = false;
        for number in self.turn..self.turn + self.partitions() {
            has_more |= self.dispatch(number % self.partitions());
        }
        for assignment in self.coordinator.plan(now.uptime) {
            has_more = true;
            self.partitions[assignment.partition as usize].driver.dispatcher.assign_share(assignment);
        }
        has_more
    }

    /// Offers the free handlers to one partition, and returns whether it may have more to do.
    fn dispatch(&mut self, number: usize) -> bool {
        let now = clock(self.now);
        let elapsed = Duration::from_millis(self.now);
        let partition = &mut self.partitions[number];
        if partition.next_entry().is_some_and(|at| at <= self.now) && partition.machine.watermark() < now.time {
            partition.apply(self.now, Vec::new());
        }
        partition.driver.raise_floors_if_due(elapsed, FEATURE_LEVEL);
        let dispatcher = &mut partition.driver.dispatcher;
        for worker in &self.workers {
            dispatcher.resize_session(worker.sessions[number], 0, u32::MAX);
            if worker.free > 0 {
                dispatcher.grant_credit(now, worker.sessions[number], worker.free);
            }
        }
        let mut actions = Vec::new();
        let has_more =
            dispatcher.poll(now, &StoreAsRowSource(&partition.store), &mut actions).unwrap() || !actions.is_empty();
        for report in dispatcher.take_share_reports(false) {
            self.coordinator.receive_report(now.uptime, report);
        }
        for action in actions {
            let partition = &mut self.partitions[number];
            match action {
                Action::Deliver { session, deliveries } => {
                    self.missed += partition.targets.count_met_and_missed(&deliveries, now.time).1;
                    self.turn = number + 1;
                    deliveries.into_iter().for_each(|it| self.start(number, session, it));
                }
                Action::Propose { ticket, command } => {
                    let proposal = DispatcherProposal::new(ticket, &command);
                    let reply = partition.apply(self.now, vec![command]).remove(0);
                    let decision =
                        ProposalResult::Applied { index: partition.machine.applied_index(), time: now.time, reply };
                    partition.driver.handle_proposal_result(now, elapsed, proposal, decision);
                }
                _ => {}
            }
        }
        has_more
    }

    fn start(&mut self, partition: usize, session: SessionId, delivery: Delivery) {
        let worker = self.workers.iter().position(|worker| worker.sessions[partition] == session).unwrap();
        self.workers[worker].free -= 1;
        self.sequence += 1;
        let mean_ms = self.run_ms.get(&*delivery.topic.name).copied().unwrap_or(0);
        let ended = self.now + mean_ms * (90 + self.sequence * 13 % 21) / 100;
        let due = delivery.row.position.due.as_millis() - delivery.row.delay_by_links.as_millis();
        self.jobs.entry(delivery.topic.name.to_string()).or_default().push(Job { due, dispatched: self.now, ended });
        self.running.insert((ended, self.sequence), (partition, worker, delivery));
    }

    /// Returns the result of a job. A leader completes the timer of a series with a command.
    fn result_of(&self, partition: usize, delivery: &Delivery) -> WorkResult {
        if self.broken.contains(&*delivery.topic.name) {
            return WorkResult::Fail { error: "rejected".into() };
        }
        if self.retrying.contains(&*delivery.topic.name) {
            let after = Delay::from_millis(LOOKAHEAD_MS);
            return WorkResult::Retry { error: "down".into(), after, hints: Default::default() };
        }
        let Some(id) = series::series_id_of_timer(&delivery.row.id) else {
            return WorkResult::success(bytes::Bytes::new());
        };
        let series = series::get(&self.partitions[partition].store, NAMESPACE, id).unwrap().unwrap();
        let calendar = RuleWithDaysOff::from_rule(&series.settings.rule, &self.zones).unwrap();
        WorkResult::success(series_command(
            id,
            SeriesKind::Advance(Box::new(plan::advance_command(&series, &calendar, self.now))),
        ))
    }
}
