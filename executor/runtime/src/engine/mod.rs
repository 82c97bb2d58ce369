//! The decisions of an executor, as a state machine that takes events and returns actions.
//!
//! The engine has no clock, I/O or task. Times are arguments, counted from any fixed start, and randomness comes from a
//! seed, so the simulation runs this same code. Most applications use [`crate::Executor`], which drives an engine.
//!
//! | file | subject |
//! |---|---|
//! | `types` | settings, events and actions |
//! | `streams`, `connection` | which node to connect to, and when |
//! | `admission`, `prefetch` | which work starts, which is released, and how much to ask for |
//! | `credit_window`, `credit_loans` | the credit of each stream, and the extra credit that busy ones borrow |
//! | `held_work`, `lease`, `time_limit` | the deliveries that are held, their leases, and how long they may run |
//! | `occupancy` | whether the process is idle, for jobs that must run alone |
//! | `stopping` | the handlers that were aborted but may still run, and the interruption of a drain |
//! | `partition`, `outbox` | the messages and reports to send to a partition |
//! | `incidents` | the jobs that did not succeed, for the log |
//!
//! # Terms
//!
//! The executor has one stream to the leader of each partition:
//!
//! ```text
//! executor                                     leader
//!    | -- hello: topics, leases still held -->   |
//!    | <-- welcome: the leases it adopts -----   |
//!    | <-- deliveries ------------------------   |
//!    | -- reports, credit, lease extensions ->   |
//!    | <-- one result for each report --------   |
//! ```
//!
//! - *Work* is a delivery that the engine holds, from its arrival until it has an outcome.
//! - A *report* sends that outcome to the server, and a *result* is the server's decision on the report.
//! - To *release* work is to return it to the server unstarted. That uses no attempt.
//! - An *offer* is a delivery that must be *claimed*, with a lease extension, before it starts. Until then, losing its
//!   lease uses no attempt.
//! - A job *runs alone* if the server suspects it of crashing executors.
//! - A *drain* is a graceful shutdown: running work finishes, and waiting work is released.

mod admission;
mod connection;
mod credit_loans;
mod credit_window;
mod held_work;
mod incidents;
mod lease;
mod occupancy;
mod outbox;
mod partition;
mod prefetch;
mod stopping;
mod streams;
mod time_limit;
mod types;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use client::retry::Backoff;
use proto::v1::{
    Deliveries, Delivery, ExtendResults, GoAway, OutcomeResult, OutcomeResults, OutcomeVerdict, Progress, SnoozeCause,
    Welcome, WorkResponse, delivery_outcome, work_response,
};

use crate::outcome::{self, Outcome};
use held_work::{HeldWork, LeaseTimer, Work};
pub(crate) use incidents::Incident;
use occupancy::OccupancyReports;
pub(crate) use occupancy::{Activity, Mode};
use partition::{PartitionState, held_lease_proto};
use prefetch::PrefetchThrottle;
pub(crate) use stopping::ABORTED_HANDLER_WAIT_MAX;
use stopping::{StoppingHandlers, interrupted_by_shutdown_outcome};
pub(crate) use time_limit::max_run_time;
pub use types::{AbortCause, Action, Event, Settings, Settled, StreamId, WorkId};

/// The backoff of a report that got a transient error.
const REPORT_BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(50), max: Duration::from_secs(2), multiplier_percent: 200 };

/// The longest time that a job which runs alone waits for the results of earlier reports. A partition without a leader
/// must not stop the whole executor.
const REPORT_RESULTS_WAIT_MAX: Duration = Duration::from_secs(2);

/// The number of characters of a progress message that the server keeps.
const PROGRESS_CHARS_MAX: usize = 200;

