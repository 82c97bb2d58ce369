//! The dispatcher: assigns fired triggers to executors, and turns their outcomes into commands for the log.
//!
//! There is one dispatcher per partition and leader term. It does no I/O: the caller passes events to its methods,
//! [`Dispatcher::poll`] returns actions, and rows are read through a [`RowSource`].
//!
//! It reads no clock. `now` holds the leader's clock readings, and never goes back within a term. Lateness is measured
//! in replicated time, which may jump or stand still. Durations (leases, the grace period, rates, repeated proposals)
//! use the monotonic clock.
//!
//! Among the modules, `assign` divides shards among executors, and `rebalance` moves waiting rows away from a busy one.
//! `abort` cancels a trigger even if it has fired, and `withdraw` replaces undelivered work with a business command.
//! `readiness` estimates whether a poll for work would get any, and `activity` counts work by minute.
//!
//! # Terms
//!
//! - A *row* is a stored trigger. It is *ready* when it was read into memory, and *held* while it has a lease.
//! - The *look-ahead* is the limited space for the ready rows of a lane.
//! - *Credit* is the number of further deliveries that an executor allows.
//! - A *session* is an executor's stream or unary poll. The *members* of a topic are the sessions among which its
//!   shards are divided.
//! - An outcome is *undecided* until its command is applied. A *run* is one command with many successes.
//! - An *offer* is a delivery that uses no attempt until the executor *claims* it, when a handler starts.
//! - A *suspect* is a job whose expired leases suggest that it crashes executors. It must run alone.
//! - A *poll* is one call of [`Dispatcher::poll`]. A *unary poll* is a worker's request for work without a stream.
//!
//! # Invariants
//!
//! Tests and the simulation call `check_invariants` after each poll.
//!
//! - The deliveries in flight never exceed an executor's credit.
//! - A row is dispatched again only if the log has counted a failed attempt (an expired lease is one), if it was
//!   snoozed or never started, or under a new leader.
//! - Within a lane, the rows of a shard are first dispatched in order of position.
//! - Every row that has fired and not ended is dispatched once its topic is not paused and an executor has credit for
//!   it. If necessary, this is not the executor that owns its shard.
//! - Memory is bounded by credit, the look-ahead and `undecided_outcomes_max`, apart from the positions of suspects.
//! - A topic that needs a visit is active. A poll costs nothing for the others.
//!
//! Only in-memory state is lost when a term ends. The next leader reads the rows that have not ended. During a grace
//! period, executors list their work in their hello messages, and the leader adopts those leases. It also
//! adopts those that the earlier leader hands over.

mod abort;
mod activity;
mod assign;
mod deliver;
mod floors;
#[cfg(any(test, feature = "invariant-checks"))]
mod invariants;
mod lanes;
mod late;
mod leases;
mod outcomes;
mod priority;
mod proposals;
mod rate_limits;
mod readiness;
mod rebalance;
mod sessions;
mod shares;
mod status;
mod topics;
mod types;
mod withdraw;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use activity::{ErrorCount, MinuteActivity};
pub use assign::{SHARDS, shard_of};
pub use late::{
    FirstDelivery, LateCause, LateTrigger, LatenessEvents, cause_of_late_completion, cause_of_late_delivery,
};
pub use leases::{HandedOverLease, Handover, HandoverEnd, Holding, TriggerGeneration};
pub use readiness::Readiness;
pub use status::{HeldBackSlots, LaneStatus, RunningAttempt, RunningTriggers, SessionStatus, SessionlessWork, Status};
pub use types::{
    Action, Config, Delivery, ExecutorLeaseRef, ExtendResult, FiredRow, Hello, IdleDemand, Marks, Occupancy,
    OutcomeReporterId, OutcomeResult, OutcomeVerdict, ProposalResult, ProposalTicket, ReportedOutcome, RetryHints,
    RowLocation, RowSource, ScanProgress, SessionId, TermStart, Topic, TopicName, WaitCause, Welcome, WorkProgress,
    WorkResult,
};
pub use withdraw::Withdrawal;

use crate::command::FencingToken;
use crate::lane::{Class, LaneId, TopicId};
use crate::record::LeaseDurationHistory;
use crate::reply::Effect;
use crate::store::StoreError;
use crate::time::{Delay, Now, Timestamp, Uptime};
use deliver::{DeliveryState, NamespaceRoundRobin};
use floors::FloorRaiser;
use lanes::LaneState;
use leases::{Lease, Leases};
use proposals::Proposals;
use rate_limits::{TokenBucket, even_rate_share_milli};
use sessions::Sessions;
use shares::{LimitShare, ShareTracker};
use topics::Topics;

