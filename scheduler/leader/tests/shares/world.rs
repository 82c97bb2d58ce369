//! A cluster in memory: real state machines, dispatchers and coordinators, with simulated logs, messages and executors.
//! It checks the limits at every delivery.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leader::driver::{DispatcherProposal, Driver};
use leader::due_times::AppliedEntry;
use leader::rows::StoreAsRowSource;
use prost::Message as _;
use scheduler::command::{Command, CommandKind, Entry, Schedule, SetTopic, Share, TopicSettings, When};
use scheduler::dispatcher::{
    Action, Config, ExecutorLeaseRef, Handover, Hello, Occupancy, OutcomeReporterId, ProposalResult, ReportedOutcome,
    SessionId, TermStart, WorkResult,
};
use scheduler::domain::NoDomain;
use scheduler::lane::{Class, LaneId, TopicId};
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::read;
use scheduler::record::{Topic, default_topic_settings};
use scheduler::reply::Reply;
use scheduler::shares::{Coordinator, ShareAssignment, ShareReport, total_rate_units};
use scheduler::time::{Now, Timestamp, Uptime};
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3};

/// The length of one step. A commit and a message each take at least one.
const STEP_MS: u64 = 2;
pub const LEASE_MS: u64 = 3_000;
const TOPIC: TopicId = TopicId(0);

/// SplitMix64.
pub struct Random(u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }
}

fn at(ms: u64) -> Now {
    Now { time: Timestamp::from_millis(ms), uptime: Uptime::from_millis(ms) }
}

struct Partition {
    machine: Machine,
    store: MemoryStore,
    driver: Driver,
    term: u64,
    /// Proposals that are not committed, each with the time of its commit.
    log: VecDeque<(u64, DispatcherProposal, CommandKind)>,
    stream: Option<SessionId>,
    /// When the executor with streams finds this leader.
    hello_at: u64,
    /// Whether it must be polled because of an event.
    is_touched: bool,
    /// Whether the coordinator may lack a report.
    reports_all: bool,
}

impl Partition {
    fn new(number: usize, store: MemoryStore, epoch: u64, term: u64, now: u64) -> Partition {
        let machine = Machine::open(NoDomain, &store).unwrap();
        let (first_index, watermark) = (machine.applied_index() + 1, machine.watermark());
        let config = Config { partition: number as u32, ..Config::default() };
        let mut driver = Driver::new(
            config,
            TermStart { epoch, term, first_index, watermark_at_start: watermark },
            at(now),
            Duration::ZERO,
        );
        driver.start_with_topics(at(now), watermark, read::topics(&store).unwrap());
        let log = VecDeque::new();
        Partition {
            machine,
            store,
            driver,
            term,
            log,
            stream: None,
            hello_at: now,
            is_touched: true,
            reports_all: true,
        }
    }

    fn commit(&mut self, now: u64, level: u32, kinds: Vec<CommandKind>) -> Vec<Reply> {
        let commands = kinds.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
        let (index, entry) =
            (self.machine.applied_index() + 1, Entry { time: now, commands, feature_level: level }.encode_to_vec());
        let applied = self.store.apply(&mut self.machine, index, entry.into()).unwrap();
        let lanes = vec![LaneId::new(TOPIC, Class::Retry)];
        let fed =
            AppliedEntry { index, watermark: applied.watermark, newly_due_lanes: lanes, effects: applied.effects };
        self.driver.handle_entry(at(now), fed, |id| read::topic(&self.store, id)).unwrap();
        self.is_touched = true;
        applied.replies
    }

    fn topic(&self) -> Option<&Topic> {
        self.machine.topics().topic(TOPIC)
    }
}

#[derive(Clone)]
enum Message {
    /// A report, with the term of the coordinator that it was sent to.
    Report(u64, ShareReport),
    Assignment(ShareAssignment),
    /// A handover for the partition's leader at the time of its arrival.
    Handover(usize, Handover),
}

