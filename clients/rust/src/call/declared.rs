//! [`Client::send`], which makes any unary call that is declared in a .proto file.

use std::sync::atomic::{AtomicU32, Ordering};

use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use proto::calls::{Place, Request};
use tonic::Status;

use super::{CallOptions, Client, MESSAGE_BYTES_MAX, erased};
use crate::error::{Error, Reason};
use crate::transport::connection::Connection;

impl Client {
    /// Sends any declared request, such as [`PlaceOrderRequest`](proto::sale::v1::PlaceOrderRequest). A change is
    /// durable when this returns `Ok`.
    ///
    /// An empty namespace is replaced by the client's, and an empty `request_id` is generated. The call is retried
    /// after an unknown outcome, unless a retry would be rejected, for example because of an `expected_version`.
    ///
    /// ```no_run
    /// # async fn example(client: client::Client) -> Result<(), client::Error> {
    /// use client::proto::sale::v1::GetSaleRequest;
    /// let answer = client.send(GetSaleRequest { sale_id: "spring".into(), ..Default::default() }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn send<R: Request>(&self, mut request: R) -> Result<R::Response, Error> {
        if let Some(namespace) = request.namespace() {
            self.fill_namespace(namespace);
        }
        self.fill_linked_ids(&mut request);
        if let Some(id) = request.drawn_id().filter(|id| id.is_empty()) {
            *id = self.new_request_id();
        }
        let namespace = request.namespace().cloned().unwrap_or_default();
        let about = match request.place() {
            Place::Record(id) => self.about(&namespace, id),
            Place::Code(_) | Place::Link(_) | Place::Settings | Place::Anywhere => CallOptions::repeatable(),
        };
        let how = CallOptions { repeatable: request.is_repeatable(), ..about };
        let request = erased::Request::new(request);
        let response = self.send_erased(how, R::CALL.path, request, erased::Codec::of::<R>()).await?;
        Ok(*response.downcast().expect("the codec decodes the response type of the request"))
    }

    /// Makes the call. If the request has an empty request id, it generates one, which the server uses to deduplicate.
    fn send_erased(
        &self,
        how: CallOptions,
        path: &'static str,
        mut request: erased::Request,
        codec: erased::Codec,
    ) -> BoxFuture<'_, Result<erased::Response, Error>> {
        Box::pin(async move {
            let tries = AtomicU32::new(0);
            let send = |channel: Connection, request: tonic::Request<erased::Request>| {
                tries.fetch_add(1, Ordering::Relaxed);
                async move {
                    let mut service = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
                    let closed = |error: tonic::transport::Error| Status::from_error(error.into());
                    service.ready().await.map_err(closed)?;
                    service.unary(request, PathAndQuery::from_static(path), codec).await
                }
            };
            let Some(id) = request.request_id().filter(|id| id.is_empty()) else {
                return self.call(how, request, send).await;
            };
            *id = self.new_request_id();
            match self.call(how, request.clone(), send).await {
                // The server's clock is far from ours, which we have only now learned. This was the only attempt and it
                // had no effect, so a new id is safe.
                Err(error) if tries.load(Ordering::Relaxed) == 1 && error.reason() == Some(&Reason::RequestTooOld) => {
                    if let Some(id) = request.request_id() {
                        *id = self.new_request_id();
                    }
                    self.call(how, request, send).await
                }
                result => result,
            }
        })
    }
}
