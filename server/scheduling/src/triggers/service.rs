//! SchedulerService: schedule, cancel, reschedule, run now, close children, get, and their batches.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use futures::future::join_all;
use node::admission::Intake;
use node::call::Call;
use node::error::{Error, unexpected};
use node::partition::{Partition, Replica};
use node::peers::topic_allowance::Denied;
use node::validate::{DEFAULT_NAMESPACE, Violations};
use node::wire::{self, status};
use proto::v1;
use proto::v1::batch_schedule_result::Result as BatchItem;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::scheduler_service_server::SchedulerService;
use rpc::auth::caller::Caller;
use rpc::calls::{self, LeaderContext, LeaderHandler, MessageStream};
use scheduler::command::Kind;
use scheduler::read;
use scheduler::reply::{Outcome, Reply};
use tonic::{Request, Response, Status};

use super::TriggerHandler;
use super::propose::{self, Answered, Bulk};
use crate::convert::{self, within};

#[tonic::async_trait]
impl SchedulerService for TriggerHandler {
    async fn batch_schedule(
        &self,
        request: Request<v1::BatchScheduleRequest>,
    ) -> Result<Response<v1::BatchScheduleResponse>, Status> {
        let caller = Caller::of(request.extensions());
        request.get_ref().items.iter().try_for_each(|item| caller.check_namespace(&item.namespace))?;
        request.get_ref().items.iter().try_for_each(|item| caller.check_schedule(item))?;
        calls::answer(&self.node, "BatchSchedule", request, async |message, call| {
            self.schedule_batch(message, call.by(caller.key_id())).await
        })
        .await
    }

    async fn batch_cancel(
        &self,
        request: Request<v1::BatchCancelRequest>,
    ) -> Result<Response<v1::BatchCancelResponse>, Status> {
        let caller = Caller::of(request.extensions());
        request.get_ref().items.iter().try_for_each(|item| caller.check_namespace(&item.namespace))?;
        calls::answer(&self.node, "BatchCancel", request, async |message, call| self.cancel_batch(message, call).await)
            .await
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<MessageStream<v1::WatchResponse>>, Status> {
        Caller::of(request.extensions()).check_namespace(&request.get_ref().namespace)?;
        Ok(Response::new(self.prepare_watch(request.into_inner())?.stream()))
    }
}

impl TriggerHandler {
    /// Schedules in a partition that this node leads.
    async fn schedule_one(
        &self,
        partition: &Replica,
        message: v1::ScheduleRequest,
        prefix: &str,
    ) -> Result<v1::ScheduleResponse, Error> {
        let mut scheduled = convert::schedule(message, self.node.zones(), prefix)?;
        let namespace = scheduled.command.namespace.clone();
        let intake = Intake::of(&self.node, partition, &namespace).await?;
        intake.check_schedule(prefix, &scheduled.command).await?;
        intake.seal_schedule(&mut scheduled.command)?;
        let _admission = intake.admit_schedules(&[&scheduled.command]).await?;
        propose::one(partition, scheduled).await
    }

    /// Returns the namespace and the partition of a request that has an id.
    pub(super) fn place_of<'m>(&self, message: &'m v1::ScheduleRequest) -> (&'m str, &Partition) {
        let namespace = if message.namespace.is_empty() { DEFAULT_NAMESPACE } else { &message.namespace };
        (namespace, self.node.partition_of(namespace, &message.id))
    }

