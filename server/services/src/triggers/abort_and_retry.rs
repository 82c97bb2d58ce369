//! Abort stops a trigger that has fired, or cancels one that has not. RetryNow ends a trigger's wait for its next
//! attempt.

use business::expectation::Expectation;
use bytes::Bytes;
use node::error::{Error, unexpected_reply};
use node::leadership::dispatch::DispatchEvent;
use node::partition::Partition;
use node::validate::Violations;
use node::wire;
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::{Abort, CommandKind, RetryNow};
use scheduler::dispatcher::OutcomeVerdict;
use scheduler::lane::Generation;
use scheduler::read;
use scheduler::reply::{Receipt, Refusal, Reply};
use tokio::sync::oneshot;

use super::TriggerHandler;
use crate::descendants;

impl LeaderHandler<v1::AbortRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::AbortRequest,
    ) -> Result<v1::AbortResponse, Error> {
        let request_id = check_ids(leader, &message.id, &message.request_id)?;
        let stored =
            leader.replica.read_few_rows_local(|rows| read::get_trigger(rows, leader.namespace, &message.id))?;
        let children_left = stored.as_ref().and_then(|view| view.children_left);
        let generation = stored.map_or(Generation::from_number(0), |view| view.generation);
        let namespace = leader.namespace.to_owned();
        let id = message.id.clone();
        let expected_generation = message.expected_generation;
        // The dispatcher sets `undelivered_generation` if it knows that the trigger was never delivered.
        let command = Abort { namespace, id, expected_generation, request_id, undelivered_generation: 0 };
        // The ignored flag is false if the trigger had already been stopped.
        let (receipt, _) = abort_through_dispatcher(leader.replica, command, generation).await?;
        descendants::await_stopped(leader.replica, leader.namespace, &message.id).await?;
        Ok(v1::AbortResponse {
            receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)),
            children_left,
        })
    }
}

impl LeaderHandler<v1::RetryNowRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RetryNowRequest,
    ) -> Result<v1::RetryNowResponse, Error> {
        let request_id = check_ids(leader, &message.id, &message.request_id)?;
        let namespace = leader.namespace.to_owned();
        let expected_generation = message.expected_generation;
        let command = RetryNow { namespace, id: message.id, expected_generation, request_id };
        match leader.replica.commit_scheduler_command(CommandKind::RetryNow(command)).await? {
            // `Moved` is the reply to any change of a due time.
            Reply::Moved(receipt) => {
                Ok(v1::RetryNowResponse { receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)) })
            }
            other => Err(unexpected_reply("RetryNow", other)),
        }
    }
}

/// Aborts a trigger through the dispatcher, which knows whether `generation` was delivered. Returns the receipt, and
/// whether this command stopped the trigger.
pub(crate) async fn abort_through_dispatcher(
    partition: &Partition,
    command: Abort,
    generation: Generation,
) -> Result<(Receipt, bool), Error> {
    let number = partition.number();
    let dispatcher = partition.wait_for_dispatcher().await?;
    let (reply, results) = oneshot::channel();
    dispatcher.send(number, DispatchEvent::Abort { command, generation, reply }).await?;
    let result = results.await.ok().and_then(|mut results| results.pop());
    let result = result.ok_or_else(|| Error::OutcomeUnknown { reason: "leadership was lost".into() })?;
    match (result.verdict, result.receipt) {
        (OutcomeVerdict::NotFound, _) => Err(Error::Refused { partition: number, refusal: Refusal::NotFound }),
        (OutcomeVerdict::Refused(refusal), _) => Err(Error::Refused { partition: number, refusal }),
        (verdict, Some(receipt)) => Ok((receipt, verdict == OutcomeVerdict::Accepted)),
        (verdict, None) => Err(Error::Internal(format!("Abort was answered with {verdict:?}"))),
    }
}

/// Checks the fields that both calls have, and returns the request id.
fn check_ids(leader: LeaderContext<'_>, id: &str, request_id: &str) -> Result<Bytes, Error> {
    let mut v = Violations::new();
    v.reject_reserved_namespace("namespace", leader.namespace);
    v.check_trigger_id("id", id);
    if leader.replica.extension().owned_trigger(id).is_some() {
        v.push_unmet(
            "id",
            Expectation::OwnTrigger,
            "expected a trigger of your own; this one belongs to a gift, an order or a payment, so use the calls for \
             that record",
        );
    } else {
        v.reject_internal_id("id", id);
    }
    let parsed_request_id = v.parse_request_id("request_id", request_id);
    v.into_result(parsed_request_id)
}
