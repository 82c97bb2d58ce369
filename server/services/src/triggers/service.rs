//! SchedulerService: schedule, cancel, reschedule, run now, get, and their batches. `CloseChildren` declares that a
//! parent trigger has all its children.

use node::admission::NamespaceAdmission;
use node::call::CallContext;
use node::concurrent::join_all;
use node::error::{Error, unexpected_reply};
use node::partition::commands::require_feature_level;
use node::partition::{Partition, Replica};
use node::peers::topic_allowance::DeniedTopics;
use node::validate::{DEFAULT_NAMESPACE, Violations};
use node::wire::{self, status};
use proto::v1;
use proto::v1::scheduler_service_server::SchedulerService;
use rpc::auth::caller::Caller;
use rpc::calls::{self, LeaderContext, LeaderHandler, MessageStream};
use scheduler::command::CommandKind;
use scheduler::read;
use scheduler::reply::{Reply, TriggerStatus};
use tonic::{Request, Response, Status};

use super::TriggerHandler;
use super::propose;
use crate::convert::old_due_times::{check_reschedule, validate_schedule_on_leader};
use crate::convert::{self, prefix_invalid_field_paths};
use crate::descendants;

#[tonic::async_trait]
impl SchedulerService for TriggerHandler {
    async fn batch_schedule(
        &self,
        request: Request<v1::BatchScheduleRequest>,
    ) -> Result<Response<v1::BatchScheduleResponse>, Status> {
        let caller = Caller::from_extensions(request.extensions());
        request.get_ref().items.iter().try_for_each(|item| caller.check_namespace_access(&item.namespace))?;
        request.get_ref().items.iter().try_for_each(|item| caller.check_may_schedule(item))?;
        calls::answer_unary_grpc(&self.node, "BatchSchedule", request, async |message, call| {
            message.items.iter().for_each(|item| self.node.fairness().count_call(&item.namespace, call.forwarded));
            self.schedule_batch(message, call.with_api_key_id(caller.key_id())).await
        })
        .await
    }

    async fn batch_cancel(
        &self,
        request: Request<v1::BatchCancelRequest>,
    ) -> Result<Response<v1::BatchCancelResponse>, Status> {
        let caller = Caller::from_extensions(request.extensions());
        request.get_ref().items.iter().try_for_each(|item| caller.check_namespace_access(&item.namespace))?;
        calls::answer_unary_grpc(&self.node, "BatchCancel", request, async |message, call| {
            message.items.iter().for_each(|item| self.node.fairness().count_call(&item.namespace, call.forwarded));
            self.cancel_batch(message, call).await
        })
        .await
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<MessageStream<v1::WatchResponse>>, Status> {
        Caller::from_extensions(request.extensions()).check_namespace_access(&request.get_ref().namespace)?;
        self.node.fairness().count_direct_call(&request.get_ref().namespace);
        Ok(Response::new(self.prepare_watch(request.into_inner())?.start_stream()))
    }
}

impl TriggerHandler {
    /// Schedules a trigger in a partition that this node leads. Errors put `field_prefix` before the names of invalid
    /// fields; it is empty outside a batch.
    pub(super) async fn schedule_one(
        &self,
        partition: &Replica,
        message: v1::ScheduleRequest,
        field_prefix: &str,
    ) -> Result<v1::ScheduleResponse, Error> {
        let mut validated = validate_schedule_on_leader(partition, message, self.node.time_zones(), field_prefix)?;
        let namespace = validated.command.namespace.clone();
        let admission = NamespaceAdmission::for_namespace(&self.node, partition, &namespace).await?;
        admission.check_schedule_topic_not_reserved(field_prefix, &validated.command).await?;
        admission.encrypt_schedule(&mut validated.command)?;
        let _quota_reservation = admission.reserve_quota_for_schedules(&[&validated.command]).await?;
        propose::schedule_one(partition, validated).await
    }

    /// Returns the namespace and the partition of a request that has an id.
    pub(super) fn namespace_and_partition<'m>(&self, message: &'m v1::ScheduleRequest) -> (&'m str, &Partition) {
        let namespace = if message.namespace.is_empty() { DEFAULT_NAMESPACE } else { &message.namespace };
        (namespace, self.node.partition_of(namespace, &message.id))
    }

    pub(super) async fn cancel_batch(
        &self,
        message: v1::BatchCancelRequest,
        call: CallContext,
    ) -> Result<v1::BatchCancelResponse, Error> {
        Violations::run_checks(|v| v.check_batch_size("items", message.items.len()))?;
        // Polled in order, so that all are queued before any is answered.
        let items = message.items.into_iter().map(|item| self.handle_or_forward_to_leader(item, call));
        let results = join_all(items).await.into_iter().enumerate().map(|(index, result)| {
            use v1::batch_cancel_result::Result as ItemResult;
            let item = match result {
                Ok(ok) => ItemResult::Ok(ok),
                Err(error) => ItemResult::Error(status::to_status_proto(prefix_invalid_field_paths(
                    &format!("items[{index}]."),
                    error,
                ))),
            };
            v1::BatchCancelResult { result: Some(item) }
        });
        let results: Vec<_> = results.collect();
        // If all items are unavailable because this node is unfit to serve, fail the whole call, so that the client
        // retries at another node.
        self.node.fitness().fail_batch_if_unfit(results.iter().map(|item| match &item.result {
            Some(v1::batch_cancel_result::Result::Error(error)) => Some(error),
            _ => None,
        }))?;
        Ok(v1::BatchCancelResponse { results })
    }
}

