//! Calls for executors that send gifts and notifications.

use proto::gift::v1::gift_delivery_service_client::GiftDeliveryServiceClient;
use proto::gift::v1::{
    BatchBeginSendRequest, BeginSendRequest, BeginSendResponse, GetLinkRequest, GetLinkResponse,
    batch_begin_send_result,
};

use crate::call::{CallOptions, Client, MESSAGE_BYTES_MAX};
use crate::error::{Error, unknown_item_outcome_error};
use crate::retry::Policy;
use crate::transport::connection::Connection;

fn service(channel: Connection) -> GiftDeliveryServiceClient<Connection> {
    GiftDeliveryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl Client {
    /// Begins a send attempt for a gift, and records it durably. The response has a **turn**: the numbered permission
    /// to send.
    ///
    /// With a [`nonce`](BeginSendRequest::nonce), a retry after an unknown outcome returns the same response. Without
    /// one, it gets a new turn, and the response reports an interrupted earlier attempt (`resumed`) although nothing
    /// was sent.
    pub async fn begin_send(&self, request: BeginSendRequest) -> Result<BeginSendResponse, Error> {
        self.send(request).await
    }

    /// Runs [`Client::begin_send`] for up to 100 gifts, and returns their results in request order. It makes only one
    /// attempt: the caller must retry after an outer error or an item's retryable error.
    pub async fn batch_begin_send(
        &self,
        mut items: Vec<BeginSendRequest>,
    ) -> Result<Vec<Result<BeginSendResponse, Error>>, Error> {
        for item in &mut items {
            self.fill_namespace_if_empty(&mut item.namespace);
        }
        // The batch goes to the leader of the first gift's partition.
        let options = items
            .first()
            .map_or_else(CallOptions::idempotent, |first| self.call_options_for_id(&first.namespace, &first.gift_id));
        let without_retries = self.with_policy(Policy { attempts_max: 1, ..self.policy });
        let item_count = items.len();
        let request = BatchBeginSendRequest { items };
        let response = without_retries.call_with_retries(options, request, |channel, request| async move {
            service(channel).batch_begin_send(request).await
        });
        let results = response.await?.results.into_iter().map(|result| match result.result {
            Some(batch_begin_send_result::Result::Ok(turn)) => Ok(turn),
            Some(batch_begin_send_result::Result::Error(error)) => Err(Error::from_item(&error)),
            None => Err(unknown_item_outcome_error()),
        });
        Ok(results.chain(std::iter::repeat_with(|| Err(unknown_item_outcome_error()))).take(item_count).collect())
    }

    /// Returns the link of a gift (the recipient's secret URL), and the details of a message that may have been sent.
    pub async fn get_link(&self, request: GetLinkRequest) -> Result<GetLinkResponse, Error> {
        self.send(request).await
    }
}
