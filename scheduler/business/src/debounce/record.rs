//! Commands, answers and the row of debounced calls. All are stored: fields keep their numbers and meanings.
//!
//! A *round* is a group of calls with one debounce id that are merged into one trigger.

use bytes::Bytes;
use scheduler::command::Schedule;
use scheduler::record::StoredReceipt;

/// A command about the calls with one id.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    /// The debounce id. See [`tag_id`](crate::tag_id) for the valid ones.
    #[prost(string, tag = "1")]
    pub id: String,
    /// `None` after decoding means a kind this build does not know.
    #[prost(oneof = "CommandKind", tags = "2, 3")]
    pub kind: Option<CommandKind>,
}

/// The kinds of command.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum CommandKind {
    /// A call from a client.
    #[prost(message, boxed, tag = "2")]
    Call(Box<DebounceCall>),
    /// The timer that removes the [`DebounceRow`] has fired.
    #[prost(message, tag = "3")]
    TimerFired(()),
}

/// One call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DebounceCall {
    /// The content of the trigger. Apply sets its namespace, id and due time.
    #[prost(message, required, tag = "1")]
    pub trigger: Schedule,
    /// How long the trigger waits for a further call.
    #[prost(uint64, tag = "2")]
    pub quiet_ms: u64,
    /// The maximum duration of the round, if this call starts one.
    #[prost(uint64, tag = "3")]
    pub max_wait_ms: u64,
    /// The request id: 16 bytes, or empty.
    #[prost(bytes = "bytes", tag = "4")]
    pub request_id: Bytes,
}

/// The state of a round after a call. It is also the answer to that call.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Round {
    /// The generation of the command that started the round. The id of the round's trigger ends with this number.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The time at which the round ends at the latest, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub deadline: u64,
    /// The number of calls so far.
    #[prost(uint32, tag = "3")]
    pub call_count: u32,
    /// The log entry, generation and due time of the newest version of its trigger.
    #[prost(message, required, tag = "4")]
    pub trigger_receipt: StoredReceipt,
    /// The number of the earlier round whose trigger must end first; else 0. Since feature level 3.
    #[prost(uint64, tag = "5")]
    pub awaited_round: u64,
    /// While `awaited_round` is set, the trigger is parked with a due time far ahead. This is its real due time, in
    /// milliseconds. Since feature level 3.
    #[prost(uint64, tag = "6")]
    pub due_when_unparked: u64,
}

/// The stored state of one debounce id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DebounceRow {
    /// The newest round.
    #[prost(message, required, tag = "1")]
    pub round: Round,
    /// When the timer that removes the row is due, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub timer_due: u64,
    /// The last calls that had a request id, the newest last.
    #[prost(message, repeated, tag = "3")]
    pub recent_calls: Vec<RememberedCall>,
}

/// A request id and the answer that it got.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RememberedCall {
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    #[prost(message, required, tag = "2")]
    pub round: Round,
}
