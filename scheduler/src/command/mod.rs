//! The stored format of the log: an entry has a time and a list of commands.
//!
//! These prost messages are separate from the public protocol. A field that was ever written to a log keeps its number
//! and meaning. A new kind of command needs a higher [`Entry::feature_level`]. A replica that does not know a kind or a
//! level halts; it never skips the entry.

pub mod delivery_times;
pub mod encrypted_payload;
mod lane;
mod links;
mod outcome;
mod pause;
mod room;
pub mod run_codec;
mod settings;
mod share;
mod trigger;

use bytes::Bytes;

pub use lane::{ClearCompleted, RaiseFloor, Release};
pub use links::{CloseChildren, Concurrency, Links, ParentOptions};
pub use outcome::{Complete, CompleteRun, DeliveryRef, Fail, FencingToken, PostponeRetry, Retry, SkipLate};
pub use pause::SetPause;
pub use settings::{
    DeleteTopic, HistoryLevel, NamespaceSettings, PauseDetails, RetryOrigin, RetryPolicy, SetNamespace, SetTopic,
    TopicSettings,
};
pub use share::{AssignmentId, SetShare, Share, ShareOfLimit};
pub use trigger::{
    Abort, Cancel, Drop, IfExists, Label, LocalTime, Operation, Requeue, Reschedule, RetryNow, RunNow, Schedule,
    SkipToDeadLetters, Transact, TransactChange, When,
};

/// One log entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// The leader's time in milliseconds. Applying the entry advances the watermark to it. Never earlier than the
    /// previous entry's time.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// At most [`Generation::GENERATIONS_PER_ENTRY_MAX`](crate::lane::Generation::GENERATIONS_PER_ENTRY_MAX).
    #[prost(message, repeated, tag = "2")]
    pub commands: Vec<Command>,
    /// The feature level a replica needs to apply this entry.
    #[prost(uint32, tag = "3")]
    pub feature_level: u32,
}

/// One command. After decoding, `kind` is `None` if this build does not know the kind.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    #[prost(
        oneof = "CommandKind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26"
    )]
    pub kind: Option<CommandKind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum CommandKind {
    /// Creates a trigger.
    #[prost(message, tag = "1")]
    Schedule(Schedule),
    /// Cancels a trigger that has not fired.
    #[prost(message, tag = "2")]
    Cancel(Cancel),
    /// Changes the due time of a trigger that has not fired.
    #[prost(message, tag = "3")]
    Reschedule(Reschedule),
    /// Makes a trigger due now.
    #[prost(message, tag = "4")]
    RunNow(RunNow),
    /// Completes one trigger, which is looked up by id.
    #[prost(message, tag = "5")]
    Complete(Complete),
    /// Records a failed attempt. The trigger moves to the retry lane, or to the dead letters after its last attempt.
    #[prost(message, tag = "6")]
    Retry(Retry),
    /// Records a permanent failure.
    #[prost(message, tag = "7")]
    Fail(Fail),
    /// Completes many first attempts in one lane. The leader merges them from individual reports.
    #[prost(message, tag = "8")]
    CompleteRun(CompleteRun),
    /// Lets a rate-limited lane fire up to a position.
    #[prost(message, tag = "9")]
    Release(Release),
    /// Ends a trigger that is past its deadline.
    #[prost(message, tag = "10")]
    SkipLate(SkipLate),
    /// Creates or replaces the settings of a topic.
    #[prost(message, tag = "11")]
    SetTopic(SetTopic),
    /// Requeues a dead letter for delivery.
    #[prost(message, tag = "12")]
    Requeue(Requeue),
    /// Discards a dead letter.
    #[prost(message, tag = "13")]
    Drop(Drop),
    /// Raises the floor of a lane.
    #[prost(message, tag = "14")]
    RaiseFloor(RaiseFloor),
    /// A command for the business domains.
    #[prost(message, tag = "15")]
    Business(Business),
    /// Removes completed rows above the floor of a lane. Since feature level 2.
    #[prost(message, tag = "16")]
    ClearCompleted(ClearCompleted),
    /// Sets the pause, the quotas and the payload encryption of a namespace. Since feature level 2.
    #[prost(message, tag = "17")]
    SetNamespace(SetNamespace),
    /// Dead-letters a due trigger of a paused topic, on an operator's request. Since feature level 2.
    #[prost(message, tag = "18")]
    Skip(SkipToDeadLetters),
    /// Changes several triggers, all or none. Since feature level 2.
    #[prost(message, tag = "19")]
    Transact(Transact),
    /// Stops a trigger that has fired, or cancels one that has not. Since feature level 3.
    #[prost(message, tag = "20")]
    Abort(Abort),
    /// Ends the wait for the next attempt. Since feature level 3.
    #[prost(message, tag = "21")]
    RetryNow(RetryNow),
    /// Changes this partition's share of a topic's limits. Since feature level 3.
    #[prost(message, tag = "22")]
    SetShare(SetShare),
    /// Pauses or resumes a topic or a namespace, and keeps its other settings. Since feature level 4.
    #[prost(message, tag = "23")]
    SetPause(SetPause),
    /// Deletes a topic and its settings. Since feature level 4.
    #[prost(message, tag = "24")]
    DeleteTopic(DeleteTopic),
    /// Stops a parent from accepting more children, so that it fires once its children have ended. Since feature level
    /// 4.
    #[prost(message, tag = "25")]
    CloseChildren(CloseChildren),
    /// Lets a retry that has fired, and that no executor holds, wait again. Since feature level 8.
    #[prost(message, tag = "26")]
    PostponeRetry(PostponeRetry),
}

