//! Proposes validated Schedule requests, singly or in bulk.
//!
//! A request's *fingerprint* is the hash by which its duplicates are recognized. Releases up to 0.3.0 rounded the
//! numbers in JSON payloads, so `adopt_rounded_fingerprint` lets a retry match a trigger that they stored.

use leader::entry::EncodedCommands;
use node::error::Error;
use node::leadership::proposer::PendingReplies;
use node::partition::Replica;
use node::wire;
use proto::v1;
use scheduler::command::CommandKind;
use scheduler::read;
use scheduler::reply::{Refusal, Reply};

use crate::convert::{CanonicalScheduleBytes, ValidatedSchedule};
use crate::restarts::FiredRetries;

/// The result of one request.
pub(super) type ScheduleResult = Result<v1::ScheduleResponse, Error>;

/// Proposes one request, and waits for its result.
pub(super) async fn schedule_one(replica: &Replica, validated: ValidatedSchedule) -> ScheduleResult {
    let ValidatedSchedule { mut command, original_request: original } = validated;
    original.adopt_rounded_fingerprint(replica, &mut command);
    let mut fired_retries = FiredRetries::default();
    fired_retries.consider(replica, &command);
    fired_retries.postpone(replica).await;
    let pending =
        PendingSchedule { original_request: original, namespace: command.namespace.clone(), id: command.id.clone() };
    let proposal = replica.proposer().propose(CommandKind::Schedule(command))?;
    pending.into_result(replica, proposal.wait().await?.reply)
}

/// Returns the response to a Schedule that was not rejected, with the present state of the trigger.
pub(super) fn schedule_response_with_state(
    replica: &Replica,
    namespace: String,
    id: String,
    reply: Reply,
) -> ScheduleResult {
    let mut response = wire::schedule_response(replica.number(), namespace, id, reply)?;
    // A duplicate request gets the first request's reply, but the trigger's state may have changed since, so read it.
    // The write has succeeded, so a failed read only leaves the state unset.
    if response.replayed {
        let stored = replica.read_few_rows_local(|rows| read::get_trigger(rows, &response.namespace, &response.id));
        response
            .set_state(stored.ok().flatten().map(|view| wire::trigger_state_to_proto(view.state)).unwrap_or_default());
    }
    Ok(response)
}

/// The parts of a request that are needed to build its response.
struct PendingSchedule {
    original_request: CanonicalScheduleBytes,
    namespace: String,
    id: String,
}

impl PendingSchedule {
    fn into_result(self, replica: &Replica, reply: Reply) -> ScheduleResult {
        let reply = match reply {
            Reply::Refused(refusal) => self
                .reply_if_duplicate(replica, &refusal)?
                .ok_or(Error::Refused { partition: replica.number(), refusal })?,
            reply => reply,
        };
        schedule_response_with_state(replica, self.namespace, self.id, reply)
    }

    /// Returns the reply to the request that created the trigger, if this request is a duplicate that the state machine
    /// did not recognize. That happens if the two requests write their default values differently.
    fn reply_if_duplicate(&self, replica: &Replica, refusal: &Refusal) -> Result<Option<Reply>, Error> {
        if !matches!(refusal, Refusal::AlreadyExists(_)) {
            return Ok(None);
        }
        let stored = replica
            .read_few_rows_local(|rows| read::original_fingerprint_and_reply(rows, &self.namespace, &self.id))?;
        let payload_keys = replica.payload_keyring().keys(&self.namespace).unwrap_or_default();
        Ok(stored
            .filter(|(fingerprint, _)| self.original_request.matches_fingerprint(*fingerprint, &payload_keys))
            .map(|(_, original_reply)| original_reply))
    }
}

/// The requests of one call or stream. The requests for one partition and namespace share an item of the proposer's
/// queue, and keep their order. `T` identifies where a result goes, such as an index in a batch.
pub(super) struct BulkProposal<T>(Vec<(EncodedCommands, PartitionRequests<T>)>);

struct PartitionRequests<T> {
    replica: Replica,
    requests: Vec<(T, PendingSchedule)>,
    fired_retries: FiredRetries,
}

impl<T> PartitionRequests<T> {
    fn new(replica: &Replica) -> Self {
        PartitionRequests { replica: replica.clone(), requests: Vec::new(), fired_retries: FiredRetries::default() }
    }

