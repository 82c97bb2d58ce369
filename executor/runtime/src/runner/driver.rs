//! Passes events to the engine of each pool, and carries out its actions. An *engine* is the executor's state machine,
//! which does no I/O.
//!
//! Each pool has its own engine and streams, so pools share neither concurrency nor credit. They share the lookups of
//! leaders, the warnings about connections, and the [`Summary`], the counts that the executor returns at its end.
//!
//! `work` is always an engine's id of one delivery.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{LeadersResponse, OutcomeVerdict, SnoozeCause, WorkResponse, delivery_outcome, work_response};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Observers;
use super::connections::{Connections, NodeEvent};
use super::jobs::{JobEnd, JobEvent, Jobs};
use super::log::JobLog;
use super::process::ProcessMember;
use super::{Executor, PoolId, Summary};
use crate::delivery::{DEADLINE_MAX, Delivery};
use crate::engine::{Action, Engine, Event, Settings, Settled};
use crate::monitor::{ConnectionMonitor, TroubleNotice};
use crate::outcome::Outcome;

/// The reason with which servers end a stream when another one has the same executor name.
const NAME_TAKEN_REASON: &str = "a newer stream of this executor took over";
/// The shortest interval between two warnings about a rejected cluster epoch, or about a shared name.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long progress is collected before it is sent.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Driver {
    pools: Vec<PoolEngine>,
    /// The origin of the engines' times.
    started_at: Instant,
    connections: Connections,
    jobs: Jobs,
    /// The time at which the collected progress goes to the engines.
    flush_progress_at: Option<Duration>,
    log: JobLog,
    observers: Observers,
    monitor: ConnectionMonitor,
    /// The partitions whose leader has accepted a stream.
    reached_partitions: BTreeSet<u32>,
    /// The cluster's option `seller.name`, which leaders send when they accept a stream.
    seller_name: Arc<str>,
    epoch_warned_at: Option<Instant>,
    name_warned_at: Option<Instant>,
    is_draining: bool,
    is_interrupted: bool,
    summary: Summary,
}

struct PoolEngine {
    engine: Engine,
    member: ProcessMember,
    actions: Vec<Action>,
    /// The time at which the engine must advance. An event sets it to zero, which means at once. Engines that are not
    /// due are skipped, so idle pools cost nothing.
    wake_at: Option<Duration>,
    /// The result of [`Engine::without_stream`] after the last advance.
    partitions_without_stream: Option<Vec<u32>>,
    awaits_leaders: bool,
    is_drained: bool,
}

impl PoolEngine {
    fn new(engine: Engine) -> Self {
        let wake_at = Some(Duration::ZERO);
        PoolEngine {
            engine,
            member: ProcessMember(uuid::Uuid::now_v7()),
            actions: Vec::new(),
            wake_at,
            partitions_without_stream: None,
            awaits_leaders: false,
            is_drained: false,
        }
    }

    fn handle(&mut self, now: Duration, event: Event) {
        self.wake_at = Some(Duration::ZERO);
        self.engine.handle(now, event, &mut self.actions);
    }

    fn on_leaders(&mut self, now: Duration, response: Option<&LeadersResponse>) {
        // A response from a cluster that a restore has replaced counts as a failed lookup.
        let accepted = response.filter(|response| {
            response.epoch.is_none_or(|epoch| self.engine.accept_leaders_epoch(now, epoch, &mut self.actions))
        });
        let event = accepted.map_or(Event::LeadersFailed, |LeadersResponse { leaders, .. }| {
            Event::Leaders(
                leaders.iter().map(|leader| (leader.partition, leader.endpoint.clone(), leader.term)).collect(),
            )
        });
        self.awaits_leaders = false;
        self.handle(now, event);
    }
}

