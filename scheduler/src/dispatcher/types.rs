//! The inputs and outputs of the dispatcher.
//!
//! A *row* is a trigger as it is stored in a lane. It is *ready* when it has been read into memory and waits for an
//! executor. An outcome is *undecided* until its command is applied. Here, a *verdict* is the response to an outcome.

use std::sync::Arc;

use bytes::Bytes;

use super::late::LateCause;
use crate::command::{CommandKind, FencingToken, TopicSettings};
use crate::lane::{Generation, LaneId, Position, TopicId};
use crate::record::{AttemptHistory, DeadlineTerms, Meta};
use crate::reply::{FiringEntry, Receipt, Refusal, Reply};
use crate::store::StoreError;
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

/// Limits and delays of a dispatcher. They affect speed and memory, never outcomes.
#[derive(Clone, Debug)]
pub struct Config {
    /// The grace period: for this long after the start of a term, rows that an earlier leader may have delivered are
    /// held back, so that executors can list their leases. Default 500 ms.
    pub failover_grace: Delay,
    /// The grace period of rows with a concurrency key. A second delivery would break the key's limit, so it should
    /// outlast an executor's search for the new leader. Default 1 s.
    pub concurrency_key_grace: Delay,
    /// Extra time added to each lease, because the executor counts the lease from the delivery's arrival. Default 500
    /// ms.
    pub lease_slack: Delay,
    /// Maximum number of ready rows per lane. Default 4,096; at least 1.
    pub lookahead_rows_max: usize,
    /// Maximum size of the ready rows per lane. Default 4 MiB.
    pub lookahead_bytes_max: usize,
    /// Maximum size of the ready rows of all lanes. Above it, only a lane without ready rows may read, and only a few
    /// rows. Default 64 MiB.
    pub total_ready_bytes_max: usize,
    /// Maximum number of rows dispatched by one call of [`poll`](super::Dispatcher::poll). Default 4,096.
    pub poll_rows_max: usize,
    /// Maximum number of rows in one [`Action::Deliver`]. Default 512.
    pub batch_rows_max: usize,
    /// Maximum size of the row values in one [`Action::Deliver`], exceeded by at most one row. Default 1 MiB.
    pub batch_bytes_max: usize,
    /// Number of rows dispatched for a topic before the next topic of the namespace has its turn. Default 16.
    pub topic_quantum: u32,
    /// Number of rows dispatched for a namespace before the next one has its turn. Default 256.
    pub namespace_quantum: u32,
    /// Maximum number of successes in a run. A full run is proposed even while the previous one is in flight. Default
    /// 4,096.
    pub run_rows_max: usize,
    /// Time between the runs with business commands, unless they are full or no further outcome is expected. A burst of
    /// such successes arrives in many small parts, which would each need a log entry. Default 400 ms.
    pub business_run_interval: Delay,
    /// Number of undecided outcomes at which delivery stops. They can then exceed this number only by the work in
    /// flight. Default 65,536.
    pub undecided_outcomes_max: usize,
    /// Number of rows that must end in a lane before its floor is raised automatically, and the most that one command
    /// removes. Unless a slow attempt holds its floor back, a lane waits for eight times as many. Default 4,096.
    pub rows_per_removal: u64,
    /// How long rows wait for an executor without credit before their shards move to one that has credit. Default 1 s.
    pub wait_before_moving_shards: Delay,
    /// Delay before a failed proposal is repeated. Default 100 ms.
    pub proposal_retry_delay: Delay,
    /// A trigger is late if it is first dispatched, or completed, more than this after its due time. Default 1 s.
    pub lateness_threshold: Delay,
    /// A namespace that is excluded from the lateness records. Default none.
    pub lateness_excluded_namespace: Option<Arc<str>>,
    /// The number of the partition. It names the partition in reports on shares, and staggers the deliveries under
    /// an even share of a rate after a pause. Default 0.
    pub partition: u32,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            failover_grace: Delay::from_millis(500),
            concurrency_key_grace: Delay::from_secs(1),
            lease_slack: Delay::from_millis(500),
            lookahead_rows_max: 4_096,
            lookahead_bytes_max: 4 << 20,
            total_ready_bytes_max: 64 << 20,
            poll_rows_max: 4_096,
            batch_rows_max: 512,
            batch_bytes_max: 1 << 20,
            topic_quantum: 16,
            namespace_quantum: 256,
            run_rows_max: 4_096,
            business_run_interval: Delay::from_millis(400),
            undecided_outcomes_max: 65_536,
            rows_per_removal: 4_096,
            wait_before_moving_shards: Delay::from_secs(1),
            proposal_retry_delay: Delay::from_millis(100),
            lateness_threshold: Delay::from_secs(1),
            lateness_excluded_namespace: None,
            partition: 0,
        }
    }
}

