//! Calls for shops and their terminals, the devices that redeem codes.

use futures::Stream;
use proto::shop::v1::{
    AddTerminalRequest, AddTerminalResponse, GetShopRequest, GetShopResponse, ListShopsRequest, ListShopsResponse,
    PutShopRequest, RevokeTerminalRequest, RevokeTerminalResponse, Shop, UnlockTerminalRequest, UnlockTerminalResponse,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Creates a shop or changes its name. With an expected version, it is not retried after an unknown outcome,
    /// because the retry would be rejected.
    pub async fn put_shop(&self, request: PutShopRequest) -> Result<Shop, Error> {
        Ok(self.send(request).await?.shop.unwrap_or_default())
    }

    /// Returns a shop with its terminals.
    pub async fn get_shop(&self, request: GetShopRequest) -> Result<GetShopResponse, Error> {
        self.send(request).await
    }

    /// Returns one page of shops. See also [`Client::list_all_shops`].
    pub async fn list_shops(&self, request: ListShopsRequest) -> Result<ListShopsResponse, Error> {
        self.send(request).await
    }

    /// Streams all shops, fetching pages as needed. The stream ends after the first error.
    pub fn list_all_shops(&self, request: ListShopsRequest) -> impl Stream<Item = Result<Shop, Error>> {
        self.stream_items_of_all_pages(
            request,
            |request, token| request.page_token = token,
            |page| (page.shops, page.next_page_token),
        )
    }

    /// Registers a terminal and returns its secret, which cannot be read again. The call is retried after an unknown
    /// outcome, and only the secret from the last attempt is valid.
    pub async fn add_terminal(&self, request: AddTerminalRequest) -> Result<AddTerminalResponse, Error> {
        self.send(request).await
    }

    /// Revokes a terminal, so that it can no longer authenticate.
    pub async fn revoke_terminal(&self, request: RevokeTerminalRequest) -> Result<RevokeTerminalResponse, Error> {
        self.send(request).await
    }

    /// Unlocks a terminal that was locked after too many failed attempts.
    pub async fn unlock_terminal(&self, request: UnlockTerminalRequest) -> Result<UnlockTerminalResponse, Error> {
        self.send(request).await
    }
}
