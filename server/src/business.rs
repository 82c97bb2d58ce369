//! Commands of the business domains: proposed here, answered in the domains' words.

use bytes::Bytes;
use domain::{Answered, Business, Command, Kind, Own, Refusal, Reply};
use prost::Message;
use scheduler::command::{Business as Wrapped, Kind as Proposed};
use scheduler::reply::{Refusal as Refused, Reply as Answer};

use crate::error::Error;
use crate::partition::Partition;
use crate::services::Services;
use crate::validate::Violations;

impl Services {
    /// Proposes one command and waits for its reply; a refusal is an error. The command is durable on a majority when this answers.
    pub(crate) async fn business(&self, partition: &Partition, namespace: &str, kind: Kind) -> Result<Reply, Error> {
        let mut v = Violations::new();
        v.not_reserved_namespace("namespace", namespace);
        v.finish(())?;
        let command = Proposed::Business(Wrapped { namespace: namespace.to_owned(), body: encode(kind) });
        let number = partition.number();
        let answer = partition.proposer().propose(command)?.answer().await?.accepted(number);
        reply_of(answer)
    }
}

impl Services {
    /// As [`business`](Self::business), for a business with commands and answers of its own.
    pub(crate) async fn own<B: Business>(
        &self,
        partition: &Partition,
        namespace: &str,
        command: B::Command,
    ) -> Result<Answered<B::Answer>, Error> {
        if partition.writes_at() < B::LEVEL {
            return Err(Error::UpgradeUnfinished { partition: partition.number() });
        }
        let reply = self.business(partition, namespace, Kind::Own(Own::of::<B>(&command))).await?;
        reply.own::<B>().map_err(unreadable)
    }

    /// As [`own`](Self::own), for small commands that must not wait for room on the disk: an audit entry, the end of a session.
    pub(crate) async fn own_despite_disk<B: Business>(
        &self,
        partition: &Partition,
        namespace: &str,
        command: B::Command,
    ) -> Result<Answered<B::Answer>, Error> {
        if partition.writes_at() < B::LEVEL {
            return Err(Error::UpgradeUnfinished { partition: partition.number() });
        }
        let command = Wrapped { namespace: namespace.to_owned(), body: encode(Kind::Own(Own::of::<B>(&command))) };
        let answer = partition.proposer().propose_internal(Proposed::Business(command))?.answer().await?;
        reply_of(answer.accepted(partition.number()))?.own::<B>().map_err(unreadable)
    }
}

/// Rejects a request until the feature level that it needs is in force in the partition.
pub(crate) fn require_level(partition: &Partition, level: u32) -> Result<(), Error> {
    if partition.writes_at() < level { Err(Error::UpgradeUnfinished { partition: partition.number() }) } else { Ok(()) }
}

fn reply_of(answer: Result<Answer, Error>) -> Result<Reply, Error> {
    match answer.map_err(refused)? {
        Answer::Business(body) => Reply::decode(body).map_err(unreadable),
        other => Err(Error::Internal(format!("a business command was answered {other:?}"))),
    }
}

fn unreadable(error: prost::DecodeError) -> Error {
    Error::Internal(format!("the reply of a domain cannot be read: {error}"))
}

/// The bytes of a command.
pub fn encode(kind: Kind) -> Bytes {
    Command { kind: Some(kind) }.encode_to_vec().into()
}

/// A refusal in the domain's own words.
pub fn refused(error: Error) -> Error {
    match error {
        Error::Refused { partition, refusal: Refused::Business(body) } => of_domain(partition, body),
        other => other,
    }
}

/// What a domain said when it refused.
pub fn of_domain(partition: u32, body: Bytes) -> Error {
    match Refusal::decode(body) {
        Ok(refusal) => Error::Domain { partition, refusal },
        Err(error) => Error::Internal(format!("the refusal of a domain cannot be read: {error}")),
    }
}