/// The term that a dispatcher serves, and the state of the partition at its start.
#[derive(Clone, Copy, Debug)]
pub struct TermStart {
    /// The cluster epoch, which is the first part of every token.
    pub epoch: u64,
    /// The leader's term, which is the second part of every token.
    pub term: u64,
    /// The first log index of the term. An executor may already hold rows that fired before it.
    pub first_index: u64,
    /// The watermark at the start of the term.
    pub watermark_at_start: Timestamp,
}

impl TermStart {
    /// Returns whether an earlier leader can have delivered a first attempt. That includes the leaders of the cluster
    /// that a backup came from, where a trigger may have fired that fires only now in the restored one.
    pub(super) fn was_deliverable_earlier(&self, generation: Generation, firing_entry: FiringEntry) -> bool {
        let is_from_backup =
            self.epoch > Meta::initial().epoch && generation.log_index() <= Meta::log_index_before_epoch(self.epoch);
        let deliverable_since_index = if is_from_backup { generation.log_index() } else { firing_entry.index };
        deliverable_since_index < self.first_index
    }
}

/// A topic of the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    /// The stored settings. A lease of 0 ms means 30 s.
    pub settings: TopicSettings,
}

/// A namespace and the name of a topic.
pub type TopicName = (Arc<str>, Arc<str>);

/// The marks of a lane, as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// The first position that may not have ended.
    pub floor: Position,
    /// The last position that may have fired. `None` means that everything due has fired.
    pub released: Option<Position>,
}

/// A row that has fired and not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FiredRow {
    pub position: Position,
    pub id: Arc<str>,
    /// The [`shard_of`](super::shard_of) its shard key, or of its id if the key is empty.
    pub shard: u16,
    /// The number of its next attempt, counted from 1.
    pub attempt: u32,
    /// The limit of its own retry policy, or 0 if the topic's limit applies.
    pub max_attempts: u32,
    /// The number of its attempts that ended with an expired lease.
    pub expired_leases: u32,
    /// The number of times that it was snoozed: postponed by its handler without using an attempt.
    pub snoozes: u32,
    /// The entry that fired it.
    pub firing_entry: FiringEntry,
    pub deadline_terms: DeadlineTerms,
    /// How far its links have moved it past its own due time. Only a deadline counts this as lateness.
    pub delay_by_links: Delay,
    /// Whether `encoded_trigger` has links, which may hold the outputs of dependencies.
    pub has_links: bool,
    pub has_concurrency_key: bool,
    /// The encoded trigger, which the dispatcher passes through unchanged.
    pub encoded_trigger: Bytes,
}

impl FiredRow {
    pub(super) fn location(&self, lane: LaneId) -> RowLocation {
        let FiredRow { position, shard, attempt, firing_entry: fired, .. } = *self;
        RowLocation { lane, position, shard, attempt, last_ended_lease_token: None, firing_entry: fired }
    }

