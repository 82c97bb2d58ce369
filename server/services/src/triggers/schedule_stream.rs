//! ScheduleStream: items that have arrived together are proposed in bulk, and each is answered as soon as its entry is
//! applied. Items with links go through BatchSchedule instead, which keeps their order.

use std::sync::Arc;

use futures::FutureExt;
use node::admission::NamespaceAdmission;
use node::call::CallContext;
use node::concurrent::spawn;
use node::error::Error;
use node::ports::{BodyMemoryMeter, MessageBudgetCharge};
use node::wire::status;
use prost::Message;
use proto::v1;
use rpc::auth::caller::Caller;
use rpc::calls::{LeaderHandler, MessageStream};
use tokio::sync::RwLock;
use tokio::sync::mpsc::{self, OwnedPermit};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::TriggerHandler;
use super::propose::{BulkProposal, ScheduleResult};
use super::service::{timeout_error, with_generated_id_if_missing};
use crate::convert::old_due_times::validate_schedule_on_leader;
use crate::convert::{self, prefix_invalid_field_paths};

/// The maximum number of items in flight on one stream.
const ITEMS_IN_FLIGHT_MAX: usize = 8_192;
/// The maximum number of items that are read before they are proposed.
const ITEMS_PER_READ_MAX: usize = 512;

type ResponsePermit = OwnedPermit<Result<v1::ScheduleStreamResponse, Status>>;

/// The room in the response channel that is reserved for the response to an item.
struct ReservedResponse {
    /// The number that the caller gave the item, which the response repeats.
    sequence: u64,
    permit: ResponsePermit,
    /// Keeps the item counted against the node's memory limit for request bodies until it is answered.
    _memory: Option<MessageBudgetCharge>,
}

impl ReservedResponse {
    fn send(self, response: ScheduleResult) {
        use v1::schedule_stream_response::Result as ItemResult;
        let result = response.map_or_else(|error| ItemResult::Error(status::to_status_proto(error)), ItemResult::Ok);
        self.permit.send(Ok(v1::ScheduleStreamResponse { sequence: self.sequence, result: Some(result) }));
    }

    /// Sends the response, with the prefix `item.` on the paths of invalid fields.
    fn send_with_item_path(self, result: ScheduleResult) {
        self.send(result.map_err(|error| prefix_invalid_field_paths("item.", error)));
    }
}

/// The items that have arrived together.
struct ArrivedItems<'a> {
    bulk: BulkProposal<ReservedResponse>,
    /// The first item with a link and all later ones, which must take effect in order.
    ordered: Vec<(ReservedResponse, v1::ScheduleRequest)>,
    ordered_bytes: usize,
    /// An item that is scheduled by a call of its own holds a read lock until it is answered. The `ordered` items take
    /// the write lock, so that they cannot overtake it.
    single_calls_lock: &'a Arc<RwLock<()>>,
}

impl TriggerHandler {
    pub(crate) fn open_schedule_stream(
        &self,
        request: Request<MessageStream<v1::ScheduleStreamRequest>>,
    ) -> MessageStream<v1::ScheduleStreamResponse> {
        let call = CallContext::ignoring_caller_deadline(request.metadata(), self.node.config().call_timeout);
        let caller = Caller::from_extensions(request.extensions());
        let mut audit_tally = rpc::RequestAudit::from_extensions(request.extensions()).into_stream_totals();
        let meter = request.extensions().get::<BodyMemoryMeter>().cloned();
        let mut items = request.into_inner();
        let handler = self.clone();
        let (responses, stream) = mpsc::channel(ITEMS_IN_FLIGHT_MAX);
        spawn(async move {
            let mut is_open = true;
            let mut failure = None;
            let single_calls_lock = Arc::default();
            while is_open {
                // Reserve room for the response before reading an item. That applies backpressure to a caller that does
                // not read its responses.
                let Ok(permit) = responses.clone().reserve_owned().await else { return };
                let item = tokio::select! {
                    item = items.next() => item,
                    () = handler.node.lifecycle().wait_until_stopping() => {
                        permit.send(Err(Status::from(Error::ShuttingDown)));
                        return;
                    }
                };
                let arrived = std::iter::from_fn(|| {
                    let permit = responses.clone().try_reserve_owned().ok()?;
                    Some((items.next().now_or_never()?, permit))
                });
                let mut arrivals = ArrivedItems {
                    bulk: BulkProposal::default(),
                    ordered: Vec::new(),
                    ordered_bytes: 0,
                    single_calls_lock: &single_calls_lock,
                };
                let call = call.with_new_deadline();
                for (item, permit) in std::iter::once((item, permit)).chain(arrived).take(ITEMS_PER_READ_MAX) {
                    // The requests have ended or failed. Items in flight still get their responses.
                    let Some(Ok(item)) = item else {
                        is_open = false;
                        failure = item.and_then(Result::err);
                        break;
                    };
                    audit_tally.count_item(item.item.as_ref());
                    let slot = ReservedResponse {
                        sequence: item.sequence,
                        permit,
                        _memory: meter.as_ref().map(BodyMemoryMeter::keep_newest_message_counted),
                    };
                    handler.schedule_item(item.item, slot, &caller, call, &mut arrivals);
                    // The batch may have to be forwarded as one message.
                    if arrivals.ordered_bytes > handler.node.config().message_bytes_max / 4 {
                        break;
                    }
                }
                for queued in arrivals.bulk.propose().await {
                    let timeout = tokio::time::sleep(call.time_left()).map(|()| timeout_error());
                    spawn(queued.await_results(timeout, ReservedResponse::send_with_item_path));
                }
                if !arrivals.ordered.is_empty() {
                    let _earlier_calls = single_calls_lock.write().await;
                    Box::pin(handler.schedule_as_batch(arrivals.ordered, call.with_new_deadline())).await;
                }
                // Clients retry failed items on the same stream, and change nodes only when it ends.
                if is_open && let Err(error) = handler.node.check_leaders_reachable() {
                    failure = Some(error.into());
                    break;
                }
            }
            drop(items);
            // The error ends the responses, so it waits until all others have been sent.
            if let Some(status) = failure
                && let Ok(mut permits) = responses.reserve_many(ITEMS_IN_FLIGHT_MAX).await
                && let Some(permit) = permits.next()
            {
                permit.send(Err(status));
            }
        });
        Box::pin(ReceiverStream::new(stream))
    }

