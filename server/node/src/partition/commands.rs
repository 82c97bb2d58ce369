//! Proposes commands, and decodes the replies and rejections of the business domains.

use bytes::Bytes;
use domain::{Business, BusinessCommand, Command, CommandOutcome, Kind, Refusal, Reply};
use prost::Message;
use scheduler::command::{Business as Wrapped, Kind as Proposed};
use scheduler::reply::{Refusal as Refused, Reply as Answer};

use super::Partition;
use crate::error::Error;
use crate::validate::Violations;

impl Partition {
    /// Proposes a command of the scheduler, and waits until a majority has stored it. A rejection is an error.
    pub async fn decide(&self, command: Proposed) -> Result<Answer, Error> {
        self.proposer().propose(command)?.answer().await?.accepted(self.number())
    }

    /// Proposes a command of gifts, products, shops or payments, and waits until a majority has stored it. A rejection
    /// is an error.
    pub async fn commit(&self, namespace: &str, kind: Kind) -> Result<Reply, Error> {
        self.commit_with_room(namespace, kind, 0).await
    }

    async fn commit_with_room(&self, namespace: &str, kind: Kind, triggers: usize) -> Result<Reply, Error> {
        Violations::check(|v| v.not_reserved_namespace("namespace", namespace))?;
        let command = Proposed::Business(Wrapped { namespace: namespace.to_owned(), body: encode(kind) });
        let answer = self.proposer().propose_with_room(command, triggers)?.answer().await?;
        reply_of(answer.accepted(self.number()))
    }

    /// Like [`commit`](Self::commit), for a business that has its own command and answer types.
    pub async fn commit_as<B: Business>(
        &self,
        namespace: &str,
        command: B::Command,
    ) -> Result<CommandOutcome<B::Answer>, Error> {
        require_level(self, B::LEVEL)?;
        let kind = Kind::Own(BusinessCommand::of::<B>(&command));
        self.commit_with_room(namespace, kind, B::triggers(&command)).await?.own::<B>().map_err(unreadable)
    }

    /// Like [`commit_as`](Self::commit_as), for small commands that must succeed while the disk is low, such as an
    /// audit entry or the end of a session.
    pub async fn commit_despite_disk<B: Business>(
        &self,
        namespace: &str,
        command: B::Command,
    ) -> Result<CommandOutcome<B::Answer>, Error> {
        require_level(self, B::LEVEL)?;
        let (wrapped, triggers) = (wrapped::<B>(namespace, &command), B::triggers(&command));
        let answer = self.proposer().propose_internal_with_room(wrapped, triggers)?.answer().await?;
        reply_of(answer.accepted(self.number()))?.own::<B>().map_err(unreadable)
    }
}

/// Wraps the command of a business for a log entry.
pub fn wrapped<B: Business>(namespace: &str, command: &B::Command) -> Proposed {
    Proposed::Business(Wrapped {
        namespace: namespace.to_owned(),
        body: encode(Kind::Own(BusinessCommand::of::<B>(command))),
    })
}

/// Rejects a request until the feature level that it needs is in force in the partition.
pub fn require_level(partition: &Partition, level: u32) -> Result<(), Error> {
    if partition.writes_at() < level { Err(Error::UpgradeUnfinished { partition: partition.number() }) } else { Ok(()) }
}

fn reply_of(answer: Result<Answer, Error>) -> Result<Reply, Error> {
    match answer.map_err(refused)? {
        Answer::Business(body) => Reply::decode(body).map_err(unreadable),
        other => Err(Error::Internal(format!("unexpected reply to a business command: {other:?}"))),
    }
}

fn unreadable(error: prost::DecodeError) -> Error {
    Error::Internal(format!("cannot decode the reply to a business command: {error}"))
}

/// Encodes a business command.
pub fn encode(kind: Kind) -> Bytes {
    Command { kind: Some(kind) }.encode_to_vec().into()
}

/// Decodes a business rejection. Other errors are returned unchanged.
pub fn refused(error: Error) -> Error {
    match error {
        Error::Refused { partition, refusal: Refused::Business(body) } => of_domain(partition, body),
        other => other,
    }
}

/// Decodes the rejection of a business domain.
pub fn of_domain(partition: u32, body: Bytes) -> Error {
    match Refusal::decode(body) {
        Ok(refusal) => Error::Domain { partition, refusal },
        Err(error) => Error::Internal(format!("cannot decode the rejection of a business command: {error}")),
    }
}
