//! Proposes commands, and decodes the replies and rejections of the business domains.

use business::{Business, BusinessCommand, CommandOutcome, Refusal};
use bytes::Bytes;
use leader::entry::EncodedCommands;
use prost::Message;
use scheduler::command::{Business as BusinessEnvelope, CommandKind as SchedulerCommand};
use scheduler::reply::{Refusal as SchedulerRefusal, Reply as SchedulerReply};

use super::Partition;
use crate::error::Error;
use crate::leadership::proposer::TurnOwner;
use crate::validate::Violations;

impl Partition {
    /// Proposes a command of the scheduler, and waits until a majority has stored it. A rejection is an error.
    pub async fn commit_scheduler_command(&self, command: SchedulerCommand) -> Result<SchedulerReply, Error> {
        self.proposer().propose(command)?.wait().await?.into_result(self.number())
    }

    /// Proposes the encoded command of a business, and returns its encoded reply once a majority has stored it. Its log
    /// entry reserves room for `extra_triggers`, beyond the few that every command may schedule. A rejection is an
    /// error.
    pub async fn commit_encoded_command(
        &self,
        namespace: &str,
        body: Bytes,
        extra_triggers: usize,
    ) -> Result<Bytes, Error> {
        self.commit_client_command(namespace, body, |command| command.with_reserved_generations(extra_triggers)).await
    }

    /// Like [`Self::commit_encoded_command`], with the command and answer types of the business.
    pub async fn commit_business_command<B: Business>(
        &self,
        namespace: &str,
        command: B::Command,
    ) -> Result<CommandOutcome<B::Answer>, Error> {
        require_feature_level(self, B::FEATURE_LEVEL)?;
        let body = encode_business_command::<B>(&command);
        let (extra_triggers, adds_data) = (B::extra_triggers_max(&command), B::adds_data(&command));
        let describe =
            |encoded: EncodedCommands| encoded.with_reserved_generations(extra_triggers).with_adds_data(adds_data);
        decode_outcome(self.commit_client_command(namespace, body, describe).await?)
    }

    /// Commits a client's business command. `describe` adds what the proposer cannot read from its body.
    async fn commit_client_command(
        &self,
        namespace: &str,
        body: Bytes,
        describe: impl FnOnce(EncodedCommands) -> EncodedCommands,
    ) -> Result<Bytes, Error> {
        Violations::run_checks(|v| v.reject_reserved_namespace("namespace", namespace))?;
        let command = SchedulerCommand::Business(BusinessEnvelope { namespace: namespace.to_owned(), body });
        let command = describe(EncodedCommands::from_command(command));
        let answer = self.proposer().propose_encoded(TurnOwner::Namespace(namespace), command)?.wait().await?;
        encoded_business_reply(answer.into_result(self.number()))
    }

    /// Like [`Self::commit_business_command`], for small commands that must succeed while the disk is nearly full, such
    /// as a sign-out.
    pub async fn commit_even_if_disk_low<B: Business>(
        &self,
        namespace: &str,
        command: B::Command,
    ) -> Result<CommandOutcome<B::Answer>, Error> {
        self.commit_internal_as::<B>(TurnOwner::Namespace(namespace), namespace, command).await
    }

    /// Like [`Self::commit_even_if_disk_low`], with the owner whose turn the command waits for.
    pub async fn commit_internal_as<B: Business>(
        &self,
        owner: TurnOwner<'_>,
        namespace: &str,
        command: B::Command,
    ) -> Result<CommandOutcome<B::Answer>, Error> {
        require_feature_level(self, B::FEATURE_LEVEL)?;
        let wrapped = wrap_business_command::<B>(namespace, &command);
        let extra_triggers = B::extra_triggers_max(&command);
        // An internal proposal skips the check for free disk space.
        let answer = self.proposer().propose_internal_as(owner, &wrapped, extra_triggers)?.wait().await?;
        decode_outcome(encoded_business_reply(answer.into_result(self.number()))?)
    }
}

/// Wraps the command of a business for a log entry.
pub fn wrap_business_command<B: Business>(namespace: &str, command: &B::Command) -> SchedulerCommand {
    SchedulerCommand::Business(BusinessEnvelope {
        namespace: namespace.to_owned(),
        body: encode_business_command::<B>(command),
    })
}

/// Rejects a request until the feature level that it needs is in force in the partition.
pub fn require_feature_level(partition: &Partition, level: u32) -> Result<(), Error> {
    if partition.feature_level_for_writes() < level {
        Err(Error::UpgradeUnfinished { partition: partition.number() })
    } else {
        Ok(())
    }
}

fn encoded_business_reply(answer: Result<SchedulerReply, Error>) -> Result<Bytes, Error> {
    match answer.map_err(decode_business_error)? {
        SchedulerReply::Business(body) => Ok(body),
        other => Err(Error::Internal(format!("unexpected reply to a business command: {other:?}"))),
    }
}

/// Decodes the reply of a business whose answer is an `A`.
pub fn decode_outcome<A: Message + Default>(reply: Bytes) -> Result<CommandOutcome<A>, Error> {
    CommandOutcome::decode_reply(reply).map_err(undecodable_reply)
}

pub fn undecodable_reply(error: prost::DecodeError) -> Error {
    Error::Internal(format!("cannot decode the reply to a business command: {error}"))
}

/// Encodes a business command.
pub fn encode_business_command<B: Business>(command: &B::Command) -> Bytes {
    BusinessCommand::wrap::<B>(command).encode_as_log_command().into()
}

/// Decodes a business rejection. Other errors are returned unchanged.
pub fn decode_business_error(error: Error) -> Error {
    match error {
        Error::Refused { partition, refusal: SchedulerRefusal::Business(body) } => decode_rejection(partition, body),
        other => other,
    }
}

/// Decodes the rejection of a business domain.
pub fn decode_rejection(partition: u32, body: Bytes) -> Error {
    match Refusal::decode(body) {
        Ok(refusal) => Error::BusinessRefused { partition, refusal },
        Err(error) => Error::Internal(format!("cannot decode the rejection of a business command: {error}")),
    }
}
