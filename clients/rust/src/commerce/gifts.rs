//! Gift calls for senders, recipients, shops and operators.
//!
//! A gift's **link** is the secret URL of its page. Its **holder** is its current recipient, who changes with a
//! transfer.

use futures::Stream;
use proto::gift::v1::{
    AcceptGiftRequest, AcceptGiftResponse, CancelGiftRequest, CancelGiftResponse, EditGiftRequest, EditGiftResponse,
    FindGiftsRequest, GetGiftRequest, Gift, ListAttentionRequest, ListAttentionResponse, ListGiftsRequest,
    ListGiftsResponse, OpenGiftRequest, OpenGiftResponse, RedeemGiftRequest, RedeemGiftResponse, RefundGiftRequest,
    RefundGiftResponse, ResendGiftRequest, ResendGiftResponse, ReserveRequest, ReserveResponse, ResolveGiftRequest,
    SearchGiftsRequest, TransferGiftRequest, WatchGiftRequest,
};

use super::record_watch::GiftWatch;
use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Reserves a gift and captures its payment. The gift's id is the idempotency key.
    ///
    /// The server waits for the payment for about the time limit of one attempt. If the payment takes longer, the gift
    /// is returned as PENDING_PAYMENT; follow it with [`Client::watch_gift`].
    pub async fn reserve_gift(&self, request: ReserveRequest) -> Result<ReserveResponse, Error> {
        self.send(request).await
    }

    /// Returns a gift.
    pub async fn get_gift(&self, request: GetGiftRequest) -> Result<Gift, Error> {
        Ok(self.send(request).await?.gift.unwrap_or_default())
    }

    /// Returns one page of a sender's gifts. See also [`Client::list_all_gifts`].
    pub async fn list_gifts(&self, request: ListGiftsRequest) -> Result<ListGiftsResponse, Error> {
        self.send(request).await
    }

    /// Streams all gifts of a sender, fetching pages as needed. The stream ends after the first error.
    pub fn list_all_gifts(&self, request: ListGiftsRequest) -> impl Stream<Item = Result<Gift, Error>> {
        self.stream_items_of_all_pages(
            request,
            |request, token| request.page_token = token,
            |page| (page.gifts, page.next_page_token),
        )
    }

    /// Streams all gifts that match the conditions, fetching pages as needed.
    pub fn search_all_gifts(&self, request: SearchGiftsRequest) -> impl Stream<Item = Result<Gift, Error>> {
        self.stream_items_of_all_pages(
            request,
            |request, token| request.page_token = token,
            |page| (page.gifts, page.next_page_token),
        )
    }

    /// Streams all gifts whose sender or current recipient has the given phone number or e-mail address, fetching pages
    /// as needed.
    pub fn find_all_gifts(&self, request: FindGiftsRequest) -> impl Stream<Item = Result<Gift, Error>> {
        self.stream_items_of_all_pages(
            request,
            |request, token| request.page_token = token,
            |page| (page.gifts, page.next_page_token),
        )
    }

    /// Changes the recipient, message or send time of a gift.
    pub async fn edit_gift(&self, request: EditGiftRequest) -> Result<EditGiftResponse, Error> {
        self.send(request).await
    }

    /// Cancels a gift and starts its refund.
    pub async fn cancel_gift(&self, request: CancelGiftRequest) -> Result<CancelGiftResponse, Error> {
        self.send(request).await
    }

    /// Sends the holder of a gift its link again, at most three times in 24 hours.
    pub async fn resend_gift(&self, request: ResendGiftRequest) -> Result<ResendGiftResponse, Error> {
        self.send(request).await
    }

    /// Cancels a gift that was sent and is not used, and starts its refund.
    pub async fn refund_gift(&self, request: RefundGiftRequest) -> Result<RefundGiftResponse, Error> {
        self.send(request).await
    }

    /// Watches a gift: its current state, then its state after each change, until it has ended.
    pub fn watch_gift(&self, mut request: WatchGiftRequest) -> GiftWatch {
        self.fill_namespace_if_empty(&mut request.namespace);
        GiftWatch::new(self, request)
    }

    /// Returns the gift behind a link, for the recipient's page. Changes nothing.
    pub async fn open_gift(&self, request: OpenGiftRequest) -> Result<OpenGiftResponse, Error> {
        self.send(request).await
    }

    /// Accepts a gift for its recipient. It is idempotent.
    pub async fn accept_gift(&self, request: AcceptGiftRequest) -> Result<AcceptGiftResponse, Error> {
        self.send(request).await
    }

    /// Transfers a gift to another person. It is not retried after an unknown outcome, because a successful transfer
    /// invalidates the link.
    pub async fn transfer_gift(&self, request: TransferGiftRequest) -> Result<Gift, Error> {
        Ok(self.send(request).await?.gift.unwrap_or_default())
    }

    /// Redeems a gift's code at a shop.
    pub async fn redeem_gift(&self, request: RedeemGiftRequest) -> Result<RedeemGiftResponse, Error> {
        self.send(request).await
    }

    /// Returns one page of the gifts that need manual review. See also [`Client::list_all_attention`].
    pub async fn list_attention(&self, request: ListAttentionRequest) -> Result<ListAttentionResponse, Error> {
        self.send(request).await
    }

    /// Streams all gifts that need manual review, fetching pages as needed. The stream ends after the first error.
    pub fn list_all_attention(&self, request: ListAttentionRequest) -> impl Stream<Item = Result<Gift, Error>> {
        self.stream_items_of_all_pages(
            request,
            |request, token| request.page_token = token,
            |page| (page.gifts, page.next_page_token),
        )
    }

    /// Records an operator's finding on whether a gift was sent. It is not retried after an unknown outcome, because
    /// the retry would be rejected; read the gift instead.
    pub async fn resolve_gift(&self, request: ResolveGiftRequest) -> Result<Gift, Error> {
        Ok(self.send(request).await?.gift.unwrap_or_default())
    }
}
