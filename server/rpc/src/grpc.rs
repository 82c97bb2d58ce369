//! Serves declared calls over gRPC. Messages are not decoded here.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::extract::Request as HttpRequest;
use bytes::Bytes;
use futures::future::BoxFuture;
use node::cluster::forward::AsBytes;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};
use tower::Service;

use crate::address::address_of;
use crate::auth::caller::Caller;
use crate::calls::Served;
use crate::gateway::Gateway;
use crate::gzip;

/// Returns a router with a route for each declared call.
pub fn router(gateway: &Arc<Gateway>) -> Router {
    let size = gateway.node.config().message_bytes_max;
    gateway.calls.iter().fold(Router::new(), |router, served| {
        router.route_service(served.call.path, Endpoint { gateway: gateway.clone(), served: served.clone(), size })
    })
}

/// The HTTP service of one declared call.
#[derive(Clone)]
struct Endpoint {
    gateway: Arc<Gateway>,
    served: Arc<Served>,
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

/// The inner service, which tonic calls with the message and metadata of a request.
struct Unary(Endpoint);

impl Service<Request<Bytes>> for Unary {
    type Response = Response<Bytes>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Bytes>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let Endpoint { gateway, served, .. } = self.0.clone();
        Box::pin(async move {
            let caller = Caller::of(request.extensions());
            let address = address_of(&gateway.node, request.extensions(), request.metadata().as_ref());
            let answer = async |message, call| gateway.answer(&served, &caller, address, message, call).await;
            crate::calls::answer(&gateway.node, served.call.name, request, answer).await
        })
    }
}
