//! Transact: atomically changes several triggers whose ids have the same `{tag}`, and so are in one partition.

use node::admission::NamespaceAdmission;
use node::error::{Error, unexpected_reply};
use node::partition::commands::require_feature_level;
use node::security::payload_keys::PayloadKey;
use node::wire;
use proto::v1;
use proto::v1::operation_result::Result as OperationResponse;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::{CommandKind, LocalTime, Operation, Transact, TransactChange};
use scheduler::reply::{Refusal, Reply};
use scheduler::upgrade::PREVIOUS_RELEASE_LEVEL;

use super::{TriggerHandler, propose};
use crate::convert::{self, old_due_times};
use crate::descendants;
use crate::restarts::FiredRetries;

impl LeaderHandler<v1::TransactRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        mut message: v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Error> {
        require_feature_level(leader.replica, level_needed(&message))?;
        leader.call.fill_traceparent(&mut message.traceparent);
        let command = convert::transact_command(message.clone(), self.node.time_zones())?;
        old_due_times::check_transaction(leader.replica, &message, &command)?;
        let result = self.commit_transaction(leader, command).await;
        // Releases up to 0.3.0 rounded the numbers in JSON payloads. A retry of a request that such a release stored
        // looks like a conflict, so try again with the fingerprints (content hashes) of the rounded payloads.
        if matches!(result, Err(Error::Refused { .. }))
            && let Some(command) =
                convert::rounded_payloads::transact_with_rounded_fingerprints(message, self.node.time_zones())
        {
            let retry_result = self.commit_transaction(leader, command).await;
            return if matches!(retry_result, Err(Error::Refused { .. })) { result } else { retry_result };
        }
        result
    }

    fn feature_level_needed(message: &v1::TransactRequest) -> u32 {
        level_needed(message)
    }
}

fn level_needed(message: &v1::TransactRequest) -> u32 {
    let mut level = PREVIOUS_RELEASE_LEVEL;
    for operation in &message.operations {
        if let Some(v1::operation::Operation::Schedule(request)) = &operation.operation {
            level = level.max(convert::level_needed_for_schedule(request));
        }
    }
    level
}

impl TriggerHandler {
    /// Commits a transaction. Its request id is stored with one hash of all its fingerprints, which does not show their
    /// payload key. So after a rotation, a retry can look like another request with that id until its key is tried.
    async fn commit_transaction(
        &self,
        leader: LeaderContext<'_>,
        command: Transact,
    ) -> Result<v1::TransactResponse, Error> {
        let mut result = self.commit_with_fingerprint_key(leader, command.clone(), None).await;
        if is_request_id_rejected(&result) {
            let keys = leader.replica.payload_keyring().keys(leader.namespace).unwrap_or_default();
            for key in keys.iter().rev() {
                result = self.commit_with_fingerprint_key(leader, command.clone(), Some(key)).await;
                if !is_request_id_rejected(&result) {
                    break;
                }
            }
        }
        result
    }

    async fn commit_with_fingerprint_key(
        &self,
        leader: LeaderContext<'_>,
        mut command: Transact,
        fingerprint_key: Option<&PayloadKey>,
    ) -> Result<v1::TransactResponse, Error> {
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        let mut schedules = Vec::new();
        for (index, operation) in command.operations.iter_mut().enumerate() {
            if let Some(TransactChange::Schedule(schedule)) = &mut operation.change {
                // Rejects a reserved topic, unless the request may be a retry.
                admission
                    .check_schedule_topic_not_reserved(&format!("operations[{index}].schedule."), schedule)
                    .await?;
                admission.encrypt_schedule_in_transaction(schedule, fingerprint_key)?;
                schedules.push(&*schedule);
            }
        }
        let _quota_reservation = admission.reserve_quota_for_transaction(&schedules, &command.request_id).await?;
        let mut fired_retries = FiredRetries::default();
        for schedule in schedules {
            fired_retries.consider(leader.replica, schedule);
        }
        fired_retries.postpone(leader.replica).await;
        let pending: Vec<PendingOperation> = command.operations.iter().filter_map(PendingOperation::of).collect();
        match leader.replica.commit_scheduler_command(CommandKind::Transact(command)).await? {
            Reply::Transacted { replies, replayed } => {
                for operation in &pending {
                    if let PendingOperation::Cancel { id } = operation {
                        descendants::await_stopped(leader.replica, leader.namespace, id).await?;
                    }
                }
                let results =
                    pending.into_iter().zip(replies).map(|(pending, reply)| pending.into_result(leader, reply));
                Ok(v1::TransactResponse { results: results.collect::<Result<_, _>>()?, replayed })
            }
            other => Err(unexpected_reply("Transact", other)),
        }
    }
}

fn is_request_id_rejected(result: &Result<v1::TransactResponse, Error>) -> bool {
    matches!(result, Err(Error::Refused { refusal: Refusal::Invalid { field: "request_id", .. }, .. }))
}

/// The parts of an operation that are needed to build its result.
enum PendingOperation {
    Schedule { id: String },
    Cancel { id: String },
    Reschedule { local: Option<LocalTime> },
    RunNow,
}

impl PendingOperation {
    fn of(operation: &Operation) -> Option<PendingOperation> {
        Some(match operation.change.as_ref()? {
            TransactChange::Schedule(command) => PendingOperation::Schedule { id: command.id.clone() },
            TransactChange::Cancel(command) => PendingOperation::Cancel { id: command.id.clone() },
            TransactChange::Reschedule(command) => PendingOperation::Reschedule { local: command.local_time.clone() },
            TransactChange::RunNow(_) => PendingOperation::RunNow,
        })
    }

    fn into_result(self, leader: LeaderContext<'_>, reply: Reply) -> Result<v1::OperationResult, Error> {
        let partition = leader.replica.number();
        let response = match (self, reply) {
            (PendingOperation::Schedule { id }, reply) => OperationResponse::Schedule(
                propose::schedule_response_with_state(leader.replica, leader.namespace.to_owned(), id, reply)?,
            ),
            (PendingOperation::Cancel { .. }, Reply::Ended(receipt)) => OperationResponse::Cancel(v1::CancelResponse {
                receipt: Some(wire::receipt_to_proto(partition, &receipt)),
                children_left: None,
            }),
            (PendingOperation::Reschedule { local }, Reply::Moved(receipt)) => {
                OperationResponse::Reschedule(v1::RescheduleResponse {
                    due: Some(wire::timestamp_to_proto(receipt.due)),
                    generation: receipt.generation.number(),
                    receipt: Some(wire::receipt_to_proto(partition, &receipt)),
                    local_time: local.map(wire::local_time_to_proto),
                })
            }
            (PendingOperation::RunNow, Reply::Moved(receipt)) => OperationResponse::RunNow(v1::RunNowResponse {
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt_to_proto(partition, &receipt)),
            }),
            (_, other) => return Err(unexpected_reply("an operation", other)),
        };
        Ok(v1::OperationResult { result: Some(response) })
    }
}
