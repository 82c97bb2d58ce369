//! Lists gifts by sender, shop or period, and the gifts that need manual review, which the API calls "attention".

use commerce_rules::gift::{self, Gift};
use node::call::CallContext;
use node::error::Error;
use node::validate::Violations;
use node::wire::timestamp_from_proto;
use proto::gift::v1;
use rpc::calls::AnyNodeHandler;
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;

use super::{GiftHandler, convert};

impl AnyNodeHandler<v1::ListGiftsRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListGiftsRequest,
        call: CallContext,
    ) -> Result<v1::ListGiftsResponse, Error> {
        let v1::ListGiftsRequest { sender_id, page_size, page_token, .. } = message;
        let mut v = Violations::new();
        // Require the sender, so that a caller that omits its user's id by mistake does not show every user's gifts. A
        // sender's id has the same syntax as a trigger's.
        v.check_trigger_id("sender_id", &sender_id);
        let search =
            v.into_result(v1::SearchGiftsRequest { sender_id, page_size, page_token, ..Default::default() })?;
        let v1::SearchGiftsResponse { gifts, next_page_token } =
            self.handle_on_any_node(namespace, search, call).await?;
        Ok(v1::ListGiftsResponse { gifts, next_page_token })
    }
}

impl AnyNodeHandler<v1::SearchGiftsRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SearchGiftsRequest,
        call: CallContext,
    ) -> Result<v1::SearchGiftsResponse, Error> {
        let mut v = Violations::new();
        let sender_id = &message.sender_id;
        let shop = v.check_and_normalize_single_line("shop", &message.shop, 0..=64);
        let from = message.send_from.map(|at| timestamp_from_proto(&mut v, "send_from", &at).as_millis());
        let to = message.send_to.map(|at| timestamp_from_proto(&mut v, "send_to", &at).as_millis());
        if !sender_id.is_empty() {
            v.check_trigger_id("sender_id", sender_id);
        }
        v.into_result(())?;
        let from_ms = from.unwrap_or(0);
        let to_ms = to.unwrap_or(u64::MAX);
        let list = GiftSearch { namespace: namespace.to_owned(), sender_id: sender_id.clone(), shop, from_ms, to_ms };
        // `None`: the list covers all partitions.
        let (gifts, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::SearchGiftsResponse { gifts, next_page_token })
    }
}

/// The gifts whose send time is in a period. `shop` is the shop that redeemed them. An empty sender or shop matches
/// all.
#[derive(Clone, prost::Message)]
pub(super) struct GiftSearch {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sender_id: String,
    #[prost(string, tag = "3")]
    shop: String,
    #[prost(uint64, tag = "4")]
    from_ms: u64,
    #[prost(uint64, tag = "5")]
    to_ms: u64,
}

impl PagedList for GiftSearch {
    const NAME: &'static str = "gifts.search";
    type Item = v1::Gift;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Gift>, StoreError> {
        let GiftSearch { namespace, sender_id: sender, shop, from_ms, to_ms } = self;
        let period = *from_ms..*to_ms;
        // Each candidate is a page cursor, with its gift only if the send time is in the period.
        let candidates = if sender.is_empty() {
            gift::list_in_period(source.rows, namespace, &period, after, limit)?
        } else {
            // A sender's gifts are listed newest first. The cursor is a generation, and 0 starts at the newest.
            let gifts = gift::list_by_sender(source.rows, namespace, sender, after.parse().unwrap_or_default(), limit)?;
            let row =
                |gift: Gift| (gift.created_generation.to_string(), period.contains(&gift.send_at).then_some(gift));
            gifts.into_iter().map(row).collect()
        };
        let at_shop = |gift: &Gift| shop.is_empty() || input::text::normalize_single_line(&gift.shop) == *shop;
        Ok(candidates
            .into_iter()
            .map(|(cursor, gift)| (cursor, gift.filter(at_shop).map(convert::gift_to_proto)))
            .collect())
    }
}

impl AnyNodeHandler<v1::ListAttentionRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListAttentionRequest,
        call: CallContext,
    ) -> Result<v1::ListAttentionResponse, Error> {
        let list = GiftsNeedingReview { namespace: namespace.to_owned() };
        let (gifts, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::ListAttentionResponse { gifts, next_page_token })
    }
}

/// The gifts that need manual review.
#[derive(Clone, prost::Message)]
pub(super) struct GiftsNeedingReview {
    #[prost(string, tag = "1")]
    namespace: String,
}

impl PagedList for GiftsNeedingReview {
    const NAME: &'static str = "gifts.attention";
    type Item = v1::Gift;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Gift>, StoreError> {
        let candidates = gift::list_needing_review(source.rows, &self.namespace, after, limit)?.into_iter();
        Ok(candidates.map(|gift| (gift.id.clone(), Some(convert::gift_to_proto(gift)))).collect())
    }
}
