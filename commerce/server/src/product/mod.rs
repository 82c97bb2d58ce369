//! The handlers of `ProductService`: the catalogue of products that can be sent as gifts.

mod convert;

use commerce_rules::{CommandKind, product};
use node::Node;
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::validate::Violations;
use proto::product::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;

use crate::commands::EnumStyleCommands;

pub(crate) use convert::{product_from_proto, product_to_proto};

/// The handler of the calls about products.
#[derive(Clone)]
pub(crate) struct ProductHandler {
    pub(crate) node: Node,
}

rpc::handler!(ProductHandler: ProductService);

impl LeaderHandler<v1::PutProductRequest> for ProductHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PutProductRequest,
    ) -> Result<v1::PutProductResponse, Error> {
        let mut product = product_from_proto(message.product.unwrap_or_default());
        let mut v = Violations::new();
        product.name = v.check_and_normalize_single_line("product.name", &product.name, 1..=product::NAME_CHARS_MAX);
        product.brand =
            v.check_and_normalize_single_line("product.brand", &product.brand, 1..=product::BRAND_CHARS_MAX);
        product.image_url = product.image_url.trim().to_owned();
        v.into_result(())?;
        product::check(&product).map_err(invalid_field_from_refusal)?;
        // Reject an image URL that the gift's page could not show.
        if !product.image_url.is_empty() {
            pages::check_image_url(&product.image_url)
                .map_err(|error| Error::invalid("product.image_url", format!("expected {}", error.expected)))?;
        }
        let command = product::PutProduct { product: Some(product), expected_version: message.expected_version };
        let reply =
            leader.replica.commit_enum_style_command(leader.namespace, CommandKind::PutProduct(command)).await?;
        Ok(v1::PutProductResponse { product: reply.product.map(product_to_proto) })
    }
}

impl LeaderHandler<v1::GetProductRequest> for ProductHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetProductRequest,
    ) -> Result<v1::GetProductResponse, Error> {
        // A product id is validated like a trigger id.
        Violations::run_checks(|v| v.check_trigger_id("id", &message.id))?;
        let stored =
            leader.replica.read_few_rows_linearizable(|rows| product::get(rows, leader.namespace, &message.id)).await?;
        let stored = stored.ok_or_else(|| not_found(leader.replica.number(), "product"))?;
        Ok(v1::GetProductResponse { product: Some(product_to_proto(stored)) })
    }
}

impl AnyNodeHandler<v1::ListProductsRequest> for ProductHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListProductsRequest,
        call: CallContext,
    ) -> Result<v1::ListProductsResponse, Error> {
        let list = ProductList { namespace: namespace.to_owned() };
        // `None`: the list covers all partitions.
        let (products, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::ListProductsResponse { products, next_page_token })
    }
}

/// The products of a namespace.
#[derive(Clone, prost::Message)]
pub(crate) struct ProductList {
    #[prost(string, tag = "1")]
    namespace: String,
}

impl PagedList for ProductList {
    const NAME: &'static str = "products.list";
    type Item = v1::Product;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Product>, StoreError> {
        let products = product::list(source.rows, &self.namespace, after, limit)?.into_iter();
        // Each item is `Some`, because this list has no filter.
        Ok(products.map(|product| (product.id.clone(), Some(product_to_proto(product)))).collect())
    }
}

impl ProductHandler {
    /// Returns the product for a gift's reservation from the local replica. Asks the leader if there is no such
    /// replica, or if the product is missing or not on sale there, because the replica may be behind.
    pub(crate) async fn product_for_gift(
        &self,
        namespace: &str,
        id: &str,
        call: CallContext,
    ) -> Result<product::Product, Error> {
        if let Some(replica) = self.node.partition_of(namespace, id).member_replica_with_data()
            && let Ok(Some(stored)) = replica.read_few_rows_local(|rows| product::get(rows, namespace, id))
            && stored.on_sale
        {
            return Ok(stored);
        }
        let message = v1::GetProductRequest { namespace: namespace.to_owned(), id: id.to_owned() };
        // Start a new call. The reservation may already have been forwarded, and the product may have a different
        // leader.
        let stored = self.handle_or_forward_to_leader(message, CallContext::with_timeout(call.time_left())).await?;
        Ok(product_from_proto(stored.product.unwrap_or_default()))
    }
}