struct Job {
    partition: usize,
    lease: ExecutorLeaseRef,
    is_polled: bool,
    ends_at: u64,
    /// Whether the next leader need not count it: it began without a limit, or its trigger was delivered again.
    is_exempt: bool,
}

/// A job that waits to run alone. Its executor learns of a lost lease only from the claim.
struct Suspect {
    partition: usize,
    lease: ExecutorLeaseRef,
    is_polled: bool,
    claims_at: u64,
}

pub struct World {
    seed: u64,
    pub random: Random,
    pub now: u64,
    /// The feature level of new entries.
    pub level: u32,
    epoch: u64,
    partitions: Vec<Partition>,
    /// The current coordinator comes last. The one before it does not know that it was replaced.
    coordinators: Vec<Coordinator>,
    messages: Vec<(u64, Message)>,
    settings: TopicSettings,
    version: u64,
    /// Whether messages and commits are delayed, and messages are lost and repeated.
    pub is_faulty: bool,
    pub has_stream: bool,
    pub has_poller: bool,
    /// The shortest and the longest duration of a job. It is less than the lease.
    pub job_ms: (u64, u64),
    jobs: Vec<Job>,
    /// The time until an executor is idle and claims a suspect. With `None`, executors accept no offers.
    pub idle_after_ms: Option<u64>,
    /// The occupancy that executors report about four times a second. `None` models executors without reports.
    pub occupancy: Option<Occupancy>,
    suspects: Vec<Suspect>,
    scheduled: u64,
    /// The tokens of one bucket for the whole cluster, in thousandths.
    tokens: u64,
    /// The time and the partition of each delivery.
    pub deliveries: Vec<(u64, usize)>,
    pub share_writes: usize,
}

impl World {
    pub fn new(seed: u64, partitions: usize) -> World {
        let now = 1_000_000;
        World {
            seed,
            random: Random(seed),
            now,
            level: FEATURE_LEVEL,
            epoch: 1,
            partitions: (0..partitions)
                .map(|number| Partition::new(number, MemoryStore::default(), 1, 1, now))
                .collect(),
            coordinators: vec![Coordinator::new(1, partitions as u32)],
            messages: Vec::new(),
            settings: TopicSettings { lease_ms: LEASE_MS, ..default_topic_settings() },
            version: 0,
            is_faulty: false,
            has_stream: true,
            has_poller: false,
            job_ms: (20, 20),
            jobs: Vec::new(),
            idle_after_ms: None,
            occupancy: None,
            suspects: Vec::new(),
            scheduled: 0,
            tokens: 0,
            deliveries: Vec::new(),
            share_writes: 0,
        }
    }

    pub fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub fn running(&self) -> usize {
        self.jobs.len()
    }

    /// Changes the limits, and runs until every partition has applied them.
    pub fn set_limits(&mut self, concurrency: u32, rate: u32) {
        let count = self.partitions.len() as u32;
        self.version += 1;
        self.settings = TopicSettings {
            concurrency_total: concurrency,
            concurrency_per_partition: concurrency.div_ceil(count),
            rate_per_second_total: rate,
            rate_milli_per_second: u64::from(rate * 1_000 / count),
            ..self.settings.clone()
        };
        for number in 0..self.partitions.len() {
            let delay = self.delay();
            self.run(delay);
            let (namespace, topic, settings) = ("shop".into(), "mail".into(), Some(self.settings.clone()));
            let command = CommandKind::SetTopic(SetTopic { namespace, topic, version: self.version, settings });
            assert_eq!(self.partitions[number].commit(self.now, self.level, vec![command]), [Reply::Done]);
        }
        self.tokens = u64::MAX;
        if concurrency == 0 {
            // A partition without a limit forgets the leases of earlier leaders.
            self.jobs.retain(|job| job.lease.token.term == self.partitions[job.partition].term);
            self.jobs.iter_mut().for_each(|job| job.is_exempt = true);
        }
    }

    pub fn set_lease(&mut self, lease_ms: u64) {
        self.settings.lease_ms = lease_ms;
        self.set_limits(self.settings.concurrency_total, self.settings.rate_per_second_total);
    }

