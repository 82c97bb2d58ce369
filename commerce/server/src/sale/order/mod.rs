//! Places and reads orders. The leader answers retries and rejections from its rows, so only an order that can succeed
//! costs a log entry.
//!
//! `adjust` has an operator's changes to an order: refunding a chosen amount, and extending vouchers.

mod adjust;
mod cancel;
mod pay;

use business::{CommandOutcome, Reason};
use commerce_rules::sale::{self, CommandKind, Order, OrderEvaluation, PlaceOrder};
use node::admission::NamespaceAdmission;
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::security::gift_vault::GiftVault;
use node::validate::Violations;
use proto::sale::v1;
use rpc::auth::caller::Caller;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::{Read, StoreError};

use super::{SaleHandler, convert, order_to_proto_with_codes, read_order_linearizable};

impl LeaderHandler<v1::PlaceOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PlaceOrderRequest,
    ) -> Result<v1::PlaceOrderResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        let mut v = Violations::new();
        let order = PlaceOrder {
            sale: message.sale_id,
            id: message.id,
            item: message.item_id,
            user: message.user_id,
            units: if message.units == 0 {
                convert::saturating_u32(message.seats.len().max(1) as u64)
            } else {
                message.units
            },
            seats: message.seats.into_iter().map(convert::normalize_seat).collect(),
            // The operator's name, if the order is issued manually and free of charge.
            given_by: v.check_and_normalize_single_line("given_by", &message.given_by, 0..=64),
            codes: Vec::new(),
        };
        v.into_result(())?;
        sale::validate_order_fields(&order).map_err(invalid_field_from_refusal)?;
        let outcome = self.place_order(leader, &order, vault).await;
        let result_to_count = match &outcome {
            Ok(outcome) if outcome.replayed => Some("repeated"),
            Err(Error::BusinessRefused { refusal, .. }) => match refusal.reason() {
                // A reason without a variant of its own, such as SOLD_OUT.
                Reason::Named => Some(refusal.reason_name.as_str()),
                Reason::AlreadyExists => Some("ALREADY_EXISTS"),
                _ => None,
            },
            // New orders are counted when their command is applied.
            _ => None,
        };
        if let Some(result) = result_to_count {
            self.in_memory_state.request_tallies.count_duplicate_or_rejection(leader, &order, result);
        }
        let outcome = match outcome {
            Ok(outcome) => outcome,
            Err(error) => {
                // If the item is sold out, the error reports when the units of unpaid orders may become free.
                return Err(self
                    .in_memory_state
                    .stock_caches
                    .add_earliest_hold_end(leader, &order.sale, &order.item, error)
                    .await);
            }
        };
        let order = outcome.answer.clone();
        Ok(v1::PlaceOrderResponse {
            receipt: Some(convert::commit_receipt(leader.replica.number(), &outcome)),
            replayed: outcome.replayed,
            order: Some(order_to_proto_with_codes(leader, order, vault)?),
        })
    }
}

impl SaleHandler {
    /// Places an order. A retry or a rejection is answered from the rows, without a command.
    async fn place_order(
        &self,
        leader: LeaderContext<'_>,
        order: &PlaceOrder,
        vault: &GiftVault,
    ) -> Result<CommandOutcome<Order>, Error> {
        let evaluate =
            |rows: &dyn Read| sale::evaluate_order(rows, leader.namespace, leader.replica.current_time(), order);
        // Rejecting without a log entry needs a linearizable read: this node must still lead, and must see every
        // acknowledged change.
        match leader.replica.read_few_rows_linearizable(evaluate).await? {
            OrderEvaluation::Duplicate(order) => {
                let log_index = order.log_index;
                let time = order.placed_at;
                return Ok(CommandOutcome { answer: *order, replayed: true, log_index, decided_at_ms: time });
            }
            OrderEvaluation::Rejected(refusal) => {
                return Err(Error::BusinessRefused { partition: leader.replica.number(), refusal: *refusal });
            }
            OrderEvaluation::Placeable(_) => {}
        }
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        // A new order counts as one trigger against the namespace's quota.
        let _quota_reservation =
            admission.reserve_quota(|rows| Ok(matches!(evaluate(rows)?, OrderEvaluation::Placeable(_)).into())).await?;
        let command = |codes| CommandKind::PlaceOrder(PlaceOrder { codes, ..order.clone() });
        self.commit_with_new_voucher_codes(leader, vault, (&order.sale, &order.id), order.units, command).await
    }
}

impl LeaderHandler<v1::GetOrderRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetOrderRequest,
    ) -> Result<v1::GetOrderResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        sale::check_id("sale_id", &message.sale_id).map_err(invalid_field_from_refusal)?;
        let stored = read_order_linearizable(leader, &message.sale_id, &message.order_id).await?;
        let order = order_to_proto_with_codes(leader, stored, vault)?;
        Ok(v1::GetOrderResponse { order: Some(order) })
    }
}

