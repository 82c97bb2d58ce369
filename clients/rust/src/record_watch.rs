//! Watching one record, a gift or an order, through whichever node answers.

use std::time::Duration;

use http::uri::PathAndQuery;
use proto::gift::v1::{Gift, WatchGiftRequest, WatchGiftResponse};
use proto::sale::v1::{Order, WatchOrderRequest, WatchOrderResponse};

use crate::call::{Client, MESSAGE_BYTES_MAX};
use crate::error::Error;
use crate::retry::{Attempts, Next};

/// The changes of one gift.
pub type GiftWatch = RecordWatch<WatchGiftRequest>;
/// The changes of one order.
pub type OrderWatch = RecordWatch<WatchOrderRequest>;

/// The request of a stream that tells one record whenever its version has grown.
pub trait WatchRecord: prost::Message + Clone + 'static {
    /// `/package.Service/Method`.
    const PATH: &'static str;
    /// A message of the stream.
    type Response: prost::Message + Default + 'static;
    /// What is watched.
    type Record;
    /// The namespace, and the id that decides the partition.
    fn place(&self) -> (&str, &str);
    /// The version and the record in a message.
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
    /// The order as it is, then after every change, until nothing can follow. Nothing is asked before the first `next`.
    pub fn watch_order(&self, mut request: WatchOrderRequest) -> OrderWatch {
        self.fill_namespace(&mut request.namespace);
        RecordWatch::new(self, request)
    }
}

/// The changes of one record. Outlives the node it was opened at.
pub struct RecordWatch<R: WatchRecord> {
    client: Client,
    request: R,
    open: Option<(String, tonic::Streaming<R::Response>)>,
    /// Where the next opening must go, when the last answer named the leader.
    named: Option<String>,
    /// Tries since it was last open.
    attempts: Option<Attempts>,
    /// Version that was told last: another node begins with the record as it is, or as it was before.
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

    /// The record as it is the first time, then as it is after a change; `None` when it has ended. Waits for as long as nothing
    /// changes. An error means that the watch could not be continued for the whole time-out of a call, or never can be; calling
    /// again goes on trying.
    pub async fn next(&mut self) -> Result<Option<R::Record>, Error> {
        while !self.over {
            let (endpoint, failure) = match self.change().await {
                Ok(Some((version, record))) if Some(version) > self.seen => {
                    self.seen = Some(version);
                    return Ok(Some(record));
                }
                Ok(Some(_)) => continue,
                // The server ends the stream after the last state, and never before it without saying why.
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

    /// The next message of the open stream, opened first when there is none. Fails with the endpoint it failed at.
    async fn change(&mut self) -> Result<Option<(u64, R::Record)>, (String, Error)> {
        let (endpoint, stream) = match self.open.take() {
            Some(open) => open,
            None => {
                let endpoint = self.next_endpoint();
                let stream = self.open_at(&endpoint).await.map_err(|error| (endpoint.clone(), error))?;
                self.attempts = None;
                (endpoint, stream)
            }
        };
        // Put back at once: the caller may drop the future of `next` at the await.
        let stream = &mut self.open.insert((endpoint.clone(), stream)).1;
        match stream.message().await {
            Ok(message) => Ok(message.map(R::record)),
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
