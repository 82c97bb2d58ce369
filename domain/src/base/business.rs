//! The trait that a business implements, and the envelopes of its commands and answers. `registry.rs` lists the
//! implementations.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::base::context::Context;
use crate::base::stored;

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
    pub(crate) fn applied(answer: A) -> CommandOutcome<A> {
        CommandOutcome { answer, replayed: false, log_index: 0, decided_at_ms: 0 }
    }

    /// Returns an answer to a request that had nothing left to do.
    pub(crate) fn replayed(answer: A) -> CommandOutcome<A> {
        CommandOutcome { replayed: true, ..CommandOutcome::applied(answer) }
    }

    /// Converts the answer and keeps the other fields.
    pub(crate) fn map<B>(self, convert: impl FnOnce(A) -> B) -> CommandOutcome<B> {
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

    /// Returns the encoded [`Command`](crate::Command) that holds this one.
    pub(crate) fn encode_as_log_command(&self) -> Vec<u8> {
        // 28 is the field number of the variant of the domain's `Command` that holds a `BusinessCommand`.
        stored::encode_command(28, self)
    }
}