    pub(super) fn is_last_attempt(&self, topic: &Topic) -> bool {
        match self.max_attempts {
            0 => topic.settings.retry.is_some_and(|policy| self.attempt >= policy.max_attempts),
            max_attempts => self.attempt >= max_attempts,
        }
    }

    /// Returns whether it must run alone, because it or a job that was held with it may be crashing its executor.
    pub fn runs_alone(&self, topic: &Topic) -> bool {
        self.expired_leases >= if self.is_last_attempt(topic) { 1 } else { 2 }
    }

    /// Returns the number that selects the executor of a retry. Snoozes count, so snoozed work changes executors too.
    pub(super) fn executor_rotation_number(&self) -> u32 {
        self.attempt.saturating_add(self.snoozes)
    }

    /// Returns the last time at which it may be delivered. Apply makes the same calculation for SkipLate.
    pub(super) fn deadline(&self, topic: &Topic, feature_level: u32) -> Option<Timestamp> {
        if ApplyRule::Deadlines.applies_at(feature_level) {
            return self.deadline_terms.deadline(&topic.settings);
        }
        let is_first_delivery = self.attempt == 1 && self.snoozes == 0;
        let terms = self.deadline_terms.below_level_8(self.position.due, self.delay_by_links);
        terms.deadline(&topic.settings).filter(|_| is_first_delivery)
    }
}

/// How far a read got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanProgress {
    /// The last position scanned, even if its row has ended. `None` if the range was empty.
    pub last_scanned_position: Option<Position>,
    /// False if the range has no rows after `last_scanned_position`.
    pub has_more: bool,
}

/// The location of a trigger that has fired and not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLocation {
    pub lane: LaneId,
    pub position: Position,
    pub shard: u16,
    /// The number of its next attempt, counted from 1.
    pub attempt: u32,
    /// The token of its latest failure or snooze. That lease has ended, and so have all earlier ones.
    pub last_ended_lease_token: Option<FencingToken>,
    /// The entry that fired it.
    pub firing_entry: FiringEntry,
}

/// Read access to the partition's rows. Every result must reflect at least the entries whose effects and replies the
/// dispatcher has received.
pub trait RowSource {
    /// Appends the rows with `from <= position <= to` that have not ended, in order. Stops after `rows_max` rows, or
    /// when their values reach `bytes_max`. Everything in the range has fired.
    fn read_unended_rows(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        rows_max: usize,
        bytes_max: usize,
        rows: &mut Vec<FiredRow>,
    ) -> Result<ScanProgress, StoreError>;

    /// Counts up to `count_max` rows with `from <= position <= to`, from their keys alone. Returns the last position
    /// counted and the count. It includes rows that have not fired, and rows that have ended but were not removed yet.
    fn last_position_and_count(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        count_max: usize,
    ) -> Result<Option<(Position, usize)>, StoreError>;

    /// Like [`last_position_and_count`](Self::last_position_and_count), but a large row counts as several. This limits
    /// the bytes that a removal of rows copies into their history.
    fn last_position_and_weight(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        weight_max: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        self.last_position_and_count(lane, from, to, weight_max)
    }

    /// Locates triggers of a namespace, in the given order. Returns `None` for one that has not fired, has ended, is a
    /// dead letter or has another generation. This must be fast: there may be tens of thousands, and all deliveries
    /// wait meanwhile.
    fn locate_fired(
        &self,
        namespace: &str,
        held: &[(&str, Generation)],
    ) -> Result<Vec<Option<RowLocation>>, StoreError>;
}