impl AnyNodeHandler<v1::ListOrdersRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListOrdersRequest,
        call: CallContext,
    ) -> Result<v1::ListOrdersResponse, Error> {
        // `attention` asks for the orders that need manual review.
        let v1::ListOrdersRequest { sale_id, user_id, order_id, .. } = &message;
        if !order_id.is_empty() {
            let mut v = Violations::new();
            v.check_trigger_id("order_id", order_id);
            v.require(sale_id.is_empty() && user_id.is_empty() && !message.attention, "order_id", || {
                "expected no value when sale_id, user_id or attention is set".into()
            });
            let list =
                v.into_result(OrdersWithIdAcrossSales { namespace: namespace.to_owned(), id: order_id.clone() })?;
            // `None`: search all partitions.
            let (orders, next_page_token) =
                pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
            return Ok(v1::ListOrdersResponse { orders, next_page_token });
        }
        if message.attention && sale_id.is_empty() && user_id.is_empty() {
            let list = OrdersNeedingReview { namespace: namespace.to_owned() };
            let (orders, next_page_token) =
                pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
            return Ok(v1::ListOrdersResponse { orders, next_page_token });
        }
        let mut v = Violations::new();
        v.require(!sale_id.is_empty() || !user_id.is_empty(), "user_id", || {
            "expected user_id, sale_id or attention".into()
        });
        v.require(!message.attention, "attention", || "expected false when user_id or sale_id is set".into());
        v.into_result(())?;
        // Exports and refunds rely on the complete list of a sale's orders, so only its leader may serve it.
        let sale_partition = (!sale_id.is_empty()).then(|| self.node.partition_of(namespace, sale_id));
        if let Some(partition) = sale_partition
            && let Some(answer) = self.node.forward_unless_leader(partition, &message, call).await?
        {
            return Ok(answer);
        }
        let only_partition = sale_partition.map(|partition| partition.number());
        let list = OrderList { namespace: namespace.to_owned(), sale_id: sale_id.clone(), user_id: user_id.clone() };
        let (orders, next_page_token) =
            pagination::read_page(&self.node, list, only_partition, call, message.page_size, &message.page_token)
                .await?;
        Ok(v1::ListOrdersResponse { orders, next_page_token })
    }
}

/// The orders of a sale, of a user, or of a user in a sale. An empty id matches all.
#[derive(Clone, prost::Message)]
pub(super) struct OrderList {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale_id: String,
    #[prost(string, tag = "3")]
    user_id: String,
}

impl PagedList for OrderList {
    const NAME: &'static str = "orders.list";
    type Item = v1::Order;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Order>, StoreError> {
        let orders = match self.user_id.as_str() {
            "" => sale::list_orders(source.rows, &self.namespace, &self.sale_id, after, limit)?,
            user => sale::orders_of_user(source.rows, &self.namespace, user, after.parse().unwrap_or_default(), limit)?,
        };
        let cursor_of = |order: &Order| {
            if self.user_id.is_empty() { order.id.clone() } else { order.created_generation.to_string() }
        };
        let convert_if_wanted = |order: Order| {
            // A user's index also has other users' orders, whose vouchers were transferred to this one.
            let is_own = self.user_id.is_empty() || order.user == self.user_id;
            let is_wanted = is_own && (self.sale_id.is_empty() || order.sale == self.sale_id);
            is_wanted.then(|| convert::order_without_codes(order, source))
        };
        // An unwanted order yields `None`, but its cursor still advances the list.
        Ok(orders.into_iter().map(|order| (cursor_of(&order), convert_if_wanted(order))).collect())
    }
}

/// The orders with an id, at most one in each sale.
#[derive(Clone, prost::Message)]
pub(super) struct OrdersWithIdAcrossSales {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    id: String,
}

impl PagedList for OrdersWithIdAcrossSales {
    const NAME: &'static str = "orders.with_id";
    type Item = v1::Order;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Order>, StoreError> {
        let row = |sale: sale::Sale| {
            let order = sale::get_order(source.rows, &self.namespace, &sale.id, &self.id)?;
            Ok((sale.id, order.map(|order| convert::order_without_codes(order, source))))
        };
        sale::list(source.rows, &self.namespace, after, limit)?.into_iter().map(row).collect()
    }
}

/// The orders that need manual review.
#[derive(Clone, prost::Message)]
pub(super) struct OrdersNeedingReview {
    #[prost(string, tag = "1")]
    namespace: String,
}

impl PagedList for OrdersNeedingReview {
    const NAME: &'static str = "orders.attention";
    type Item = v1::Order;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Order>, StoreError> {
        let orders = sale::orders_in_review(source.rows, &self.namespace, after, limit)?.into_iter();
        Ok(orders.map(|order| (order.sale_and_order_id(), Some(convert::order_without_codes(order, source)))).collect())
    }
}

impl SaleHandler {
    /// Returns NOT_FOUND if a signed-in user asks about another user's order.
    pub(crate) async fn reject_other_users_order(
        &self,
        caller: &Caller,
        sale_id: &str,
        order_id: &str,
    ) -> Result<(), Error> {
        let Caller::User(token) = caller else { return Ok(()) };
        let partition = self.node.partition_of(&token.namespace, sale_id);
        // An order's user never changes, so a stale read is enough.
        let read = |rows: &dyn Read| sale::get_order(rows, &token.namespace, sale_id, order_id);
        let buyer = match partition.member_replica_with_data().map(|replica| replica.read_few_rows_local(read)) {
            Some(Ok(Some(order))) => order.user,
            _ => {
                let request = v1::GetOrderRequest {
                    namespace: token.namespace.clone(),
                    sale_id: sale_id.into(),
                    order_id: order_id.into(),
                };
                let answer =
                    Box::pin(self.handle_or_forward_to_leader(
                        request,
                        CallContext::with_timeout(self.node.config().call_timeout),
                    ))
                    .await?;
                answer.order.unwrap_or_default().user_id
            }
        };
        if buyer == token.user_id { Ok(()) } else { Err(not_found(partition.number(), "order")) }
    }
}
