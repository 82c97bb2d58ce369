//! Watches of a single record (a gift or an order) that reconnect when a node fails.

use std::time::Duration;

use http::uri::PathAndQuery;
use proto::gift::v1::{Gift, WatchGiftRequest, WatchGiftResponse};
use proto::sale::v1::{Order, WatchOrderRequest, WatchOrderResponse};

use crate::call::reconnect::Reconnector;
use crate::call::{Client, MESSAGE_BYTES_MAX};
use crate::error::Error;
use crate::transport::connection::Connection;

/// A watch of one gift.
pub type GiftWatch = RecordWatch<WatchGiftRequest>;
/// A watch of one order.
pub type OrderWatch = RecordWatch<WatchOrderRequest>;

/// The request for a stream that sends a record whenever its version increases.
pub trait WatchRecord: prost::Message + Clone + 'static {
    /// `/package.Service/Method`.
    const PATH: &'static str;
    /// The type of the stream's messages.
    type Response: prost::Message + Default + 'static;
    /// The type of the watched record.
    type Record;
    /// Returns the namespace, and the id that determines the partition.
    fn place(&self) -> (&str, &str);
    /// Extracts the version and the record from a message.
    fn record(response: Self::Response) -> (u64, Self::Record);
}

impl WatchRecord for WatchGiftRequest {
    const PATH: &'static str = "/bosingak.gift.v1.GiftService/WatchGift";
    type Response = WatchGiftResponse;
    type Record = Gift;

    fn place(&self) -> (&str, &str) {
        (&self.namespace, &self.gift_id)
    }

    fn record(response: WatchGiftResponse) -> (u64, Gift) {
        let gift = response.gift.unwrap_or_default();
        (gift.version, gift)
    }
}

impl WatchRecord for WatchOrderRequest {
    const PATH: &'static str = "/bosingak.sale.v1.SaleService/WatchOrder";
    type Response = WatchOrderResponse;
    type Record = Order;

    fn place(&self) -> (&str, &str) {
        (&self.namespace, &self.sale_id)
    }

    fn record(response: WatchOrderResponse) -> (u64, Order) {
        let order = response.order.unwrap_or_default();
        (order.version, order)
    }
}

impl Client {
    /// Watches an order: its current state, then its state after each change, until that state is final. The stream is
    /// opened by the first call of `next`.
    pub fn watch_order(&self, mut request: WatchOrderRequest) -> OrderWatch {
        self.fill_namespace_if_empty(&mut request.namespace);
        RecordWatch::new(self, request)
    }
}

/// A watch of one record. It reconnects to another node if its node fails.
pub struct RecordWatch<R: WatchRecord> {
    reconnector: Reconnector,
    request: R,
    /// The open stream, with its endpoint.
    stream: Option<(String, tonic::Streaming<R::Response>)>,
    /// The last version returned. After a reconnection, the new node may begin with this or an older version.
    last_version: Option<u64>,
    has_ended: bool,
}

impl<R: WatchRecord> RecordWatch<R> {
    pub(crate) fn new(client: &Client, request: R) -> Self {
        RecordWatch {
            reconnector: Reconnector::new(client),
            request,
            stream: None,
            last_version: None,
            has_ended: false,
        }
    }

    /// Returns the current record on the first call. Later calls wait for the next change without a time limit, and
    /// return `None` once the record has ended.
    ///
    /// An error means that the watch could not reconnect within the client's timeout, or that the server rejected it
    /// permanently. Calling `next` again makes new attempts.
    pub async fn next(&mut self) -> Result<Option<R::Record>, Error> {
        while !self.has_ended {
            let (endpoint, failure) = match self.next_message().await {
                Ok(Some((version, record))) if Some(version) > self.last_version => {
                    self.last_version = Some(version);
                    return Ok(Some(record));
                }
                Ok(Some(_)) => continue,
                // The server ends the stream without an error only after the final state.
                Ok(None) => {
                    self.has_ended = true;
                    continue;
                }
                Err(failed) => failed,
            };
            self.stream = None;
            self.reconnector.back_off_or_give_up(&endpoint, failure).await?;
        }
        Ok(None)
    }

    /// Returns the next message, and opens the stream first if needed. An error includes the failed endpoint.
    async fn next_message(&mut self) -> Result<Option<(u64, R::Record)>, (String, Error)> {
        let (endpoint, stream) = match self.stream.take() {
            Some(open) => open,
            None => {
                let (namespace, id) = self.request.place();
                let partition = self.reconnector.client.call_options_for_id(namespace, id).partition;
                let request = tonic::Request::new(self.request.clone());
                let open = |channel: Connection| async move {
                    let mut service = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
                    service.ready().await.map_err(|error| tonic::Status::from_error(error.into()))?;
                    let codec = proto::Codec::<R, R::Response>::default();
                    service.server_streaming(request, PathAndQuery::from_static(R::PATH), codec).await
                };
                self.reconnector.open(partition, open).await?
            }
        };
        // Store the stream before the await, so that `next` is cancel-safe.
        let stream = &mut self.stream.insert((endpoint.clone(), stream)).1;
        match stream.message().await {
            Ok(message) => {
                // Reset only after a message, not when the stream opens. Every stream begins with the current state, so
                // one that fails before its first message counts as a failed attempt.
                self.reconnector.reset_attempts();
                Ok(message.map(R::record))
            }
            Err(status) => {
                // The duration is the call's time limit, and a watch has none.
                let error = Error::from_status(&status, &endpoint, Duration::ZERO);
                Err((endpoint, error))
            }
        }
    }
}