/// An executor's request to open a session.
#[derive(Clone, Debug, Default)]
pub struct Hello {
    /// The executor's name, which is stable across restarts.
    pub executor: Arc<str>,
    /// The only namespace from which it receives work.
    pub namespace: Arc<str>,
    /// Topic names. The topics need not exist yet.
    pub topics: Vec<Arc<str>>,
    /// Maximum number of deliveries in flight. It is also the default initial credit.
    pub in_flight_max: u32,
    /// Total size of deliveries that it accepts, exceeded by at most one delivery. A poll needs this limit because it
    /// is answered in one message. `usize::MAX` means no limit.
    pub bytes_max: usize,
    /// Deliveries from an earlier stream that it still works on. Empty for polls.
    pub held_leases: Vec<ExecutorLeaseRef>,
    /// True if the session lasts for one unary poll. Its leases outlive it, and it does not replace a stream of the
    /// same executor.
    pub is_poll: bool,
    /// The initial credit if it is less than `in_flight_max`, otherwise 0.
    pub reduced_initial_credit: u32,
    /// Identifies the executor process, or the poll; 0 if the executor gives none.
    pub process_or_poll_id: u64,
    /// The `process_or_poll_id` of each earlier poll whose response never arrived.
    pub lost_poll_ids: Vec<u64>,
    /// Whether the executor claims [offers](Delivery::is_offer). The leases that such a poll lists are offers too.
    pub accepts_offers: bool,
    /// The number of jobs that it can run at once, or 0 if that is unknown.
    pub handler_count: u32,
    /// Whether it takes a job that must run alone only by reporting that it is idle.
    pub reports_occupancy: bool,
    /// The topics whose jobs it never runs alone.
    pub run_alone_exempt_topics: Vec<Arc<str>>,
    /// Set for a poll that is only a report, and takes no ordinary work.
    pub occupancy: Option<Occupancy>,
}

impl Hello {
    pub fn topic_names(&self) -> impl Iterator<Item = TopicName> {
        self.topics.iter().map(|topic| (self.namespace.clone(), topic.clone()))
    }
}

/// Whether any handler runs in an executor's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occupancy {
    Busy,
    Idle,
}

/// The response to a report of [`Occupancy`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdleDemand {
    /// No job waits to run alone.
    #[default]
    None,
    /// The executor should keep reporting.
    Wanted,
    /// It must also start no other work.
    Drain,
}

/// A lease as an executor refers to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorLeaseRef {
    pub namespace: Arc<str>,
    pub id: Arc<str>,
    pub generation: Generation,
    pub token: FencingToken,
    /// The attempt number, counted from 1.
    pub attempt: u32,
    /// In a renewal or a hello: the handler's latest progress. `None` keeps the previous one.
    pub progress: Option<Arc<WorkProgress>>,
}

impl ExecutorLeaseRef {
    pub(super) fn is_from_earlier_term(&self, term: &TermStart) -> bool {
        self.token.epoch == term.epoch && self.token.term < term.term
    }
}

/// The progress that a handler reports. It is kept only in the lease, never in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkProgress {
    pub done: u64,
    /// 0 if it is unknown.
    pub total: u64,
    pub message: String,
}

/// Identifies a session. Never reused within a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

impl SessionId {
    /// The id in a lease that belongs to no session.
    pub(super) const NONE: SessionId = SessionId(0);
}

/// The response to a [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    pub session: SessionId,
    /// The leases that the executor keeps.
    pub adopted: Vec<ExecutorLeaseRef>,
    /// An older stream of the same executor. Its session is already closed, and the caller must end the stream.
    pub replaced_session: Option<SessionId>,
}

/// The response to a lease extension.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtendResult {
    /// Leases that were renewed from now.
    pub extended: Vec<ExecutorLeaseRef>,
    /// Leases that the executor no longer holds.
    pub lost: Vec<ExecutorLeaseRef>,
}

/// Identifies the stream or call that reported an outcome, and that receives the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutcomeReporterId {
    /// A stream.
    Session(SessionId),
    /// A unary call, numbered by the caller.
    Call(u64),
}

/// An executor's report about one delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedOutcome {
    /// Echoed in the verdict.
    pub sequence: u64,
    pub lease: ExecutorLeaseRef,
    pub result: WorkResult,
}

