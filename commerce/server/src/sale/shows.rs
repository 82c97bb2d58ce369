//! Lists the shows of a sale, such as the dates of a concert, with their free seats. Each item of a show is one of its
//! price classes. The result may be slightly stale.

use std::collections::BTreeMap;

use commerce_rules::sale::{self, Answer, Availability, Item, ItemWithCounts, Sale};
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::partition::Replica;
use node::wire::local_time_to_proto;
use proto::sale::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::time::Timestamp;

use super::line::read_access::SaleReader;
use super::{SaleHandler, settings, time_for_sale_state};
use crate::times::optional_proto_time;

impl AnyNodeHandler<v1::ListShowsRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListShowsRequest,
        call: CallContext,
    ) -> Result<v1::ListShowsResponse, Error> {
        let id = message.sale_id.as_str();
        sale::check_id("sale_id", id).map_err(invalid_field_from_refusal)?;
        self.check_read_access(namespace, id, SaleReader { user: &message.user_id, line_token: &message.token }, call)
            .await?;
        let partition = self.node.partition_of(namespace, id);
        let read = || async move {
            self.node
                .query_partition(
                    partition,
                    &ShowsQuery { namespace: namespace.to_owned(), sale_id: id.to_owned() },
                    call,
                )
                .await
        };
        let mut listed = match self.in_memory_state.show_list_cache.get_or_read(&[namespace, id], read).await {
            Ok(listed) => listed,
            // This replica may not have a new sale yet.
            Err(_) => match self.node.forward_unless_leader(partition, &message, call).await? {
                Some(listed) => listed,
                None => {
                    // This node is the leader.
                    partition.require_local_replica()?.read_barrier().await?;
                    Box::pin(read()).await?
                }
            },
        };
        // `available` asks for only the shows with free seats.
        listed.shows.retain(|show| show.free > 0 || !message.available);
        Ok(listed)
    }
}

/// Asks for all shows of a sale.
#[derive(prost::Message)]
pub(super) struct ShowsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale_id: String,
}

impl Query for ShowsQuery {
    const NAME: &'static str = "sales.shows";
    type Response = v1::ListShowsResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::ListShowsResponse, Error> {
        let now = replica.time_for_expiry_checks();
        let stored = replica.read_local(|rows| sale::get_with_items(rows, &self.namespace, &self.sale_id))?;
        let Some(Answer { sale: Some(sale), items, .. }) = stored else {
            return Err(not_found(replica.number(), "sale"));
        };
        // No log entry is written when a sale opens, so the node's clock may advance `now` up to the opening.
        Ok(group_into_shows(&sale, &items, time_for_sale_state(replica, now, &sale)))
    }
}

fn group_into_shows(sale: &Sale, items: &[ItemWithCounts], now: Timestamp) -> v1::ListShowsResponse {
    // An item without a show forms its own group, even if a show has the same name.
    let mut groups: BTreeMap<_, Vec<(&Item, &ItemWithCounts)>> = BTreeMap::new();
    for item_stock in items {
        // A ticket is an item with a start time, seats or a show.
        if let Some(item) = item_stock.item.as_ref().filter(|item| item.is_ticket()) {
            let id = if item.show.is_empty() { &item.id } else { &item.show };
            groups.entry((item.starts_at, id.as_str(), item.show.is_empty())).or_default().push((item, item_stock));
        }
    }
    let shows = groups.into_iter().map(|((_, id, _), classes)| show_to_proto(sale, id, &classes, now)).collect();
    v1::ListShowsResponse { title: sale.title.clone(), shows }
}

fn show_to_proto(sale: &Sale, id: &str, classes: &[(&Item, &ItemWithCounts)], now: Timestamp) -> v1::Show {
    // Offered means on sale or sold out.
    let is_offered = |stock: &&ItemWithCounts| stock.availability(sale, now) <= Availability::SoldOut;
    let offered: Vec<&ItemWithCounts> = classes.iter().map(|(_, stock)| *stock).filter(is_offered).collect();
    let class = |(item, item_stock): &(&Item, &ItemWithCounts)| v1::PriceClass {
        item_id: item.id.clone(),
        name: item.name.clone(),
        price_won: item.price_won,
        free: item_stock.free_units(),
        on_sale: item_stock.availability(sale, now) == Availability::OnSale,
        availability: settings::availability_to_proto(item_stock.availability(sale, now)).into(),
    };
    let first = classes.first().map(|(item, _)| *item);
    v1::Show {
        id: id.to_owned(),
        starts_at: first.and_then(|item| optional_proto_time(item.starts_at)),
        starts_at_local: first.and_then(|item| item.starts_at_local.clone()).map(local_time_to_proto),
        free: sale::distinct_free_units(&offered),
        held: offered.iter().filter_map(|stock| stock.counts.as_ref()).map(|counts| counts.held_units).sum(),
        classes: classes.iter().map(class).collect(),
        // All classes that set a description or a duration have the same one, so any non-empty value will do.
        description: classes.iter().map(|(item, _)| &item.description).max().cloned().unwrap_or_default(),
        duration: classes.iter().find_map(|(item, _)| settings::show_duration_to_proto(item.duration_ms)),
    }
}