impl Driver {
    pub fn new(
        executor: Executor,
        events: mpsc::Sender<NodeEvent>,
        job_events: mpsc::UnboundedSender<JobEvent>,
    ) -> Self {
        let Executor {
            client,
            pool_settings: pools,
            handlers,
            run_alone_exempt_topics: exempt_topics,
            built_in_time_limits,
            observers,
            ..
        } = executor;
        let pool = |settings| {
            // The seed identifies this process, and keeps executors from reconnecting at the same time after a
            // failover.
            let engine = Engine::new(Settings { seed: uuid::Uuid::now_v7().as_u64_pair().1, ..settings })
                .with_fallback_addresses(client.endpoints().to_vec())
                // The server asks that a job runs alone if it may have crashed an executor. These topics ignore that.
                .with_run_alone_exempt_topics(exempt_topics.clone())
                .with_built_in_time_limits(built_in_time_limits.clone())
                // An aborted handler counts as running until `on_job_end` reports that it has stopped.
                .with_confirmed_aborts()
                // An incident describes how a job did not succeed. `advance_engines` logs them.
                .with_incident_recording();
            PoolEngine::new(engine)
        };
        Driver {
            pools: pools.into_iter().map(pool).collect(),
            started_at: Instant::now(),
            connections: Connections::new(client, events),
            jobs: Jobs::new(handlers, job_events),
            flush_progress_at: None,
            log: JobLog::default(),
            observers,
            monitor: ConnectionMonitor::default(),
            seller_name: Arc::default(),
            reached_partitions: BTreeSet::new(),
            epoch_warned_at: None,
            name_warned_at: None,
            is_draining: false,
            is_interrupted: false,
            summary: Summary::default(),
        }
    }

    pub fn on_node_event(&mut self, event: NodeEvent) {
        let now = self.started_at.elapsed();
        match event {
            NodeEvent::Stream(pool, event) => {
                self.observe_stream_event(pool, &event);
                self.pools[pool].handle(now, event);
            }
            NodeEvent::Leaders(response) => {
                let waiting = self.pools.iter_mut().filter(|pool| pool.awaits_leaders);
                waiting.for_each(|pool| pool.on_leaders(now, response.as_ref()));
            }
            NodeEvent::LeaderLookupEnded(error) => self.monitor.on_leader_lookup(error),
            NodeEvent::StreamEnded(partition, error) => self.monitor.on_stream_end(partition, error),
        }
    }

    /// Updates the driver's own state from an event of a stream, before the engine gets it.
    fn observe_stream_event(&mut self, pool: PoolId, event: &Event) {
        let (stream, message) = match event {
            Event::Closed { stream, .. } => return self.connections.close(pool, *stream),
            Event::Message { stream, message: WorkResponse { message: Some(message) } } => (*stream, message),
            _ => return,
        };
        match message {
            work_response::Message::Welcome(welcome) => {
                self.reached_partitions.extend(self.connections.partition_of(pool, stream));
                if let Some(name) = &welcome.seller_name {
                    self.seller_name = name.as_str().into();
                }
            }
            work_response::Message::GoAway(go_away)
                if go_away.reason == NAME_TAKEN_REASON && self.connections.partition_of(pool, stream).is_some() =>
            {
                self.warn_of_shared_name();
            }
            _ => {}
        }
    }

