//! Streams a gift: its current state, and then each change until it has ended.
//!
//! Any node serves the stream: from its own replica if it has one, and otherwise from the leader. A replica may lag,
//! and cannot know that a gift does not exist, because the leader may already have acknowledged its reservation. So
//! the leader is asked before NOT_FOUND is returned.

use axum::Router;
use commerce_rules::{gift, keys};
use futures::{FutureExt, Stream, TryStreamExt};
use node::call::CallContext;
use node::error::Error;
use proto::gift::v1;
use rpc::auth::caller::Caller;
use rpc::calls::LeaderHandler;
use rpc::grpc::server_streaming_router;

use super::manage::require_gift_of_sender;
use super::{GiftHandler, convert};
use crate::subscription::RecordSubscription;
use crate::watch::{WatchedRecord, stream_changes};

impl WatchedRecord for v1::Gift {
    fn supersedes(&self, previous: &Self) -> bool {
        // A version that came from the leader may be newer than this replica's next one.
        self.version > previous.version
    }

    fn is_final(&self) -> bool {
        self.ended
    }
}

impl GiftHandler {
    /// Returns the gRPC route of the stream.
    pub(crate) fn watch_route(self) -> Router {
        server_streaming_router(
            "/bosingak.gift.v1.GiftService/WatchGift",
            move |caller, mut message: v1::WatchGiftRequest| {
                let handler = self.clone();
                async move {
                    caller.check_namespace_access(&message.namespace)?;
                    // A signed-in user may watch only the gifts that they sent.
                    caller.fill_or_check_user_id(&mut message.sender_id)?;
                    Ok(handler.watch_gift(&caller, message)?.map_ok(|gift| v1::WatchGiftResponse { gift: Some(gift) }))
                }
                .boxed()
            },
        )
    }

    /// Returns a stream of the gift's current state and each change, until the gift has ended.
    pub(crate) fn watch_gift(
        &self,
        caller: &Caller,
        message: v1::WatchGiftRequest,
    ) -> Result<impl Stream<Item = Result<v1::Gift, Error>> + use<>, Error> {
        let (namespace, partition) = self.validate_and_find_partition(&message.namespace, &message.gift_id)?;
        self.node.fairness().count_direct_call(&namespace);
        // The id under which watchers learn of the gift's changes. It is the same for all streams of this gift.
        let watch_id = gift::watch_id(&message.gift_id);
        let row_key = keys::gift(&namespace, &message.gift_id);
        let subscription = RecordSubscription::new(&self.node, partition, &namespace, watch_id, row_key)
            .with_second_row(keys::prepared_gift(&namespace, &message.gift_id));
        let request = v1::GetGiftRequest { namespace, gift_id: message.gift_id, sender_id: message.sender_id };
        let partition = partition.number();
        let reason = "this node does not have the gift, and the leader does not answer";
        let timeout_error = move || Error::NoQuorum { partition, reason: reason.into() };
        let changes = stream_changes(self.clone(), subscription, timeout_error, move |handler, call, _| {
            handler.read_gift(request.clone(), call)
        });
        let is_user = caller.is_end_user();
        Ok(changes.map_ok(move |mut gift: v1::Gift| {
            if is_user {
                convert::hide_new_holder(&mut gift);
            }
            gift
        }))
    }

    /// Reads the gift from the local replica, or from the leader if this node does not have it.
    async fn read_gift(self, request: v1::GetGiftRequest, call: CallContext) -> Result<v1::Gift, Error> {
        let partition = self.node.partition_of(&request.namespace, &request.gift_id);
        if let Some(replica) = partition.member_replica_with_data() {
            let stored = replica.read_local(|rows| gift::get(rows, &request.namespace, &request.gift_id))?;
            if let Ok(gift) = require_gift_of_sender(partition, stored, &request.sender_id) {
                return Ok(convert::gift_to_proto(gift));
            }
        }
        // The future is boxed because it takes kilobytes, and an idle stream does not need it.
        Ok(Box::pin(self.handle_or_forward_to_leader(request, call)).await?.gift.unwrap_or_default())
    }
}