    /// Makes the second attempt the last one, so that a job runs alone after one crash.
    pub fn allow_two_attempts(&mut self) {
        self.settings.retry.as_mut().unwrap().max_attempts = 2;
        self.set_limits(self.settings.concurrency_total, self.settings.rate_per_second_total);
    }

    pub fn retrying(&self) -> u64 {
        self.partitions.iter().map(|partition| read::topic_counts(&partition.store, TOPIC).unwrap().retrying).sum()
    }

    pub fn suspects(&self) -> usize {
        self.suspects.len()
    }

    pub fn schedule(&mut self, partition: usize, count: u64) {
        let trigger = |number| {
            let (namespace, topic, when) = ("shop".into(), "mail".into(), Some(When::At(self.now)));
            let id = format!("job-{number}");
            CommandKind::Schedule(Schedule { namespace, id, topic, when, priority: 1, ..Schedule::default() })
        };
        let triggers = (self.scheduled..self.scheduled + count).map(trigger).collect();
        self.scheduled += count;
        let replies = self.partitions[partition].commit(self.now, self.level, triggers);
        assert!(replies.iter().all(|reply| matches!(reply, Reply::Scheduled { .. })), "{replies:?}");
    }

    /// Replaces a partition's leader. Some of its proposals are committed, and the others are lost.
    pub fn change_leader(&mut self, number: usize, hello_after_ms: u64) {
        let old = &mut self.partitions[number];
        let kept = self.random.below(old.log.len() as u64 + 1) as usize;
        let kinds = old.log.drain(..kept).map(|(.., kind)| kind).collect();
        old.commit(self.now, self.level, kinds);
        let new = Partition::new(number, old.store.clone(), self.epoch, old.term + 1, self.now);
        *old = Partition { hello_at: self.now + hello_after_ms, ..new };
        self.jobs.retain(|job| job.partition != number || !job.is_exempt);
        self.suspects.retain(|suspect| suspect.partition != number || suspect.is_polled);
    }

    /// Replaces a partition's leader as a drain does. The old leader's handover arrives after this time.
    pub fn move_leader(&mut self, number: usize, handover_after_ms: u64) {
        let handover = self.partitions[number].driver.dispatcher.handover(at(self.now));
        self.change_leader(number, 0);
        if let Some(handover) = handover {
            self.messages.push((self.now + handover_after_ms, Message::Handover(number, handover)));
        }
    }

    /// Returns the number of slots in which the leaders assume jobs of earlier leaders.
    pub fn held_back_slots(&self) -> u32 {
        let statuses = self.partitions.iter().map(|partition| partition.driver.dispatcher.status(at(self.now)));
        statuses.filter_map(|status| Some(status.held_back_slots.get(&TOPIC)?.count)).sum()
    }

    pub fn lose_jobs(&mut self) {
        self.jobs.clear();
    }

    pub fn change_coordinator(&mut self) {
        let old = self.coordinators.pop().unwrap();
        let new = Coordinator::new(old.term() + 1, self.partitions.len() as u32);
        self.coordinators = vec![old, new];
        self.partitions.iter_mut().for_each(|partition| partition.reports_all = true);
    }

    /// Restores the cluster with twice as many partitions. Each half starts with all rows of its parent.
    pub fn restore_doubled(&mut self) {
        self.epoch += 1;
        let parents = self.partitions.iter().chain(&self.partitions).enumerate();
        let half = |(number, parent): (usize, &Partition)| {
            Partition::new(number, parent.store.clone(), self.epoch, parent.term + 1, self.now)
        };
        self.partitions = parents.map(half).collect();
        self.change_coordinator();
        self.coordinators.remove(0);
        self.messages.clear();
        self.jobs.clear();
        self.tokens = u64::MAX;
    }

