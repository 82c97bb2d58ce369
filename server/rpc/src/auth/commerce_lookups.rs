//! The lookups that authentication and the audit log need from the commerce handlers.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use node::call::CallContext;
use node::error::Error;

use super::caller::Caller;
use super::session_token::SessionToken;

/// Access to users, their sign-in sessions, and vouchers. This is a trait, because it is implemented in
/// `commerce/server`, which depends on this crate.
#[tonic::async_trait]
pub trait CommerceLookups: Send + Sync {
    /// Fails if the session of a token has ended.
    async fn require_live_session(&self, token: &SessionToken) -> Result<(), Error>;

    /// Fails if the session's user already has too many open streams on this node.
    fn check_stream_limit(&self, token: &SessionToken) -> Result<(), Error>;

    /// Resolves when a session has ended, or can no longer be checked.
    fn wait_for_session_end(&self, token: Arc<SessionToken>) -> BoxFuture<'static, Error>;

    /// Restricts the request of a signed-in user, or of an anonymous caller in a public namespace, to that caller's own
    /// records. Returns the request with the user's id filled in where needed.
    async fn restrict_to_own_records(&self, caller: &Caller, method: &str, message: Bytes) -> Result<Bytes, Error>;

    /// Returns the id of the user with this login or id. Returns `None` if there is none, or no replica responds.
    async fn find_user_id(&self, namespace: &str, login_or_id: &str, call: CallContext) -> Option<String>;

    /// Returns the hash under which a voucher code is stored.
    fn voucher_code_hash(&self, namespace: &str, code: &str) -> Result<Bytes, Error>;

    /// Returns the hash under which a gift code is stored.
    fn gift_code_hash(&self, namespace: &str, code: &str) -> Result<Bytes, Error>;

    /// Returns the settings of a sale with all defaults and without counters, or `None` if they are invalid.
    fn normalized_sale_settings(&self, sale: proto::sale::v1::Sale) -> Option<proto::sale::v1::Sale>;

    /// Returns the settings of a product with all defaults.
    fn normalized_product_settings(&self, product: proto::product::v1::Product) -> proto::product::v1::Product;
}