/// The result of a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkResult {
    /// The work succeeded.
    Success {
        /// A business command to apply atomically with the completion, or empty.
        business_command: Bytes,
        /// The trigger's output as it is stored, or empty.
        output: Bytes,
        /// Whether the business command may be part of a run, which is cheaper in a burst. The trigger's row then keeps
        /// its payload until the floor rises.
        is_command_mergeable: bool,
    },
    /// The work ended, and certainly had no effect. This counts only if it comes from the current lease holder, because
    /// otherwise another executor may be doing the work.
    EndedWithoutEffect {
        /// A business command to apply atomically with the completion.
        business_command: Bytes,
    },
    /// The attempt failed and should be retried.
    Retry {
        error: String,
        /// Overrides the policy's backoff unless zero.
        after: Delay,
        hints: RetryHints,
    },
    /// The work has not started: dispatch it again, with the same attempt number.
    Release {
        /// The executor guarantees that this delivery had no effect. Without that, it may have had one.
        ///
        /// The guarantee spares the next handler a search for an earlier effect. Otherwise a busy executor would search
        /// for all the work that it has released, become slower, and release more.
        no_effect: bool,
    },
    /// Postpone the work without using an attempt.
    Snooze { reason: String, after: Delay, hints: RetryHints },
    /// The work failed permanently.
    Fail { error: String },
}

impl WorkResult {
    /// Returns a success without an output. `business_command` may be empty.
    pub fn success(business_command: Bytes) -> Self {
        WorkResult::Success { business_command, output: Bytes::new(), is_command_mergeable: false }
    }

    /// Returns a failure that is retried after the policy's backoff.
    pub fn retry(error: String) -> Self {
        WorkResult::Retry { error, after: Delay::ZERO, hints: RetryHints::default() }
    }
}

/// The optional flags of a retry or a snooze.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetryHints {
    /// The delay can only lengthen the policy's backoff.
    pub only_lengthens_backoff: bool,
    /// The work was interrupted, and needs no delay.
    pub needs_no_delay: bool,
    /// Neither this delivery nor an earlier one had an effect.
    pub no_effect: bool,
}

/// The response to a [`ReportedOutcome`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutcomeResult {
    /// The sequence number of the outcome.
    pub sequence: u64,
    pub verdict: OutcomeVerdict,
    /// The receipt of the outcome that counted, if it is available.
    pub receipt: Option<Receipt>,
}

/// Whether an outcome counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutcomeVerdict {
    /// This report decided the outcome, and it is durable on a majority.
    Accepted,
    /// The outcome had already been decided.
    AlreadyDecided,
    /// A newer delivery or generation exists. Nothing changed.
    Superseded,
    NotFound,
    /// Rejected for another reason. Nothing changed.
    Refused(Refusal),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The topic, with its settings at the time of delivery.
    pub topic: Arc<Topic>,
    pub lane: LaneId,
    pub row: FiredRow,
    pub token: FencingToken,
    /// How long the executor may work on it, counted from its arrival.
    pub lease_duration: Delay,
    /// The latest reason why its lane had to wait. `None` if it was dispatched at once.
    pub wait_cause: Option<WaitCause>,
    /// True if this is certainly the first delivery: it is the first attempt, and the trigger was created in this term.
    pub is_certainly_first: bool,
    /// True if an earlier delivery of the row, in its present lane, may have had an effect.
    pub in_doubt: bool,
    /// True if that holds for a delivery that this leader has made or adopted.
    pub in_doubt_from_this_term: bool,
    /// True if only its age puts the row in doubt, and no earlier leader can have delivered it.
    pub is_untouched: bool,
    /// True if the loss of the lease uses no attempt until the executor [claims](super::Dispatcher::claim_offers) it.
    /// So a job that waits for a handler keeps its last attempt if another job crashes the executor.
    pub is_offer: bool,
    /// True for an offer that has waited too long to run alone. Its executor must start no other work before it.
    pub blocks_other_starts: bool,
    /// The time of the previous delivery of this attempt, if that was taken back.
    pub previous_delivery_time: Option<Timestamp>,
    /// Set for the first delivery of a trigger that is later than [`Config::lateness_threshold`].
    pub late_cause: Option<LateCause>,
}