    pub(super) async fn schedule_batch(
        &self,
        message: v1::BatchScheduleRequest,
        call: Call,
    ) -> Result<v1::BatchScheduleResponse, Error> {
        Violations::check(|v| v.batch("items", message.items.len()))?;
        let denied = Denied::of(&self.node, call, &message.items).await?;
        let mut results = vec![None; message.items.len()];
        let mut bulk = Bulk::new();
        let mut checked = Vec::new();
        let is_ordered = message.items.iter().any(v1::ScheduleRequest::has_links);
        let mut ordered: BTreeMap<u32, (Replica, Vec<_>)> = BTreeMap::new();
        // All items of a partition take the same way, even if its leader changes meanwhile.
        let mut ways: BTreeMap<u32, Result<Replica, Error>> = BTreeMap::new();
        let mut elsewhere: BTreeMap<String, Vec<(usize, v1::ScheduleRequest)>> = BTreeMap::new();
        for (place, item) in message.items.into_iter().enumerate() {
            let mut item = with_id(item);
            call.fill_traceparent(&mut item.traceparent);
            let (namespace, partition) = self.place_of(&item);
            let number = partition.number();
            if let Err(error) = denied.check(number, &item) {
                results[place] = batch_item(Err(error));
                continue;
            }
            let way = match ways.entry(number) {
                Entry::Occupied(way) => way.into_mut(),
                // A new leader must catch up first. Otherwise later items could take the fast path and overtake
                // this one.
                Entry::Vacant(way) => way.insert(match partition.led_here() {
                    Some(replica) => partition.catch_up().await.map(|()| replica),
                    None => Err(partition.not_leader()),
                }),
            };
            match way {
                Ok(replica) if is_ordered => {
                    ordered.entry(number).or_insert_with(|| (replica.clone(), Vec::new())).1.push((place, item));
                }
                Ok(replica) if Intake::is_needless(&self.node, replica, namespace, &item.topic) => {
                    match convert::schedule(item, self.node.zones(), "") {
                        Ok(scheduled) => bulk.add(replica, scheduled, place),
                        Err(error) => results[place] = batch_item(Err(within(&format!("items[{place}]."), error))),
                    }
                }
                Ok(replica) => {
                    // Run these concurrently, because an item at a quota waits for the results of earlier items.
                    let replica = replica.clone();
                    checked.push(Box::pin(async move {
                        (place, self.schedule_one(&replica, item, &format!("items[{place}].")).await)
                    }));
                }
                Err(error) => match call.pass_on_to(error) {
                    Some(leader) => elsewhere.entry(leader).or_default().push((place, item)),
                    None => results[place] = batch_item(Err(error.clone())),
                },
            }
        }
        let ordered = ordered.into_values().map(|(replica, items)| self.schedule_in_order(replica, items));
        let queued = bulk.propose();
        let passed_on = elsewhere.into_iter().map(|(leader, items)| async move {
            let (places, items): (Vec<usize>, Vec<v1::ScheduleRequest>) = items.into_iter().unzip();
            // A node that fails loses all its partitions, so one of them stands for the others.
            let (_, partition) = self.place_of(&items[0]);
            let answer = self.pass_batch_on(&leader, v1::BatchScheduleRequest { items }, call);
            (places, self.node.await_leader(partition, answer).await)
        });
        // Await the groups in sequence. All are already in flight, and this avoids a wake-up for each of them.
        let here = async {
            for group in queued {
                group.finish(std::future::pending(), |place, result| results[place] = batch_item(result)).await;
            }
        };
        let (passed_on, (), checked, ordered) =
            tokio::join!(join_all(passed_on), here, join_all(checked), join_all(ordered));
        for (place, result) in checked.into_iter().chain(ordered.into_iter().flatten()) {
            results[place] = batch_item(result);
        }
        for (places, answer) in passed_on {
            match answer {
                Ok(answer) => {
                    places.into_iter().zip(answer.results).for_each(|(place, item)| results[place] = item.result)
                }
                Err(error) => places.into_iter().for_each(|place| results[place] = batch_item(Err(error.clone()))),
            }
        }
        self.node.check_batch(results.iter().map(|result| match result {
            Some(v1::batch_schedule_result::Result::Error(error)) => Some(error),
            _ => None,
        }))?;
        let results = results
            .into_iter()
            .map(|result| v1::BatchScheduleResult { result: result.or_else(|| batch_item(Err(missing_answer()))) });
        Ok(v1::BatchScheduleResponse { results: results.collect() })
    }

    async fn pass_batch_on(
        &self,
        leader: &str,
        message: v1::BatchScheduleRequest,
        call: Call,
    ) -> Result<v1::BatchScheduleResponse, Error> {
        let channel = self.node.forwarder().channel(leader)?;
        let size = self.node.config().message_bytes_max;
        let mut client = SchedulerServiceClient::new(channel).max_decoding_message_size(size);
        let answer = client.batch_schedule(call.passed_on(message)).await;
        answer.map(Response::into_inner).map_err(node::cluster::forward::failed)
    }

    pub(super) async fn cancel_batch(
        &self,
        message: v1::BatchCancelRequest,
        call: Call,
    ) -> Result<v1::BatchCancelResponse, Error> {
        Violations::check(|v| v.batch("items", message.items.len()))?;
        // Polled in order, so that all are queued before any is answered.
        let items = message.items.into_iter().map(|item| self.call_leader(item, call));
        let results = join_all(items).await.into_iter().enumerate().map(|(place, result)| {
            use v1::batch_cancel_result::Result as Item;
            let item = match result {
                Ok(ok) => Item::Ok(ok),
                Err(error) => Item::Error(status::rpc_status(within(&format!("items[{place}]."), error))),
            };
            v1::BatchCancelResult { result: Some(item) }
        });
        let results: Vec<_> = results.collect();
        self.node.check_batch(results.iter().map(|item| match &item.result {
            Some(v1::batch_cancel_result::Result::Error(error)) => Some(error),
            _ => None,
        }))?;
        Ok(v1::BatchCancelResponse { results })
    }
}