    /// Queues the commands of these requests for one entry.
    async fn propose(mut self, commands: EncodedCommands) -> QueuedSchedules<T> {
        self.fired_retries.postpone(&self.replica).await;
        let proposal = self.replica.proposer().propose_in_one_entry(self.namespace(), commands);
        QueuedSchedules { group: self, proposal }
    }

    /// Returns the namespace, which all requests have in common.
    fn namespace(&self) -> &str {
        self.requests.first().map_or("", |(_, request)| &request.namespace)
    }
}

/// Requests of a [`BulkProposal`] that go into one entry.
pub(super) struct QueuedSchedules<T> {
    group: PartitionRequests<T>,
    proposal: Result<PendingReplies, Error>,
}

impl<T> Default for BulkProposal<T> {
    fn default() -> Self {
        BulkProposal(Vec::new())
    }
}

impl<T> BulkProposal<T> {
    /// Adds a request for a partition that this node leads. The request must not need the checks and the encryption of
    /// [`NamespaceAdmission`](node::admission::NamespaceAdmission).
    pub(super) fn add(
        &mut self,
        replica: &Replica,
        ValidatedSchedule { mut command, original_request: original }: ValidatedSchedule,
        reply_to: T,
    ) {
        original.adopt_rounded_fingerprint(replica, &mut command);
        let bytes_max = replica.proposer().command_group_bytes_max();
        // Append to the last group of the partition and namespace. If that is full or missing, start a new one.
        let last_group = self.0.iter().rposition(|(_, group)| {
            group.replica.number() == replica.number() && group.namespace() == command.namespace
        });
        let command = CommandKind::Schedule(command);
        let group_index =
            last_group.filter(|index| self.0[*index].0.try_push(&command, bytes_max)).unwrap_or_else(|| {
                let commands = EncodedCommands::from_borrowed(&command);
                self.0.push((commands, PartitionRequests::new(replica)));
                self.0.len() - 1
            });
        let CommandKind::Schedule(command) = command else { unreachable!("it was made above") };
        let (_, group) = &mut self.0[group_index];
        group.fired_retries.consider(replica, &command);
        group.requests.push((
            reply_to,
            PendingSchedule { original_request: original, namespace: command.namespace, id: command.id },
        ));
    }

    /// Queues all requests, so that they share log entries.
    pub(super) async fn propose(self) -> Vec<QueuedSchedules<T>> {
        let mut queued = Vec::with_capacity(self.0.len());
        for (commands, group) in self.0 {
            queued.push(group.propose(commands).await);
        }
        queued
    }
}

impl<T> QueuedSchedules<T> {
    /// Queues requests of one namespace as one group, whatever their size.
    pub(super) async fn propose_in_one_entry(
        replica: &Replica,
        requests: Vec<(T, ValidatedSchedule)>,
    ) -> QueuedSchedules<T> {
        let mut commands = EncodedCommands::default();
        let mut group = PartitionRequests::new(replica);
        for (reply_to, ValidatedSchedule { mut command, original_request: original }) in requests {
            original.adopt_rounded_fingerprint(replica, &mut command);
            group.fired_retries.consider(replica, &command);
            group.requests.push((
                reply_to,
                PendingSchedule {
                    original_request: original,
                    namespace: command.namespace.clone(),
                    id: command.id.clone(),
                },
            ));
            commands.append(EncodedCommands::from_command(CommandKind::Schedule(command)));
        }
        group.propose(commands).await
    }

    /// Waits for the log entry, or fails when `give_up` resolves. Calls `respond` with the result of each request.
    pub(super) async fn await_results(
        self,
        give_up: impl Future<Output = Error>,
        mut respond: impl FnMut(T, ScheduleResult),
    ) {
        let QueuedSchedules { group: PartitionRequests { replica, requests, .. }, proposal } = self;
        let replies = tokio::select! {
            biased;
            replies = async { proposal?.wait().await } => replies,
            error = give_up => Err(error),
        };
        match replies {
            Ok(replies) => {
                for ((reply_to, pending), reply) in requests.into_iter().zip(replies) {
                    respond(reply_to, pending.into_result(&replica, reply));
                }
            }
            Err(error) => requests.into_iter().for_each(|(reply_to, _)| respond(reply_to, Err(error.clone()))),
        }
    }
}
