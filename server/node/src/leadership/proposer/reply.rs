//! Returns the results of queued commands to their callers.

use leader::queue::QueuedCommands;
use scheduler::reply::{Refusal, Reply};
use scheduler::time::Timestamp;
use tokio::sync::oneshot;

use crate::error::Error;
use crate::replica::machine::EntryReplies;

/// The reply to a command, and the log entry that contained it.
#[derive(Clone, Debug)]
pub struct AppliedCommand {
    pub reply: Reply,
    pub log_index: u64,
    pub time: Timestamp,
}

impl AppliedCommand {
    /// Returns the reply, or [`Error::Refused`] if the state machine rejected the command.
    pub fn into_result(self, partition: u32) -> Result<Reply, Error> {
        match self.reply {
            Reply::Refused(refusal) => Err(Error::Refused { partition, refusal }),
            reply => Ok(reply),
        }
    }
}

/// The pending result of one command.
pub struct PendingReply(oneshot::Receiver<Result<AppliedCommand, Error>>);

impl PendingReply {
    /// Waits for the result. After `Ok`, the command is durable on a majority. An error means that it was not applied,
    /// or that the outcome is unknown.
    ///
    /// Dropping the future cancels the command only if it is a client's command and is still queued.
    pub async fn wait(self) -> Result<AppliedCommand, Error> {
        self.0.await.unwrap_or_else(|_| Err(term_ended_error()))
    }
}

/// The pending results of several commands in one entry.
pub struct PendingReplies(oneshot::Receiver<Result<Vec<Reply>, Error>>);

impl PendingReplies {
    /// Like [`PendingReply::wait`], with one reply for each command, in order. An error applies to all commands.
    pub async fn wait(self) -> Result<Vec<Reply>, Error> {
        self.0.await.unwrap_or_else(|_| Err(term_ended_error()))
    }
}

fn term_ended_error() -> Error {
    Error::OutcomeUnknown { reason: "the leader's term ended".into() }
}

/// The receiver of a result.
pub(super) enum ReplyTo {
    /// A client, which may stop waiting.
    Client(oneshot::Sender<Result<AppliedCommand, Error>>),
    /// A client with several commands.
    Bulk(oneshot::Sender<Result<Vec<Reply>, Error>>),
    /// The node itself. Its command must be applied even if the node stops waiting.
    Node(oneshot::Sender<Result<AppliedCommand, Error>>),
}

impl ReplyTo {
    /// Creates the channel for one command. `variant` is `ReplyTo::Client` or `ReplyTo::Node`.
    pub(super) fn for_command(
        variant: fn(oneshot::Sender<Result<AppliedCommand, Error>>) -> ReplyTo,
    ) -> (ReplyTo, PendingReply) {
        let (sender, receiver) = oneshot::channel();
        (variant(sender), PendingReply(receiver))
    }

    /// Creates the channel for several commands.
    pub(super) fn for_bulk() -> (ReplyTo, PendingReplies) {
        let (sender, receiver) = oneshot::channel();
        (ReplyTo::Bulk(sender), PendingReplies(receiver))
    }

    /// Returns whether the commands are the node's own.
    pub(super) fn is_internal(&self) -> bool {
        matches!(self, ReplyTo::Node(_))
    }

    /// Returns whether the commands can be dropped because their client has stopped waiting.
    pub(super) fn has_client_stopped_waiting(&self) -> bool {
        match self {
            ReplyTo::Client(sender) => sender.is_closed(),
            ReplyTo::Bulk(sender) => sender.is_closed(),
            ReplyTo::Node(_) => false,
        }
    }

    /// Sends an error. The caller may have stopped waiting.
    pub(super) fn fail(self, error: Error) {
        match self {
            ReplyTo::Client(sender) | ReplyTo::Node(sender) => drop(sender.send(Err(error))),
            ReplyTo::Bulk(sender) => drop(sender.send(Err(error))),
        }
    }
}

/// Sends the result of an entry to the caller of each of its commands.
pub(super) fn send_replies(
    partition: u32,
    batch: Vec<QueuedCommands<ReplyTo>>,
    outcome: Result<raft::AppliedProposal<EntryReplies>, raft::ProposeError>,
) {
    let raft::AppliedProposal { index, reply: EntryReplies { time, replies } } = match outcome {
        Ok(proposed) => proposed,
        Err(error) => {
            let error = convert_propose_error(partition, error);
            return batch.into_iter().for_each(|waiting| waiting.reply_to.fail(error.clone()));
        }
    };
    let mut replies = replies.into_iter();
    for QueuedCommands { commands, reply_to: reply, .. } in batch {
        // If replies are missing, the senders are dropped, and the callers see an unknown outcome.
        if replies.len() < commands.count() {
            return;
        }
        match reply {
            ReplyTo::Client(sender) | ReplyTo::Node(sender) => {
                drop(
                    sender.send(
                        replies
                            .next()
                            .map(|reply| AppliedCommand { reply, log_index: index, time })
                            .ok_or_else(term_ended_error),
                    ),
                );
            }
            ReplyTo::Bulk(sender) => drop(sender.send(Ok(replies.by_ref().take(commands.count()).collect()))),
        }
    }
}

/// Converts a failed proposal into the error for a client.
pub fn convert_propose_error(partition: u32, error: raft::ProposeError) -> Error {
    use raft::ProposeError;
    match error {
        ProposeError::NotLeader { leader } => {
            Error::NotLeader { partition, leader: leader.map(|leader| leader.client_endpoint) }
        }
        ProposeError::NoQuorum => {
            Error::NoQuorum { partition, reason: "no majority of replicas can be reached".into() }
        }
        ProposeError::Unavailable { reason } => Error::NoQuorum { partition, reason },
        ProposeError::ShuttingDown => Error::ShuttingDown,
        ProposeError::TooLarge { bytes, limit } => {
            Error::invalid("request", format!("expected at most {limit} bytes in one log entry, got {bytes}"))
        }
        ProposeError::OutcomeUnknown => {
            Error::OutcomeUnknown { reason: "leadership was lost before the outcome was known".into() }
        }
    }
}

/// Returns the state machine's rejection, if the result is one.
pub fn refusal_of(answer: &Result<AppliedCommand, Error>) -> Option<&Refusal> {
    match answer {
        Ok(AppliedCommand { reply: Reply::Refused(refusal), .. }) => Some(refusal),
        _ => None,
    }
}
