//! The handlers of `SaleService`. This file creates, opens, closes and reads sales. Orders are in `order`, vouchers in
//! `voucher`, and the waiting line in `line`.
//!
//! - `http`: watches of orders and places, as server-sent events or over WebSocket.
//! - `readiness`: metrics that show whether a sale is ready to open.
//! - `settings`: converts a sale between its stored and public forms.
//! - `tally`: counts the order requests that were answered without a log entry.
//! - `trial`: the page on which a developer can try out a sale.
//! - `warnings`: warns a seller of the effects that a change of a sale has on its buyers.

mod convert;
pub(crate) mod http;
pub(crate) mod line;
pub mod metrics;
pub(crate) mod omissions;
mod order;
pub mod readiness;
mod recent_cache;
mod settings;
mod shows;
mod stock;
mod tally;
pub(crate) mod trial;
mod voucher;
mod warnings;
mod watch;

use std::sync::Arc;

use business::CommandOutcome;
use commerce_rules::sale::{self, CloseSale, Command, CommandKind, OpenSale, PutSale, SaleBusiness};
use node::Node;
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::partition::{Partition, Replica};
use node::security::gift_vault::GiftVault;
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;
use scheduler::time::Timestamp;

pub use convert::code_encryption_context;
pub use metrics::{write_gauges, write_payment_metrics};
pub use readiness::write_open_and_upcoming_metrics;
pub(crate) use settings::normalized_settings_if_valid;
pub(crate) use watch::routes as watch_routes;

/// The handler of the calls about sales, orders, vouchers and waiting lines.
#[derive(Clone)]
pub(crate) struct SaleHandler {
    pub node: Node,
    pub in_memory_state: Arc<SaleMemory>,
}

rpc::handler! {
    SaleHandler: SaleService;

    fn partition_of_code(&self, code: &str) -> Result<&Partition, Error> {
        Ok(self.node.partition_of_hash_slot(crate::codes::parse_code_field(code)?.hash_slot))
    }
}

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    pagination::register_list_query::<SaleList>(node);
    pagination::register_list_query::<order::OrderList>(node);
    pagination::register_list_query::<order::OrdersNeedingReview>(node);
    pagination::register_list_query::<order::OrdersWithIdAcrossSales>(node);
    pagination::register_list_query::<voucher::lists::UsableVouchers>(node);
    node.queries().register::<line::PlaceQuery>();
    node.queries().register::<shows::ShowsQuery>();
    node.queries().register::<stock::RemainingStockQuery>();
    node.queries().register::<stock::SeatPlanQuery>();
    node.queries().register::<voucher::reissue::UserExistsQuery>();
}

/// A node's in-memory state for sales: counters, caches and rate limits.
#[derive(Default)]
pub(crate) struct SaleMemory {
    request_tallies: tally::PendingTallies,
    stock_caches: stock::StockCaches,
    rate_limit_per_place: line::PlaceRateLimit,
    show_list_cache: recent_cache::RecentCache<v1::ListShowsResponse>,
    /// Whether a sale shows its dates and seats only to the users whom its waiting line has let in.
    restricts_reads: recent_cache::RecentCache<bool>,
}

impl SaleHandler {
    async fn commit_sale_command(
        &self,
        leader: LeaderContext<'_>,
        kind: CommandKind,
    ) -> Result<CommandOutcome<sale::Answer>, Error> {
        leader.replica.commit_business_command::<SaleBusiness>(leader.namespace, Command { kind: Some(kind) }).await
    }

    /// Proposes a command about an order, and returns the order with its codes.
    async fn commit_order_change(&self, leader: LeaderContext<'_>, kind: CommandKind) -> Result<v1::Order, Error> {
        let vault = self.node.require_commerce_vault()?;
        let order = self.commit_sale_command(leader, kind).await?.answer.order.unwrap_or_default();
        order_to_proto_with_codes(leader, order, vault)
    }
}

/// Returns an order, with a linearizable read.
async fn read_order_linearizable(
    leader: LeaderContext<'_>,
    sale_id: &str,
    order_id: &str,
) -> Result<sale::Order, Error> {
    let stored = leader
        .replica
        .read_few_rows_linearizable(|rows| sale::get_order(rows, leader.namespace, sale_id, order_id))
        .await?;
    stored.ok_or_else(|| not_found(leader.replica.number(), "order"))
}

/// Converts an order as the leader sees it now, with the codes of its vouchers.
fn order_to_proto_with_codes(
    leader: LeaderContext<'_>,
    order: sale::Order,
    vault: &GiftVault,
) -> Result<v1::Order, Error> {
    convert::order_to_proto(
        order,
        leader.replica.current_time(),
        leader.replica.local_replica_feature_level(),
        leader.namespace,
        Some(vault),
    )
}