impl Delivery {
    /// Returns true only if there were earlier deliveries, and none had an effect. `history` is that of its row.
    ///
    /// The report of a retry must be from this term, because another leader may have delivered the retry since.
    pub fn has_no_earlier_effect(&self, history: Option<&AttemptHistory>) -> bool {
        if !self.lane.class().is_retry() {
            return !self.is_certainly_first && !self.in_doubt;
        }
        let is_of_this_term = |token: FencingToken| (token.epoch, token.term) == (self.token.epoch, self.token.term);
        let is_reported =
            |history: &AttemptHistory| history.no_effect && history.fencing_token.is_some_and(is_of_this_term);
        !self.in_doubt && history.is_some_and(is_reported)
    }

    /// Returns true only if the change of leader is the sole reason why an earlier delivery may have had an effect.
    pub fn is_in_doubt_only_by_failover(&self, history: Option<&AttemptHistory>) -> bool {
        let has_doubtful_attempt = self.lane.class().is_retry() && !history.is_some_and(|progress| progress.no_effect);
        !(self.is_certainly_first
            || self.has_no_earlier_effect(history)
            || self.in_doubt_from_this_term
            || has_doubtful_attempt)
    }
}

/// The reason why rows are waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WaitCause {
    /// No executor subscribes to the topic.
    NoExecutor,
    /// The topic's executors are busy, or the one that owns the shard is.
    NoCredit,
    Paused,
    /// The topic is at its rate limit.
    RateLimit,
    /// The topic is at its limit of deliveries in flight.
    Concurrency,
    /// The term is in its grace period.
    Grace,
    /// Too many outcomes are undecided, because the log is slow.
    TooManyUndecidedOutcomes,
    /// It was another topic's turn, or the rows were not read yet.
    Queued,
}

/// Identifies a proposal until it is decided. Never reused within a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalTicket(pub u64);

/// An action that the caller must perform for the dispatcher.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "handed over at once; a box would cost an allocation per command")]
pub enum Action {
    /// Send deliveries to an executor, in order.
    Deliver { session: SessionId, deliveries: Vec<Delivery> },
    /// Propose a command, then call [`handle_proposal_result`](super::Dispatcher::handle_proposal_result) once with the
    /// ticket.
    Propose { ticket: ProposalTicket, command: CommandKind },
    /// Send verdicts. Drop them if that stream or call has ended.
    SendVerdicts { to: OutcomeReporterId, results: Vec<OutcomeResult> },
    /// Notify an executor that its work was aborted.
    Revoke {
        session: SessionId,
        /// The lease that it has lost.
        lease: ExecutorLeaseRef,
    },
    /// Ask an executor to report its [`Occupancy`]. Partitions with overdue jobs get the reports first.
    SendIdleWanted { session: SessionId, is_overdue: bool },
    /// Respond to such a report.
    SendIdleDemand { session: SessionId, demand: IdleDemand },
    /// Notify an executor of how many of a topic's shards it owns.
    SendShardAssignment {
        session: SessionId,
        topic: Arc<str>,
        owned_shards: u32,
        /// Increases with every change of the topic's assignment.
        version: u64,
    },
}

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "handed over at once; a box would cost an allocation per reply")]
pub enum ProposalResult {
    /// The command is durable and was applied.
    Applied {
        /// The index of its entry.
        index: u64,
        /// The time of its entry.
        time: Timestamp,
        reply: Reply,
    },
    /// The command was not proposed, or its result is unknown, and the term continues. It is proposed again after a
    /// delay.
    ProposeAgain,
}
