//! The remaining stock and seats of a sale, for users who wait or choose a seat. Each node caches them briefly, so
//! they may be slightly stale.

use std::future::ready;

use domain::{Detail, sale};
use node::call::Call;
use node::cluster::at::Query;
use node::error::{Error, invalid, not_found};
use node::partition::Replica;
use node::validate::Violations;
use prost::Message;
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use sha2::{Digest, Sha256};

use super::line::readers::Reader;
use super::recent::Recent;
use super::{SaleHandler, settings, time_of_list};

/// The caches of recent stock reads.
#[derive(Debug, Default)]
pub(super) struct Stock {
    returns: Recent<Option<Timestamp>>,
    left: Recent<Left>,
    plans: Recent<v1::ListSeatsResponse>,
}

/// The totals over all items that are on sale.
#[derive(Clone, Copy, Message)]
pub(super) struct Left {
    #[prost(uint32, tag = "1")]
    pub free: u32,
    #[prost(uint32, tag = "2")]
    pub held: u32,
    #[prost(uint64, optional, tag = "3")]
    pub earliest_return_ms: Option<u64>,
    /// The availability of the sale. A node before release 0.4.0 gives none.
    #[prost(enumeration = "v1::Availability", tag = "4")]
    pub availability: i32,
}

impl Stock {
    /// Adds `earliestReturn` to a SOLD_OUT rejection if some units are only held, and so may become free.
    pub async fn add_return_time(&self, at: LeaderContext<'_>, sale: &str, item: &str, mut error: Error) -> Error {
        if let Error::Domain { refusal, .. } = &mut error
            && refusal.name == "SOLD_OUT"
            && refusal.details.iter().any(|detail| detail.name == "held" && detail.text != "0")
        {
            let read = || {
                let now = at.partition.present();
                ready(at.partition.read_local(|rows| sale::earliest_hold_end(rows, at.namespace, sale, item, now)))
            };
            // If this read fails, still return the rejection.
            let earliest = self.returns.get(&[at.namespace, sale, item], read).await.unwrap_or_default();
            refusal.details.extend(earliest.map(|at| Detail::at("earliestReturn", at.as_millis())));
        }
        error
    }
}

impl SaleHandler {
    /// Returns the remaining stock of a sale.
    pub(super) async fn left(&self, namespace: &str, sale: &str, now: Timestamp, call: Call) -> Result<Left, Error> {
        let read = || async move {
            let query = CountLeft { namespace: namespace.to_owned(), sale: sale.to_owned(), now_ms: now.as_millis() };
            self.node.at(self.node.partition_of(namespace, sale), &query, call).await
        };
        self.memory.stock.left.get(&[namespace, sale], read).await
    }
}

/// Asks for the remaining stock of a sale.
#[derive(prost::Message)]
pub(super) struct CountLeft {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale: String,
    #[prost(uint64, tag = "3")]
    now_ms: u64,
}

impl Query for CountLeft {
    const NAME: &'static str = "sales.left";
    type Response = Left;

    async fn run(&self, replica: &Replica) -> Result<Left, Error> {
        replica.read_local(|rows| left(rows, &self.namespace, &self.sale, Timestamp::from_millis(self.now_ms)))
    }
}

fn left(rows: &dyn Read, namespace: &str, id: &str, now: Timestamp) -> Result<Left, StoreError> {
    let mut left = Left::default();
    let found = sale::get(rows, namespace, id)?.unwrap_or_default();
    let mut items = found.items;
    if let Some(sale) = &found.sale {
        left.availability = settings::availability_of_sale(sale, &items, now).into();
    }
    items.retain(|stocked| stocked.item.as_ref().is_some_and(|item| item.on_sale && !item.has_begun(now)));
    left.free = sale::free_units(&items.iter().collect::<Vec<_>>());
    for stocked in items {
        let (item, counts) = (stocked.item.unwrap_or_default(), stocked.counts.unwrap_or_default());
        left.held += counts.held;
        if counts.held > 0 {
            let earliest = sale::earliest_hold_end(rows, namespace, id, &item.id, now)?;
            left.earliest_return_ms =
                left.earliest_return_ms.into_iter().chain(earliest.map(|at| at.as_millis())).min();
        }
    }
    Ok(left)
}

impl AnyNodeHandler<v1::ListSeatsRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListSeatsRequest,
        call: Call,
    ) -> Result<v1::ListSeatsResponse, Error> {
        let v1::ListSeatsRequest { sale_id, item_id, .. } = &message;
        sale::check_id("sale_id", sale_id).map_err(invalid)?;
        Violations::check(|v| v.id("item_id", item_id))?;
        self.check_reader(namespace, sale_id, Reader { user: &message.user_id, token: &message.token }, call).await?;
        let partition = self.node.partition_of(namespace, sale_id);
        let names = message.names;
        let read = || async move {
            let query = Seats { namespace: namespace.to_owned(), sale: sale_id.clone(), item: item_id.clone(), names };
            self.node.at(partition, &query, call).await
        };
        let form = if names { "names" } else { "plan" };
        match self.memory.stock.plans.get(&[namespace, sale_id, form, item_id], read).await {
            Ok(plan) => Ok(plan),
            // This replica may not have a new item yet.
            Err(_) => match self.node.forward_to_leader(partition, &message, call).await? {
                Some(plan) => Ok(plan),
                None => {
                    partition.replica()?.barrier().await?;
                    Box::pin(read()).await
                }
            },
        }
    }
}

/// Asks for the seat plan of an item.
#[derive(prost::Message)]
pub(super) struct Seats {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale: String,
    #[prost(string, tag = "3")]
    item: String,
    /// Whether to list the seats by name too.
    #[prost(bool, tag = "4")]
    names: bool,
}

impl Query for Seats {
    const NAME: &'static str = "sales.seats";
    type Response = v1::ListSeatsResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::ListSeatsResponse, Error> {
        let now = replica.log_time();
        let (plan, found) = replica.read_local(|rows| {
            let plan = sale::seat_occupancy(rows, &self.namespace, &self.sale, &self.item, now)?;
            Ok((plan, sale::get(rows, &self.namespace, &self.sale)?.unwrap_or_default()))
        })?;
        let item = found.items.iter().find(|one| one.item.as_ref().is_some_and(|item| item.id == self.item));
        let (Some(plan), Some(sale), Some(item)) = (plan, &found.sale, item) else {
            return Err(not_found(replica.number(), "item"));
        };
        let availability = settings::availability(item.availability(sale, time_of_list(replica, now, sale))).into();
        Ok(v1::ListSeatsResponse { availability, ..shown(plan, self.names) })
    }
}

fn shown(plan: sale::SeatOccupancy, with_names: bool) -> v1::ListSeatsResponse {
    let mut shown = v1::ListSeatsResponse::default();
    if with_names {
        for (name, state) in plan.blocks.iter().flat_map(sale::Block::names).zip(plan.seats.chars()) {
            match state {
                '.' => shown.free_seats.push(name),
                'h' => shown.held_seats.push(name),
                _ => shown.sold_seats.push(name),
            }
        }
    }
    shown.blocks = plan.blocks.into_iter().map(settings::block).collect();
    shown.seats = plan.seats;
    v1::ListSeatsResponse { etag: hex::encode(&Sha256::digest(shown.encode_to_vec())[..12]), ..shown }
}
