//! How whoever queued commands learns what became of them.

use leader::queue::Waiting;
use scheduler::reply::{Refusal, Reply};
use scheduler::time::Timestamp;
use tokio::sync::oneshot;

use crate::error::Error;
use crate::replica::machine::Answers;

/// A command's answer and the entry it was in.
#[derive(Clone, Debug)]
pub struct Answer {
    /// What the state machine said.
    pub reply: Reply,
    /// Index of the entry.
    pub index: u64,
    /// Time of the entry.
    pub time: Timestamp,
}

impl Answer {
    /// The reply, a refusal as an error.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] when the state machine refused.
    pub fn accepted(self, partition: u32) -> Result<Reply, Error> {
        match self.reply {
            Reply::Refused(refusal) => Err(Error::Refused { partition, refusal }),
            reply => Ok(reply),
        }
    }
}

/// An answer that is awaited.
pub struct Awaited(oneshot::Receiver<Result<Answer, Error>>);

impl Awaited {
    /// Waits for the answer. The command is durable on a majority when this says so. Giving up waiting takes the command
    /// back only if a client asked for it and it is still in the queue.
    ///
    /// # Errors
    ///
    /// Why it was not applied, or that this is not known.
    pub async fn answer(self) -> Result<Answer, Error> {
        self.0.await.unwrap_or_else(|_| Err(term_over()))
    }
}

/// The replies to several commands of one entry, awaited.
pub struct AwaitedAll(oneshot::Receiver<Result<Vec<Reply>, Error>>);

impl AwaitedAll {
    /// As [`Awaited::answer`]: one reply for each command, in order.
    ///
    /// # Errors
    ///
    /// Why none was applied, or that this is not known.
    pub async fn replies(self) -> Result<Vec<Reply>, Error> {
        self.0.await.unwrap_or_else(|_| Err(term_over()))
    }
}

fn term_over() -> Error {
    Error::OutcomeUnknown { reason: "the leader gave up the term".into() }
}

/// Where answers go.
pub(super) enum ReplyTo {
    /// To a client, who may give up.
    Client(oneshot::Sender<Result<Answer, Error>>),
    /// To a client with several commands.
    Bulk(oneshot::Sender<Result<Vec<Reply>, Error>>),
    /// To the node, which needs the command applied also when it does not wait.
    Node(oneshot::Sender<Result<Answer, Error>>),
}

impl ReplyTo {
    /// Both ends for one command; `to` is a variant of this.
    pub(super) fn one(to: fn(oneshot::Sender<Result<Answer, Error>>) -> ReplyTo) -> (ReplyTo, Awaited) {
        let (sender, receiver) = oneshot::channel();
        (to(sender), Awaited(receiver))
    }

    /// Both ends for several.
    pub(super) fn all() -> (ReplyTo, AwaitedAll) {
        let (sender, receiver) = oneshot::channel();
        (ReplyTo::Bulk(sender), AwaitedAll(receiver))
    }

    /// Whether nobody waits for the answer and nobody else needs it done.
    pub(super) fn is_given_up(&self) -> bool {
        match self {
            ReplyTo::Client(sender) => sender.is_closed(),
            ReplyTo::Bulk(sender) => sender.is_closed(),
            ReplyTo::Node(_) => false,
        }
    }

    /// Whoever asked may have given up.
    pub(super) fn fail(self, error: Error) {
        match self {
            ReplyTo::Client(sender) | ReplyTo::Node(sender) => drop(sender.send(Err(error))),
            ReplyTo::Bulk(sender) => drop(sender.send(Err(error))),
        }
    }
}

/// Tells everybody what their entry came to.
pub(super) fn answer(
    partition: u32,
    batch: Vec<Waiting<ReplyTo>>,
    outcome: Result<raft::Proposed<Answers>, raft::ProposeError>,
) {
    let raft::Proposed { index, reply: Answers { time, replies } } = match outcome {
        Ok(proposed) => proposed,
        Err(error) => {
            let error = propose_error(partition, error);
            return batch.into_iter().for_each(|waiting| waiting.reply.fail(error.clone()));
        }
    };
    let mut replies = replies.into_iter();
    for Waiting { commands, reply } in batch {
        // A missing reply leaves its sender dropped, which reads as an unknown outcome.
        if replies.len() < commands.count() {
            return;
        }
        match reply {
            ReplyTo::Client(sender) | ReplyTo::Node(sender) => {
                drop(sender.send(replies.next().map(|reply| Answer { reply, index, time }).ok_or_else(term_over)));
            }
            ReplyTo::Bulk(sender) => drop(sender.send(Ok(replies.by_ref().take(commands.count()).collect()))),
        }
    }
}

/// How a proposal failed, for a client.
pub fn propose_error(partition: u32, error: raft::ProposeError) -> Error {
    use raft::ProposeError;
    match error {
        ProposeError::NotLeader { leader } => {
            Error::NotLeader { partition, leader: leader.map(|leader| leader.endpoint) }
        }
        ProposeError::NoQuorum => {
            Error::NoQuorum { partition, reason: "no majority of replicas can be reached".into() }
        }
        ProposeError::Unavailable { reason } => Error::NoQuorum { partition, reason },
        ProposeError::ShuttingDown => Error::ShuttingDown,
        ProposeError::TooLarge { bytes, limit } => {
            Error::invalid("request", format!("expected what fits into {limit} bytes of the log, got {bytes}"))
        }
        ProposeError::OutcomeUnknown => {
            Error::OutcomeUnknown { reason: "leadership was lost before the outcome was known".into() }
        }
    }
}

/// The refusal in an answer, if it is one.
pub fn refusal(answer: &Result<Answer, Error>) -> Option<&Refusal> {
    match answer {
        Ok(Answer { reply: Reply::Refused(refusal), .. }) => Some(refusal),
        _ => None,
    }
}
