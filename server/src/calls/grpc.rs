//! Declared calls over gRPC: messages stay bytes here.

use std::convert::Infallible;
use std::task::{Context, Poll};

use axum::Router;
use axum::extract::Request as HttpRequest;
use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use tonic::codec::{Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Response, Status};
use tower::Service;

use super::{SERVED, Served};
use crate::error::Error;
use crate::forward::{self, ANSWER_BYTES_MAX, Passage};
use crate::gzip;
use crate::keys::Caller;
use crate::services::Services;

/// A route for each declared call.
pub(crate) fn router(services: &Services) -> Router {
    let size = services.node.config().message_bytes_max;
    SERVED.iter().fold(Router::new(), |router, served| {
        router.route_service(served.call.path, Endpoint { services: services.clone(), served, size })
    })
}

/// Where a declared call is answered.
#[derive(Clone)]
struct Endpoint {
    services: Services,
    served: &'static Served,
    size: usize,
}

impl Service<HttpRequest> for Endpoint {
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: HttpRequest) -> Self::Future {
        let endpoint = Unary(self.clone());
        Box::pin(async move {
            let size = match request.headers().get("grpc-encoding") {
                Some(coding) if coding == "gzip" => gzip::limit_for(&Caller::of(request.extensions()), endpoint.0.size),
                _ => endpoint.0.size,
            };
            let mut grpc = tonic::server::Grpc::new(AsBytes)
                .accept_compressed(CompressionEncoding::Gzip)
                .max_decoding_message_size(size);
            Ok(grpc.unary(endpoint, request).await)
        })
    }
}

/// The same for tonic, with the request taken apart.
struct Unary(Endpoint);

impl Service<Request<Bytes>> for Unary {
    type Response = Response<Bytes>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Bytes>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let Unary(Endpoint { services, served, .. }) = self;
        let (services, served) = (services.clone(), *served);
        Box::pin(async move {
            let caller = Caller::of(request.extensions());
            let address = services.address_of(request.extensions(), request.metadata().as_ref());
            let answer = async |message, call| served.answer(&services, &caller, address, message, call).await;
            services.answer(served.call.name, request, answer).await
        })
    }
}

/// Has the leader answer.
pub(super) async fn pass_on(channel: Passage, path: &'static str, request: Request<Bytes>) -> Result<Bytes, Error> {
    let mut leader = tonic::client::Grpc::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
    let failed = |error: Box<dyn std::error::Error + Send + Sync>| Status::unavailable(error.to_string());
    let answer = async {
        leader.ready().await.map_err(|error| failed(error.into()))?;
        leader.unary(request, PathAndQuery::from_static(path), AsBytes).await
    };
    answer.await.map(Response::into_inner).map_err(forward::failed)
}

/// Messages as they are sent.
#[derive(Clone, Copy, Debug)]
struct AsBytes;

impl Codec for AsBytes {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = AsBytes;
    type Decoder = AsBytes;

    fn encoder(&mut self) -> AsBytes {
        AsBytes
    }

    fn decoder(&mut self) -> AsBytes {
        AsBytes
    }
}

impl Encoder for AsBytes {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for AsBytes {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