/// The decisions of one executor over all partitions.
#[derive(Debug)]
pub struct Engine {
    settings: Settings,
    partitions: BTreeMap<u32, PartitionState>,
    held_work: HeldWork,
    stopping_handlers: StoppingHandlers,
    /// Whether the driver reports when an aborted handler has really ended: see [`Engine::with_confirmed_aborts`].
    confirms_aborts: bool,
    /// The incidents that the driver, the code that runs this engine, has not taken yet. `None` if it does not want
    /// any.
    incidents: Option<Vec<(Arc<Delivery>, Incident)>>,
    prefetch: PrefetchThrottle,
    /// The partition that gets the next loan of credit, if it needs one.
    next_partition_for_loan: u32,
    occupancy: OccupancyReports,
    /// The activity of the rest of the process. The driver sets it before each advance.
    pub(crate) other_engines: Activity,
    /// The time at which reports without a result stop keeping the engine busy. It needs no timer, because the lookup
    /// of leaders advances the engine regularly.
    results_awaited_until: Duration,
    /// The topics whose deliveries ignore `run_alone`.
    run_alone_exempt_topics: BTreeSet<String>,
    last_stream_id: StreamId,
    /// The partition of each stream in use.
    partition_by_stream: BTreeMap<StreamId, u32>,
    /// The addresses to use when a leader's own address cannot be reached. Their nodes forward the stream.
    fallback_addresses: Vec<String>,
    /// The highest cluster epoch seen. A restore from backup raises the epoch.
    epoch: Option<u64>,
    /// The last epoch that was rejected for being lower than `epoch`, until the driver takes it.
    rejected_epoch: Option<u64>,
    is_leader_lookup_in_flight: bool,
    last_leader_lookup_at: Option<Duration>,
    /// A partition has no known leader.
    has_unknown_leader: bool,
    is_draining: bool,
    /// All running handlers have been aborted, and no further one starts.
    has_aborted_all_handlers: bool,
    is_drained: bool,
    random_state: u64,
}

impl Engine {
    /// Creates an engine. The first [`Engine::advance`] asks for leaders.
    pub fn new(settings: Settings) -> Self {
        Engine {
            random_state: settings.seed ^ 0x9e37_79b9_7f4a_7c15,
            settings,
            partitions: BTreeMap::new(),
            held_work: HeldWork::default(),
            stopping_handlers: StoppingHandlers::default(),
            confirms_aborts: false,
            incidents: None,
            prefetch: PrefetchThrottle::default(),
            next_partition_for_loan: 0,
            occupancy: OccupancyReports::default(),
            other_engines: Activity::default(),
            results_awaited_until: Duration::ZERO,
            run_alone_exempt_topics: BTreeSet::new(),
            last_stream_id: 0,
            partition_by_stream: BTreeMap::new(),
            fallback_addresses: Vec::new(),
            epoch: None,
            rejected_epoch: None,
            is_leader_lookup_in_flight: false,
            last_leader_lookup_at: None,
            has_unknown_leader: true,
            is_draining: false,
            has_aborted_all_handlers: false,
            is_drained: false,
        }
    }

    /// Limits the handlers of these topics, unless the topic has a maximum run time or [`Settings::extend_up_to`] is
    /// set.
    pub(crate) fn with_built_in_time_limits(mut self, limits_by_topic: BTreeMap<String, Duration>) -> Self {
        self.held_work.built_in_time_limits = limits_by_topic;
        self
    }

    pub(crate) fn with_run_alone_exempt_topics(self, topics: BTreeSet<String>) -> Self {
        Engine { run_alone_exempt_topics: topics, ..self }
    }