/// The lease of a topic whose settings have none.
const LEASE_DEFAULT: Delay = Delay::from_secs(30);

/// The dispatcher of one partition and term. See the [module documentation](self).
#[derive(Debug)]
pub struct Dispatcher {
    config: Config,
    term: TermStart,
    /// The end of the grace period, in which a new leader waits for executors to report their leases.
    failover_grace_end: Uptime,
    /// The end of the separate grace period for rows with a concurrency key. `None` once it has passed.
    concurrency_key_grace_end: Option<Uptime>,
    watermark: Timestamp,
    topics: Topics,
    round_robin_by_namespace: Vec<NamespaceRoundRobin>,
    delivery: DeliveryState,
    sessions: Sessions,
    leases: Leases,
    /// The namespaces and tokens of earlier leaders' leases that were released before this one knew them.
    unknown_releases: BTreeSet<(Arc<str>, FencingToken)>,
    /// The earlier terms whose handovers have arrived whole, with the times from their [`HandoverEnd`].
    unknown_lease_expiries_by_term: BTreeMap<u64, Vec<(TopicId, Uptime)>>,
    proposals: Proposals,
    shares: ShareTracker,
    floors: FloorRaiser,
    /// Topics whose executors must be notified of their number of shards.
    topics_with_unannounced_shards: BTreeSet<TopicId>,
    /// Lanes with successes to be merged into runs.
    lanes_with_successes: BTreeSet<LaneId>,
    /// The time until which runs with business commands wait for further successes. All lanes share it, so that their
    /// runs share a log entry.
    business_runs_fill_until: Uptime,
    /// The feature level in force, which determines what may be proposed.
    feature_level: u32,
    /// The size of the ready rows of all lanes.
    total_ready_bytes: usize,
    lateness: late::LatenessRecorder,
}

#[derive(Debug)]
struct TopicState {
    info: Arc<Topic>,
    is_active: bool,
    /// Whether its lanes may seem to have a backlog only because their marks are new.
    has_new_marks: bool,
    lease_duration_history: LeaseDurationHistory,
    /// Index into `round_robin_by_namespace`.
    namespace_index: usize,
    shards: assign::ShardAssignment,
    /// In the order of [`Class::DELIVERABLE`].
    lanes: [LaneState; 6],
    /// Number of deliveries in flight.
    in_flight: u32,
    /// Number of first attempts in flight, by shard.
    in_flight_by_shard: BTreeMap<u16, u32>,
    /// Paces firing under a rate limit.
    firing_bucket: TokenBucket,
    /// Counts the retries that have taken tokens from `firing_bucket`. Retries regularly let a lower priority go first,
    /// so that they cannot starve it.
    firing_debts: priority::RetryDebts,
    /// Paces deliveries, which matters when work fired before the limit was set or while no executor took it.
    delivery_bucket: TokenBucket,
    /// Its share of the limits for all partitions together, if it has had such a limit.
    limit_share: Option<Box<LimitShare>>,
    /// For each priority, the last poll in which it had nothing more to dispatch.
    exhausted_in_poll: [u64; 3],
    /// When its last pause ended in this term.
    resumed_at: Timestamp,
    /// Until this time, only a suspect may use the room under its limits.
    reserved_for_suspect_until: Uptime,
    drain: Option<deliver::Drain>,
    timed_offers: deliver::TimedOffers,
    /// Its work since the last call of [`Dispatcher::take_activity`].
    activity_minutes: Vec<MinuteActivity>,
    /// Whether rows may have become due since the last call of [`Dispatcher::take_due_or_leased_topics`].
    may_have_newly_due_rows: bool,
}

impl TopicState {
    fn lease_duration(&self) -> Delay {
        let lease = match self.info.settings.lease_ms {
            0 => LEASE_DEFAULT,
            ms => Delay::from_millis(ms),
        };
        self.max_run_time().map_or(lease, |max_run| lease.min(max_run))
    }

    fn max_run_time(&self) -> Option<Delay> {
        let ms = self.info.settings.max_run_ms;
        (ms > 0).then(|| Delay::from_millis(ms))
    }

