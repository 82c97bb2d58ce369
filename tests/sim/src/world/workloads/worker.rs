//! Simulated executors. Each runs the real engine, with handlers that succeed, fail, snooze, hang or crash with the
//! process. The handlers' side effects are recorded.

use std::collections::BTreeMap;
use std::time::Duration;

use checkers::effects::Effect;
use checkers::history::{Completion, Event as Recorded, Key, Report};
use checkers::{convert, links};
use executor::Outcome;
use executor::engine::{Action, Engine, Event, Settings, Settled};
use proto::v1::{self, delivery_outcome, work_request, work_response};
use scheduler::injected_bugs::{self, Bug};

use crate::events::{MS, Micros};
use crate::rng::Rng;
use crate::swarm::{NODES, Swarm};
use crate::world::workloads::gifts::executors::{Happened, Job};
use crate::world::workloads::links::FRAGILE;
use crate::world::{Event as Happens, WorkerEvent, World, duration, endpoint, micros, node_at};

/// The topics that executors subscribe to.
pub const TOPICS: [&str; 5] = ["mail", "push", "bulk", "limited", "brief"];
/// The timeout for asking one node for the leader.
const ASK: Micros = 700 * MS;
/// An executor that was asked to stop is killed after this time.
const STOP_MAX: Micros = 5_000 * MS;

/// A running handler.
#[derive(Debug)]
struct Working {
    key: Key,
    generation: u64,
    token: Option<v1::FencingToken>,
    outcome: Outcome,
    /// If set, the handler snoozes for this time instead of reporting `outcome`.
    snooze: Option<Duration>,
    /// Whether the delivery said that no earlier one had an effect.
    is_untouched: bool,
    /// Whether the handler reported success before its side effect (an injected bug).
    reported: bool,
}

impl Working {
    /// Returns the report of a handler that snoozes or retries. Every fourth delay is only a minimum.
    fn postponement(&self) -> Option<delivery_outcome::Outcome> {
        let is_minimum = |after: Duration| after.as_millis().is_multiple_of(4);
        let no_effect = self.is_untouched;
        if let Some(after) = self.snooze {
            let cause = if is_minimum(after) { v1::SnoozeCause::Throttled } else { v1::SnoozeCause::Unspecified };
            let (after, reason, cause) = (after.try_into().ok(), "later".into(), cause.into());
            return Some(delivery_outcome::Outcome::Snooze(v1::Snooze { after, reason, cause, no_effect }));
        }
        let Outcome::Retry { error, after } = self.outcome.clone() else { return None };
        let (at_least, retry_after) = (after.is_some_and(is_minimum), after.and_then(|after| after.try_into().ok()));
        Some(delivery_outcome::Outcome::Retry(v1::Failure { error, retry_after, at_least, no_effect }))
    }
}

/// One executor.
#[derive(Debug)]
pub struct Worker {
    /// The boot number, which increases with each crash or exit.
    pub boot: u32,
    /// Whether the process is running.
    pub up: bool,
    number: usize,
    seed: u64,
    /// The topics of gifts and sales that it also serves.
    gifts: &'static [&'static str],
    began: Micros,
    /// Set during a graceful stop: the downtime after the exit.
    stopping: Option<Micros>,
    engine: Engine,
    /// The world's stream numbers, by the engine's stream ids.
    streams: BTreeMap<u64, u64>,
    works: BTreeMap<u64, Working>,
    /// The running jobs of gifts and sales.
    pub jobs: BTreeMap<u64, Job>,
    /// The number and time of the current timer. Timers with other numbers are stale.
    alarm: (u64, Micros),
}

impl Worker {
    /// Creates a running executor. It serves [`TOPICS`] and `gifts`.
    pub fn new(number: usize, swarm: &Swarm, gifts: &'static [&'static str], rng: &mut Rng) -> Self {
        let (seed, concurrency) = (rng.draw(), swarm.concurrency);
        Worker {
            boot: 0,
            up: true,
            number,
            seed,
            began: 0,
            stopping: None,
            gifts,
            engine: engine(number, concurrency, gifts, seed),
            streams: BTreeMap::new(),
            works: BTreeMap::new(),
            jobs: BTreeMap::new(),
            alarm: (0, Micros::MAX),
        }
    }

    #[must_use]
    pub fn name(&self) -> String {
        format!("e{}", self.number)
    }
}

