//! Debounce: calls with the same id become one trigger.

use domain::debounce::{self, Command, Debounces, Kind};
use node::admission::Intake;
use node::error::Error;
use node::wire;
use proto::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::time::Timestamp;

use super::TriggerHandler;
use crate::convert;

impl LeaderHandler<v1::DebounceRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        mut message: v1::DebounceRequest,
    ) -> Result<v1::DebounceResponse, Error> {
        at.call.fill_traceparent(&mut message.traceparent);
        let id = message.id.clone();
        let mut call = convert::debounce(message, self.node.zones())?;
        at.partition.proposer().check_clock()?;
        let intake = Intake::of(&self.node, at.partition, at.namespace).await?;
        intake.check_topic("topic", &call.trigger.topic).await?;
        intake.seal(&id, &mut call.trigger.payload)?;
        let _admission =
            intake.admit(|rows| debounce::new_triggers(rows, at.namespace, &id, &call, at.partition.present())).await?;
        let command = Command { id: id.clone(), kind: Some(Kind::Call(Box::new(call))) };
        let answered = at.partition.commit_as::<Debounces>(at.namespace, command).await?;
        let round = answered.answer;
        let receipt = round.receipt.receipt().map_err(|error| Error::Internal(error.to_string()))?;
        Ok(v1::DebounceResponse {
            namespace: at.namespace.to_owned(),
            trigger_id: debounce::trigger_id(&id, round.number),
            due: Some(wire::moment(round.due())),
            generation: receipt.generation.number(),
            receipt: Some(wire::receipt(at.partition.number(), &receipt)),
            replayed: answered.replayed,
            deadline: Some(wire::moment(Timestamp::from_millis(round.deadline))),
            calls: round.calls,
            waits_for: if round.awaited_round == 0 {
                String::new()
            } else {
                debounce::trigger_id(&id, round.awaited_round)
            },
        })
    }
}
