//! Debounce: calls with the same id become one trigger.
//!
//! Each call postpones the trigger until a quiet period has passed, up to a deadline. The calls that are merged into
//! one trigger are a *round*. The trigger of a round may have to wait until that of an earlier round has ended.

use business::debounce::{self, Command, CommandKind, DebounceBusiness};
use node::admission::NamespaceAdmission;
use node::error::Error;
use node::wire;
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::TriggerHandler;
use crate::convert;

impl LeaderHandler<v1::DebounceRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        mut message: v1::DebounceRequest,
    ) -> Result<v1::DebounceResponse, Error> {
        leader.call.fill_traceparent(&mut message.traceparent);
        let id = message.id.clone();
        let mut debounce_call = convert::parse_debounce_call(message, self.node.time_zones())?;
        // The quiet period is relative to the partition's time, so reject the call while that time does not advance.
        leader.replica.proposer().check_clock_not_held()?;
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        admission.check_topic_not_reserved("topic", &debounce_call.trigger.topic).await?;
        admission.encrypt_payload_if_configured(&id, &mut debounce_call.trigger.payload)?;
        let _quota_reservation = admission
            .reserve_quota(|rows| {
                debounce::count_new_triggers(rows, leader.namespace, &id, &debounce_call, leader.replica.current_time())
            })
            .await?;
        let command = Command { id: id.clone(), kind: Some(CommandKind::Call(Box::new(debounce_call))) };
        let outcome = leader.replica.commit_business_command::<DebounceBusiness>(leader.namespace, command).await?;
        let round = outcome.answer;
        let receipt = round.trigger_receipt.to_receipt().map_err(|error| Error::Internal(error.to_string()))?;
        Ok(v1::DebounceResponse {
            namespace: leader.namespace.to_owned(),
            trigger_id: debounce::trigger_id(&id, round.number),
            due: Some(wire::timestamp_to_proto(round.due())),
            generation: receipt.generation.number(),
            receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)),
            replayed: outcome.replayed,
            deadline: convert::timestamp_field_from_ms(round.deadline),
            calls: round.call_count,
            waits_for: if round.awaited_round == 0 {
                String::new()
            } else {
                debounce::trigger_id(&id, round.awaited_round)
            },
        })
    }
}
