//! The replies and effects of commands. A reply is the same on every replica, so it contains only replicated data.

use std::sync::Arc;

use crate::command::{FencingToken, Links, LocalTime, SetNamespace};
use crate::lane::{Generation, LaneId, Position, TopicId};
use crate::time::Timestamp;

/// The reply to one command. The comment on each variant names the commands that it replies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// To Schedule.
    Scheduled {
        receipt: Receipt,
        /// Whether the request was a duplicate.
        replayed: bool,
        /// The local time of the first request, if it had one.
        local_time: Option<LocalTime>,
    },
    /// To a Schedule that kept or replaced a trigger.
    KeptOrReplaced {
        /// The receipt of the trigger that was kept, or of its new version.
        receipt: Receipt,
        /// Whether the request was a duplicate.
        replayed: bool,
        /// The local time of that version, if it had one.
        local_time: Option<LocalTime>,
    },
    /// To Transact.
    Transacted {
        /// One per operation, in order. They contain no rejections.
        replies: Vec<Reply>,
        /// Whether the request was a duplicate.
        replayed: bool,
    },
    /// To Reschedule, RunNow, Requeue, RetryNow, which give a trigger a new position.
    Moved(Receipt),
    /// To Cancel, to Drop, which discards a dead letter, and to the two commands that skip a trigger by dead-lettering
    /// it.
    Ended(Receipt),
    /// To Complete, Retry, Fail, Abort: this command decided the outcome.
    OutcomeDecided(Receipt),
    /// To Complete, Retry, Fail, Abort: the outcome had already been decided.
    AlreadyDecided(Receipt),
    /// To Complete: the id has another generation now. To Retry, Fail: a newer attempt or generation exists.
    Superseded,
    /// To CompleteRun, which completes many triggers of a lane at once.
    RunDecided {
        /// The positions that did not count, for example because they had already ended. Sorted.
        rejected: Vec<Position>,
    },
    /// To CloseChildren: the counts, or `None` if the parent has ended.
    ChildrenClosed(Option<ChildCounts>),
    /// To the commands that maintain a lane (Release, RaiseFloor, ClearCompleted), and to SetTopic, SetNamespace,
    /// SetShare, SetPause, DeleteTopic.
    Done,
    /// To Business, in the domain's own schema.
    Business(bytes::Bytes),
    /// The command was rejected, and nothing changed.
    Refused(Refusal),
}

/// The state of a trigger, with the log entry that decided it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The index of the entry that decided the outcome.
    pub log_index: u64,
    pub generation: Generation,
    /// The due time of that generation.
    pub due: Timestamp,
    /// When it fired, if it did.
    pub fired: Option<FiringEntry>,
    pub outcome: TriggerStatus,
    /// Time of the entry at `log_index`.
    pub decided_at: Timestamp,
    /// The executor whose report was accepted. Empty if there was no report.
    pub executor: String,
    /// Attempt that ended it, counted from 1; 0 when it never fired.
    pub attempt: u32,
    /// The fencing token of the delivery that ended it.
    pub fencing_token: Option<FencingToken>,
    /// When the attempt whose outcome this is was delivered, if its leader knew that. Since feature level 7.
    pub delivered_at: Option<Timestamp>,
}

/// The entry that fired a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FiringEntry {
    pub time: Timestamp,
    pub index: u64,
}

/// The children of a parent, by state. Rows store it too.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChildCounts {
    /// Whether the caller has declared that all children are scheduled.
    #[prost(bool, tag = "1")]
    pub closed: bool,
    #[prost(uint32, tag = "2")]
    pub pending: u32,
    #[prost(uint32, tag = "3")]
    pub completed: u32,
    /// Dead letters, whether or not they were dropped.
    #[prost(uint32, tag = "4")]
    pub failed: u32,
    /// Cancelled or aborted.
    #[prost(uint32, tag = "5")]
    pub cancelled: u32,
}

impl ChildCounts {
    pub fn total(&self) -> u32 {
        [self.completed, self.failed, self.cancelled].into_iter().fold(self.pending, u32::saturating_add)
    }
}

/// The state of a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerStatus {
    Scheduled,
    /// Released for delivery.
    Fired,
    Completed,
    Cancelled,
    /// Failed permanently or skipped, and kept for manual review.
    DeadLettered,
    /// Waiting for its next attempt.
    Retrying,
    /// Stopped after it fired. The receipt's attempt is 0 if the work was certainly never delivered.
    Aborted,
}

