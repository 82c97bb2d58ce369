//! Serves calls over gRPC whose handlers encode their own responses: the declared calls, watches, and the streams of
//! triggers and of work.
//!
//! Each request body is a [`node::ports::MeteredBody`], which enforces the input limits, and yields one whole,
//! decompressed message per frame.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request as HttpRequest;
use axum::response::Response as HttpResponse;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, TryFutureExt, stream};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::StreamBody;
use hyper::body::Frame;
use node::call::CallContext;
use node::cluster::forward::BytesCodec;
use node::error::Error;
use node::ports::GRPC_PREFIX_BYTES;
use prost::Message;
use tonic::codec::CompressionEncoding;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response, Status, Streaming};
use tower::service_fn;

use crate::address::client_address_of;
use crate::auth::caller::Caller;
use crate::calls::{CallHandler, MessageStream};
use crate::gateway::Gateway;
use crate::{gzip, with_gzip};

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// Returns a router with a route for each declared call.
pub fn declared_calls_router(gateway: &Arc<Gateway>) -> Router {
    gateway.handlers.iter().fold(Router::new(), |router, handler| {
        let path = handler.declaration.path;
        let gateway = gateway.clone();
        let handler = handler.clone();
        let method = move |request: HttpRequest| {
            let gateway = gateway.clone();
            let handler = handler.clone();
            async move {
                Ok::<HttpResponse, Infallible>(
                    serve_unary(&gateway, &handler, request).await.unwrap_or_else(Status::into_http),
                )
            }
        };
        router.route_service(path, service_fn(method))
    })
}

/// Returns a router for a method that streams in both directions, and whose handler encodes its own responses. The
/// route takes precedence over that of the generated service.
pub fn bidi_stream_router<In, F>(
    path: &'static str,
    handle: impl Fn(Request<MessageStream<In>>) -> F + Clone + Send + Sync + 'static,
) -> Router
where
    In: Message + Default + 'static,
    F: Future<Output = Result<MessageStream<Bytes>, Status>> + Send + 'static,
{
    let serve = move |request: HttpRequest| {
        let (head, body) = request.into_parts();
        let handle = handle.clone();
        let mut inbound = Some(decode_messages::<In>(body));
        let method = service_fn(move |request: Request<Streaming<Bytes>>| {
            let inbound = inbound.take().expect("a request is handled once");
            handle(request.map(|_| inbound)).map_ok(Response::new).boxed()
        });
        async move {
            let mut grpc = tonic::server::Grpc::new(BytesCodec).accept_compressed(CompressionEncoding::Gzip);
            // tonic gets an empty body, because `inbound` decodes the real one.
            Ok::<_, Infallible>(grpc.streaming(method, HttpRequest::from_parts(head, Body::empty())).await)
        }
        .boxed()
    };
    Router::new().route_service(path, service_fn(serve))
}

/// Returns a router for a method that answers one request with a stream. End users can reach such methods, and their
/// requests hold only ids, so the size limit is small.
///
/// A generated service could serve it too, but would compile a stub for each of its declared calls.
pub fn server_streaming_router<In, Out, S>(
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
            .map(|message| handle(Caller::from_extensions(request.extensions()), message))
            .map_err(|error| Error::invalid("request", format!("expected a request of {path}: {error}")));
        async move {
            let encoded = opening?.await?.map(|message| Ok(Bytes::from(message?.encode_to_vec())));
            Ok::<Response<MessageStream<Bytes>>, Status>(Response::new(Box::pin(encoded)))
        }
        .boxed()
    });
    let serve = move |request: HttpRequest| {
        let method = method.clone();
        async move {
            let mut grpc = with_gzip!(tonic::server::Grpc::new(BytesCodec), gzip::END_USER_REQUEST_BYTES_MAX);
            Ok::<_, Infallible>(grpc.server_streaming(method, request).await)
        }
        .boxed()
    };
    Router::new().route_service(path, service_fn(serve))
}

