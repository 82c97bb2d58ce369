//! The remaining stock and seats of a sale, for users who wait or choose a seat. Each node caches them briefly, so they
//! may be slightly stale.
//!
//! Units are **held** by a pending order, and **return** to the stock if it expires.

use std::future::ready;

use business::Detail;
use commerce_rules::sale;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::partition::Replica;
use node::validate::Violations;
use prost::Message;
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use sha2::{Digest, Sha256};

use super::line::read_access::SaleReader;
use super::recent_cache::RecentCache;
use super::{SaleHandler, settings, time_for_sale_state};

/// The caches of recent stock reads.
#[derive(Debug, Default)]
pub(super) struct StockCaches {
    earliest_hold_ends: RecentCache<Option<Timestamp>>,
    remaining_stock: RecentCache<RemainingStock>,
    seat_plans: RecentCache<v1::ListSeatsResponse>,
}

/// The totals over all items that are on sale.
#[derive(Clone, Copy, Message)]
pub(super) struct RemainingStock {
    #[prost(uint32, tag = "1")]
    pub free: u32,
    #[prost(uint32, tag = "2")]
    pub held: u32,
    #[prost(uint64, optional, tag = "3")]
    pub earliest_hold_end_ms: Option<u64>,
    /// The availability of the sale.
    #[prost(enumeration = "v1::Availability", tag = "4")]
    pub availability: i32,
}

impl StockCaches {
    /// Adds `earliestReturn` to a SOLD_OUT rejection if some units are only held, and so may become free.
    pub async fn add_earliest_hold_end(
        &self,
        leader: LeaderContext<'_>,
        sale: &str,
        item: &str,
        mut error: Error,
    ) -> Error {
        if let Error::BusinessRefused { refusal, .. } = &mut error
            && refusal.reason_name == "SOLD_OUT"
            && refusal.details.iter().any(|detail| detail.name == "held" && detail.text != "0")
        {
            let read = || {
                let now = leader.replica.current_time();
                ready(
                    leader.replica.read_local(|rows| sale::earliest_hold_end(rows, leader.namespace, sale, item, now)),
                )
            };
            // If this read fails, still return the rejection.
            let earliest =
                self.earliest_hold_ends.get_or_read(&[leader.namespace, sale, item], read).await.unwrap_or_default();
            refusal.details.extend(earliest.map(|at| Detail::timestamp("earliestReturn", at.as_millis())));
        }
        error
    }
}

impl SaleHandler {
    /// Returns the remaining stock of a sale.
    pub(super) async fn remaining_stock(
        &self,
        namespace: &str,
        sale: &str,
        now: Timestamp,
        call: CallContext,
    ) -> Result<RemainingStock, Error> {
        let read = || async move {
            let query = RemainingStockQuery {
                namespace: namespace.to_owned(),
                sale_id: sale.to_owned(),
                now_ms: now.as_millis(),
            };
            self.node.query_partition(self.node.partition_of(namespace, sale), &query, call).await
        };
        self.in_memory_state.stock_caches.remaining_stock.get_or_read(&[namespace, sale], read).await
    }
}

/// Asks for the remaining stock of a sale.
#[derive(prost::Message)]
pub(super) struct RemainingStockQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale_id: String,
    #[prost(uint64, tag = "3")]
    now_ms: u64,
}

impl Query for RemainingStockQuery {
    const NAME: &'static str = "sales.left";
    type Response = RemainingStock;

    async fn run(&self, replica: &Replica) -> Result<RemainingStock, Error> {
        replica.read_local(|rows| {
            count_remaining(rows, &self.namespace, &self.sale_id, Timestamp::from_millis(self.now_ms))
        })
    }
}

fn count_remaining(rows: &dyn Read, namespace: &str, id: &str, now: Timestamp) -> Result<RemainingStock, StoreError> {
    let mut remaining = RemainingStock::default();
    let stored = sale::get_with_items(rows, namespace, id)?.unwrap_or_default();
    let mut items = stored.items;
    if let Some(sale) = &stored.sale {
        remaining.availability = settings::availability_of_sale(sale, &items, now).into();
    }
    items.retain(|item_stock| item_stock.item.as_ref().is_some_and(|item| item.on_sale && !item.has_show_begun(now)));
    // A seat that several items offer counts once.
    remaining.free = sale::distinct_free_units(&items.iter().collect::<Vec<_>>());
    for item_stock in items {
        let item = item_stock.item.unwrap_or_default();
        let counts = item_stock.counts.unwrap_or_default();
        remaining.held += counts.held_units;
        if counts.held_units > 0 {
            let earliest = sale::earliest_hold_end(rows, namespace, id, &item.id, now)?;
            remaining.earliest_hold_end_ms =
                remaining.earliest_hold_end_ms.into_iter().chain(earliest.map(|at| at.as_millis())).min();
        }
    }
    Ok(remaining)
}

