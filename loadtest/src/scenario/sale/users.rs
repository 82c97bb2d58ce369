//! Users who order with their own session tokens (`--user-tokens`).

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, stream};
use proto::sale::v1::PlaceOrderRequest;
use proto::user::v1::SignUpRequest;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

use super::shop::{CALL_WITHIN, Shop};

const SIGN_UPS_AT_ONCE: usize = 128;

/// The `authorization` of each user, by the name that the scenario has for the user.
pub(super) struct Users(HashMap<String, AsciiMetadataValue>);

impl Users {
    /// Signs up `user-0` and those after it. Without passwords, because hashing is not what is measured.
    pub async fn sign_up(shop: &Shop, count: u64) -> anyhow::Result<Users> {
        let users = stream::iter(0..count).map(|number| async move {
            // A new login for every try: the first one may have been taken after all.
            let request = || SignUpRequest {
                login: format!("user-{number}-{}", harness::clock::now_ms()),
                without_password: true,
                ..Default::default()
            };
            let answer = harness::wait::until("a user", CALL_WITHIN, || shop.ask(request())).await?;
            anyhow::Ok((
                format!("user-{number}"),
                format!("Bearer {}", answer.session.unwrap_or_default().token).parse()?,
            ))
        });
        Ok(Users(users.buffer_unordered(SIGN_UPS_AT_ONCE).try_collect().await?))
    }

    /// The order as its user sends it. Without a token the business sends it.
    pub fn request(&self, order: PlaceOrderRequest) -> Request<PlaceOrderRequest> {
        let Some(token) = self.0.get(&order.user_id) else { return Request::new(order) };
        let mut request = Request::new(PlaceOrderRequest { user_id: String::new(), ..order });
        request.metadata_mut().insert("authorization", token.clone());
        request
    }
}