impl CommandKind {
    /// Returns the namespace that the command names. The commands about a lane or a share name only a topic's number.
    pub fn namespace(&self) -> Option<&str> {
        match self {
            Self::Schedule(Schedule { namespace, .. })
            | Self::Cancel(Cancel { namespace, .. })
            | Self::Reschedule(Reschedule { namespace, .. })
            | Self::RunNow(RunNow { namespace, .. })
            | Self::SkipLate(SkipLate { namespace, .. })
            | Self::SetTopic(SetTopic { namespace, .. })
            | Self::Requeue(Requeue { namespace, .. })
            | Self::Drop(Drop { namespace, .. })
            | Self::Business(Business { namespace, .. })
            | Self::SetNamespace(SetNamespace { namespace, .. })
            | Self::Skip(SkipToDeadLetters { namespace, .. })
            | Self::Abort(Abort { namespace, .. })
            | Self::RetryNow(RetryNow { namespace, .. })
            | Self::PostponeRetry(PostponeRetry { namespace, .. })
            | Self::SetPause(SetPause { namespace, .. })
            | Self::DeleteTopic(DeleteTopic { namespace, .. })
            | Self::CloseChildren(CloseChildren { namespace, .. }) => Some(namespace),
            Self::Complete(_) | Self::Retry(_) | Self::Fail(_) => Some(&self.delivery()?.namespace),
            // All operations have the same namespace.
            Self::Transact(transact) => match transact.operations.first()?.change.as_ref()? {
                TransactChange::Schedule(Schedule { namespace, .. })
                | TransactChange::Cancel(Cancel { namespace, .. })
                | TransactChange::Reschedule(Reschedule { namespace, .. })
                | TransactChange::RunNow(RunNow { namespace, .. }) => Some(namespace),
            },
            Self::CompleteRun(_)
            | Self::Release(_)
            | Self::RaiseFloor(_)
            | Self::ClearCompleted(_)
            | Self::SetShare(_) => None,
        }
    }

    /// Returns the delivery whose outcome the command reports.
    pub fn delivery(&self) -> Option<&DeliveryRef> {
        match self {
            Self::Complete(Complete { delivery, .. })
            | Self::Retry(Retry { delivery, .. })
            | Self::Fail(Fail { delivery, .. }) => delivery.as_ref(),
            _ => None,
        }
    }
}

/// A command for the business domains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Business {
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Encoded in the domain's own schema.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}