/// Decodes the messages of a stream, one from each frame of the body, until the first error.
///
/// tonic's decoder would copy them into a buffer, which keeps the size of the largest one until the stream ends.
fn decode_messages<M: Message + Default + 'static>(body: Body) -> MessageStream<M> {
    Box::pin(stream::try_unfold(body.into_data_stream(), |mut frames| async move {
        let Some(frame) = frames.next().await else { return Ok(None) };
        let frame = frame.map_err(|error| Status::from_error(error.into_inner()))?;
        let message =
            M::decode(frame.slice(GRPC_PREFIX_BYTES..)).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Some((message, frames)))
    }))
}

/// Serves one HTTP request of a declared call. tonic's server would allocate 8 KiB for each direction, and copy the
/// request once more.
async fn serve_unary(gateway: &Gateway, handler: &CallHandler, request: HttpRequest) -> Result<HttpResponse, Status> {
    let (Parts { headers, extensions, .. }, body) = request.into_parts();
    let caller = Caller::from_extensions(&extensions);
    let config = gateway.node.config();
    let bytes_max: usize = match headers.get("grpc-encoding").map(HeaderValue::as_bytes) {
        None | Some(b"identity") => config.message_bytes_max,
        Some(b"gzip") => gzip::decompressed_bytes_max(&caller, config.message_bytes_max),
        Some(other) => return Err(unsupported_encoding(other)),
    };
    let message: Bytes = read_single_message(body, bytes_max).await?;
    let address: Option<IpAddr> = client_address_of(&gateway.node, &extensions, &headers);
    let call: CallContext = CallContext::new(&MetadataMap::from_headers(headers), config.call_timeout);
    answer_encoded(gateway, handler, caller, address, message, call).await.map(|message| success_response(&message))
}

/// Answers an encoded declared call within its deadline, and counts it in the metrics.
pub(crate) async fn answer_encoded(
    gateway: &Gateway,
    handler: &CallHandler,
    caller: Caller,
    address: Option<IpAddr>,
    message: Bytes,
    call: CallContext,
) -> Result<Bytes, Status> {
    let handle =
        async |message: Bytes, call: CallContext| gateway.answer(handler, &caller, address, message, call).await;
    crate::calls::answer_within_deadline(handler.declaration.name, message, call, handle).await
}

/// Reads the message of a unary request. A [`node::ports::MeteredBody`] has decompressed it, and rejects a second one.
async fn read_single_message(body: Body, bytes_max: usize) -> Result<Bytes, Status> {
    let mut frames = body.into_data_stream();
    let mut message: Option<Bytes> = None;
    while let Some(frame) = frames.next().await {
        message = Some(frame.map_err(|error| Status::from_error(error.into_inner()))?.slice(GRPC_PREFIX_BYTES..));
    }
    let message: Bytes = message.ok_or_else(|| Status::internal("expected a message in the request"))?;
    if message.len() > bytes_max {
        let size: usize = message.len();
        return Err(Status::out_of_range(format!("expected a message of at most {bytes_max} bytes, got {size}")));
    }
    Ok(message)
}

fn unsupported_encoding(encoding: &[u8]) -> Status {
    let encoding = String::from_utf8_lossy(encoding);
    let mut status: Status = Status::unimplemented(format!("expected the grpc-encoding gzip, got {encoding:.64}"));
    status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("gzip,identity"));
    status
}

/// Returns the response of a unary call that has succeeded.
fn success_response(message: &[u8]) -> HttpResponse {
    // The leading 0 is the flag for an uncompressed message.
    let framed: Vec<u8> = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    let trailers: HeaderMap = HeaderMap::from_iter([(GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(Bytes::from(framed)), Frame::trailers(trailers)].map(Ok::<Frame<Bytes>, Infallible>);
    let mut response: HttpResponse = HttpResponse::new(Body::new(StreamBody::new(stream::iter(frames))));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}