impl LeaderHandler<v1::ScheduleRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        mut message: v1::ScheduleRequest,
    ) -> Result<v1::ScheduleResponse, Error> {
        require_feature_level(leader.replica, convert::level_needed_for_schedule(&message))?;
        // An API key that is restricted to topic patterns may create only a limited number of topics.
        DeniedTopics::claim_topics_for_api_key(&self.node, leader.call, std::slice::from_ref(&message))
            .await?
            .reject_if_denied(leader.replica.number(), &message)?;
        leader.call.fill_traceparent(&mut message.traceparent);
        self.schedule_one(leader.replica, message, "").await
    }

    fn feature_level_needed(message: &v1::ScheduleRequest) -> u32 {
        convert::level_needed_for_schedule(message)
    }
}

impl LeaderHandler<v1::CancelRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::CancelRequest,
    ) -> Result<v1::CancelResponse, Error> {
        // The empty text is the prefix of field names in errors.
        let command = convert::cancel_command(message, "")?;
        let id = command.id.clone();
        let children_left =
            leader.replica.read_few_rows_local(|rows| read::children_left_by_stop(rows, leader.namespace, &id))?;
        match leader.replica.commit_scheduler_command(CommandKind::Cancel(command)).await? {
            Reply::Ended(receipt) => {
                descendants::await_stopped(leader.replica, leader.namespace, &id).await?;
                let receipt = Some(wire::receipt_to_proto(leader.replica.number(), &receipt));
                Ok(v1::CancelResponse { receipt, children_left })
            }
            other => Err(unexpected_reply("Cancel", other)),
        }
    }
}

impl LeaderHandler<v1::RescheduleRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RescheduleRequest,
    ) -> Result<v1::RescheduleResponse, Error> {
        let allows_past = message.allow_past;
        let command = convert::reschedule_command(message, self.node.time_zones())?;
        if !allows_past {
            check_reschedule(leader.replica, &command, &command.request_id)?;
        }
        let local = command.local_time.clone();
        match leader.replica.commit_scheduler_command(CommandKind::Reschedule(command)).await? {
            Reply::Moved(receipt) => Ok(v1::RescheduleResponse {
                due: Some(wire::timestamp_to_proto(receipt.due)),
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)),
                local_time: local.map(wire::local_time_to_proto),
            }),
            other => Err(unexpected_reply("Reschedule", other)),
        }
    }
}

impl LeaderHandler<v1::RunNowRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RunNowRequest,
    ) -> Result<v1::RunNowResponse, Error> {
        match leader.replica.commit_scheduler_command(CommandKind::RunNow(convert::run_now_command(message)?)).await? {
            Reply::Moved(receipt) => Ok(v1::RunNowResponse {
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)),
            }),
            other => Err(unexpected_reply("RunNow", other)),
        }
    }
}

impl LeaderHandler<v1::CloseChildrenRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::CloseChildrenRequest,
    ) -> Result<v1::CloseChildrenResponse, Error> {
        let command = convert::close_children_command(message)?;
        match leader.replica.commit_scheduler_command(CommandKind::CloseChildren(command)).await? {
            Reply::ChildrenClosed(counts) => {
                Ok(v1::CloseChildrenResponse { child_counts: counts.map(wire::child_counts_to_proto) })
            }
            other => Err(unexpected_reply("CloseChildren", other)),
        }
    }
}

impl LeaderHandler<v1::GetRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetRequest,
    ) -> Result<v1::GetResponse, Error> {
        Violations::run_checks(|v| v.check_trigger_id("id", &message.id))?;
        let stored = leader
            .replica
            .read_few_rows_linearizable(|rows| {
                match read::get_if_retained_at(rows, leader.namespace, &message.id, leader.replica.current_time())? {
                    Some(view) if message.with_history => read::add_history(rows, view).map(Some),
                    view => Ok(view),
                }
            })
            .await?;
        let view = stored.ok_or_else(|| Error::NoSuchTrigger {
            partition: leader.replica.number(),
            namespace: leader.namespace.to_owned(),
            id: message.id,
        })?;
        Ok(v1::GetResponse { trigger: leader.replica.triggers_to_proto(vec![view]).await.pop() })
    }
}

/// Generates an id for a request without one, because the id determines the partition. A request that restarts a
/// trigger, or has dependencies, a parent or a concurrency key, needs the caller's own id.
pub(super) fn with_generated_id_if_missing(mut message: v1::ScheduleRequest) -> v1::ScheduleRequest {
    if message.id.is_empty() && !message.restarts() && !message.has_links() {
        message.id = uuid::Uuid::now_v7().to_string();
    }
    message
}

pub(super) fn timeout_error() -> Error {
    Error::OutcomeUnknown { reason: "no answer in time".into() }
}

/// Converts public states to the states of the core.
pub(crate) fn parse_states(v: &mut Violations, field: &str, states: &[i32]) -> Vec<TriggerStatus> {
    let mut statuses = Vec::new();
    for (index, state) in states.iter().enumerate() {
        match v1::TriggerState::try_from(*state) {
            Ok(v1::TriggerState::Scheduled) => statuses.push(TriggerStatus::Scheduled),
            Ok(v1::TriggerState::Fired) => statuses.extend([TriggerStatus::Fired, TriggerStatus::Retrying]),
            Ok(v1::TriggerState::Completed) => statuses.push(TriggerStatus::Completed),
            Ok(v1::TriggerState::DeadLettered) => statuses.push(TriggerStatus::DeadLettered),
            Ok(v1::TriggerState::Cancelled) => statuses.push(TriggerStatus::Cancelled),
            Ok(v1::TriggerState::Aborted) => statuses.push(TriggerStatus::Aborted),
            Ok(v1::TriggerState::Unspecified) | Err(_) => {
                v.push(&format!("{field}[{index}]"), format!("expected a value of TriggerState, got {state}"));
            }
        }
    }
    statuses
}