fn engine(number: usize, concurrency: usize, gifts: &'static [&'static str], seed: u64) -> Engine {
    // The fourth executor omits one topic, so that the shards of different topics have different owners.
    let topics = TOPICS.iter().filter(|topic| number != 3 || **topic != "bulk");
    let topics = topics.chain(gifts);
    Engine::new(Settings {
        name: format!("e{number}"),
        namespace: "default".into(),
        topics: topics.map(|topic| (*topic).to_owned()).collect(),
        concurrency,
        max_in_flight: 2 * concurrency as u32,
        lease_margin: Duration::from_millis(200),
        // Handlers hang, also in topics without a maximum run time, so each executor needs a limit. Zero is one lease.
        extend_up_to: Some(Duration::from_secs(if number.is_multiple_of(2) { 4 } else { 0 })),
        seed,
    })
}

impl World {
    /// Runs the engine without an event.
    pub fn wake_worker(&mut self, number: usize) {
        self.tell_worker(number, None);
    }

    /// Passes an event to the engine, and carries out the actions that it returns.
    pub fn tell_worker(&mut self, number: usize, event: Option<Event>) {
        let now = self.now();
        let worker = &mut self.workers[number];
        if !worker.up {
            return;
        }
        let at = duration(now - worker.began);
        let mut actions = Vec::new();
        if let Some(event) = event {
            worker.engine.handle(at, event, &mut actions);
        }
        worker.engine.advance(at, &mut actions);
        for action in actions {
            self.act(number, action);
        }
        let worker = &mut self.workers[number];
        if let Some(wake) = worker.engine.wake_at().map(|wake| (worker.began + micros(wake)).max(now + 1))
            && wake < worker.alarm.1
        {
            worker.alarm = (worker.alarm.0 + 1, wake);
            let (alarm, boot) = (worker.alarm.0, worker.boot);
            self.queue.at(wake, Happens::Worker(number, boot, WorkerEvent::Wake(alarm)));
        }
    }

    pub fn worker_event(&mut self, number: usize, event: WorkerEvent) {
        match event {
            WorkerEvent::Wake(alarm) => {
                if self.workers[number].alarm.0 == alarm {
                    self.workers[number].alarm.1 = Micros::MAX;
                    self.wake_worker(number);
                }
            }
            WorkerEvent::Done(work) => self.work_done(number, work),
            WorkerEvent::Provider(work, step, said) => self.stepped(number, work, step, Happened::Provided(said)),
            WorkerEvent::Rested(work, step) => self.stepped(number, work, step, Happened::Rested),
            WorkerEvent::Leaders(Some((leader, term))) => {
                self.tell_worker(number, Some(Event::Leaders(vec![(0, leader, term)])));
            }
            WorkerEvent::Leaders(None) => self.tell_worker(number, Some(Event::LeadersFailed)),
            WorkerEvent::Exit(away) => {
                self.end_worker(number);
                let (at, boot) = (self.now() + away, self.workers[number].boot);
                self.queue.at(at, Happens::Worker(number, boot, WorkerEvent::Start));
            }
            WorkerEvent::Start => {
                let now = self.now();
                let worker = &mut self.workers[number];
                // Healing may already have restarted it.
                if worker.up {
                    return;
                }
                worker.up = true;
                worker.began = now;
                worker.engine =
                    engine(number, self.swarm.concurrency, worker.gifts, worker.seed ^ u64::from(worker.boot));
                self.wake_worker(number);
            }
        }
    }

    /// Crashes an executor. Its side effects remain, but its memory of them is lost.
    pub fn crash_worker(&mut self, number: usize) {
        if self.workers[number].up {
            self.coverage.workers_killed += 1;
            self.end_worker(number);
        }
    }

    /// Asks an executor to stop, as SIGTERM does. It restarts `away` after its exit.
    pub fn stop_worker(&mut self, number: usize, away: Micros) {
        let deadline = self.now() + STOP_MAX;
        let worker = &mut self.workers[number];
        if worker.up && worker.stopping.is_none() {
            worker.stopping = Some(away);
            self.queue.at(deadline, Happens::Worker(number, worker.boot, WorkerEvent::Exit(away)));
            self.tell_worker(number, Some(Event::Drain));
            // Every other stop has a drain timeout of zero.
            if away.is_multiple_of(2) {
                let (now, worker, mut actions) = (self.now(), &mut self.workers[number], Vec::new());
                worker.engine.interrupt(duration(now - worker.began), &mut actions);
                actions.into_iter().for_each(|action| self.act(number, action));
                self.wake_worker(number);
            }
        }
    }

    fn drained(&mut self, number: usize) {
        let (now, worker) = (self.now(), &self.workers[number]);
        let Some(away) = worker.stopping else { return };
        self.queue.at(now, Happens::Worker(number, worker.boot, WorkerEvent::Exit(away)));
        self.coverage.graceful_stops += 1;
        for stream in worker.streams.values().copied().collect::<Vec<_>>() {
            self.stopped_with(stream);
        }
    }