impl AnyNodeHandler<v1::ListSeatsRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListSeatsRequest,
        call: CallContext,
    ) -> Result<v1::ListSeatsResponse, Error> {
        let v1::ListSeatsRequest { sale_id, item_id, .. } = &message;
        sale::check_id("sale_id", sale_id).map_err(invalid_field_from_refusal)?;
        Violations::run_checks(|v| v.check_trigger_id("item_id", item_id))?;
        self.check_read_access(
            namespace,
            sale_id,
            SaleReader { user: &message.user_id, line_token: &message.token },
            call,
        )
        .await?;
        let partition = self.node.partition_of(namespace, sale_id);
        let with_seat_names = message.names;
        let read = || async move {
            let query = SeatPlanQuery {
                namespace: namespace.to_owned(),
                sale_id: sale_id.clone(),
                item_id: item_id.clone(),
                with_seat_names,
            };
            self.node.query_partition(partition, &query, call).await
        };
        let form = if with_seat_names { "names" } else { "plan" };
        match self.in_memory_state.stock_caches.seat_plans.get_or_read(&[namespace, sale_id, form, item_id], read).await
        {
            Ok(plan) => Ok(plan),
            // This replica may not have a new item yet, so ask the leader. `None` means that this node is the leader.
            Err(_) => match self.node.forward_unless_leader(partition, &message, call).await? {
                Some(plan) => Ok(plan),
                None => {
                    partition.require_local_replica()?.read_barrier().await?;
                    Box::pin(read()).await
                }
            },
        }
    }
}

/// Asks for the seat plan of an item: its seats, and whether each is free, held or sold.
#[derive(prost::Message)]
pub(super) struct SeatPlanQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale_id: String,
    #[prost(string, tag = "3")]
    item_id: String,
    /// Whether to list the seats by name too.
    #[prost(bool, tag = "4")]
    with_seat_names: bool,
}

impl Query for SeatPlanQuery {
    const NAME: &'static str = "sales.seats";
    type Response = v1::ListSeatsResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::ListSeatsResponse, Error> {
        let now = replica.time_for_expiry_checks();
        let (plan, stored) = replica.read_local(|rows| {
            let plan = sale::seat_occupancy(rows, &self.namespace, &self.sale_id, &self.item_id, now)?;
            Ok((plan, sale::get_with_items(rows, &self.namespace, &self.sale_id)?.unwrap_or_default()))
        })?;
        let item = stored.items.iter().find(|stock| stock.item.as_ref().is_some_and(|item| item.id == self.item_id));
        let (Some(plan), Some(sale), Some(item)) = (plan, &stored.sale, item) else {
            return Err(not_found(replica.number(), "item"));
        };
        // No entry is written when a sale opens. So `time_for_sale_state` lets this node's clock advance `now`, but
        // only up to the opening.
        let availability =
            settings::availability_to_proto(item.availability(sale, time_for_sale_state(replica, now, sale))).into();
        Ok(v1::ListSeatsResponse { availability, ..seats_to_proto(plan, self.with_seat_names) })
    }
}

fn seats_to_proto(plan: sale::SeatOccupancy, with_names: bool) -> v1::ListSeatsResponse {
    let mut response = v1::ListSeatsResponse::default();
    if with_names {
        // `plan.seats` has one character for each seat: `.` free, `h` held, `s` sold.
        for (name, state) in plan.blocks.iter().flat_map(sale::SeatBlock::seat_names).zip(plan.seats.chars()) {
            match state {
                '.' => response.free_seats.push(name),
                'h' => response.held_seats.push(name),
                _ => response.sold_seats.push(name),
            }
        }
    }
    response.blocks = plan.blocks.into_iter().map(settings::seat_block_to_proto).collect();
    response.seats = plan.seats;
    v1::ListSeatsResponse { etag: hex::encode(&Sha256::digest(response.encode_to_vec())[..12]), ..response }
}
