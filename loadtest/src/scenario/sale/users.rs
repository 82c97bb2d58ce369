//! Users who order with their own session tokens (`--user-tokens`).

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, stream};
use proto::sale::v1::PlaceOrderRequest;
use proto::user::v1::SignUpRequest;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

use super::shop::{CALL_WITHIN, Shop};

const SIGN_UPS_AT_ONCE: usize = 128;

/// The `authorization` header of each user, by the user's name in the scenario.
pub(super) struct Users(HashMap<String, AsciiMetadataValue>);

impl Users {
    /// Signs up `count` users, starting with `user-0`. They have no passwords, so that hashing does not affect the
    /// measurement.
    pub async fn sign_up(shop: &Shop, count: u64) -> anyhow::Result<Users> {
        let users = stream::iter(0..count).map(|number| async move {
            // Use a new login for every attempt, because an earlier one may have succeeded after all.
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

    /// Builds the request with the user's session token. If the user has none, the business sends the order.
    pub fn request(&self, order: PlaceOrderRequest) -> Request<PlaceOrderRequest> {
        let Some(token) = self.0.get(&order.user_id) else { return Request::new(order) };
        let mut request = Request::new(PlaceOrderRequest { user_id: String::new(), ..order });
        request.metadata_mut().insert("authorization", token.clone());
        request
    }
}
