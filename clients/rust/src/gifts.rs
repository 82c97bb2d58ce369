//! Calls about gifts: of who gives, who gets, and who sells.

use futures::Stream;
use proto::gift::v1::{
    AcceptGiftRequest, AcceptGiftResponse, CancelGiftRequest, CancelGiftResponse, EditGiftRequest, EditGiftResponse,
    GetGiftRequest, Gift, ListAttentionRequest, ListAttentionResponse, ListGiftsRequest, ListGiftsResponse,
    OpenGiftRequest, OpenGiftResponse, RedeemGiftRequest, RedeemGiftResponse, ReserveRequest, ReserveResponse,
    ResolveGiftRequest, SearchGiftsRequest, TransferGiftRequest, WatchGiftRequest,
};

use crate::call::Client;
use crate::error::Error;
use crate::record_watch::GiftWatch;

impl Client {
    /// Reserves a gift and takes the money; durable when answered. The gift's id makes a repeat the same call. The server waits for
    /// the payment about as long as an attempt may take and answers PENDING_PAYMENT when it takes longer: watch the gift.
    pub async fn reserve_gift(&self, request: ReserveRequest) -> Result<ReserveResponse, Error> {
        self.send(request).await
    }

    /// One gift.
    pub async fn get_gift(&self, request: GetGiftRequest) -> Result<Gift, Error> {
        Ok(self.send(request).await?.gift.unwrap_or_default())
    }

    /// One page of a sender's gifts; see [`Client::list_all_gifts`].
    pub async fn list_gifts(&self, request: ListGiftsRequest) -> Result<ListGiftsResponse, Error> {
        self.send(request).await
    }

    /// All gifts of a sender, page by page as they are consumed. Ends after the first error.
    pub fn list_all_gifts(&self, request: ListGiftsRequest) -> impl Stream<Item = Result<Gift, Error>> {
        let client = self.clone();
        crate::pagination::items(request, move |request| {
            let client = client.clone();
            async move {
                let page = client.list_gifts(request.clone()).await?;
                let token = page.next_page_token;
                let next = ListGiftsRequest { page_token: token.clone(), ..request };
                Ok((page.gifts, (!token.is_empty()).then_some(next)))
            }
        })
    }

    /// All gifts that meet the conditions, over all pages.
    pub fn search_all_gifts(&self, request: SearchGiftsRequest) -> impl Stream<Item = Result<Gift, Error>> {
        let client = self.clone();
        crate::pagination::items(request, move |request| {
            let client = client.clone();
            async move {
                let page = client.send(request.clone()).await?;
                let token = page.next_page_token;
                let next = SearchGiftsRequest { page_token: token.clone(), ..request };
                Ok((page.gifts, (!token.is_empty()).then_some(next)))
            }
        })
    }

    /// Changes recipient, message or time; durable when answered.
    pub async fn edit_gift(&self, request: EditGiftRequest) -> Result<EditGiftResponse, Error> {
        self.send(request).await
    }

    /// Takes a gift back; durable when answered.
    pub async fn cancel_gift(&self, request: CancelGiftRequest) -> Result<CancelGiftResponse, Error> {
        self.send(request).await
    }

    /// The gift as it is, then after every change, until it has ended.
    pub fn watch_gift(&self, mut request: WatchGiftRequest) -> GiftWatch {
        self.fill_namespace(&mut request.namespace);
        GiftWatch::new(self, request)
    }

    /// What the page behind a link shows. Changes nothing.
    pub async fn open_gift(&self, request: OpenGiftRequest) -> Result<OpenGiftResponse, Error> {
        self.send(request).await
    }

    /// The recipient takes the gift; durable when answered. A repeat is answered like the first.
    pub async fn accept_gift(&self, request: AcceptGiftRequest) -> Result<AcceptGiftResponse, Error> {
        self.send(request).await
    }

    /// The recipient passes the gift on; durable when answered. Not repeated when its outcome is unknown: the link is another
    /// one by then.
    pub async fn transfer_gift(&self, request: TransferGiftRequest) -> Result<Gift, Error> {
        Ok(self.send(request).await?.gift.unwrap_or_default())
    }

    /// A shop takes the code; durable when answered.
    pub async fn redeem_gift(&self, request: RedeemGiftRequest) -> Result<RedeemGiftResponse, Error> {
        self.send(request).await
    }

    /// One page of the gifts that wait for a human; see [`Client::list_all_attention`].
    pub async fn list_attention(&self, request: ListAttentionRequest) -> Result<ListAttentionResponse, Error> {
        self.send(request).await
    }

    /// All gifts that wait for a human, page by page as they are consumed. Ends after the first error.
    pub fn list_all_attention(&self, request: ListAttentionRequest) -> impl Stream<Item = Result<Gift, Error>> {
        let client = self.clone();
        crate::pagination::items(request, move |request| {
            let client = client.clone();
            async move {
                let page = client.list_attention(request.clone()).await?;
                let token = page.next_page_token;
                let next = ListAttentionRequest { page_token: token.clone(), ..request };
                Ok((page.gifts, (!token.is_empty()).then_some(next)))
            }
        })
    }

    /// An operator has found out whether a gift was sent; durable when answered. Not repeated when its outcome is unknown, as the
    /// repeat would be refused: read the gift.
    pub async fn resolve_gift(&self, request: ResolveGiftRequest) -> Result<Gift, Error> {
        Ok(self.send(request).await?.gift.unwrap_or_default())
    }
}