    fn lane_mut(&mut self, id: LaneId) -> Option<&mut LaneState> {
        self.lanes.get_mut(priority::lane_index_of(id.class())?)
    }

    /// Counts a delivery as in flight.
    fn add_to_in_flight(&mut self, lease: &Lease) {
        self.in_flight += 1;
        if !lease.lane.class().is_retry() {
            *self.in_flight_by_shard.entry(lease.shard).or_default() += 1;
        }
    }

    /// Stops counting a delivery as in flight.
    fn remove_from_in_flight(&mut self, lease: &Lease) {
        self.in_flight -= 1;
        if !lease.lane.class().is_retry()
            && let Entry::Occupied(mut count) = self.in_flight_by_shard.entry(lease.shard)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    /// Records why a lane still has waiting rows, or clears the cause if it has none.
    fn set_or_clear_wait_cause(&mut self, lane_index: usize, cause: WaitCause) {
        let paused = self.info.settings.paused;
        let lane = &mut self.lanes[lane_index];
        // `Queued` only means that other topics were served first, or that the rows were not read yet. If missing or
        // busy executors have caused the backlog, they stay its cause.
        lane.delivery_wait_cause = lane.has_backlog().then_some(match (lane.delivery_wait_cause, cause) {
            (Some(WaitCause::NoCredit | WaitCause::NoExecutor), WaitCause::Queued) => WaitCause::NoCredit,
            _ => cause,
        });
        lane.were_executors_full = cause == WaitCause::NoCredit && lane.ready_count > 0;
        let waits_to_fire = paused || lane.marks.released.is_some() && lane.may_have_unreleased_due_rows;
        if lane.delivery_wait_cause.is_none() && !waits_to_fire {
            lane.firing_wait_cause = None;
        }
    }
}

impl Dispatcher {
    /// Creates the dispatcher for a term that begins `now`. It delivers nothing until it has topics, lanes and
    /// sessions.
    pub fn new(config: Config, term: TermStart, now: Now) -> Self {
        Dispatcher {
            failover_grace_end: now.uptime.after(config.failover_grace),
            concurrency_key_grace_end: Some(now.uptime.after(config.concurrency_key_grace)),
            lateness: late::LatenessRecorder::new(&config, term, now.time),
            config,
            watermark: term.watermark_at_start,
            term,
            topics: Topics::default(),
            round_robin_by_namespace: Vec::new(),
            delivery: DeliveryState::default(),
            sessions: Sessions::default(),
            leases: Leases::default(),
            unknown_releases: BTreeSet::new(),
            unknown_lease_expiries_by_term: BTreeMap::new(),
            proposals: Proposals::default(),
            shares: ShareTracker::default(),
            floors: FloorRaiser::default(),
            topics_with_unannounced_shards: BTreeSet::new(),
            lanes_with_successes: BTreeSet::new(),
            business_runs_fill_until: Uptime::default(),
            feature_level: 0,
            total_ready_bytes: 0,
        }
    }

    /// Adds a topic or updates its settings. If the name or namespace differs from the known one, the number was
    /// reused, and the old topic is forgotten.
    pub fn set_topic(&mut self, now: Now, topic: Topic) {
        let id = topic.id;
        let is_other_topic =
            |existing: &TopicState| existing.info.namespace != topic.namespace || existing.info.name != topic.name;
        if self.topics.get(&id).is_some_and(is_other_topic) {
            self.forget_topic(id);
        }
        if let Some(existing) = self.topics.get_mut(&id) {
            let namespace = existing.info.namespace.clone();
            let name = existing.info.name.clone();
            let settings = topic.settings;
            if existing.info.settings.paused && !settings.paused {
                existing.resumed_at = now.time;
                // Keep the partitions from all delivering at the same instant after the resume.
                if let Some(rate) =
                    even_rate_share_milli(&settings).filter(|_| existing.assigned_rate_share().is_none())
                {
                    existing.delivery_bucket.stagger(now.uptime, rate, self.config.partition);
                }
            }
            for lane in &mut existing.lanes {
                // The first deliveries after a pause were delayed by it, however long ago it ended.
                if settings.paused {
                    lane.firing_wait_cause = Some(WaitCause::Paused);
                }
                lane.may_have_unreleased_due_rows = true;
            }
            existing.info = Arc::new(Topic { id, namespace, name, settings });
        } else {
            self.add_topic(now, topic);
        }
    }