/// The reason why a command was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No visible trigger has this id.
    #[error("not found")]
    NotFound,
    /// The id is taken by a trigger with different content.
    #[error("already exists with another content")]
    AlreadyExists(Receipt),
    /// A KEEP or a replacement names another topic than the trigger that has its id.
    #[error("nothing was scheduled, because the id is in use in another topic: use another id")]
    IdInOtherTopic(Receipt),
    /// A Schedule would not lead to a run, because the trigger that has its id has ended.
    #[error("nothing was scheduled, because the trigger with this id has ended: use if_exists RESTART, or another id")]
    IdHasEnded(Receipt),
    /// A Schedule asks for a future run, but the trigger that has its id has fired.
    #[error("nothing was scheduled, because the trigger with this id has fired: give each run its own id")]
    IdHasFired(Receipt),
    /// The trigger has fired, so it can no longer be cancelled or rescheduled.
    #[error("already fired; use Abort to stop fired work")]
    AlreadyFired(Receipt),
    #[error("already ended")]
    AlreadyEnded(Receipt),
    #[error("not a dead letter")]
    NotDeadLettered(Receipt),
    /// No attempt has failed, so there is no retry to bring forward.
    #[error("not waiting for a retry")]
    NotRetrying(Receipt),
    /// The trigger's generation is not the expected one.
    #[error("generation is {found}, expected {expected}")]
    VersionMismatch { expected: u64, found: u64 },
    /// The request id is older than the deduplication window. The outcome is unknown, so the caller must read the
    /// trigger.
    #[error("request id is older than the window of {window_ms} ms")]
    RequestTooOld { window_ms: u64 },
    /// The due time is too far in the future.
    #[error("due {due} is beyond the horizon {horizon}")]
    BeyondHorizon {
        due: Timestamp,
        /// The latest due time allowed.
        horizon: Timestamp,
    },
    /// The topic settings are older than the stored ones.
    #[error("topic settings have version {found}, newer than {given}")]
    StaleTopicVersion { given: u64, found: u64 },
    /// The partition or the namespace has reached its limit of topics.
    #[error(
        "the limit of {max} topics is reached: use an existing topic, or ask an operator to free some with \
         `bosingak topic delete`"
    )]
    TooManyTopics { max: u32 },
    /// The topic would be the first of its namespace, and the partition has reached its limit of namespaces.
    #[error(
        "the limit of {max} namespaces is reached: use an existing namespace, or ask an operator to delete the topics \
         of an unused one with `bosingak topic delete`"
    )]
    TooManyNamespaces { max: u32 },
    /// A field is invalid. The server validates requests first, but apply does not rely on that.
    #[error("{field}: {expected}")]
    Invalid { field: &'static str, expected: &'static str },
    /// The trigger with this id cannot be used as a dependency or a parent, or cannot be closed for further children.
    #[error("{id} {problem}")]
    Link { id: String, problem: LinkProblem },
    /// One operation of a Transact was rejected, so none was applied.
    #[error("operation {index}: {refusal}")]
    Operation {
        /// Counted from 0.
        index: usize,
        refusal: Box<Refusal>,
    },
    /// A business domain rejected the command. The bytes are in its own schema.
    #[error("refused by the domain")]
    Business(bytes::Bytes),
}

/// The reason of a [`Refusal::Link`]. Each text follows the id of the other trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkProblem {
    #[error("is not found: schedule a dependency first, and depend on it before its retention ends")]
    UnknownDependency,
    #[error("is not found: schedule a parent before its children")]
    UnknownParent,
    #[error("was cancelled, aborted or dropped: restart it first, or set ignore_failed_dependencies in a new trigger")]
    FailedDependency,
    #[error("is not a parent: schedule another trigger with `children`, and use its id")]
    NotParent,
    #[error("accepts no more children: it has ended, or it is closed and all its children have ended")]
    FinishedParent,
    #[error("has reached the limit of {} dependents: make them depend on another trigger", Links::DEPENDENTS_MAX)]
    TooManyDependents,
    #[error("has reached the limit of {} children: divide the work among several parents", Links::CHILDREN_MAX)]
    TooManyChildren,
}

/// A change that the leader's wheel, dispatcher or watchers must learn of. Effects are not replicated, and not part of
/// the reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A row was inserted at this position.
    RowInserted { lane: LaneId, position: Position },
    /// A row that this command has written [keeps failing](crate::record::Trigger::keeps_failing), and is not a dead
    /// letter.
    FailingRowInserted { lane: LaneId, position: Position },
    /// A row was removed before it fired.
    UnfiredRowRemoved { lane: LaneId, position: Position },
    /// A fired row ended, or moved away from this lane and position.
    FiredRowEndedOrMoved { lane: LaneId, position: Position },
    /// A fired row was aborted: an executor that works on it should stop. [`Effect::FiredRowEndedOrMoved`] follows.
    Aborted { lane: LaneId, position: Position },
    /// The floor or the released mark of this lane changed, or the settings or the share of its topic did.
    LaneOrTopicChanged { lane: LaneId },
    /// The settings of a namespace changed to these.
    NamespaceChanged(Box<SetNamespace>),
    /// A command changed the visible state of a trigger. Firing by the watermark alone has no such effect.
    TriggerChanged { topic: TopicId, id: String },
    /// A command changed the visible state of a business record.
    NotifyWatchers { namespace: Arc<str>, id: String },
}
