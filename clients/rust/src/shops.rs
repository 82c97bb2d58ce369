//! Calls about shops and the terminals at which they take codes.

use futures::Stream;
use proto::shop::v1::{
    AddTerminalRequest, AddTerminalResponse, GetShopRequest, GetShopResponse, ListShopsRequest, ListShopsResponse,
    PutShopRequest, RevokeTerminalRequest, RevokeTerminalResponse, Shop, UnlockTerminalRequest, UnlockTerminalResponse,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Creates a shop or changes its name; durable when answered. With an expected version it is not repeated after an unknown
    /// outcome, as the repeat would be refused.
    pub async fn put_shop(&self, request: PutShopRequest) -> Result<Shop, Error> {
        Ok(self.send(request).await?.shop.unwrap_or_default())
    }

    /// One shop, with its terminals.
    pub async fn get_shop(&self, request: GetShopRequest) -> Result<GetShopResponse, Error> {
        self.send(request).await
    }

    /// One page of shops; see [`Client::list_all_shops`].
    pub async fn list_shops(&self, request: ListShopsRequest) -> Result<ListShopsResponse, Error> {
        self.send(request).await
    }

    /// All shops, page by page as they are consumed. Ends after the first error.
    pub fn list_all_shops(&self, request: ListShopsRequest) -> impl Stream<Item = Result<Shop, Error>> {
        let client = self.clone();
        crate::pagination::items(request, move |request| {
            let client = client.clone();
            async move {
                let page = client.list_shops(request.clone()).await?;
                let token = page.next_page_token;
                let next = ListShopsRequest { page_token: token.clone(), ..request };
                Ok((page.shops, (!token.is_empty()).then_some(next)))
            }
        })
    }

    /// Registers a terminal; durable when answered. Its secret is in this answer and nowhere else. After an unknown outcome it is
    /// repeated, and the secret is that of the last try: the ones before are void.
    pub async fn add_terminal(&self, request: AddTerminalRequest) -> Result<AddTerminalResponse, Error> {
        self.send(request).await
    }

    /// From now on the terminal is not known; durable when answered.
    pub async fn revoke_terminal(&self, request: RevokeTerminalRequest) -> Result<RevokeTerminalResponse, Error> {
        self.send(request).await
    }

    /// A locked terminal may try again; durable when answered.
    pub async fn unlock_terminal(&self, request: UnlockTerminalRequest) -> Result<UnlockTerminalResponse, Error> {
        self.send(request).await
    }
}