    fn end_worker(&mut self, number: usize) {
        let worker = &mut self.workers[number];
        worker.up = false;
        worker.stopping = None;
        worker.boot += 1;
        worker.streams.clear();
        worker.works.clear();
        worker.jobs.clear();
        worker.alarm = (0, Micros::MAX);
        self.cut_streams_of_worker(number);
    }

    fn act(&mut self, number: usize, action: Action) {
        match action {
            Action::AskLeaders => self.ask_leaders(number),
            Action::Dial { stream, endpoint, hello } => {
                let Some(node) = node_at(&endpoint) else { return };
                let open = self.open_stream(number, stream, node);
                self.workers[number].streams.insert(stream, open);
                self.send_up(open, hello);
            }
            Action::HangUp { stream } => {
                if let Some(open) = self.workers[number].streams.remove(&stream) {
                    self.hang_up(open);
                }
            }
            Action::Send { stream, request } => {
                if let Some(work_request::Message::Outcomes(report)) = &request.message {
                    report.outcomes.iter().for_each(|outcome| self.reported(outcome));
                }
                if let Some(open) = self.workers[number].streams.get(&stream).copied() {
                    self.send_up(open, request);
                }
            }
            Action::Start { work, delivery, .. } => self.begin_work(number, work, &delivery),
            Action::Abort { work, .. } => {
                let worker = &mut self.workers[number];
                let dropped = worker.works.remove(&work).is_some() || worker.jobs.remove(&work).is_some();
                self.coverage.aborted += u64::from(dropped);
            }
            Action::Settled(settled) => self.settled(number, &settled),
            Action::Drained => self.drained(number),
        }
    }

    /// Asks the nodes for the leader, starting with a random one, until one responds.
    fn ask_leaders(&mut self, number: usize) {
        let now = self.now();
        let address = self.worker_address(number);
        let first = self.rng.below(NODES as u64) as usize;
        let boot = self.workers[number].boot;
        for (tries, node) in (0..NODES).map(|place| (first + place) % NODES).enumerate() {
            let asked = now + tries as Micros * ASK;
            let there = self.net.send(asked, address, node).first;
            let back = there.and_then(|there| self.net.send(there, node, address).first);
            if let Some(at) = back.filter(|at| *at < asked + ASK)
                && self.nodes[node].up
                && self.nodes[node].paused_until <= now
            {
                let member = &self.nodes[node].member;
                let leader = member.leader.map(endpoint).unwrap_or_default();
                let answer = Some((leader, member.term));
                return self.queue.at(at, Happens::Worker(number, boot, WorkerEvent::Leaders(answer)));
            }
        }
        let at = now + NODES as Micros * ASK;
        self.queue.at(at, Happens::Worker(number, boot, WorkerEvent::Leaders(None)));
    }

    fn begin_work(&mut self, number: usize, work: u64, delivery: &v1::Delivery) {
        self.handovers.started(delivery);
        if self.begin_job(number, work, delivery) {
            return;
        }
        let quiet = self.quiet;
        let (retry, fail, hang) =
            if quiet { (0, 0, 0) } else { (self.swarm.retry_ppm, self.swarm.fail_ppm, self.swarm.hang_ppm) };
        // A poison trigger fails on every attempt, and ends as a dead letter.
        let poison = delivery.id.ends_with("-poison");
        let fail = if !quiet && delivery.id.ends_with(FRAGILE) { 500_000 } else { fail };
        let outcome = match () {
            () if poison || self.rng.chance(retry) => {
                let after = self.rng.coin().then(|| Duration::from_millis(self.rng.between(1, 400)));
                Outcome::Retry { error: "not now".into(), after }
            }
            () if self.rng.chance(fail) => Outcome::Fail { error: "never".into() },
            () => Outcome::Success,
        };
        let key = Key::new(delivery.namespace.clone(), delivery.id.clone());
        let snoozes = !quiet && self.rng.chance(self.swarm.snooze_ppm);
        let snooze = snoozes.then(|| Duration::from_millis(self.rng.between(1, 2_000)));
        let early = injected_bugs::is_enabled(Bug::ReportsBeforeEffect) && outcome == Outcome::Success && !snoozes;
        let (generation, is_untouched) = (delivery.generation, delivery.first || delivery.no_earlier_effect);
        if (delivery.no_earlier_effect || delivery.untouched) && self.handovers.has_earlier_effect(delivery) {
            self.broke(format!("{} was delivered as having had no effect, but it had one", delivery.id));
        }
        let working =
            Working { key, generation, token: delivery.token, outcome, snooze, is_untouched, reported: early };
        let boot = self.workers[number].boot;
        self.workers[number].works.insert(work, working);
        if early {
            let at = self.now();
            self.queue.at(at, Happens::Worker(number, boot, WorkerEvent::Done(u64::MAX - work)));
        }
        if !self.rng.chance(hang) {
            let lease = delivery.lease.and_then(|lease| lease.try_into().ok()).map_or(0, micros).min(3_000 * MS);
            let takes = match () {
                () if !quiet && self.rng.chance(self.swarm.slow_ppm) => {
                    self.coverage.slow_handlers += 1;
                    self.rng.between(lease * 6 / 10, lease * 7 / 10)
                }
                () if self.rng.chance(20_000) => self.rng.below(3_000 * MS),
                () => self.rng.below(self.swarm.work),
            };
            let at = self.now() + MS + takes;
            self.queue.at(at, Happens::Worker(number, boot, WorkerEvent::Done(work)));
        }
    }