    fn add_topic(&mut self, now: Now, topic: Topic) {
        let id = topic.id;
        let namespace_index = match self.topics.first_in_namespace(&topic.namespace) {
            Some(existing) => existing.namespace_index,
            None => {
                self.round_robin_by_namespace.push(NamespaceRoundRobin::default());
                self.round_robin_by_namespace.len() - 1
            }
        };
        for session in self.sessions.values_mut() {
            if session.namespace == topic.namespace && session.topic_names.contains(&topic.name) {
                session.existing_topic_ids.push(id);
            }
        }
        let firing_wait = topic.settings.paused.then_some(WaitCause::Paused);
        let lane = |class| {
            let mut lane = LaneState::new(LaneId::new(id, class));
            lane.firing_wait_cause = firing_wait;
            lane
        };
        let state = TopicState {
            info: Arc::new(topic),
            is_active: false,
            has_new_marks: false,
            lease_duration_history: LeaseDurationHistory::default(),
            namespace_index,
            shards: assign::ShardAssignment::default(),
            lanes: Class::DELIVERABLE.map(lane),
            in_flight: 0,
            in_flight_by_shard: BTreeMap::new(),
            firing_bucket: TokenBucket::new(now.uptime),
            firing_debts: priority::RetryDebts::default(),
            delivery_bucket: TokenBucket::new(now.uptime),
            limit_share: None,
            exhausted_in_poll: [0; 3],
            resumed_at: Timestamp::MIN,
            reserved_for_suspect_until: Uptime::default(),
            drain: None,
            timed_offers: deliver::TimedOffers::default(),
            activity_minutes: Vec::new(),
            may_have_newly_due_rows: true,
        };
        self.topics.insert(state);
        self.reassign_shards(id);
    }

    /// Sets the longer lease durations that a topic had before, which executors may still use. Call it after each
    /// [`Self::set_topic`].
    pub fn set_former_lease_durations(&mut self, id: TopicId, history: LeaseDurationHistory) {
        if let Some(topic) = self.topics.get_mut(&id) {
            topic.lease_duration_history = history;
        }
    }

    /// Forgets an empty topic whose number was reused.
    fn forget_topic(&mut self, id: TopicId) {
        let Some(topic) = self.topics.remove(id) else {
            return;
        };
        for session in self.sessions.values_mut() {
            session.existing_topic_ids.retain(|other| *other != id);
        }
        self.total_ready_bytes -= topic.lanes.iter().map(|lane| lane.ready_bytes).sum::<usize>();
        self.lanes_with_successes.retain(|lane| lane.topic() != id);
        self.floors.forget_topic(id);
        self.topics_with_unannounced_shards.remove(&id);
        self.shares.forget_topic(id);
    }

    /// Sets the stored marks of a lane. Call it at the start and whenever they change. Lanes of unknown topics are
    /// ignored.
    pub fn set_lane_marks(&mut self, lane: LaneId, marks: Marks) {
        let Some(topic) = self.topics.get_mut(&lane.topic()) else { return };
        topic.has_new_marks = true;
        if let Some(lane) = topic.lane_mut(lane) {
            lane.set_marks(marks);
        }
    }

    /// Advances the watermark. `lanes` must include every lane in which triggers became due, and may include others.
    ///
    /// Panics if the watermark goes back.
    pub fn advance_watermark(&mut self, watermark: Timestamp, lanes: impl IntoIterator<Item = LaneId>) {
        assert!(watermark >= self.watermark, "watermark {watermark} after {}", self.watermark);
        self.watermark = watermark;
        for lane in lanes {
            self.topics.mark_newly_due(lane);
        }
    }

