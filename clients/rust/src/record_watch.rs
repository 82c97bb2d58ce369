//! Watches of a single record (a gift or an order) that reconnect when a node fails.

use std::time::Duration;

use http::uri::PathAndQuery;
use proto::gift::v1::{Gift, WatchGiftRequest, WatchGiftResponse};
use proto::sale::v1::{Order, WatchOrderRequest, WatchOrderResponse};

use crate::call::{Client, MESSAGE_BYTES_MAX};
use crate::error::Error;
use crate::retry::{Attempts, Next};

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
        self.fill_namespace(&mut request.namespace);
        RecordWatch::new(self, request)
    }
}

/// A watch of one record. It reconnects to another node if its node fails.
pub struct RecordWatch<R: WatchRecord> {
    client: Client,
    request: R,
    open: Option<(String, tonic::Streaming<R::Response>)>,
    /// The endpoint for the next connection, if the last error determined one.
    named: Option<String>,
    /// The connection attempts since the stream was last open.
    attempts: Option<Attempts>,
    /// The last version returned. After a reconnection, the new node may begin with this or an older version.
    seen: Option<u64>,
    over: bool,
}

impl<R: WatchRecord> RecordWatch<R> {
    pub(crate) fn new(client: &Client, request: R) -> Self {
        RecordWatch {
            client: client.clone(),
            request,
            open: None,
            named: None,
            attempts: None,
            seen: None,
            over: false,
        }
    }

    /// Returns the current record on the first call. Later calls wait for the next change without a time limit, and
    /// return `None` once the record has ended.
    ///
    /// An error means that the watch could not reconnect within the client's timeout, or that the server rejected it
    /// permanently. Calling `next` again makes new attempts.
    pub async fn next(&mut self) -> Result<Option<R::Record>, Error> {
        while !self.over {
            let (endpoint, failure) = match self.change().await {
                Ok(Some((version, record))) if Some(version) > self.seen => {
                    self.seen = Some(version);
                    return Ok(Some(record));
                }
                Ok(Some(_)) => continue,
                // The server ends the stream without an error only after the final state.
                Ok(None) => {
                    self.over = true;
                    continue;
                }
                Err(failed) => failed,
            };
            self.open = None;
            let (policy, now) = (self.client.policy, self.client.now());
            let attempts = self.attempts.get_or_insert_with(|| Attempts::new(policy, now, true));
            match attempts.failed(now, &failure, rand::random()) {
                Next::GiveUp => {
                    self.attempts = None;
                    return Err(failure);
                }
                Next::Again { after, target } => {
                    self.named = self.client.follow(None, &endpoint, target);
                    tokio::time::sleep(after).await;
                }
            }
        }
        Ok(None)
    }

    /// Returns the next message, and opens the stream first if needed. An error includes the failed endpoint.
    async fn change(&mut self) -> Result<Option<(u64, R::Record)>, (String, Error)> {
        let (endpoint, stream) = match self.open.take() {
            Some(open) => open,
            None => {
                let endpoint = self.next_endpoint();
                let stream = self.open_at(&endpoint).await.map_err(|error| (endpoint.clone(), error))?;
                (endpoint, stream)
            }
        };
        // Store the stream before the await, so that `next` is cancel-safe.
        let stream = &mut self.open.insert((endpoint.clone(), stream)).1;
        match stream.message().await {
            Ok(message) => {
                // Every stream begins with the current state, so one that fails before it counts as a failed attempt.
                self.attempts = None;
                Ok(message.map(R::record))
            }
            Err(status) => {
                let error = Error::from_status(&status, &endpoint, Duration::ZERO);
                Err((endpoint, error))
            }
        }
    }

    fn next_endpoint(&mut self) -> String {
        let (namespace, id) = self.request.place();
        let how = self.client.about(namespace, id);
        let picked = || self.client.inner.pick(self.client.now(), how.partition);
        self.named.take().unwrap_or_else(picked)
    }

    async fn open_at(&mut self, endpoint: &str) -> Result<tonic::Streaming<R::Response>, Error> {
        let (policy, now) = (self.client.policy, self.client.now());
        let attempts = self.attempts.get_or_insert_with(|| Attempts::new(policy, now, true));
        let Some(timeout) = attempts.begin(now) else {
            return Err(Error::TimedOut { after: policy.total });
        };
        let mut service =
            tonic::client::Grpc::new(self.client.inner.channel(endpoint)?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let request = tonic::Request::new(self.request.clone());
        let opening = async move {
            service.ready().await.map_err(|error| tonic::Status::from_error(error.into()))?;
            service.server_streaming(request, PathAndQuery::from_static(R::PATH), proto::Codec::default()).await
        };
        match tokio::time::timeout(timeout, opening).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(Error::from_status(&status, endpoint, timeout)),
            Err(_) => Err(Error::TimedOut { after: timeout }),
        }
    }
}