impl LeaderHandler<v1::PutSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PutSaleRequest,
    ) -> Result<v1::PutSaleResponse, Error> {
        let (sale, items) = Violations::run_checks(|v| {
            settings::sale_from_proto(v, message.sale.clone().unwrap_or_default(), self.node.time_zones())
        })?;
        sale::check_sale(&sale, &items).map_err(invalid_field_from_refusal)?;
        let stored =
            leader.replica.read_linearizable(|rows| sale::get_with_items(rows, leader.namespace, &sale.id)).await?;
        let stored = stored.and_then(|stored| settings::sale_to_proto(stored, leader.replica.current_time()));
        omissions::check_omissions(&message, stored.as_ref())?;
        let v1::PutSaleRequest { expected_version, create_only, .. } = message;
        let command = PutSale { sale: Some(sale), items, expected_version, create_only };
        let outcome = self.commit_sale_command(leader, CommandKind::Put(command)).await?;
        let warnings = warnings::change_warnings(&outcome.answer);
        let sale = settings::sale_to_proto(outcome.answer, leader.replica.current_time());
        Ok(v1::PutSaleResponse { sale: sale.map(|sale| v1::Sale { warnings, ..sale }) })
    }
}

impl LeaderHandler<v1::OpenSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::OpenSaleRequest,
    ) -> Result<v1::OpenSaleResponse, Error> {
        let mut v = Violations::new();
        let closes = (message.closes_at, message.closes_at_local);
        let (closes_at, closes_local) = settings::resolve_time(&mut v, "closes_at", closes, self.node.time_zones());
        v.into_result(())?;
        let command = OpenSale { sale: message.sale_id, closes_at, closes_at_local: closes_local };
        let outcome = self.commit_sale_command(leader, CommandKind::Open(command)).await?;
        Ok(v1::OpenSaleResponse { sale: settings::sale_to_proto(outcome.answer, leader.replica.current_time()) })
    }
}

impl LeaderHandler<v1::CloseSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::CloseSaleRequest,
    ) -> Result<v1::CloseSaleResponse, Error> {
        let outcome = self.commit_sale_command(leader, CommandKind::Close(CloseSale { sale: message.sale_id })).await?;
        Ok(v1::CloseSaleResponse { sale: settings::sale_to_proto(outcome.answer, leader.replica.current_time()) })
    }
}

impl LeaderHandler<v1::GetSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetSaleRequest,
    ) -> Result<v1::GetSaleResponse, Error> {
        sale::check_id("sale_id", &message.sale_id).map_err(invalid_field_from_refusal)?;
        let stored = leader
            .replica
            .read_linearizable(|rows| sale::get_with_items(rows, leader.namespace, &message.sale_id))
            .await?;
        let stored = stored.ok_or_else(|| not_found(leader.replica.number(), "sale"))?;
        let reader = line::read_access::SaleReader { user: &message.user_id, line_token: &message.token };
        // A waiting line can hide the items from users who have not been let in. A user who has completed a purchase
        // still sees them, for the date and the description of the show.
        let state = self.place_state_if_read_denied(leader.namespace, &message.sale_id, reader, leader.call).await?;
        let is_hidden = state.is_some_and(|state| state != sale::PlaceState::Completed);
        // The payments whose outcome at the provider is unknown.
        let unknown = leader
            .replica
            .read_local(|rows| sale::unknown_payment_totals(rows, Some((leader.namespace, &message.sale_id))))?;
        let unknown_payments = convert::saturating_u32(unknown.count);
        let unknown_since = unknown.oldest_started_at.map(crate::times::proto_time);
        let sale = settings::sale_to_proto(stored, leader.replica.current_time()).map(|sale| v1::Sale {
            unknown_payments,
            unknown_since,
            items: if is_hidden { Vec::new() } else { sale.items },
            ..sale
        });
        Ok(v1::GetSaleResponse { sale })
    }
}

impl AnyNodeHandler<v1::ListSalesRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListSalesRequest,
        call: CallContext,
    ) -> Result<v1::ListSalesResponse, Error> {
        let list = SaleList { namespace: namespace.to_owned() };
        // `None` lists all partitions.
        let (sales, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::ListSalesResponse { sales, next_page_token })
    }
}

/// The sales of a namespace.
#[derive(Clone, prost::Message)]
struct SaleList {
    #[prost(string, tag = "1")]
    namespace: String,
}

impl PagedList for SaleList {
    const NAME: &'static str = "sales.list";
    type Item = v1::Sale;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Sale>, StoreError> {
        let to_row = |sale: sale::Sale| {
            let now = time_for_sale_state(source.replica, source.log_time, &sale);
            let items = match sale.state(now) {
                sale::State::Closed => Vec::new(),
                _ => sale::items_with_counts(source.rows, &self.namespace, &sale.id)?,
            };
            let availability = settings::availability_of_sale(&sale, &items, now).into();
            Ok((sale.id.clone(), Some(v1::Sale { availability, ..settings::sale_to_proto_without_items(sale, now) })))
        };
        sale::list(source.rows, &self.namespace, after, limit)?.into_iter().map(to_row).collect()
    }
}

/// Returns the time at which a read on any replica evaluates the state of a sale.
///
/// No log entry is written when a sale opens, so the log's time may still be before the opening. The node's own clock
/// may therefore advance the result, but only up to the opening: only the log's time closes a sale.
fn time_for_sale_state(replica: &Replica, log_time: Timestamp, sale: &sale::Sale) -> Timestamp {
    log_time.max(replica.current_time_for_estimates().min(Timestamp::from_millis(sale.opens_at)))
}