    fn warn_of_shared_name(&mut self) {
        if self.name_warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.name_warned_at = Some(Instant::now());
            tracing::warn!("another stream with this executor's name took over: give each process its own name");
        }
    }

    pub fn on_job_event(&mut self, event: JobEvent) {
        match event {
            JobEvent::End(end) => self.on_job_end(end),
            JobEvent::Progress => self.flush_progress_at = Some(self.started_at.elapsed() + PROGRESS_INTERVAL),
        }
    }

    fn on_job_end(&mut self, JobEnd { pool, work, report }: JobEnd) {
        let was_aborted = !self.jobs.remove(pool, work);
        let now = self.started_at.elapsed();
        let pool = &mut self.pools[pool];
        pool.wake_at = Some(Duration::ZERO);
        match report {
            Some(report) => pool.engine.report(now, work, report),
            // Confirm to the engine that the aborted handler has ended.
            None if was_aborted => pool.engine.stopped(now, work),
            None => pool.handle(now, Event::Finished { work, outcome: Outcome::retry("the handler gave no outcome") }),
        }
    }

    /// Begins a graceful shutdown: no further handler starts, and the running ones may finish.
    pub fn begin_drain(&mut self) {
        let now = self.started_at.elapsed();
        self.is_draining = true;
        self.jobs.signal_drain();
        self.pools.iter_mut().for_each(|pool| pool.handle(now, Event::Drain));
    }

    /// Stops the running handlers, because the shutdown cannot wait for them any longer.
    pub fn interrupt_running_handlers(&mut self) {
        // Carry out the pending aborts first: once `is_interrupted` is set, the summary no longer counts aborts.
        (0..self.pools.len()).for_each(|pool| self.execute_pending_actions(pool));
        self.is_interrupted = true;
        self.jobs.signal_interrupt();
        for pool in &mut self.pools {
            pool.wake_at = Some(Duration::ZERO);
            pool.engine.interrupt(self.started_at.elapsed(), &mut pool.actions);
        }
    }

    pub fn wake_all_engines(&mut self) {
        self.pools.iter_mut().for_each(|pool| pool.wake_at = Some(Duration::ZERO));
    }

    /// Advances the engines that have had an event or a timer, and carries out their actions.
    pub fn advance_engines(&mut self) {
        let now = self.started_at.elapsed();
        self.log.reset_warning_limit_if_due(now);
        if self.flush_progress_at.take_if(|at| *at <= now).is_some() {
            for ((pool, work), progress) in self.jobs.take_progress() {
                self.pools[pool].engine.progress(work, progress);
                self.pools[pool].wake_at = Some(Duration::ZERO);
            }
        }
        for id in 0..self.pools.len() {
            let pool = &mut self.pools[id];
            if pool.wake_at.is_none_or(|at| at > now) {
                continue;
            }
            pool.member.advance(&mut pool.engine, now, &mut pool.actions);
            pool.wake_at = pool.engine.wake_at();
            pool.partitions_without_stream = pool.engine.without_stream();
            // Log before the actions run, so that an abandoned handler is logged before its trigger starts again.
            for (delivery, incident) in pool.engine.take_incidents() {
                self.log.log_incident(&delivery, &incident);
            }
            self.execute_pending_actions(id);
        }
    }

    pub fn wake_at(&self) -> Option<Instant> {
        let pools = self.pools.iter().map(|pool| pool.wake_at);
        self.started_at.checked_add(pools.chain([self.monitor.wake_at(), self.flush_progress_at]).flatten().min()?)
    }

    pub fn has_running_handlers(&self) -> bool {
        self.pools.iter().any(|pool| pool.engine.has_active_handlers())
    }

    /// Returns the latest [`Engine::last_expected_end`] of all pools.
    pub fn last_expected_end(&self) -> Option<Instant> {
        let end = self.pools.iter().filter_map(|pool| pool.engine.last_expected_end()).max()?;
        Some(self.instant_of(end))
    }

    /// Converts a time of the engines.
    fn instant_of(&self, time: Duration) -> Instant {
        self.started_at + time.min(DEADLINE_MAX)
    }

    pub fn is_drained(&self) -> bool {
        self.pools.iter().all(|pool| pool.is_drained)
    }

    /// Logs connection problems and notifies the observer, if that is due.
    pub fn report_problems(&mut self) {
        if let Some((rejected, current)) =
            self.pools.iter_mut().filter_map(|pool| pool.engine.take_rejected_epoch()).max()
            && self.epoch_warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            self.epoch_warned_at = Some(Instant::now());
            tracing::warn!(
                "rejected a node of cluster epoch {rejected}, because a restore has raised the epoch to {current}: \
                 stop the nodes of the old cluster, or restart this executor if it should work for them"
            );
        }
        let missing = self.partitions_without_stream();
        let trouble = match self.monitor.take_due_notice(self.started_at.elapsed(), missing.as_deref()) {
            None => return,
            Some(TroubleNotice::Trouble(trouble)) => {
                tracing::warn!("{}", trouble.message);
                Some(trouble)
            }
            // A shutdown needs no further stream, so none is missing, although the problem is not over.
            Some(TroubleNotice::Resolved) if self.is_draining => return,
            Some(TroubleNotice::Resolved) => {
                tracing::info!("connected to every partition");
                None
            }
        };
        if let Some(observer) = &self.observers.on_trouble {
            observer(trouble.as_ref());
        }
    }

    pub fn into_summary(mut self) -> Summary {
        self.log.flush();
        let counts = self.pools.iter().map(|pool| pool.engine.counts());
        let unconfirmed: usize = counts.map(|(running, queued, reported)| running + queued + reported).sum();
        if unconfirmed > 0 {
            tracing::warn!(
                jobs = unconfirmed,
                "the cluster did not confirm all reports: these jobs may be delivered again when their leases end"
            );
        }
        Summary {
            // The deliveries that were left unfinished or unconfirmed.
            left: self.summary.left + unconfirmed as u64,
            partitions: self.reached_partitions.len() as u64,
            ..self.summary
        }
    }

    /// Returns the partitions to which any pool lacks a stream, or `None` until the partitions are known.
    fn partitions_without_stream(&self) -> Option<Vec<u32>> {
        let mut missing = BTreeSet::<u32>::new();
        for pool in &self.pools {
            missing.extend(pool.partitions_without_stream.as_ref()?);
        }
        Some(missing.into_iter().collect())
    }

    fn execute_pending_actions(&mut self, pool: PoolId) {
        let mut actions = std::mem::take(&mut self.pools[pool].actions);
        actions.drain(..).for_each(|action| self.execute_action(pool, action));
        self.pools[pool].actions = actions;
    }

    fn execute_action(&mut self, pool: PoolId, action: Action) {
        match action {
            Action::AskLeaders => {
                if !self.pools.iter().any(|pool| pool.awaits_leaders) {
                    self.connections.start_leader_lookup();
                }
                self.pools[pool].awaits_leaders = true;
            }
            Action::Dial { stream, endpoint, hello } => {
                self.summary.streams += 1;
                self.connections.open_stream(pool, stream, endpoint, hello);
            }
            Action::HangUp { stream } => self.connections.close(pool, stream),
            Action::Send { stream, request } => self.connections.send(pool, stream, request),
            Action::Start { work, delivery, deadline } => {
                self.summary.started += 1;
                let deadline = deadline.map(|deadline| self.instant_of(deadline));
                self.jobs.start(
                    pool,
                    work,
                    Delivery::new(delivery, deadline).with_seller_name(self.seller_name.clone()),
                );
            }
            Action::Abort { work, cause } => {
                self.summary.aborted += u64::from(!self.is_interrupted);
                self.jobs.abort(pool, work, cause);
            }
            Action::Settled(settled) => self.on_settled(&settled),
            Action::Drained => self.pools[pool].is_drained = true,
        }
    }

    /// Counts the server's final answer (its verdict) to a reported outcome, and passes it to the observer.
    fn on_settled(&mut self, settled: &Settled) {
        // The summary and the observer count the outcomes of handlers. Released work was returned to the server before
        // a handler started.
        if matches!(settled.outcome, delivery_outcome::Outcome::Release(_)) {
            return;
        }
        if let delivery_outcome::Outcome::Snooze(snooze) = &settled.outcome {
            // A handler that the shutdown has interrupted leaves its job unfinished.
            self.summary.left += u64::from(snooze.cause() == SnoozeCause::Interrupted);
        }
        match settled.verdict {
            OutcomeVerdict::Accepted => self.summary.accepted += 1,
            OutcomeVerdict::AlreadyDecided => self.summary.already_decided += 1,
            // A newer delivery or generation exists, so the report changed nothing.
            OutcomeVerdict::Superseded => self.summary.superseded += 1,
            OutcomeVerdict::NotFound | OutcomeVerdict::Error | OutcomeVerdict::Unspecified => {
                self.summary.refused += 1;
                let delivery = &settled.delivery;
                let error = settled.result.error.as_ref().map(client::Error::from_item);
                tracing::warn!(
                    id = %delivery.id,
                    generation = delivery.generation,
                    verdict = settled.verdict.as_str_name(),
                    error = error.map(tracing::field::display),
                    "the server rejected a report permanently"
                );
            }
        }
        if let Some(observer) = &self.observers.on_settled {
            observer(settled);
        }
    }
}
