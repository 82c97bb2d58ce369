//! ScheduleStream: items that have arrived together are proposed in bulk, and each is answered as soon as its entry is
//! applied. Items with links go through BatchSchedule instead, which keeps their order.

use std::sync::Arc;

use futures::FutureExt;
use node::admission::Intake;
use node::call::Call;
use node::error::Error;
use node::ports::{Meter, Retained};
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
use super::propose::{Answered, Bulk};
use super::service::{missing_answer, with_id};
use crate::convert::{self, within};

/// The maximum number of items in flight on one stream.
const UNANSWERED_MAX: usize = 8_192;
/// The maximum number of items that are read before they are proposed.
const AT_ONCE: usize = 512;

type Room = OwnedPermit<Result<v1::ScheduleStreamResponse, Status>>;

/// The reserved place for the response to an item.
struct Slot {
    sequence: u64,
    room: Room,
    /// Keeps the item in the budget of request bodies until it is answered.
    _memory: Option<Retained>,
}

impl Slot {
    fn send(self, answer: Answered) {
        use v1::schedule_stream_response::Result as Item;
        let result = answer.map_or_else(|error| Item::Error(status::rpc_status(error)), Item::Ok);
        self.room.send(Ok(v1::ScheduleStreamResponse { sequence: self.sequence, result: Some(result) }));
    }

    /// Sends the response, with the prefix `item.` on the paths of invalid fields.
    fn send_of_item(self, answer: Answered) {
        self.send(answer.map_err(|error| within("item.", error)));
    }
}

/// The items that have arrived together.
struct Arrivals<'a> {
    bulk: Bulk<Slot>,
    /// The first item with a link and all later ones, and their size.
    ordered: Vec<(Slot, v1::ScheduleRequest)>,
    ordered_bytes: usize,
    /// Each item of the stream that has its own call holds a read lock until it is answered.
    calls: &'a Arc<RwLock<()>>,
}

impl TriggerHandler {
    pub(crate) fn schedule_each(
        &self,
        request: Request<MessageStream<v1::ScheduleStreamRequest>>,
    ) -> MessageStream<v1::ScheduleStreamResponse> {
        let call = Call::of_item(request.metadata(), self.node.config().call_timeout);
        let caller = Caller::of(request.extensions());
        let mut tally = rpc::RequestAudit::of(request.extensions()).tally();
        let meter = request.extensions().get::<Meter>().cloned();
        let mut items = request.into_inner();
        let handler = self.clone();
        let (answers, stream) = mpsc::channel(UNANSWERED_MAX);
        tokio::spawn(async move {
            let (mut is_open, mut failure, calls) = (true, None, Arc::default());
            while is_open {
                // Reserve room for the response before reading an item. That applies backpressure to a caller that does
                // not read its responses.
                let Ok(room) = answers.clone().reserve_owned().await else { return };
                let item = tokio::select! {
                    item = items.next() => item,
                    () = handler.node.stopping() => {
                        room.send(Err(Status::from(Error::ShuttingDown)));
                        return;
                    }
                };
                let arrived = std::iter::from_fn(|| {
                    let room = answers.clone().try_reserve_owned().ok()?;
                    Some((items.next().now_or_never()?, room))
                });
                let mut arrivals = Arrivals { bulk: Bulk::new(), ordered: Vec::new(), ordered_bytes: 0, calls: &calls };
                let call = call.renewed();
                for (item, room) in std::iter::once((item, room)).chain(arrived).take(AT_ONCE) {
                    // The requests have ended or failed. Items in flight still get their responses.
                    let Some(Ok(item)) = item else {
                        (is_open, failure) = (false, item.and_then(Result::err));
                        break;
                    };
                    tally.add(item.item.as_ref());
                    let slot = Slot { sequence: item.sequence, room, _memory: meter.as_ref().map(Meter::retain) };
                    handler.schedule_item(item.item, slot, &caller, call, &mut arrivals);
                    // The batch may have to be forwarded as one message.
                    if arrivals.ordered_bytes > handler.node.config().message_bytes_max / 4 {
                        break;
                    }
                }
                for queued in arrivals.bulk.propose() {
                    let too_late = tokio::time::sleep(call.left()).map(|()| missing_answer());
                    tokio::spawn(queued.finish(too_late, Slot::send_of_item));
                }
                if !arrivals.ordered.is_empty() {
                    let _earlier_calls = calls.write().await;
                    Box::pin(handler.schedule_as_batch(arrivals.ordered, call.renewed())).await;
                }
                // Clients retry failed items on the same stream, and change nodes only when it ends.
                if is_open && let Err(error) = handler.node.check_reach() {
                    failure = Some(error.into());
                    break;
                }
            }
            drop(items);
            // The error ends the responses, so it waits until all others have been sent.
            if let Some(status) = failure
                && let Ok(mut rooms) = answers.reserve_many(UNANSWERED_MAX).await
                && let Some(room) = rooms.next()
            {
                room.send(Err(status));
            }
        });
        Box::pin(ReceiverStream::new(stream))
    }

    async fn schedule_as_batch(&self, items: Vec<(Slot, v1::ScheduleRequest)>, call: Call) {
        use v1::batch_schedule_result::Result as Item;
        let (slots, items): (Vec<_>, _) = items.into_iter().unzip();
        let batch = self.schedule_batch(v1::BatchScheduleRequest { items }, call);
        match tokio::time::timeout(call.left(), batch).await.unwrap_or_else(|_| Err(missing_answer())) {
            Ok(response) => slots.into_iter().zip(response.results).for_each(|(slot, item)| {
                slot.send(match item.result {
                    Some(Item::Ok(response)) => Ok(response),
                    Some(Item::Error(error)) => Err(Error::Passed(Box::new(status::from_message(error)))),
                    None => Err(missing_answer()),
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
        slot: Slot,
        caller: &Caller,
        call: Call,
        arrivals: &mut Arrivals<'_>,
    ) {
        let Some(message) = item.map(with_id) else {
            return slot.send(Err(Error::invalid("item", "expected a request, got none")));
        };
        if let Err(error) = caller.check_namespace(&message.namespace) {
            return slot.send(Err(error));
        }
        if message.has_links() || !arrivals.ordered.is_empty() {
            // The batch would name invalid fields by their place in it.
            if let Err(error) = convert::schedule(message.clone(), self.node.zones(), "") {
                return slot.send_of_item(Err(error));
            }
            arrivals.ordered_bytes += message.encoded_len();
            return arrivals.ordered.push((slot, message));
        }
        let (namespace, partition) = self.place_of(&message);
        if let Some(partition) = &partition.led_here()
            && Intake::is_needless(&self.node, partition, namespace, &message.topic)
        {
            return match convert::schedule(message, self.node.zones(), "") {
                Ok(scheduled) => arrivals.bulk.add(partition, scheduled, slot),
                Err(error) => slot.send_of_item(Err(error)),
            };
        }
        let (handler, in_flight) = (self.clone(), arrivals.calls.clone().try_read_owned());
        tokio::spawn(async move {
            let answer = tokio::time::timeout(call.left(), handler.call_leader(message, call)).await;
            drop(in_flight);
            slot.send_of_item(answer.unwrap_or_else(|_| Err(missing_answer())));
        });
    }
}
