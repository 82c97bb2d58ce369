//! Implements `CommerceLookups`, through which authentication and the audit log look up users, sessions and vouchers.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use node::call::CallContext;
use node::error::Error;
use rpc::auth::caller::Caller;
use rpc::auth::commerce_lookups::CommerceLookups;
use rpc::auth::session_token::SessionToken;

use super::UserHandler;
use super::user_ref::UserIdQuery;

#[tonic::async_trait]
impl CommerceLookups for UserHandler {
    async fn require_live_session(&self, token: &SessionToken) -> Result<(), Error> {
        UserHandler::require_live_session(self, token).await.map(drop)
    }

    fn check_stream_limit(&self, token: &SessionToken) -> Result<(), Error> {
        // Each open stream of the user has such a subscription, to learn when its session ends.
        if self.subscribe_to_user_changes(token).other_subscriber_count() < super::sessions::STREAMS_PER_USER_MAX {
            return Ok(());
        }
        Err(Error::Overloaded {
            what: "the number of streams of this user",
            retry_after: std::time::Duration::from_secs(1),
        })
    }

    fn wait_for_session_end(&self, token: Arc<SessionToken>) -> BoxFuture<'static, Error> {
        Box::pin(UserHandler::wait_for_session_end(self.clone(), token))
    }

    async fn restrict_to_own_records(&self, caller: &Caller, method: &str, message: Bytes) -> Result<Bytes, Error> {
        UserHandler::restrict_to_own_records(self, caller, method, message).await
    }

    async fn find_user_id(&self, namespace: &str, id_or_login: &str, call: CallContext) -> Option<String> {
        let (user_ref, partition) = self.parse_id_or_login(namespace, id_or_login).ok()?;
        let query = UserIdQuery { namespace: namespace.to_owned(), user_ref: Some(user_ref) };
        self.node.query_partition(partition, &query, call).await.ok().filter(|id| !id.is_empty())
    }

    fn voucher_code_hash(&self, namespace: &str, code: &str) -> Result<Bytes, Error> {
        self.sales.parse_and_hash_voucher_code(namespace, code)
    }

    fn gift_code_hash(&self, namespace: &str, code: &str) -> Result<Bytes, Error> {
        Ok(crate::gift::code_hash(
            self.node.require_commerce_vault()?,
            namespace,
            &rpc::codes::parse_code_field(code)?.text,
        ))
    }

    fn normalized_sale_settings(&self, sale: proto::sale::v1::Sale) -> Option<proto::sale::v1::Sale> {
        crate::sale::normalized_settings_if_valid(sale, self.node.time_zones())
    }

    fn normalized_product_settings(&self, product: proto::product::v1::Product) -> proto::product::v1::Product {
        // Converting to the stored form and back fills in the defaults.
        crate::product::product_to_proto(crate::product::product_from_proto(product))
    }
}