    async fn schedule_as_batch(&self, items: Vec<(ReservedResponse, v1::ScheduleRequest)>, call: CallContext) {
        use v1::batch_schedule_result::Result as ItemResult;
        let (slots, items): (Vec<_>, _) = items.into_iter().unzip();
        let batch = self.schedule_batch(v1::BatchScheduleRequest { items }, call);
        match tokio::time::timeout(call.time_left(), batch).await.unwrap_or_else(|_| Err(timeout_error())) {
            Ok(response) => slots.into_iter().zip(response.results).for_each(|(slot, item)| {
                slot.send(match item.result {
                    Some(ItemResult::Ok(response)) => Ok(response),
                    Some(ItemResult::Error(error)) => Err(Error::Remote(Box::new(status::from_status_proto(error)))),
                    None => Err(timeout_error()),
                })
            }),
            Err(error) => slots.into_iter().for_each(|slot| slot.send(Err(error.clone()))),
        }
    }

    /// Adds an item to `arrivals`. An item gets its own call if it is for another leader, or needs encryption or a
    /// quota check.
    fn schedule_item(
        &self,
        item: Option<v1::ScheduleRequest>,
        slot: ReservedResponse,
        caller: &Caller,
        call: CallContext,
        arrivals: &mut ArrivedItems<'_>,
    ) {
        let Some(message) = item.map(with_generated_id_if_missing) else {
            return slot.send(Err(Error::invalid("item", "expected a request, got none")));
        };
        if let Err(error) = caller.check_namespace_access(&message.namespace) {
            return slot.send(Err(error));
        }
        self.node.fairness().count_call(&message.namespace, call.forwarded);
        if message.has_links() || !arrivals.ordered.is_empty() {
            // Validate the item here, with an empty prefix for its fields, because BatchSchedule would report a field
            // as `items[3].topic` instead of `item.topic`.
            if let Err(error) = convert::validate_schedule(message.clone(), self.node.time_zones(), "") {
                return slot.send_with_item_path(Err(error));
            }
            arrivals.ordered_bytes += message.encoded_len();
            return arrivals.ordered.push((slot, message));
        }
        let (namespace, partition) = self.namespace_and_partition(&message);
        if let Some(partition) = &partition.replica_if_leader()
            && convert::level_needed_for_schedule(&message) <= scheduler::upgrade::PREVIOUS_RELEASE_LEVEL
            && NamespaceAdmission::needs_no_encryption_or_checks(&self.node, partition, namespace, &message.topic)
        {
            return match validate_schedule_on_leader(partition, message, self.node.time_zones(), "") {
                Ok(validated) => arrivals.bulk.add(partition, validated, slot),
                Err(error) => slot.send_with_item_path(Err(error)),
            };
        }
        let handler = self.clone();
        let in_flight = arrivals.single_calls_lock.clone().try_read_owned();
        spawn(async move {
            let result =
                tokio::time::timeout(call.time_left(), handler.handle_or_forward_to_leader(message, call)).await;
            drop(in_flight);
            slot.send_with_item_path(result.unwrap_or_else(|_| Err(timeout_error())));
        });
    }
}