    /// Processes the effects of an entry. Call it after [`Self::advance_watermark`] to the entry's time, and before
    /// [`Self::handle_proposal_result`] for its commands.
    ///
    /// The caller must translate [`Effect::LaneOrTopicChanged`] into [`Self::set_topic`] and [`Self::set_lane_marks`].
    /// The positions of a run need not be listed as ended.
    pub fn handle_effects(&mut self, now: Now, effects: &[Effect]) {
        for effect in effects {
            if let Effect::RowInserted { lane, position } = *effect {
                self.count_if_immediate(now, lane, position.due);
            }
            match *effect {
                Effect::RowInserted { lane, position } if position.due <= self.watermark => {
                    self.topics.mark_newly_due(lane);
                    if let Some(lane) = self.topics.lane_mut(lane) {
                        lane.move_cursor_back(position);
                    }
                }
                Effect::FiredRowEndedOrMoved { lane: id, position } => {
                    // Outcomes are counted by topic. For an outcome without a lease, only the row's lane shows the
                    // topic.
                    self.proposals.record_topic_of_unleased_outcome(id, position.generation);
                    if self.leases.get_by_position(id, position).is_some() {
                        self.remove_lease(now, position.generation);
                    }
                    if let Some(lane) = self.topics.lane_mut(id) {
                        self.total_ready_bytes -= lane.remove_ready(position);
                        lane.record_ended_row(position);
                        lane.cached_due_row_count = None;
                    }
                    self.floors.record_ended_rows(id);
                }
                Effect::Aborted { lane, position } => self.queue_lease_revocation(lane, position),
                // This row was removed before it fired.
                Effect::UnfiredRowRemoved { lane, position } => {
                    self.proposals.record_topic_of_unleased_outcome(lane, position.generation)
                }
                Effect::RowInserted { .. }
                | Effect::FailingRowInserted { .. }
                | Effect::LaneOrTopicChanged { .. }
                | Effect::NamespaceChanged(_)
                | Effect::TriggerChanged { .. }
                | Effect::NotifyWatchers { .. } => {}
            }
        }
    }

    /// Does all work that is possible now, and appends the actions that the caller must perform. Call it after events,
    /// and at [`Self::next_wake`].
    ///
    /// Returns true if it stopped at the row limit of one poll: start the actions, then call it again. If the source
    /// cannot be read, the actions appended so far are still valid, and no row is lost.
    pub fn poll(&mut self, now: Now, source: &dyn RowSource, actions: &mut Vec<Action>) -> Result<bool, StoreError> {
        self.expire_leases(now);
        for id in std::mem::take(&mut self.topics_with_unannounced_shards) {
            if let Some(topic) = self.topics.get_mut(&id) {
                topic.shards.announce_changed_shard_counts(&topic.info.name, actions);
            }
        }
        let has_more = self.update_limits(now.uptime, source).and_then(|()| self.deliver(now, source, actions));
        self.sessions.flush_deliveries(actions);
        self.propose_runs(now.uptime);
        self.proposals.retry_due_proposals(now.uptime, &self.topics);
        let Dispatcher { topics, sessions, leases, proposals, shares, floors, .. } = self;
        let shares_result = shares.propose_changes(
            now.uptime,
            self.watermark,
            self.term.epoch,
            topics,
            sessions,
            leases,
            proposals,
            source,
        );
        let floors_result = floors.propose_removal_of_ended_rows(
            self.watermark,
            self.feature_level,
            self.config.rows_per_removal,
            topics,
            proposals,
            source,
        );
        proposals.drain_actions_into(actions);
        sessions.flush_outcome_results(actions);
        let has_more = floors_result.and(shares_result).and(has_more)?;
        self.verify_backlogs(source)?;
        self.topics.finish_visits();
        Ok(has_more)
    }

    fn update_limits(&mut self, now: Uptime, source: &dyn RowSource) -> Result<(), StoreError> {
        let topics = &mut self.topics;
        // Leases from earlier leaders are unknown here, but may still count against a concurrency limit.
        ShareTracker::update_unknown_leases(now, &self.config, &self.term, topics, source)?;
        rate_limits::propose_released_mark_advances(
            now,
            self.watermark,
            topics,
            &self.sessions,
            &mut self.proposals,
            source,
        )
    }

    /// Returns when to poll even without an event, on the monotonic clock. `None` means that only an event can create
    /// work.
    pub fn next_wake(&mut self) -> Option<Uptime> {
        // The end of the concurrency keys' grace period matters only if rows were set aside to be read again.
        let mut lanes = self.topics.active().flat_map(|topic| &topic.lanes);
        let key_grace =
            self.concurrency_key_grace_end.filter(|_| lanes.any(|lane| !lane.first_deferred_by_shard.is_empty()));
        let wake_times = [
            self.leases.next_deadline(),
            key_grace,
            self.delivery.next_wake(self.failover_grace_end),
            self.next_proposal_time(),
            rate_limits::next_release_time(self.watermark, &self.topics, &self.sessions),
            self.next_share_change(),
        ];
        wake_times.into_iter().flatten().min()
    }
}
