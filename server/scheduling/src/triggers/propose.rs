//! Proposes validated Schedule requests, singly or in bulk.

use leader::entry::Commands;
use node::error::Error;
use node::leadership::proposer::AwaitedAll;
use node::partition::Replica;
use node::wire;
use proto::v1;
use scheduler::command::{Command, Kind};
use scheduler::read;
use scheduler::reply::{Refusal, Reply};

use crate::convert::{Scheduled, Sent};

/// The result of one request.
pub(super) type Answered = Result<v1::ScheduleResponse, Error>;

/// Proposes one request, and waits for its result.
pub(super) async fn one(partition: &Replica, scheduled: Scheduled) -> Answered {
    let Scheduled { mut command, sent } = scheduled;
    sent.match_rounded(partition, &mut command);
    let pending = Pending { sent, namespace: command.namespace.clone(), id: command.id.clone() };
    let awaited = partition.proposer().propose(Kind::Schedule(command))?;
    pending.answer(partition, awaited.answer().await?.reply)
}

/// Returns the response to a Schedule that was not rejected, with the present state of the trigger.
pub(super) fn response(partition: &Replica, namespace: String, id: String, reply: Reply) -> Answered {
    let mut response = wire::schedule_response(partition.number(), namespace, id, reply)?;
    // A replay has the receipt of the first request. The write has succeeded, so a failed read leaves the state unset.
    if response.replayed {
        let found = partition.find_local(|rows| read::get(rows, &response.namespace, &response.id));
        response.set_state(found.ok().flatten().map(|view| wire::state(view.state)).unwrap_or_default());
    }
    Ok(response)
}

/// The parts of a request that are needed to build its response.
struct Pending {
    sent: Sent,
    namespace: String,
    id: String,
}

impl Pending {
    fn answer(self, partition: &Replica, reply: Reply) -> Answered {
        let reply = match reply {
            Reply::Refused(refusal) => self
                .first_reply(partition, &refusal)?
                .ok_or(Error::Refused { partition: partition.number(), refusal })?,
            reply => reply,
        };
        response(partition, self.namespace, self.id, reply)
    }

    /// Returns the first reply, if the id was taken by the same request with its defaults written differently.
    fn first_reply(&self, partition: &Replica, refusal: &Refusal) -> Result<Option<Reply>, Error> {
        if !matches!(refusal, Refusal::AlreadyExists(_)) {
            return Ok(None);
        }
        let found = partition.find_local(|rows| read::first_reply(rows, &self.namespace, &self.id))?;
        let key = partition.keyring().key(&self.namespace).ok();
        Ok(found.filter(|(fingerprint, _)| self.sent.may_be(*fingerprint, key.as_ref())).map(|(_, first)| first))
    }
}

/// The requests of one call or stream, each with a tag that the caller chooses. The requests for one partition share an
/// item of its queue, and keep their order.
pub(super) struct Bulk<T>(Vec<(Commands, Group<T>)>);

struct Group<T> {
    partition: Replica,
    requests: Vec<(T, Pending)>,
}

/// Requests of a [`Bulk`] that go into one entry.
pub(super) struct Queued<T> {
    group: Group<T>,
    awaited: Result<AwaitedAll, Error>,
}

impl<T> Bulk<T> {
    pub(super) fn new() -> Bulk<T> {
        Bulk(Vec::new())
    }

    /// Adds a request for a partition that this node leads, in a namespace that needs no
    /// [`Intake`](node::admission::Intake).
    pub(super) fn add(&mut self, partition: &Replica, Scheduled { mut command, sent }: Scheduled, tag: T) {
        sent.match_rounded(partition, &mut command);
        let (command, bytes_max) =
            (Command { kind: Some(Kind::Schedule(command)) }, partition.proposer().bulk_bytes_max());
        let open = self.0.iter().rposition(|(_, group)| group.partition.number() == partition.number());
        let place = open.filter(|place| self.0[*place].0.push(&command, bytes_max)).unwrap_or_else(|| {
            let mut commands = Commands::default();
            commands.push(&command, bytes_max);
            self.0.push((commands, Group { partition: partition.clone(), requests: Vec::new() }));
            self.0.len() - 1
        });
        let Some(Kind::Schedule(command)) = command.kind else { unreachable!("it was made above") };
        self.0[place].1.requests.push((tag, Pending { sent, namespace: command.namespace, id: command.id }));
    }

    /// Queues all requests, so that they share log entries.
    pub(super) fn propose(self) -> Vec<Queued<T>> {
        let propose = |(commands, group): (Commands, Group<T>)| Queued {
            awaited: group.partition.proposer().propose_all(commands),
            group,
        };
        self.0.into_iter().map(propose).collect()
    }
}

impl<T> Queued<T> {
    /// Queues requests as one group, whatever their size.
    pub(super) fn together(partition: &Replica, requests: impl Iterator<Item = (T, Scheduled)>) -> Queued<T> {
        let (mut commands, mut group) =
            (Commands::default(), Group { partition: partition.clone(), requests: Vec::new() });
        for (tag, Scheduled { mut command, sent }) in requests {
            sent.match_rounded(partition, &mut command);
            group.requests.push((tag, Pending { sent, namespace: command.namespace.clone(), id: command.id.clone() }));
            commands.append(Commands::of(Kind::Schedule(command)));
        }
        Queued { awaited: partition.proposer().propose_all(commands), group }
    }

    /// Waits for the log entry, or fails when `give_up` resolves. Calls `respond` with the result of each request.
    pub(super) async fn finish(self, give_up: impl Future<Output = Error>, mut respond: impl FnMut(T, Answered)) {
        let Queued { group: Group { partition, requests }, awaited } = self;
        let replies = tokio::select! {
            biased;
            replies = async { awaited?.replies().await } => replies,
            error = give_up => Err(error),
        };
        match replies {
            Ok(replies) => {
                for ((tag, pending), reply) in requests.into_iter().zip(replies) {
                    respond(tag, pending.answer(&partition, reply));
                }
            }
            Err(error) => requests.into_iter().for_each(|(tag, _)| respond(tag, Err(error.clone()))),
        }
    }
}
