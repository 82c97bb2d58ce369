//! Ends streams and long polls when their caller loses its rights.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::LazyLock;
use std::task::Poll;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::Route;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt, stream};
use http::HeaderMap;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use node::error::Error;
use prost::Message;
use tonic::Status;
use tower::Service;

use crate::auth::caller::Caller;
use crate::gateway::Gateway;
use crate::http::Problem;

/// Returns whether calls of this method can stay open: server streams and long polls.
pub(super) fn is_long_lived(method: &str) -> bool {
    static LONG_LIVED_METHODS: LazyLock<HashSet<String>> = LazyLock::new(|| {
        let mut methods = HashSet::from(["/bosingak.v1.ExecutorService/Poll".to_owned()]);
        for file in prost_types::FileDescriptorSet::decode(proto::DESCRIPTORS).expect("made by the build").file {
            for service in &file.service {
                let streams = service.method.iter().filter(|method| method.server_streaming());
                methods
                    .extend(streams.map(|method| format!("/{}.{}/{}", file.package(), service.name(), method.name())));
            }
        }
        methods
    });
    LONG_LIVED_METHODS.contains(method)
}

/// Serves a long-lived call until the caller loses its rights.
pub(super) async fn serve_until_revoked(
    gateway: &Gateway,
    request: Request,
    mut route: Route,
) -> Result<Response, Infallible> {
    let caller = Caller::from_extensions(request.extensions());
    let Some(revoked) = gateway.watch_revocation(&caller) else { return route.call(request).await };
    let revoked = revoked.shared();
    let path = request.uri().path().to_owned();
    // These paths are the HTTP/JSON API. The others are gRPC.
    if path.starts_with("/v1/") {
        // A POST is a long poll, whose response is not a stream. Its handler watches for the revocation.
        if request.method() == http::Method::POST {
            return route.call(request).await;
        }
        return Ok(interrupt_body_with(
            route.call(request).await?,
            revoked.map(move |error| problem_event(error, &path)),
        ));
    }
    // End the request too: a caller that reads no responses would never see the error, and could keep sending.
    let request = request.map(|body| Body::new(StreamBody::new(BodyStream::new(body).take_until(revoked.clone()))));
    tokio::select! {
        biased;
        error = revoked.clone() => Ok(Status::from(error).into_http()),
        response = route.call(request) => Ok(interrupt_body_with(response?, revoked.map(error_trailers))),
    }
}

/// Yields the items of a stream until `last` resolves, and then its result as the last item.
pub fn end_early_with_item<T>(items: impl Stream<Item = T>, last: impl Future<Output = T>) -> impl Stream<Item = T> {
    let mut open = Some((Box::pin(items), Box::pin(last)));
    stream::poll_fn(move |cx| {
        let Some((items, last)) = &mut open else { return Poll::Ready(None) };
        let Poll::Ready(last) = last.poll_unpin(cx) else { return items.poll_next_unpin(cx) };
        open = None;
        Poll::Ready(Some(last))
    })
}

fn interrupt_body_with(response: Response, last: impl Future<Output = Frame<Bytes>> + Send + 'static) -> Response {
    // Errors and protocol upgrades have no stream in their body.
    if response.status() != http::StatusCode::OK || response.headers().contains_key("grpc-status") {
        return response;
    }
    response.map(|body| Body::new(StreamBody::new(end_early_with_item(BodyStream::new(body), last.map(Ok)))))
}

fn error_trailers(error: Error) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    // The code is added first, and cannot fail.
    let _ = Status::from(error).add_header(&mut trailers);
    Frame::trailers(trailers)
}

/// Formats an error as a server-sent event. Its data is the usual JSON body of an error, with an empty request id.
fn problem_event(error: Error, path: &str) -> Frame<Bytes> {
    let problem = serde_json::json!(Problem::from(error).with_path_and_request_id(path, ""));
    Frame::data(format!("event: problem\ndata: {problem}\n\n").into())
}
