//! Product calls.

use futures::Stream;
use proto::product::v1::{GetProductRequest, ListProductsRequest, ListProductsResponse, Product, PutProductRequest};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Creates or replaces a product. With an expected version, it is not retried after an unknown outcome, because the
    /// retry would be rejected.
    pub async fn put_product(&self, request: PutProductRequest) -> Result<Product, Error> {
        Ok(self.send(request).await?.product.unwrap_or_default())
    }

    /// Returns a product.
    pub async fn get_product(&self, request: GetProductRequest) -> Result<Product, Error> {
        Ok(self.send(request).await?.product.unwrap_or_default())
    }

    /// Returns one page of products. See also [`Client::list_all_products`].
    pub async fn list_products(&self, request: ListProductsRequest) -> Result<ListProductsResponse, Error> {
        self.send(request).await
    }

    /// Streams all products, fetching pages as needed. The stream ends after the first error.
    pub fn list_all_products(&self, request: ListProductsRequest) -> impl Stream<Item = Result<Product, Error>> {
        self.stream_items_of_all_pages(
            request,
            |request, token| request.page_token = token,
            |page| (page.products, page.next_page_token),
        )
    }
}