    /// Ends a handler with a report that no `Outcome` expresses.
    pub fn report_work(&mut self, number: usize, work: u64, report: delivery_outcome::Outcome) {
        let (now, worker) = (self.now(), &mut self.workers[number]);
        worker.engine.report(duration(now - worker.began), work, report);
        self.wake_worker(number);
    }

    fn work_done(&mut self, number: usize, work: u64) {
        if work > u64::MAX / 2 {
            let event = Event::Finished { work: u64::MAX - work, outcome: Outcome::Success };
            return self.tell_worker(number, Some(event));
        }
        let at_us = self.recorded_us();
        let worker = &mut self.workers[number];
        let Some(working) = worker.works.remove(&work) else { return };
        if let Some(report) = working.postponement() {
            return self.report_work(number, work, report);
        }
        let output = links::output(&working.key.id, convert::token(working.token.as_ref()));
        if working.outcome == Outcome::Success {
            let executor = worker.name();
            self.handovers.took_effect(working.token.as_ref());
            self.ledger.push(Effect { trigger: working.key, generation: working.generation, executor, at_us });
            if !working.reported && !output.is_empty() {
                if let Some(links) = &mut self.links {
                    links.outputs.insert((working.generation, output.clone()));
                }
                let success = v1::Success { result: None, output: output.into() };
                return self.report_work(number, work, delivery_outcome::Outcome::Success(success));
            }
        }
        if !working.reported {
            self.tell_worker(number, Some(Event::Finished { work, outcome: working.outcome }));
        }
    }

    fn settled(&mut self, number: usize, settled: &Settled) {
        let delivery = &settled.delivery;
        let completion = Completion {
            executor: self.workers[number].name(),
            trigger: Key::new(delivery.namespace.clone(), delivery.id.clone()),
            generation: delivery.generation,
            attempt: delivery.attempt,
            token: convert::token(delivery.token.as_ref()),
            report: match settled.outcome {
                delivery_outcome::Outcome::Success(_) => Report::Success,
                delivery_outcome::Outcome::Retry(_) => Report::Retry,
                delivery_outcome::Outcome::Snooze(_) => Report::Snooze,
                // The log does not decide a release. It is recorded when it is sent.
                delivery_outcome::Outcome::Release(_) => {
                    self.coverage.work_released += u64::from(settled.verdict == v1::OutcomeVerdict::Accepted);
                    return;
                }
                delivery_outcome::Outcome::Fail(_) => Report::Fail,
            },
            verdict: convert::verdict(settled.verdict),
            receipt: settled.result.receipt.as_ref().map(convert::facts),
            answered_us: self.recorded_us(),
        };
        self.record(Recorded::Completion(completion));
    }

    /// Handles a stream message that arrives at an executor.
    pub fn stream_down(&mut self, number: u64, message: v1::WorkResponse) {
        let Some(stream) = self.streams.get(&number) else { return };
        let (worker, boot, id) = (stream.worker, stream.worker_boot, stream.id);
        if self.workers[worker].boot == boot {
            if let Some(work_response::Message::Deliveries(batch)) = &message.message
                && self.workers[worker].streams.contains_key(&id)
            {
                batch.deliveries.iter().for_each(|delivery| self.handovers.arrived(delivery));
            }
            self.tell_worker(worker, Some(Event::Message { stream: id, message }));
        }
    }

    /// Handles the end of a stream on the executor's side.
    pub fn stream_broken(&mut self, number: u64) {
        let Some(stream) = self.streams.get(&number) else { return };
        let (worker, boot, id) = (stream.worker, stream.worker_boot, stream.id);
        if self.workers[worker].boot == boot && self.workers[worker].streams.remove(&id).is_some() {
            self.tell_worker(worker, Some(Event::Closed { stream: id, leader: None }));
        }
    }
}
