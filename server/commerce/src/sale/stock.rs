//! The remaining stock and seats of a sale, for users who wait or choose a seat. They are read from this node's replica
//! and may be slightly stale.

use domain::{Detail, sale};
use node::call::Call;
use node::error::{Error, invalid, not_found};
use node::validate::Violations;
use prost::Message;
use proto::sale::v1;
use rpc::calls::{Anywhere, At};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use sha2::{Digest, Sha256};

use super::recent::Recent;
use super::{SaleHandler, settings};

/// The caches of recent stock reads.
#[derive(Debug, Default)]
pub(super) struct Stock {
    returns: Recent<Option<Timestamp>>,
    left: Recent<Left>,
    plans: Recent<v1::ListSeatsResponse>,
}

/// The totals over all items that are on sale.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Left {
    pub free: u32,
    pub held: u32,
    pub earliest_return: Option<Timestamp>,
}

impl Stock {
    /// Adds `earliestReturn` to a SOLD_OUT rejection if some units are only held, and so may become free.
    pub async fn tell_return(&self, at: At<'_>, sale: &str, item: &str, mut error: Error) -> Error {
        if let Error::Domain { refusal, .. } = &mut error
            && refusal.name == "SOLD_OUT"
            && refusal.details.iter().any(|detail| detail.name == "held" && detail.text != "0")
        {
            let read = || {
                at.partition
                    .read_local(|rows| sale::earliest_return(rows, at.namespace, sale, item, at.partition.present()))
            };
            // If this read fails, still return the rejection.
            let earliest = self.returns.get(&[at.namespace, sale, item], read).await.unwrap_or_default();
            refusal.details.extend(earliest.map(|at| Detail::at("earliestReturn", at.as_millis())));
        }
        error
    }

    /// Returns the remaining stock of a sale.
    pub async fn left(&self, at: At<'_>, sale: &str, now: Timestamp) -> Result<Left, Error> {
        self.left
            .get(&[at.namespace, sale], || at.partition.read_local(|rows| left(rows, at.namespace, sale, now)))
            .await
    }
}

fn left(rows: &dyn Read, namespace: &str, id: &str, now: Timestamp) -> Result<Left, StoreError> {
    let mut left = Left::default();
    let mut items = sale::get(rows, namespace, id)?.unwrap_or_default().items;
    items.retain(|stocked| stocked.item.as_ref().is_some_and(|item| item.on_sale && !item.has_begun(now)));
    left.free = sale::free_units(&items.iter().collect::<Vec<_>>());
    for stocked in items {
        let (item, counts) = (stocked.item.unwrap_or_default(), stocked.counts.unwrap_or_default());
        left.held += counts.held;
        if counts.held > 0 {
            let earliest = sale::earliest_return(rows, namespace, id, &item.id, now)?;
            left.earliest_return = left.earliest_return.into_iter().chain(earliest).min();
        }
    }
    Ok(left)
}

impl Anywhere<v1::ListSeatsRequest> for SaleHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ListSeatsRequest,
        call: Call,
    ) -> Result<v1::ListSeatsResponse, Error> {
        let v1::ListSeatsRequest { sale_id, item_id, .. } = &message;
        sale::check_id("sale_id", sale_id).map_err(invalid)?;
        Violations::check(|v| v.id("item_id", item_id))?;
        let partition = self.node.partition_of(namespace, sale_id);
        let read = || {
            let now = partition.log_time();
            let plan = partition.read_local(|rows| sale::plan(rows, namespace, sale_id, item_id, now))?;
            plan.map(|plan| shown(plan, message.names)).ok_or_else(|| not_found(partition.number(), "item"))
        };
        let form = if message.names { "names" } else { "plan" };
        match self.memory.stock.plans.get(&[namespace, sale_id, form, item_id], read).await {
            Ok(plan) => Ok(plan),
            // This replica may not have a new item yet.
            Err(_) => match self.node.forward_to_leader(partition, &message, call).await? {
                Some(plan) => Ok(plan),
                None => partition.find(|_| Ok(())).await.and_then(|()| read()),
            },
        }
    }
}

fn shown(plan: sale::Plan, with_names: bool) -> v1::ListSeatsResponse {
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
