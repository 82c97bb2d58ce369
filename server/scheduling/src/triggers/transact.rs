//! Transact: changes several triggers with the same tag atomically.

use node::admission::Intake;
use node::error::{Error, unexpected};
use node::wire;
use proto::v1;
use proto::v1::operation_result::Result as Answer;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::{Change, Kind, LocalTime, Operation, Transact};
use scheduler::reply::Reply;

use super::{TriggerHandler, propose};
use crate::convert;

impl LeaderHandler<v1::TransactRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        mut message: v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Error> {
        at.call.fill_traceparent(&mut message.traceparent);
        let result = self.commit_transaction(at, convert::transact(message.clone(), self.node.zones())?).await;
        // The conflict may be with this same request, if its payloads were rounded when it was first sent.
        if matches!(result, Err(Error::Refused { .. }))
            && let Some(command) = convert::rounded::transact(message, self.node.zones())
        {
            let second = self.commit_transaction(at, command).await;
            return if matches!(second, Err(Error::Refused { .. })) { result } else { second };
        }
        result
    }
}

impl TriggerHandler {
    async fn commit_transaction(
        &self,
        at: LeaderContext<'_>,
        mut command: Transact,
    ) -> Result<v1::TransactResponse, Error> {
        let intake = Intake::of(&self.node, at.partition, at.namespace).await?;
        let mut schedules = Vec::new();
        for (index, operation) in command.operations.iter_mut().enumerate() {
            if let Some(Change::Schedule(schedule)) = &mut operation.change {
                intake.check_schedule(&format!("operations[{index}].schedule."), schedule).await?;
                intake.seal_operation(schedule)?;
                schedules.push(&*schedule);
            }
        }
        let _admission = intake.admit_transaction(&schedules, &command.request).await?;
        let pending: Vec<Pending> = command.operations.iter().filter_map(Pending::of).collect();
        match at.partition.decide(Kind::Transact(command)).await? {
            Reply::Transacted { replies, replayed } => {
                let results = pending.into_iter().zip(replies).map(|(pending, reply)| pending.result(at, reply));
                Ok(v1::TransactResponse { results: results.collect::<Result<_, _>>()?, replayed })
            }
            other => Err(unexpected("Transact", other)),
        }
    }
}

/// The parts of an operation that are needed to build its result.
enum Pending {
    Schedule { id: String },
    Cancel,
    Reschedule { local: Option<LocalTime> },
    RunNow,
}

impl Pending {
    fn of(operation: &Operation) -> Option<Pending> {
        Some(match operation.change.as_ref()? {
            Change::Schedule(command) => Pending::Schedule { id: command.id.clone() },
            Change::Cancel(_) => Pending::Cancel,
            Change::Reschedule(command) => Pending::Reschedule { local: command.local.clone() },
            Change::RunNow(_) => Pending::RunNow,
        })
    }

    fn result(self, at: LeaderContext<'_>, reply: Reply) -> Result<v1::OperationResult, Error> {
        let partition = at.partition.number();
        let answer = match (self, reply) {
            (Pending::Schedule { id }, reply) => {
                Answer::Schedule(propose::response(at.partition, at.namespace.to_owned(), id, reply)?)
            }
            (Pending::Cancel, Reply::Ended(receipt)) => {
                Answer::Cancel(v1::CancelResponse { receipt: Some(wire::receipt(partition, &receipt)) })
            }
            (Pending::Reschedule { local }, Reply::Moved(receipt)) => Answer::Reschedule(v1::RescheduleResponse {
                due: Some(wire::moment(receipt.due)),
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt(partition, &receipt)),
                local_time: local.map(wire::local_time),
            }),
            (Pending::RunNow, Reply::Moved(receipt)) => Answer::RunNow(v1::RunNowResponse {
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt(partition, &receipt)),
            }),
            (_, other) => return Err(unexpected("an operation", other)),
        };
        Ok(v1::OperationResult { result: Some(answer) })
    }
}
