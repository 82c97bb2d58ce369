//! [`Client::send`], which makes any unary call that is declared in a .proto file.

use std::sync::atomic::{AtomicU32, Ordering};

use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use proto::calls::{Place, Request};
use tonic::Status;

use super::{CallOptions, Client, MESSAGE_BYTES_MAX, type_erased};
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
            self.fill_namespace_if_empty(namespace);
        }
        self.generate_ids_for_linked_triggers(&mut request);
        // `drawn_id` is the id field of the record that the call creates, if an empty id is to be generated. Generate
        // it before the first attempt, so that retries use the same id.
        if let Some(id) = request.drawn_id().filter(|id| id.is_empty()) {
            *id = self.new_request_id();
        }
        let namespace = request.namespace().cloned().unwrap_or_default();
        // `Place` is the call's routing target. Only a record's id is routed here. Other calls, such as those by a
        // redemption code or a gift's secret URL (`Link`), go to any node, which forwards them if necessary.
        let routing = match request.place() {
            Place::Record(id) => self.call_options_for_id(&namespace, id),
            Place::Code(_) | Place::Link(_) | Place::Settings | Place::Anywhere => CallOptions::idempotent(),
        };
        let options = CallOptions { is_idempotent: request.is_repeatable(), ..routing };
        let request = type_erased::Request::new(request);
        let response = self.send_erased(options, R::CALL.path, request, type_erased::Codec::for_request::<R>()).await?;
        Ok(*response.downcast().expect("the codec decodes the response type of the request"))
    }

    /// Makes the call. If the request has an empty request id, it generates one, which the server uses to deduplicate.
    fn send_erased(
        &self,
        options: CallOptions,
        path: &'static str,
        mut request: type_erased::Request,
        codec: type_erased::Codec,
    ) -> BoxFuture<'_, Result<type_erased::Response, Error>> {
        Box::pin(async move {
            let attempt_count = AtomicU32::new(0);
            let send = |channel: Connection, request: tonic::Request<type_erased::Request>| {
                attempt_count.fetch_add(1, Ordering::Relaxed);
                async move {
                    let mut service = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
                    let to_status = |error: tonic::transport::Error| Status::from_error(error.into());
                    service.ready().await.map_err(to_status)?;
                    service.unary(request, PathAndQuery::from_static(path), codec).await
                }
            };
            let Some(id) = request.request_id().filter(|id| id.is_empty()) else {
                return self.call_with_retries(options, request, send).await;
            };
            *id = self.new_request_id();
            match self.call_with_retries(options, request.clone(), send).await {
                // A request id contains a time, and this one was too far from the server's clock. The rejection carries
                // the server's time, which the next id uses. The only attempt had no effect, so a retry with a new id
                // is safe.
                Err(error)
                    if attempt_count.load(Ordering::Relaxed) == 1 && error.reason() == Some(&Reason::RequestTooOld) =>
                {
                    if let Some(id) = request.request_id() {
                        *id = self.new_request_id();
                    }
                    self.call_with_retries(options, request, send).await
                }
                result => result,
            }
        })
    }
}
