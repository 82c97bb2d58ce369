//! The trait that a business implements, and the envelopes of its commands and answers.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::base::context::Context;

/// A domain module with its own commands, answers and rows. The server has its handlers in a folder of the same name.
pub trait Business {
    /// The number that identifies the business in the Raft log. It is never reused.
    const ID_IN_LOG: u32;
    /// The feature level of the first release that has this business. Older nodes halt on its commands, so none is
    /// proposed before this level is in force.
    const FEATURE_LEVEL: u32;
    /// The command type. It is stored in the Raft log, so fields keep their numbers and meanings.
    type Command: Message + Default;
    /// The answer type. It travels between nodes of different builds, so fields keep their numbers and meanings.
    type Answer: Message + Default;

    /// Applies a command. If it fails, all its changes are rolled back.
    ///
    /// The error is [`DomainError::Refused`] with a [`Refusal`](crate::Refusal), or [`DomainError::Halt`] for input
    /// that this build does not understand.
    fn apply(cx: &mut Context, command: Self::Command) -> Result<CommandOutcome<Self::Answer>, DomainError>;

    /// Passes the keys that this command will read to `prefetch_key`, so that the rows of a whole entry are fetched in
    /// one batch. A row that is left out is read on demand.
    fn prefetch_keys(command: &Self::Command, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        let _ = (command, namespace, prefetch_key);
    }

    /// Returns how many triggers a command about many records may schedule, so that its log entry has room for them.
    /// Every command has room for the few triggers of one record.
    fn extra_triggers_max(command: &Self::Command) -> usize {
        let _ = command;
        0
    }

    /// Returns whether a command needs room on the disk. One that only deletes or stops something does not, and is
    /// accepted while the disk is nearly full.
    fn adds_data(command: &Self::Command) -> bool {
        let _ = command;
        true
    }
}

/// The answer to a successful command, and the log entry that decided it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandOutcome<A> {
    pub answer: A,
    /// True if the request was a duplicate, or had nothing left to do.
    pub replayed: bool,
    /// The log entry that decided the request; 0 for the entry that is being applied.
    pub log_index: u64,
    /// The time of that entry.
    pub decided_at_ms: u64,
}

impl<A> CommandOutcome<A> {
    /// Returns an answer that the current entry decided.
    pub fn applied(answer: A) -> CommandOutcome<A> {
        CommandOutcome { answer, replayed: false, log_index: 0, decided_at_ms: 0 }
    }

    /// Returns an answer to a request that had nothing left to do.
    pub fn replayed(answer: A) -> CommandOutcome<A> {
        CommandOutcome { replayed: true, ..CommandOutcome::applied(answer) }
    }

    /// Converts the answer and keeps the other fields.
    pub fn map<B>(self, convert: impl FnOnce(A) -> B) -> CommandOutcome<B> {
        CommandOutcome {
            answer: convert(self.answer),
            replayed: self.replayed,
            log_index: self.log_index,
            decided_at_ms: self.decided_at_ms,
        }
    }
}

/// The envelope in which the log stores the command of a business.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BusinessCommand {
    /// [`Business::ID_IN_LOG`].
    #[prost(uint32, tag = "1")]
    pub business: u32,
    /// The encoded [`Business::Command`].
    #[prost(bytes = "bytes", tag = "2")]
    pub command: Bytes,
}

impl BusinessCommand {
    /// Wraps a command of the business `B`.
    pub fn wrap<B: Business>(command: &B::Command) -> BusinessCommand {
        BusinessCommand { business: B::ID_IN_LOG, command: command.encode_to_vec().into() }
    }

    /// Returns the body of the scheduler's command that holds this one.
    pub fn encode_as_log_command(&self) -> Vec<u8> {
        LogCommand { envelope: Some(self.clone()) }.encode_to_vec()
    }
}

/// The body of a command in the log. Lower field numbers belong to commands of commerce that predate [`Business`].
#[derive(prost::Message)]
pub(crate) struct LogCommand {
    #[prost(message, optional, tag = "28")]
    pub envelope: Option<BusinessCommand>,
}

/// The reply to a [`BusinessCommand`]. The missing field numbers belong to the older commands of commerce.
#[derive(prost::Message)]
pub struct BusinessReply {
    #[prost(bool, tag = "4")]
    pub replayed: bool,
    #[prost(uint64, tag = "6")]
    pub log_index: u64,
    #[prost(uint64, tag = "7")]
    pub decided_at_ms: u64,
    /// The encoded [`Business::Answer`].
    #[prost(bytes = "bytes", tag = "11")]
    pub answer: Bytes,
}

impl<A: Message + Default> CommandOutcome<A> {
    /// Decodes a [`BusinessReply`]. This can fail if another business or an incompatible build answered.
    pub fn decode_reply(reply: Bytes) -> Result<CommandOutcome<A>, prost::DecodeError> {
        let BusinessReply { replayed, log_index, decided_at_ms, answer } = BusinessReply::decode(reply)?;
        Ok(CommandOutcome { answer: A::decode(answer)?, replayed, log_index, decided_at_ms })
    }
}
