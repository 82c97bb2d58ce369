//! Implements `Customers`, through which authentication and the audit log look up users, sessions and vouchers.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use node::call::Call;
use node::error::Error;
use rpc::auth::caller::Caller;
use rpc::auth::customers::Customers;
use rpc::auth::session_token::SessionToken;

use super::UserHandler;
use super::names::UserIdQuery;

#[tonic::async_trait]
impl Customers for UserHandler {
    async fn check_session(&self, token: &SessionToken) -> Result<(), Error> {
        UserHandler::check_session(self, token).await.map(drop)
    }

    fn check_room_for_stream(&self, token: &SessionToken) -> Result<(), Error> {
        if self.subscribe_to_user(token).other_subscribers() < super::sessions::STREAMS_PER_USER_MAX {
            return Ok(());
        }
        Err(Error::Overloaded {
            what: "the number of streams of this user",
            retry_after: std::time::Duration::from_secs(1),
        })
    }

    fn session_end(&self, token: Arc<SessionToken>) -> BoxFuture<'static, Error> {
        Box::pin(UserHandler::session_end(self.clone(), token))
    }

    async fn confine(&self, caller: &Caller, method: &str, message: Bytes) -> Result<Bytes, Error> {
        UserHandler::confine(self, caller, method, message).await
    }

    async fn user_id(&self, namespace: &str, given: &str, call: Call) -> Option<String> {
        let (name, partition) = self.parse_user(namespace, given).ok()?;
        let query = UserIdQuery { namespace: namespace.to_owned(), name: Some(name) };
        self.node.query_partition(partition, &query, call).await.ok().filter(|id| !id.is_empty())
    }

    fn voucher_hash(&self, namespace: &str, code: &str) -> Result<Bytes, Error> {
        self.sales.voucher_hash(namespace, code)
    }

    fn gift_hash(&self, namespace: &str, code: &str) -> Result<Bytes, Error> {
        Ok(crate::gift::code_hash(self.node.gift_vault()?, namespace, &rpc::codes::parse_field(code)?.text))
    }

    fn sale_settings(&self, sale: proto::sale::v1::Sale) -> Option<proto::sale::v1::Sale> {
        crate::sale::normalized(sale, self.node.zones())
    }

    fn product_settings(&self, product: proto::product::v1::Product) -> proto::product::v1::Product {
        crate::product::product_to_proto(crate::product::product_from_proto(product))
    }
}
