//! The handlers of `SaleService`. This file creates, opens, closes and reads sales. Orders are in `order`,
//! vouchers in `voucher`, and the waiting line in `line`.

mod convert;
pub(crate) mod http;
pub(crate) mod line;
pub mod metrics;
mod order;
pub mod readiness;
mod recent;
mod settings;
mod shows;
mod stock;
mod tally;
pub(crate) mod trial;
mod voucher;
mod warnings;
mod watch;

use std::sync::Arc;

use domain::CommandOutcome;
use domain::sale::{self, CloseSale, Command, Kind, OpenSale, PutSale, Sales};
use node::Node;
use node::call::Call;
use node::error::{Error, invalid, not_found};
use node::partition::Replica;
use node::validate::Violations;
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;
use scheduler::time::Timestamp;

pub use convert::names_of_code;
pub use metrics::{payments, write_gauges};
pub use readiness::readiness;
pub(crate) use settings::normalized;
pub(crate) use watch::routes as watch_routes;

/// The handler of the calls about sales, orders, vouchers and waiting lines.
#[derive(Clone)]
pub(crate) struct SaleHandler {
    pub node: Node,
    pub memory: Arc<Memory>,
}

rpc::handler!(SaleHandler: SaleService);

/// Lets the other nodes send the queries of this module.
pub(crate) fn serve(node: &Node) {
    pagination::serve::<AllSales>(node);
    pagination::serve::<order::Orders>(node);
    pagination::serve::<order::Attention>(node);
    pagination::serve::<order::WithId>(node);
    pagination::serve::<voucher::lists::Usable>(node);
    node.serve::<line::FindPlace>();
    node.serve::<shows::Shows>();
    node.serve::<stock::CountLeft>();
    node.serve::<stock::Seats>();
    node.serve::<voucher::reissue::UserExists>();
}

/// A node's in-memory state for sales: counters, caches and rate limits.
#[derive(Default)]
pub(crate) struct Memory {
    tallies: tally::Tallies,
    stock: stock::Stock,
    polls: line::Polls,
    shows: recent::Recent<v1::ListShowsResponse>,
    /// Whether the line of a sale restricts reads.
    restricted: recent::Recent<bool>,
}

impl SaleHandler {
    async fn sale(&self, at: LeaderContext<'_>, kind: Kind) -> Result<CommandOutcome<sale::Answer>, Error> {
        at.partition.commit_as::<Sales>(at.namespace, Command { kind: Some(kind) }).await
    }

    /// Proposes a command about an order, and returns the order with its codes.
    async fn change_order(&self, at: LeaderContext<'_>, kind: Kind) -> Result<v1::Order, Error> {
        let vault = self.node.gift_vault()?;
        let order = self.sale(at, kind).await?.answer.order.unwrap_or_default();
        convert::order(order, at.partition.present(), at.partition.level_here(), at.namespace, Some(vault))
    }
}

impl LeaderHandler<v1::PutSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::PutSaleRequest,
    ) -> Result<v1::PutSaleResponse, Error> {
        let (sale, items) =
            Violations::check(|v| settings::stored(v, message.sale.unwrap_or_default(), self.node.zones()))?;
        sale::check_sale(&sale, &items).map_err(invalid)?;
        let v1::PutSaleRequest { expected_version, create_only, .. } = message;
        let command = PutSale { sale: Some(sale), items, expected_version, create_only };
        let answered = self.sale(at, Kind::Put(command)).await?;
        let warnings = warnings::of_change(&answered.answer);
        let sale = settings::shown(answered.answer, at.partition.present());
        Ok(v1::PutSaleResponse { sale: sale.map(|sale| v1::Sale { warnings, ..sale }) })
    }
}

impl LeaderHandler<v1::OpenSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::OpenSaleRequest,
    ) -> Result<v1::OpenSaleResponse, Error> {
        let mut v = Violations::new();
        let closes = (message.closes_at, message.closes_at_local);
        let (closes_at, closes_local) = settings::moment_of_sale(&mut v, "closes_at", closes, self.node.zones());
        v.finish(())?;
        let command = OpenSale { sale: message.sale_id, closes_at, closes_local };
        let answered = self.sale(at, Kind::Open(command)).await?;
        Ok(v1::OpenSaleResponse { sale: settings::shown(answered.answer, at.partition.present()) })
    }
}

impl LeaderHandler<v1::CloseSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::CloseSaleRequest,
    ) -> Result<v1::CloseSaleResponse, Error> {
        let answered = self.sale(at, Kind::Close(CloseSale { sale: message.sale_id })).await?;
        Ok(v1::CloseSaleResponse { sale: settings::shown(answered.answer, at.partition.present()) })
    }
}

impl LeaderHandler<v1::GetSaleRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::GetSaleRequest,
    ) -> Result<v1::GetSaleResponse, Error> {
        sale::check_id("sale_id", &message.sale_id).map_err(invalid)?;
        let found = at.partition.read(|rows| sale::get(rows, at.namespace, &message.sale_id)).await?;
        let found = found.ok_or_else(|| not_found(at.partition.number(), "sale"))?;
        let reader = line::readers::Reader { user: &message.user_id, token: &message.token };
        // A buyer still needs the date and the description of the show.
        let state = self.hidden_from(at.namespace, &message.sale_id, reader, at.call).await?;
        let is_hidden = state.is_some_and(|state| state != sale::PlaceState::Completed);
        let unknown =
            at.partition.read_local(|rows| sale::unknown_payments(rows, Some((at.namespace, &message.sale_id))))?;
        let (unknown_payments, unknown_since) = (convert::count(unknown.count), unknown.since.map(crate::times::at));
        let sale = settings::shown(found, at.partition.present()).map(|sale| v1::Sale {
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
        call: Call,
    ) -> Result<v1::ListSalesResponse, Error> {
        let list = AllSales { namespace: namespace.to_owned() };
        let (sales, next_page_token) =
            pagination::list(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::ListSalesResponse { sales, next_page_token })
    }
}

/// The sales of a namespace.
#[derive(Clone, prost::Message)]
struct AllSales {
    #[prost(string, tag = "1")]
    namespace: String,
}

impl PagedList for AllSales {
    const NAME: &'static str = "sales.list";
    type Item = v1::Sale;

    fn read(&self, from: ListSource<'_>, after: &str, most: usize) -> Result<ScannedRows<v1::Sale>, StoreError> {
        let shown = |sale: sale::Sale| {
            let now = time_of_list(from.replica, from.now, &sale);
            let items = match sale.state(now) {
                sale::State::Closed => Vec::new(),
                _ => sale::item_stocks(from.rows, &self.namespace, &sale.id)?,
            };
            let availability = settings::availability_of_sale(&sale, &items, now).into();
            Ok((sale.id.clone(), Some(v1::Sale { availability, ..settings::without_items(sale, now) })))
        };
        sale::list(from.rows, &self.namespace, after, most)?.into_iter().map(shown).collect()
    }
}

/// Returns the time by which a list shows the state of a sale. No entry marks the opening, so a follower's clock may
/// show it. Only log time closes a sale.
fn time_of_list(replica: &Replica, log_time: Timestamp, sale: &sale::Sale) -> Timestamp {
    log_time.max(replica.estimated_present().min(Timestamp::from_millis(sale.opens_at)))
}