    pub fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now += STEP_MS;
            let rate = self.settings.rate_per_second_total;
            let capacity = u64::from(total_rate_units(rate)) * 1_000;
            self.tokens = self.tokens.saturating_add(u64::from(rate) * STEP_MS).min(capacity);
            self.carry_messages();
            self.end_jobs();
            self.claim_suspects();
            for number in 0..self.partitions.len() {
                self.commit_proposals(number);
                self.dispatch(number);
            }
            self.coordinate();
        }
    }

    /// Runs until all work has ended. Then checks that the shares add up to the limits, and stay where they are.
    pub fn finish(&mut self) {
        let (seed, deadline) = (self.seed, self.now + 300_000);
        let has_work = |partition: &Partition| {
            let counts = read::topic_counts(&partition.store, TOPIC).unwrap();
            counts.scheduled + counts.fired + counts.retrying > 0
        };
        while self.partitions.iter().any(has_work) {
            assert!(self.now < deadline, "seed {seed}: work is left, with the shares {:#?}", self.shares());
            self.run(500);
        }
        self.run(LEASE_MS + 2_000);
        let writes = self.share_writes;
        self.change_coordinator();
        self.change_leader(0, 100);
        self.run(2_000);
        assert_eq!(self.share_writes, writes, "seed {seed}: an idle cluster wrote");
        let shares = self.shares();
        let sum = |amount: fn(&Share) -> u32| shares.iter().map(amount).sum::<u32>();
        let (slots, units) = (self.settings.concurrency_total, total_rate_units(self.settings.rate_per_second_total));
        assert_eq!(
            (sum(|share| share.concurrency.granted), sum(|share| share.concurrency.reserved)),
            (slots, slots),
            "seed {seed}"
        );
        assert_eq!((sum(|share| share.rate.granted), sum(|share| share.rate.reserved)), (units, units), "seed {seed}");
    }

    /// Returns the stored shares of the current epoch.
    pub fn shares(&self) -> Vec<Share> {
        let stored = self.partitions.iter().filter_map(|partition| partition.topic()?.share.as_deref());
        stored.filter(|share| share.cluster_epoch == self.epoch).cloned().collect()
    }

    /// Returns the time that a message or a commit takes in addition to one step.
    fn delay(&mut self) -> u64 {
        if self.is_faulty { self.random.pick(&[0, 0, 0, 0, 2, 4, 10, 10, 40, 300]) } else { 0 }
    }

    /// Returns false if the sender must assume that the message was lost.
    fn send(&mut self, message: Message) -> bool {
        let copies = if self.is_faulty { self.random.pick(&[0, 1, 1, 1, 1, 1, 1, 2]) } else { 1 };
        for copy in 0..copies {
            let at = self.now + self.delay() + copy * self.random.below(3_000);
            self.messages.push((at, message.clone()));
        }
        copies > 0
    }

    fn carry_messages(&mut self) {
        let now = self.now;
        for (_, message) in self.messages.extract_if(.., |(at, _)| *at <= now) {
            match message {
                Message::Report(term, report) => {
                    if let Some(coordinator) = self.coordinators.iter_mut().find(|one| one.term() == term) {
                        coordinator.receive_report(at(now).uptime, report);
                    }
                }
                Message::Assignment(assignment) => {
                    let partition = &mut self.partitions[assignment.partition as usize];
                    partition.driver.dispatcher.assign_share(assignment);
                    partition.is_touched = true;
                }
                Message::Handover(number, handover) => {
                    let Partition { driver, store, is_touched, .. } = &mut self.partitions[number];
                    driver.dispatcher.accept_handover(at(now), handover, &StoreAsRowSource(&*store)).unwrap();
                    *is_touched = true;
                }
            }
        }
    }

    fn coordinate(&mut self) {
        let mut assignments = Vec::new();
        for coordinator in &mut self.coordinators {
            assignments.extend(coordinator.plan(at(self.now).uptime));
            if self.now.is_multiple_of(200) {
                assignments.extend(coordinator.unconfirmed_assignments());
            }
        }
        for assignment in assignments {
            self.send(Message::Assignment(assignment));
        }
    }

    fn end_jobs(&mut self) {
        let now = self.now;
        for job in self.jobs.extract_if(.., |job| job.ends_at <= now) {
            let Partition { driver, store, stream, is_touched, .. } = &mut self.partitions[job.partition];
            let outcomes =
                vec![ReportedOutcome { sequence: 0, lease: job.lease, result: WorkResult::success(Bytes::new()) }];
            let executor = executor(job.is_polled);
            match stream.filter(|_| !job.is_polled) {
                Some(session) => driver.dispatcher.grant_credit(at(now), session, 1),
                None => driver.adopt_reported_leases(at(now), &executor, &outcomes, &*store).unwrap(),
            }
            driver.dispatcher.report_outcomes(at(now), OutcomeReporterId::Call(0), &executor, outcomes);
            *is_touched = true;
        }
    }

    fn claim_suspects(&mut self) {
        let now = self.now;
        let due: Vec<Suspect> = self.suspects.extract_if(.., |suspect| suspect.claims_at <= now).collect();
        for Suspect { partition, lease, is_polled, .. } in due {
            let Partition { driver, store, is_touched, .. } = &mut self.partitions[partition];
            let leases = vec![lease];
            driver.dispatcher.claim_offers(at(now), &leases);
            let answer = driver.extend_leases_without_stream(
                at(now),
                executor(is_polled),
                "shop".into(),
                leases,
                false,
                &*store,
            );
            *is_touched = true;
            for lease in answer.unwrap().extended {
                self.start_job(partition, lease, is_polled);
            }
        }
    }

    fn commit_proposals(&mut self, number: usize) {
        let (now, partition) = (self.now, &mut self.partitions[number]);
        while partition.log.front().is_some_and(|(at, ..)| *at <= now) {
            let (_, proposal, kind) = partition.log.pop_front().unwrap();
            let is_share = matches!(kind, CommandKind::SetShare(_));
            self.share_writes += usize::from(is_share);
            // The result of a proposal may be unknown, whether or not it was committed.
            let is_unknown = is_share && self.is_faulty && self.random.below(10) == 0;
            let mut decision = ProposalResult::ProposeAgain;
            if !is_unknown || self.random.below(2) == 0 {
                let reply = partition.commit(now, self.level, vec![kind]).remove(0);
                if !is_unknown {
                    decision =
                        ProposalResult::Applied { index: partition.machine.applied_index(), time: at(now).time, reply };
                }
            }
            partition.driver.handle_proposal_result(at(now), Duration::ZERO, proposal, decision);
            partition.is_touched = true;
        }
        // Retries become due only with an entry.
        if now.is_multiple_of(1_000) {
            partition.commit(now, self.level, Vec::new());
        }
    }

    fn dispatch(&mut self, number: usize) {
        let accepts_offers = self.idle_after_ms.is_some();
        let hello = |is_poll| Hello { reports_occupancy: self.occupancy.is_some(), ..hello(is_poll, accepts_offers) };
        let occupancy = self.occupancy.filter(|_| self.random.below(125) == 0);
        let (now, partition) = (at(self.now), &mut self.partitions[number]);
        let (dispatcher, source) = (&mut partition.driver.dispatcher, StoreAsRowSource(&partition.store));
        if self.has_stream && partition.stream.is_none() && partition.hello_at <= self.now {
            let is_own = |job: &Job| job.partition == number && !job.is_polled;
            let held = self.jobs.iter().filter(|&job| is_own(job)).map(|job| job.lease.clone()).collect();
            let welcome = dispatcher.open_session(now, Hello { held_leases: held, ..hello(false) }, &source).unwrap();
            self.jobs.retain(|job| !is_own(job) || welcome.adopted.contains(&job.lease));
            (partition.stream, partition.is_touched) = (Some(welcome.session), true);
        }
        if let Some((stream, occupancy)) = partition.stream.zip(occupancy) {
            dispatcher.report_occupancy(stream, occupancy);
            partition.is_touched = true;
        }
        let polls = self.has_poller && (self.random.below(25) == 0 || occupancy.is_some());
        let poll =
            polls.then(|| dispatcher.open_session(now, Hello { occupancy, ..hello(true) }, &source).unwrap().session);
        let mut actions = Vec::new();
        if std::mem::take(&mut partition.is_touched)
            || polls
            || dispatcher.next_wake().is_some_and(|at| at <= now.uptime)
        {
            let has_more = dispatcher.poll(now, &source, &mut actions).unwrap();
            dispatcher.check_invariants(now.uptime, &actions, has_more);
            partition.is_touched = has_more || polls;
        }
        if let Some(session) = poll {
            dispatcher.close_session(session);
        }
        if self.level >= LEVEL_0_3 {
            let reports = dispatcher.take_share_reports(std::mem::take(&mut partition.reports_all));
            let terms: Vec<u64> = self.coordinators.iter().map(Coordinator::term).collect();
            for report in reports {
                // The node may still send to a replaced coordinator first.
                if self.is_faulty && terms.len() > 1 && self.random.below(2) == 0 {
                    self.send(Message::Report(terms[0], report.clone()));
                }
                let is_lost = !self.send(Message::Report(terms[terms.len() - 1], report));
                self.partitions[number].reports_all |= is_lost;
            }
        }
        for action in actions {
            match action {
                Action::Propose { ticket, command } => {
                    let at = self.now + self.delay();
                    self.partitions[number].log.push_back((at, DispatcherProposal::new(ticket, &command), command));
                }
                Action::Deliver { session, deliveries } => {
                    for delivery in deliveries {
                        let (row, token) = (delivery.row, delivery.token);
                        let (id, generation, attempt) = (row.id, row.position.generation, row.attempt);
                        let lease = ExecutorLeaseRef {
                            namespace: "shop".into(),
                            id,
                            generation,
                            token,
                            attempt,
                            progress: None,
                        };
                        let is_polled = poll == Some(session);
                        if let Some(wait_ms) = self.idle_after_ms.filter(|_| delivery.is_offer) {
                            let claims_at = self.now + if delivery.blocks_other_starts { 0 } else { wait_ms };
                            self.suspects.push(Suspect { partition: number, lease, is_polled, claims_at });
                        } else {
                            self.start_job(number, lease, is_polled);
                        }
                    }
                }
                _ => {}
            }
        }
    }

    fn start_job(&mut self, partition: usize, lease: ExecutorLeaseRef, is_polled: bool) {
        for job in self.jobs.iter_mut().filter(|job| job.partition == partition && job.lease.id == lease.id) {
            job.is_exempt = true;
        }
        let is_shared = |topic: &Topic| topic.share.is_some();
        let topic = self.partitions[partition].topic().unwrap();
        let is_exempt = !is_shared(topic) || topic.settings.concurrency_total == 0;
        let ends_at = self.now + self.job_ms.0 + self.random.below(self.job_ms.1 - self.job_ms.0 + 1);
        self.jobs.push(Job { partition, lease, is_polled, ends_at, is_exempt });
        self.deliveries.push((self.now, partition));
        let is_in_force =
            |one: &Partition| one.topic().is_some_and(|it| it.settings_version == self.version && is_shared(it));
        if self.partitions.iter().all(is_in_force) {
            let (seed, running, limit) = (self.seed, self.jobs.len(), self.settings.concurrency_total as usize);
            assert!(limit == 0 || running <= limit, "seed {seed}: {running} jobs run under a limit of {limit}");
            if self.settings.rate_per_second_total > 0 {
                self.tokens = self.tokens.checked_sub(1_000).unwrap_or_else(|| panic!("seed {seed}: above the rate"));
            }
        }
    }
}

fn executor(is_polled: bool) -> Arc<str> {
    if is_polled { "poller".into() } else { "streamer".into() }
}

fn hello(poll: bool, accepts_offers: bool) -> Hello {
    let (executor, namespace, topics) = (executor(poll), "shop".into(), vec!["mail".into()]);
    Hello {
        executor,
        namespace,
        topics,
        in_flight_max: 1_000,
        bytes_max: usize::MAX,
        is_poll: poll,
        accepts_offers,
        ..Hello::default()
    }
}