impl LeaderHandler<v1::ScheduleRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        mut message: v1::ScheduleRequest,
    ) -> Result<v1::ScheduleResponse, Error> {
        Denied::of(&self.node, at.call, std::slice::from_ref(&message))
            .await?
            .check(at.partition.number(), &message)?;
        at.call.fill_traceparent(&mut message.traceparent);
        self.schedule_one(at.partition, message, "").await
    }
}

impl LeaderHandler<v1::CancelRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::CancelRequest,
    ) -> Result<v1::CancelResponse, Error> {
        match at.partition.decide(Kind::Cancel(convert::cancel(message, "")?)).await? {
            Reply::Ended(receipt) => {
                Ok(v1::CancelResponse { receipt: Some(wire::receipt(at.partition.number(), &receipt)) })
            }
            other => Err(unexpected("Cancel", other)),
        }
    }
}

impl LeaderHandler<v1::RescheduleRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::RescheduleRequest,
    ) -> Result<v1::RescheduleResponse, Error> {
        let command = convert::reschedule(message, self.node.zones())?;
        let local = command.local.clone();
        match at.partition.decide(Kind::Reschedule(command)).await? {
            Reply::Moved(receipt) => Ok(v1::RescheduleResponse {
                due: Some(wire::moment(receipt.due)),
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt(at.partition.number(), &receipt)),
                local_time: local.map(wire::local_time),
            }),
            other => Err(unexpected("Reschedule", other)),
        }
    }
}

impl LeaderHandler<v1::RunNowRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::RunNowRequest,
    ) -> Result<v1::RunNowResponse, Error> {
        match at.partition.decide(Kind::RunNow(convert::run_now(message)?)).await? {
            Reply::Moved(receipt) => Ok(v1::RunNowResponse {
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt(at.partition.number(), &receipt)),
            }),
            other => Err(unexpected("RunNow", other)),
        }
    }
}

impl LeaderHandler<v1::CloseChildrenRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::CloseChildrenRequest,
    ) -> Result<v1::CloseChildrenResponse, Error> {
        let command = convert::close_children(message)?;
        match at.partition.decide(Kind::CloseChildren(command)).await? {
            Reply::Closed(counts) => Ok(v1::CloseChildrenResponse { child_counts: counts.map(wire::child_counts) }),
            other => Err(unexpected("CloseChildren", other)),
        }
    }
}

impl LeaderHandler<v1::GetRequest> for TriggerHandler {
    async fn handle_on_leader(&self, at: LeaderContext<'_>, message: v1::GetRequest) -> Result<v1::GetResponse, Error> {
        Violations::check(|v| v.id("id", &message.id))?;
        let found =
            at.partition.find(|rows| read::get_at(rows, at.namespace, &message.id, at.partition.present())).await?;
        let view = found.ok_or_else(|| Error::NoSuchTrigger {
            partition: at.partition.number(),
            namespace: at.namespace.to_owned(),
            id: message.id,
        })?;
        Ok(v1::GetResponse { trigger: at.partition.shown(vec![view]).await.pop() })
    }
}

/// Converts the result of one item of a batch.
fn batch_item(answer: Answered) -> Option<BatchItem> {
    Some(answer.map_or_else(|error| BatchItem::Error(status::rpc_status(error)), BatchItem::Ok))
}

pub(super) fn with_id(mut message: v1::ScheduleRequest) -> v1::ScheduleRequest {
    if message.id.is_empty() && !message.restarts() && !message.has_links() {
        message.id = uuid::Uuid::now_v7().to_string();
    }
    message
}

pub(super) fn missing_answer() -> Error {
    Error::OutcomeUnknown { reason: "no answer in time".into() }
}

/// Converts public states to the states of the core.
pub(crate) fn states_of(v: &mut Violations, field: &str, states: &[i32]) -> Vec<Outcome> {
    let mut found = Vec::new();
    for (place, state) in states.iter().enumerate() {
        match v1::TriggerState::try_from(*state) {
            Ok(v1::TriggerState::Scheduled) => found.push(Outcome::Scheduled),
            Ok(v1::TriggerState::Fired) => found.extend([Outcome::Fired, Outcome::Retrying]),
            Ok(v1::TriggerState::Completed) => found.push(Outcome::Completed),
            Ok(v1::TriggerState::DeadLettered) => found.push(Outcome::DeadLettered),
            Ok(v1::TriggerState::Cancelled) => found.push(Outcome::Cancelled),
            Ok(v1::TriggerState::Aborted) => found.push(Outcome::Aborted),
            Ok(v1::TriggerState::Unspecified) | Err(_) => {
                v.push(&format!("{field}[{place}]"), format!("expected a value of TriggerState, got {state}"));
            }
        }
    }
    found
}
