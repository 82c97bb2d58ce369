//! Businesses with commands, answers and rows of their own. `registry.rs` lists them.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::context::Context;
use crate::stored;

/// A business. It is a folder of this crate, and the folder of the same name in `server` has its calls.
pub trait Business {
    /// Its number in logs, which no other business ever gets.
    const NUMBER: u32;
    /// The feature level of the first release that knows it. Nodes of older releases halt when they meet one of its commands, so none is
    /// proposed before the level is in force.
    const LEVEL: u32;
    /// What it can be asked to do. Stored in logs: fields keep their numbers and meanings.
    type Command: Message + Default;
    /// What it answers. Sent between nodes of different builds: fields keep their numbers and meanings.
    type Answer: Message + Default;

    /// Applies a command. When it fails, nothing it did remains.
    ///
    /// # Errors
    ///
    /// [`DomainError::Refused`] with a [`Refusal`](crate::Refusal), or [`DomainError::Halt`] for what this build does not understand.
    fn apply(cx: &mut Context<'_, '_, '_, '_>, command: Self::Command) -> Result<Answered<Self::Answer>, DomainError>;

    /// Calls with the keys of rows that applying this command will read: read together with those of other commands they cost less. A row
    /// that is left out is read when it is needed.
    fn reads(command: &Self::Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        let _ = (command, namespace, call);
    }
}

/// An answer, and what a receipt says about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answered<A> {
    /// What was answered.
    pub answer: A,
    /// It answers a repeated request, or one that had nothing left to do.
    pub replayed: bool,
    /// The entry that decided; 0: the one that is being applied.
    pub log_index: u64,
    /// Its time.
    pub time: u64,
}

impl<A> Answered<A> {
    /// Decided now.
    pub(crate) fn now(answer: A) -> Answered<A> {
        Answered { answer, replayed: false, log_index: 0, time: 0 }
    }

    /// Nothing was left to do.
    pub(crate) fn again(answer: A) -> Answered<A> {
        Answered { replayed: true, ..Answered::now(answer) }
    }

    /// Converts the answer and keeps the receipt.
    pub(crate) fn map<B>(self, convert: impl FnOnce(A) -> B) -> Answered<B> {
        Answered { answer: convert(self.answer), replayed: self.replayed, log_index: self.log_index, time: self.time }
    }
}

/// A command of a business, as logs have it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Own {
    /// [`Business::NUMBER`].
    #[prost(uint32, tag = "1")]
    pub business: u32,
    /// [`Business::Command`].
    #[prost(bytes = "bytes", tag = "2")]
    pub command: Bytes,
}

impl Own {
    /// Of this business.
    pub fn of<B: Business>(command: &B::Command) -> Own {
        Own { business: B::NUMBER, command: command.encode_to_vec().into() }
    }

    /// Returns the encoded [`Command`](crate::Command) that holds this one.
    pub(crate) fn to_log_command(&self) -> Vec<u8> {
        stored::command(28, self)
    }
}
