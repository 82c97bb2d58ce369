//! The accept loop of the client port: HTTP/2 for gRPC, and HTTP/1.1 with upgrades for WebSocket. The first bytes of a connection tell them apart.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::server::Connected;
use tower::Service;

use crate::error::Error;
use crate::node::Node;
use crate::secure::Arrival;

const TIME_HEADER: http::HeaderName = http::HeaderName::from_static(proto::TIME_HEADER);
/// How long calls may go on after their connection was told to close, unless `shutdown.grace` is longer.
const GRACE: Duration = Duration::from_secs(30);
/// How long a caller may take to begin, and how long one that is refused may stay.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Calls under way on one connection.
const CALLS_MAX: u32 = 16_384;
/// The pause after a failed accept. Without a free file descriptor the next one would fail at once.
const PAUSE: Duration = Duration::from_millis(50);

/// Serves connections until `closing`, then waits for the calls under way.
pub async fn serve(node: Node, router: Router, listener: TcpListener, closing: CancellationToken) {
    // Turns handlers into services once, and not for every request.
    let router = router.with_state(());
    let connections = TaskTracker::new();
    while let Some(accepted) = closing.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => {
                drop(connections.spawn(connection(node.clone(), router.clone(), stream, closing.child_token())))
            }
            Err(error) => {
                tracing::warn!(%error, "the client port cannot accept a connection");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
    drop(listener);
    connections.close();
    connections.wait().await;
}

async fn connection(node: Node, router: Router, stream: TcpStream, closing: CancellationToken) {
    // It fails only on a connection that has ended, which the first read reports.
    let _ = stream.set_nodelay(true);
    let (peer, age_max) = (stream.connect_info(), node.config().connection_age_max);
    let handshake = async { tokio::time::timeout(HANDSHAKE, node.tls().accept_client(stream)).await? };
    let (stream, arrival) = match closing.run_until_cancelled(handshake).await {
        Some(Ok(accepted)) => accepted,
        Some(Err(error)) => {
            tracing::debug!(%error, "a handshake failed");
            return;
        }
        None => return,
    };
    let (router, age_max, missing) = match &arrival {
        Arrival::Secure(missing) => (router, age_max, *missing),
        Arrival::Plain { .. } => (router, age_max, None),
        Arrival::Refused => (Router::new().fallback(needs_tls), Some(HANDSHAKE), None),
    };
    let grace = GRACE.max(node.config().shutdown_grace);
    let service = hyper::service::service_fn(move |mut request: http::Request<Incoming>| {
        request.extensions_mut().insert(peer.clone());
        if let Some(missing) = missing {
            request.extensions_mut().insert(missing);
        }
        let (answer, node) = (router.clone().call(request), node.clone());
        // Boxed, because every layer below moves it.
        Box::pin(async move {
            let mut response = answer.await?;
            // Callers put the time into their request ids.
            response.headers_mut().insert(TIME_HEADER, node.present().as_millis().into());
            Ok::<_, Infallible>(response)
        })
    });
    let protocols = protocols();
    let mut served = pin!(protocols.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let ended = tokio::select! {
        ended = served.as_mut() => ended,
        _ = closing.run_until_cancelled(too_old(age_max)) => {
            served.as_mut().graceful_shutdown();
            tokio::time::timeout(grace, served).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection failed");
    }
}

/// The answer to every plain request when TLS is required. A closed connection would not tell the caller what to change.
async fn needs_tls(headers: http::HeaderMap) -> Response {
    let why = "this node accepts only TLS: use https:// or an access file";
    if crate::http::speaks_grpc(&headers) {
        return tonic::Status::from(Error::Unauthenticated { why }).into_http();
    }
    (http::StatusCode::BAD_REQUEST, format!("{why}\n")).into_response()
}

async fn too_old(age_max: Option<Duration>) {
    match age_max {
        Some(age) => tokio::time::sleep(age).await,
        None => std::future::pending().await,
    }
}

fn protocols() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // With a timer, a caller that sends no whole head within 30 s loses its connection.
    builder.http1().timer(TokioTimer::new());
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(Duration::from_secs(20))
        .keep_alive_timeout(Duration::from_secs(10))
        // Hundreds of callers share one connection; the defaults of 64 KiB make them wait for each other.
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(16 << 20)
        // After a stall, all calls that timed out meanwhile are read at once. By default 20 of them end the connection.
        .max_pending_accept_reset_streams(CALLS_MAX as usize)
        .max_concurrent_streams(CALLS_MAX);
    builder
}
