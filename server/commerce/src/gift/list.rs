//! Lists gifts by sender, shop or period.

use domain::gift::{self, Gift};
use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use node::wire::moment_of;
use proto::gift::v1;
use rpc::calls::Anywhere;
use rpc::pagination;

use super::{GiftHandler, convert};

impl Anywhere<v1::ListGiftsRequest> for GiftHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ListGiftsRequest,
        call: Call,
    ) -> Result<v1::ListGiftsResponse, Error> {
        let v1::ListGiftsRequest { sender_id, page_size, page_token, .. } = message;
        let mut v = Violations::new();
        // Require the sender, so that a caller that omits its user's id by mistake does not show every user's gifts.
        v.id("sender_id", &sender_id);
        let search = v.finish(v1::SearchGiftsRequest { sender_id, page_size, page_token, ..Default::default() })?;
        let v1::SearchGiftsResponse { gifts, next_page_token } = self.anywhere(namespace, search, call).await?;
        Ok(v1::ListGiftsResponse { gifts, next_page_token })
    }
}

impl Anywhere<v1::SearchGiftsRequest> for GiftHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::SearchGiftsRequest,
        call: Call,
    ) -> Result<v1::SearchGiftsResponse, Error> {
        let mut v = Violations::new();
        let (sender, shop) = (&message.sender_id, v.name("shop", &message.shop, 0..=64));
        let from = message.send_from.map(|at| moment_of(&mut v, "send_from", &at).as_millis());
        let to = message.send_to.map(|at| moment_of(&mut v, "send_to", &at).as_millis());
        if !sender.is_empty() {
            v.id("sender_id", sender);
        }
        v.finish(())?;
        let period = from.unwrap_or(0)..to.unwrap_or(u64::MAX);
        let matches =
            |gift: &Gift| period.contains(&gift.send_at) && (shop.is_empty() || input::text::line(&gift.shop) == shop);
        let (gifts, next_page_token) = pagination::filtered_page(
            &self.node,
            None,
            call,
            message.page_size,
            &message.page_token,
            |rows, after, most| {
                let found = match sender.as_str() {
                    "" => gift::list(rows, namespace, after, most)?,
                    sender => gift::list_of_sender(rows, namespace, sender, after.parse().unwrap_or_default(), most)?,
                };
                let place = |gift: &Gift| if sender.is_empty() { gift.id.clone() } else { gift.made.to_string() };
                Ok(found
                    .into_iter()
                    .map(|gift| (place(&gift), Some(gift).filter(matches).map(convert::shown)))
                    .collect())
            },
        )
        .await?;
        Ok(v1::SearchGiftsResponse { gifts, next_page_token })
    }
}
