//! Serves calls over gRPC whose handlers encode their own responses: the declared calls, watches, and the stream
//! of work.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request as HttpRequest;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, TryFutureExt};
use node::cluster::forward::AsBytes;
use node::error::Error;
use prost::Message;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

use crate::address::address_of;
use crate::auth::caller::Caller;
use crate::calls::{Answers, Served};
use crate::gateway::Gateway;
use crate::{gzip, with_gzip};

/// Returns a router with a route for each declared call.
pub fn router(gateway: &Arc<Gateway>) -> Router {
    gateway.calls.iter().fold(Router::new(), |router, served| {
        let (path, gateway, served) = (served.call.path, gateway.clone(), served.clone());
        router.route_service(path, service_fn(move |request| serve(gateway.clone(), served.clone(), request)))
    })
}

/// Returns a router for a method that streams in both directions, and whose handler encodes its own responses. The
/// route takes precedence over that of the generated service.
pub fn stream_router<In, F>(
    path: &'static str,
    bytes_max: usize,
    handle: impl Fn(Request<Answers<In>>) -> F + Clone + Send + Sync + 'static,
) -> Router
where
    In: Message + Default + 'static,
    F: Future<Output = Result<Answers<Bytes>, Status>> + Send + 'static,
{
    let method = service_fn(move |request: Request<Streaming<Bytes>>| {
        let request = request.map(|inbound| -> Answers<In> { Box::pin(inbound.map(|bytes| decode(bytes?))) });
        handle(request).map_ok(Response::new).boxed()
    });
    let serve = move |request: HttpRequest| {
        let method = method.clone();
        async move {
            let mut grpc = with_gzip!(tonic::server::Grpc::new(AsBytes), bytes_max);
            Ok::<_, Infallible>(grpc.streaming(method, request).await)
        }
        .boxed()
    };
    Router::new().route_service(path, service_fn(serve))
}

/// Returns a router for a method that answers one request with a stream. Users can reach such methods, and their
/// requests hold only ids, so the size limit is small.
///
/// A generated service could serve it too, but would compile a stub for each of its declared calls.
pub fn watch_router<In, Out, S>(
    path: &'static str,
    handle: impl Fn(Caller, In) -> BoxFuture<'static, Result<S, Error>> + Clone + Send + Sync + 'static,
) -> Router
where
    In: Message + Default + 'static,
    Out: Message + 'static,
    S: Stream<Item = Result<Out, Error>> + Send + 'static,
{
    let method = service_fn(move |request: Request<Bytes>| {
        let opening = In::decode(request.get_ref().clone())
            .map(|message| handle(Caller::of(request.extensions()), message))
            .map_err(|error| Error::invalid("request", format!("expected a request of {path}: {error}")));
        async move {
            let encoded = opening?.await?.map(|message| Ok(Bytes::from(message?.encode_to_vec())));
            Ok::<Response<Answers<Bytes>>, Status>(Response::new(Box::pin(encoded)))
        }
        .boxed()
    });
    let serve = move |request: HttpRequest| {
        let method = method.clone();
        async move {
            let mut grpc = with_gzip!(tonic::server::Grpc::new(AsBytes), gzip::SMALL_BYTES_MAX);
            Ok::<_, Infallible>(grpc.server_streaming(method, request).await)
        }
        .boxed()
    };
    Router::new().route_service(path, service_fn(serve))
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// Serves one HTTP request of a declared call.
async fn serve(
    gateway: Arc<Gateway>,
    served: Arc<Served>,
    request: HttpRequest,
) -> Result<http::Response<tonic::body::Body>, Infallible> {
    let size = gateway.node.config().message_bytes_max;
    let size = match request.headers().get("grpc-encoding") {
        Some(coding) if coding == "gzip" => gzip::limit_for(&Caller::of(request.extensions()), size),
        _ => size,
    };
    let mut grpc =
        tonic::server::Grpc::new(AsBytes).accept_compressed(CompressionEncoding::Gzip).max_decoding_message_size(size);
    Ok(grpc.unary(service_fn(move |request| answer(gateway.clone(), served.clone(), request).boxed()), request).await)
}

/// Answers a call, after tonic has read its message and metadata.
async fn answer(
    gateway: Arc<Gateway>,
    served: Arc<Served>,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let caller = Caller::of(request.extensions());
    let address = address_of(&gateway.node, request.extensions(), request.metadata().as_ref());
    let answer = async |message, call| gateway.answer(&served, &caller, address, message, call).await;
    crate::calls::answer(&gateway.node, served.call.name, request, answer).await
}
