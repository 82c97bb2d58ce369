//! Streams an order, or a *place*, which is a user's entry in a sale's waiting line: its current state, and then each
//! change until the state is final. Any node serves the stream.

use std::time::Duration;

use axum::Router;
use commerce_rules::{keys, sale, subject};
use futures::{FutureExt, Stream, TryStreamExt};
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal};
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::LeaderHandler;
use rpc::grpc::server_streaming_router;

use super::line::LineCall;
use super::{SaleHandler, convert};
use crate::subscription::RecordSubscription;
use crate::watch::{WatchedRecord, stream_changes};

/// One user must not take all streams of a node.
const STREAMS_PER_PLACE_MAX: usize = 4;

impl WatchedRecord for v1::Order {
    fn supersedes(&self, previous: &Self) -> bool {
        // A version that came from the leader may be newer than this replica's next one.
        self.version > previous.version
    }

    fn is_final(&self) -> bool {
        match self.state() {
            v1::OrderState::Failed | v1::OrderState::Refunded => true,
            // An order with a refund still has to become REFUNDED.
            v1::OrderState::Cancelled => self.refund_won == 0,
            v1::OrderState::Unspecified | v1::OrderState::Pending | v1::OrderState::Completed => false,
        }
    }
}

impl WatchedRecord for v1::Place {
    fn supersedes(&self, previous: &Self) -> bool {
        // A place has no version. Its state only advances, unless the user is sent back to the end of the line, which
        // raises `rejoins`.
        let is_not_older = self.is_final() || (self.rejoins, self.state()) >= (previous.rejoins, previous.state());
        is_not_older && *previous != v1::Place { poll_after_ms: previous.poll_after_ms, ..self.clone() }
    }

    fn is_final(&self) -> bool {
        matches!(self.state(), v1::PlaceState::Completed | v1::PlaceState::Expired)
    }

    fn poll_interval(&self) -> Duration {
        Duration::from_millis(self.poll_after_ms.into())
    }
}

impl SaleHandler {
    /// Returns a stream of an order's changes.
    pub(crate) fn watch_order(
        &self,
        message: v1::WatchOrderRequest,
    ) -> Result<impl Stream<Item = Result<v1::Order, Error>> + use<>, Error> {
        let v1::WatchOrderRequest { namespace, sale_id, order_id } = message;
        let namespace = Violations::run_checks(|v| v.check_namespace_or_default("namespace", namespace))?;
        self.node.fairness().count_direct_call(&namespace);
        sale::check_id("sale_id", &sale_id).map_err(invalid_field_from_refusal)?;
        let partition = self.node.partition_of(&namespace, &sale_id);
        let change_notification_id = sale::order_watch_id(&subject::id_of_order(&sale_id, &order_id));
        let row_key = keys::order(&namespace, &sale_id, &order_id);
        let subscription = RecordSubscription::new(&self.node, partition, &namespace, change_notification_id, row_key);
        let request = v1::GetOrderRequest { namespace, sale_id, order_id };
        Ok(stream_changes(self.clone(), subscription, timeout_error, move |handler, call, _| {
            handler.read_order(request.clone(), call)
        }))
    }

    async fn read_order(self, request: v1::GetOrderRequest, call: CallContext) -> Result<v1::Order, Error> {
        let v1::GetOrderRequest { namespace, sale_id, order_id } = &request;
        if let Some(replica) = self.node.partition_of(namespace, sale_id).member_replica_with_data() {
            // Use the watermark as the time, and read it before the rows. With a time that is ahead of the rows, an
            // order that was paid in time could appear to have failed.
            let now = replica.published_state().watermark();
            if let Some(order) =
                replica.read_few_rows_local(|rows| sale::get_order(rows, namespace, sale_id, order_id))?
            {
                return convert::order_to_proto(
                    order,
                    now,
                    replica.local_replica_feature_level(),
                    namespace,
                    // With the vault, the order includes its voucher codes.
                    Some(self.node.require_commerce_vault()?),
                );
            }
        }
        Ok(self.handle_or_forward_to_leader(request, call).await?.order.unwrap_or_default())
    }

    /// Returns a stream of a place's changes.
    pub(crate) fn watch_place(
        &self,
        message: v1::WatchPlaceRequest,
    ) -> Result<impl Stream<Item = Result<v1::Place, Error>> + use<>, Error> {
        let v1::WatchPlaceRequest { namespace, sale_id, token, user_id, seen } = message;
        let namespace = Violations::run_checks(|v| v.check_namespace_or_default("namespace", namespace))?;
        // The request names the place by its line token, or by its user.
        let place_ref = self.identify_place(&namespace, &sale_id, &token, &user_id)?;
        self.node.fairness().count_direct_call(&namespace);
        self.in_memory_state.rate_limit_per_place.count_or_reject_call(LineCall::GetPosition, &sale_id, &place_ref)?;
        // A line may have a million streams. They poll anyway, so they keep no queries open at the sale's leader.
        let partition = self.node.partition_of(&namespace, &sale_id);
        let change_notification_id = sale::place_watch_id(&sale_id, &place_ref.user);
        let subscription =
            RecordSubscription::on_local_replica_only(&self.node, partition, &namespace, &change_notification_id);
        if subscription.other_subscriber_count() >= STREAMS_PER_PLACE_MAX {
            return Err(Error::Overloaded {
                what: "the number of streams of this place",
                retry_after: Duration::from_secs(1),
            });
        }
        let request = v1::GetPlaceRequest { namespace, sale_id, token, user_id, seen };
        Ok(stream_changes(
            self.clone(),
            subscription,
            timeout_error,
            move |handler, call, previous: Option<v1::Place>| {
                let place_ref = place_ref.clone();
                let request = v1::GetPlaceRequest {
                    // The last position that the client saw. It keeps the reported position from rising.
                    seen: previous.map_or(seen, |previous| Some(previous.position)),
                    ..request.clone()
                };
                async move { handler.read_place(&request.namespace, &place_ref, &request, call).await }
            },
        ))
    }
}

fn timeout_error() -> Error {
    Error::OutcomeUnknown { reason: "the leader does not answer".into() }
}

/// Returns the gRPC routes of the streams.
pub(crate) fn routes(sales: &SaleHandler) -> Router {
    let handler = sales.clone();
    let orders = server_streaming_router(
        "/bosingak.sale.v1.SaleService/WatchOrder",
        move |caller, message: v1::WatchOrderRequest| {
            let handler = handler.clone();
            async move {
                caller.check_namespace_access(&message.namespace)?;
                handler.reject_other_users_order(&caller, &message.sale_id, &message.order_id).await?;
                Ok(handler.watch_order(message)?.map_ok(|order| v1::WatchOrderResponse { order: Some(order) }))
            }
            .boxed()
        },
    );
    let handler = sales.clone();
    let places = server_streaming_router(
        "/bosingak.sale.v1.SaleService/WatchPlace",
        move |caller, mut message: v1::WatchPlaceRequest| {
            let handler = handler.clone();
            async move {
                caller.check_namespace_access(&message.namespace)?;
                caller.fill_or_check_user_id(&mut message.user_id)?;
                Ok(handler.watch_place(message)?.map_ok(|place| v1::WatchPlaceResponse { place: Some(place) }))
            }
            .boxed()
        },
    );
    orders.merge(places)
}