    /// Handles an event. Most of its consequences come out of [`Engine::advance`], so that the outcomes, credit and
    /// extensions of many events share messages.
    pub fn handle(&mut self, now: Duration, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::Leaders(leaders) => self.on_leaders(now, leaders, actions),
            Event::LeadersFailed => self.is_leader_lookup_in_flight = false,
            Event::Message { stream, message } => self.on_message(now, stream, message, actions),
            Event::Closed { stream, leader } => self.on_stream_closed(now, stream, leader.as_deref()),
            Event::Finished { work, outcome } => self.report(now, work, outcome.into_proto()),
            Event::Drain => self.begin_drain(now, actions),
        }
    }

    /// Like [`Event::Finished`], for a report that [`Outcome`] cannot express: see [`crate::Delivery::report`]. Texts
    /// and delays are cut to the limits of the server.
    pub fn report(&mut self, now: Duration, work: WorkId, report: delivery_outcome::Outcome) {
        self.finish_work(now, work, outcome::clamp_to_server_limits(report));
        // If the handler had been aborted, it has now ended.
        self.stopped(now, work);
    }

    /// Like [`Event::Finished`], for a handler that postpones its work without using an attempt.
    pub fn snoozed(&mut self, now: Duration, work: WorkId, after: Duration, reason: String) {
        self.report(now, work, outcome::snooze_report(after, reason, SnoozeCause::Unspecified));
    }

    /// Records the progress of a running handler. The next [`Engine::advance`] sends it with an extension of the lease,
    /// unless one is in flight. Every later extension and stream repeats it.
    pub fn progress(&mut self, work: WorkId, progress: Progress) {
        let message = outcome::truncate_chars(progress.message, PROGRESS_CHARS_MAX);
        self.held_work.on_progress(work, Progress { message, ..progress });
    }

    /// Moves to `now` and adds all actions that are due. Call it after events and at [`Engine::wake_at`].
    pub fn advance(&mut self, now: Duration, actions: &mut Vec<Action>) {
        self.abandon_overdue_handlers(now);
        self.expire_occupancy_report(now);
        // Expired work must not start, and work that starts may need an extension at once.
        self.check_leases(now, actions);
        self.start_or_release_work(now, actions);
        self.check_leases(now, actions);
        self.open_missing_streams(now, actions);
        self.report_occupancy_if_due(now, actions);
        self.grant_credit(now);
        self.partitions.values_mut().for_each(|partition| partition.flush(now, actions));
        if self.is_draining && !self.is_drained && self.is_idle() {
            self.is_drained = true;
            actions.push(Action::Drained);
        }
    }

    /// Returns the time at which to call [`Engine::advance`] if no event occurs.
    pub fn wake_at(&self) -> Option<Duration> {
        let partitions = self.partitions.iter().flat_map(|(partition_id, partition)| {
            // A report can be repeated only on an open stream.
            let report_retry_at =
                partition.connection.established_stream().and_then(|_| partition.outbox.next_backoff_end());
            let connection_timer = partition.connection.wake_at().filter(|_| self.wants_stream(*partition_id));
            [
                connection_timer,
                report_retry_at,
                partition.drain_unconfirmed_until,
                partition.credit_window.loan_expires_at(),
            ]
        });
        let work = [self.held_work.wake_at(), self.next_release_at(), self.occupancy.wake_at, self.prefetch.wake_at()];
        partitions.chain(work).chain([self.stopping_handlers.wake_at(), self.next_leader_lookup_at()]).flatten().min()
    }

    /// Returns the partitions that need a stream and have no open one, or `None` until the partitions are known.
    pub fn without_stream(&self) -> Option<Vec<u32>> {
        if self.partitions.is_empty() && !self.is_draining {
            return None;
        }
        let missing = self.partitions.iter().filter(|(partition_id, partition)| {
            partition.connection.established_stream().is_none() && self.wants_stream(**partition_id)
        });
        Some(missing.map(|(partition_id, _)| *partition_id).collect())
    }

    /// Returns the numbers of running handlers, waiting deliveries, and reports without a result.
    pub fn counts(&self) -> (usize, usize, usize) {
        let (running, queued) = self.held_work.running_and_waiting_counts();
        (running, queued, self.partitions.values().map(|partition| partition.outbox.len()).sum())
    }

    fn begin_drain(&mut self, now: Duration, actions: &mut Vec<Action>) {
        if !std::mem::replace(&mut self.is_draining, true) {
            self.partitions.values_mut().for_each(|partition| partition.request_drain(now, actions));
        }
    }

    fn on_message(&mut self, now: Duration, stream: StreamId, message: WorkResponse, actions: &mut Vec<Action>) {
        // Messages on an abandoned stream are ignored: its successor may have contradicted them.
        let Some(partition) = self.partition_of(stream) else {
            return;
        };
        use work_response::Message;
        match message.message {
            Some(Message::Welcome(welcome)) => {
                if welcome
                    .epoch
                    .is_none_or(|epoch| self.accept_epoch_unless_older(now, epoch, Some(partition), actions))
                {
                    self.on_welcome(now, partition, &welcome, actions);
                }
            }
            Some(Message::Deliveries(Deliveries { deliveries })) => {
                for delivery in deliveries {
                    let epoch = delivery.token.map(|token| token.epoch);
                    if epoch.is_some_and(|epoch| !self.accept_epoch_unless_older(now, epoch, Some(partition), actions))
                    {
                        return;
                    }
                    self.on_delivery(now, partition, delivery, actions);
                }
            }
            Some(Message::Results(OutcomeResults { results })) => {
                for result in results {
                    self.on_report_result(now, partition, result, actions);
                }
            }
            Some(Message::Extended(results)) => self.on_extension_results(now, partition, &results, actions),
            Some(Message::GoAway(GoAway { leader, .. })) => {
                self.close_stream(now, partition, (!leader.is_empty()).then_some(&leader), actions);
            }
            Some(Message::IdleWanted(wanted)) => self.on_idle_wanted(partition, wanted),
            Some(Message::IdleDemand(demand)) => self.on_idle_demand(partition, demand.try_into().unwrap_or_default()),
            // Assignments of shards are only informative, and messages of a later protocol are ignored.
            Some(Message::Assignment(_)) | None => {}
        }
    }

    /// Opens a stream for work. Keeps the work whose leases the leader has adopted, and drops the partition's other
    /// work.
    fn on_welcome(&mut self, now: Duration, partition_id: u32, welcome: &Welcome, actions: &mut Vec<Action>) {
        let Some(partition) = self
            .partitions
            .get_mut(&partition_id)
            .filter(|partition| partition.connection.established_stream().is_none())
        else {
            return;
        };
        partition.connection.on_welcome();
        let adopted: HashSet<(&str, u64)> =
            welcome.adopted.iter().map(|lease| (lease.id.as_str(), lease.generation)).collect();
        let mut unfinished = 0;
        let mut lost = Vec::new();
        for id in self.held_work.ids_in_partition(partition_id) {
            let is_adopted = |work: &Work| adopted.contains(&(work.delivery.id.as_str(), work.delivery.generation));
            if self.held_work.get(id).is_some_and(is_adopted) {
                self.held_work.on_adopted(id);
                unfinished += 1;
            } else if let Some(work) = self.held_work.remove(id) {
                partition.dropped_without_report_count += 1;
                lost.push((id, work));
            }
        }
        partition.credit_window.on_welcome(now, adopted.len(), unfinished);
        if self.is_draining {
            partition.request_drain(now, actions);
        }
        for (id, work) in lost {
            // Another executor may have it by now.
            self.abort_after_lost_lease(now, id, &work, actions);
        }
    }

    fn on_delivery(&mut self, now: Duration, partition_id: u32, mut delivery: Delivery, actions: &mut Vec<Action>) {
        delivery.partition = partition_id;
        delivery.run_alone = delivery.run_alone && !self.run_alone_exempt_topics.contains(&delivery.topic);
        let delivery = Arc::new(delivery);
        let partition = self.partitions.entry(partition_id).or_default();
        if delivery.run_alone && partition.wants_occupancy {
            partition.credit_window.on_delivery_without_credit();
        } else {
            partition.credit_window.on_delivery(now);
        }
        if let Some((sequence, report)) = partition.outbox.find(&delivery.id, delivery.generation) {
            if matches!(report.outcome, delivery_outcome::Outcome::Success(_)) {
                // The work is done, and the report was lost with a leader: repeat the report, not the work.
                partition.outbox.resend_under_new_lease(sequence, delivery);
                partition.credit_window.on_delivery_ended();
                return;
            }
            // The server has moved on from the earlier delivery, so its report must not be repeated.
            partition.outbox.on_overtaken(sequence);
        }
        if let Some(older) = self.held_work.find_by_trigger(&delivery.id, delivery.generation) {
            // The older delivery has lost its lease, and two handlers must not run the same work.
            self.drop_lost_work(now, older, actions);
        }
        // The work of a shard stays in order: a delivery must not start before earlier work that was released.
        let partition = self.partitions.entry(partition_id).or_default();
        if partition.outbox.has_earlier_release(&delivery) {
            partition.queue_release(delivery);
        } else {
            self.held_work.insert(now, delivery, &self.settings);
        }
    }

    /// Handles the server's decision on a report: emits [`Action::Settled`] if it is final, or schedules the report to
    /// be sent again.
    fn on_report_result(&mut self, now: Duration, partition_id: u32, result: OutcomeResult, actions: &mut Vec<Action>) {
        let random = self.next_random();
        let partition = self.partitions.entry(partition_id).or_default();
        let verdict = result.verdict();
        let is_transient = is_transient(&result);
        // A quick retry can arrive before the result of the failure that caused it.
        let overtaken =
            partition.outbox.take_overtaken(result.sequence).filter(|_| verdict == OutcomeVerdict::Accepted);
        if let Some(error) = result.error.as_ref().filter(|_| verdict == OutcomeVerdict::Error)
            && let Some(report) = partition.outbox.success_with_output(result.sequence)
        {
            let delivery = report.delivery.clone();
            let is_first_failure = report.transient_errors == 0;
            let error = client::Error::from_item(error);
            if is_transient {
                // The server takes no output while it is overloaded or being upgraded, which can outlast the lease.
                let max = REPORT_BACKOFF.max.min(lease::length(&delivery) / 3);
                partition.outbox.retry_later(now, result.sequence, &Backoff { max, ..REPORT_BACKOFF }, random);
                // `false` is the flag `not_started`: the handler has run.
                partition.queue_lease_extension(held_lease_proto(&delivery), false);
                if is_first_failure && error.reason().is_some_and(|reason| reason.as_str() == "UPGRADE_UNFINISHED") {
                    self.record_incident(&delivery, || Incident::OutputNotYetAccepted { error: error.to_string() });
                }
            } else {
                // Another attempt would repeat the work, and its output would be rejected again.
                let failure = Outcome::fail(format!("the server rejected the output: {error}")).into_proto();
                partition.outbox.remove(result.sequence);
                partition.outbox.push(delivery.clone(), failure.clone());
                self.record_incident_of_report(&delivery, &failure);
            }
        } else if is_transient {
            partition.outbox.retry_later(now, result.sequence, &REPORT_BACKOFF, random);
        } else if let Some(report) = partition.outbox.remove(result.sequence).or(overtaken) {
            partition.dropped_without_report_count += u64::from(verdict == OutcomeVerdict::Error);
            let delivery = report.delivery;
            let outcome = report.outcome;
            actions.push(Action::Settled(Settled { delivery, outcome, verdict, result }));
        }
    }

    /// Handles the response to an extension, and the unrequested message with which the server aborts work.
    fn on_extension_results(
        &mut self,
        now: Duration,
        partition_id: u32,
        results: &ExtendResults,
        actions: &mut Vec<Action>,
    ) {
        // An empty response confirms a drain: see `PartitionState::request_drain`.
        if results.extended.is_empty() && results.lost.is_empty() {
            self.partitions.entry(partition_id).or_default().drain_unconfirmed_until = None;
        }
        for lease in &results.extended {
            if let Some(id) = self.held_work.find_lease(lease) {
                self.held_work.on_extended(id);
            }
        }
        for lease in &results.lost {
            if let Some(id) = self.held_work.find_lease(lease) {
                self.drop_lost_work(now, id, actions);
            }
        }
    }

    /// Drops work whose lease the server has taken away. There is nothing to report.
    fn drop_lost_work(&mut self, now: Duration, id: WorkId, actions: &mut Vec<Action>) {
        let Some(work) = self.held_work.remove(id) else {
            return;
        };
        let partition = self.partitions.entry(work.delivery.partition).or_default();
        partition.credit_window.on_delivery_ended();
        partition.dropped_without_report_count += 1;
        self.abort_after_lost_lease(now, id, &work, actions);
    }

    fn abort_after_lost_lease(&mut self, now: Duration, id: WorkId, work: &Work, actions: &mut Vec<Action>) {
        if work.is_running() {
            self.record_incident(&work.delivery, || Incident::LeaseLost);
            self.abort_handler(now, id, &work.delivery, AbortCause::LeaseLost, actions);
        }
    }

    fn finish_work(&mut self, now: Duration, id: WorkId, outcome: delivery_outcome::Outcome) {
        // The outcome of a handler that has lost its lease is ignored.
        let Some(work) = self.held_work.remove(id) else {
            return;
        };
        if let Some(started) = work.lease.started_at() {
            self.prefetch.record_run_time(now.saturating_sub(started));
        }
        self.results_awaited_until = now.saturating_add(REPORT_RESULTS_WAIT_MAX);
        self.record_incident_of_report(&work.delivery, &outcome);
        self.partitions.entry(work.delivery.partition).or_default().queue_report(work.delivery, outcome);
    }

    /// Requests the lease extensions that are due, and ends the work whose time is up.
    fn check_leases(&mut self, now: Duration, actions: &mut Vec<Action>) {
        while let Some(due) = self.held_work.fire_next_due_timer(now) {
            let (LeaseTimer::Extend { work: id, .. } | LeaseTimer::Expired(id)) = due;
            let Some(work) = self.held_work.get(id) else {
                continue;
            };
            let partition = self.partitions.entry(work.delivery.partition).or_default();
            match due {
                LeaseTimer::Extend { not_started, .. } => {
                    partition.queue_lease_extension(work.to_held_lease(), not_started)
                }
                LeaseTimer::Expired(_) if !work.is_running() => {
                    partition.queue_release(work.delivery.clone());
                    self.held_work.remove(id);
                }
                LeaseTimer::Expired(_) if self.has_aborted_all_handlers => {
                    self.finish_work(now, id, interrupted_by_shutdown_outcome())
                }
                LeaseTimer::Expired(_) => {
                    let delivery = work.delivery.clone();
                    let expiry = work.lease.expiry();
                    self.abort_handler(now, id, &delivery, AbortCause::Expired, actions);
                    let report = self.report_of_expiry(&delivery, expiry);
                    self.finish_work(now, id, report);
                }
            }
        }
    }

    /// Returns the number of deliveries that occupy a handler or need one.
    fn deliveries_needing_handlers(&self) -> usize {
        self.held_work.len() + self.stopping_handlers.len()
    }

    fn is_idle(&self) -> bool {
        let is_settled =
            |partition: &PartitionState| partition.outbox.is_empty() && partition.drain_unconfirmed_until.is_none();
        self.held_work.len() == 0 && self.stopping_handlers.is_empty() && self.partitions.values().all(is_settled)
    }

    /// SplitMix64: good enough for jitter, and the same in every run of a seed.
    fn next_random(&mut self) -> u32 {
        self.random_state = self.random_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random_state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z >> 32) as u32
    }
}

/// Returns whether the report that got this result must be sent again.
fn is_transient(result: &OutcomeResult) -> bool {
    match result.verdict() {
        OutcomeVerdict::Accepted
        | OutcomeVerdict::AlreadyDecided
        | OutcomeVerdict::Superseded
        | OutcomeVerdict::NotFound => false,
        // A result without a verdict leaves the outcome unknown.
        OutcomeVerdict::Unspecified => true,
        OutcomeVerdict::Error => {
            let error = result.error.as_ref().map(client::Error::from_item);
            error.is_none_or(|error| error.is_retryable())
        }
    }
}

#[cfg(test)]
mod tests;
