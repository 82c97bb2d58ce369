//! The accept loop of the client and admin ports: HTTP/2 for gRPC, and HTTP/1.1 with upgrades for WebSocket. The first
//! bytes of a connection tell them apart. The limits are in [`node::ports`].

mod response;
mod unread_body;

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use node::Node;
use node::error::Error;
use node::ports::{BodyMemoryMeter, ConnectionSlot, FORWARD_PATH, GuardedStream, MeteredBody, PortLimit};
use node::security::tls::ClientTransport;
use node::time::clock::sleep_until_or_forever;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::server::Connected;
use tower::Service;

use crate::forwarded::ConnectionDrain;

const TIME_HEADER: http::HeaderName = http::HeaderName::from_static(proto::TIME_HEADER);
/// The time that calls have to finish when their connection closes, unless `shutdown.grace` is longer.
const CLOSE_GRACE_MIN: Duration = Duration::from_secs(30);
/// The time that a caller has to read its last responses when the node stops.
const LAST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The lifetime of a plaintext connection when TLS is required.
const PLAINTEXT_AGE_MAX: Duration = Duration::from_secs(10);
/// The largest request line and headers of HTTP/1.1. hyper limits those of HTTP/2 to 16 KiB.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The maximum number of calls in flight on one connection.
const CALLS_PER_CONNECTION_MAX: u32 = 16_384;
/// The pause after a failed accept. Without a free file descriptor the next one would fail at once.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The port that a listener belongs to.
#[derive(Clone, Copy, Debug)]
pub enum PortRole {
    Client,
    /// It never uses TLS.
    Admin,
}

/// Serves connections until `closing`, then waits for the calls in flight.
pub async fn serve(node: Node, role: PortRole, router: Router, listener: TcpListener, closing: CancellationToken) {
    // Turns handlers into services once, and not for every request.
    let router = router.with_state(());
    let connections = TaskTracker::new();
    let port = match role {
        PortRole::Client => &node.ports().client,
        PortRole::Admin => &node.ports().admin,
    };
    while let Some(accepted) = closing.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => {
                let Some(slot) = closing.run_until_cancelled(port.acquire_connection_slot()).await else { break };
                // The port evicts a connection when it needs its slot or its memory.
                let evicted = slot.connection.evicted.clone();
                let serving = serve_connection(node.clone(), role, router.clone(), stream, slot, closing.child_token());
                connections.spawn(evicted.run_until_cancelled_owned(serving));
            }
            Err(error) => {
                tracing::warn!(%error, ?role, "the port cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    drop(listener);
    connections.close();
    connections.wait().await;
}

async fn serve_connection(
    node: Node,
    role: PortRole,
    router: Router,
    stream: TcpStream,
    slot: ConnectionSlot,
    closing: CancellationToken,
) {
    // It fails only on a connection that has ended, which the first read reports.
    let _ = stream.set_nodelay(true);
    let peer = stream.connect_info();
    let age_max = node.config().connection_age_max;
    let connection = slot.connection.clone();
    let port = slot.connection.port.clone();
    let deadline = Instant::now() + port.limits.first_byte_timeout;
    let handshake = async {
        if matches!(role, PortRole::Admin) {
            // `None`: the admin port has no TLS policy to apply.
            return Ok((Box::new(stream) as Box<dyn raft::Connection>, None));
        }
        let accepted = tokio::time::timeout_at(deadline, node.tls().accept_client(stream)).await;
        let (stream, transport) = accepted.inspect_err(|_| port.record_limit_hit(PortLimit::FirstByteTimeout))??;
        Ok::<_, std::io::Error>((stream, Some(transport)))
    };
    let (stream, transport) = match closing.run_until_cancelled(handshake).await {
        Some(Ok(accepted)) => accepted,
        Some(Err(error)) => {
            tracing::debug!(%error, "a handshake failed");
            return;
        }
        None => return,
    };
    // `missing_certificate` becomes a request extension, which marks a TLS caller without a client certificate.
    let (router, age_max, missing_certificate) = match &transport {
        Some(ClientTransport::Secure(missing_certificate)) => (router, age_max, *missing_certificate),
        Some(ClientTransport::Plain { .. }) | None => (router, age_max, None),
        Some(ClientTransport::PlainRejected) => {
            (Router::new().fallback(reject_plaintext), Some(PLAINTEXT_AGE_MAX), None)
        }
    };
    let grace = CLOSE_GRACE_MIN.max(node.config().shutdown_grace);
    let idle_watch = connection.clone();
    // The stream on which another node forwards calls needs this to take part in the graceful shutdown.
    let drain = ConnectionDrain::default();
    let request_drain: ConnectionDrain = drain.clone();
    let service = hyper::service::service_fn(move |mut request: http::Request<Incoming>| {
        request.extensions_mut().insert(peer.clone());
        if let Some(missing_certificate) = missing_certificate {
            request.extensions_mut().insert(missing_certificate);
        }
        if request.uri().path() == FORWARD_PATH {
            request.extensions_mut().insert(request_drain.clone());
        }
        let mut router = router.clone();
        let node = node.clone();
        let connection = connection.clone();
        let call_guard = request_drain.running_calls.token();
        // Boxed, because every layer below moves it.
        Box::pin(async move {
            let _call_guard = call_guard;
            let in_flight = connection.begin_request(&request);
            // The meter counts the request's memory. It lives until the response, because the handler keeps the decoded
            // body until then.
            let meter = BodyMemoryMeter::new(connection.clone());
            let (mut head, body) = request.into_parts();
            head.extensions.insert(meter.clone());
            let (body, body_progress) = unread_body::track(body, head.version);
            let body = MeteredBody::new(body, head.uri.path(), meter.clone(), node.config().message_bytes_max);
            let answer = router.call(http::Request::from_parts(head, body));
            let mut response = response::keep_in_flight_until_sent(answer.await?, in_flight);
            body_progress.announce_close_if_unread(&mut response);
            if response.status() == http::StatusCode::SWITCHING_PROTOCOLS {
                connection.mark_upgraded_to_websocket();
            }
            // Callers put this time into their request ids, so that the ids do not depend on their own clocks.
            response.headers_mut().insert(TIME_HEADER, node.current_time().as_millis().into());
            Ok::<_, Infallible>(response)
        })
    });
    let builder = connection_builder(port.limits.idle_timeout);
    // This stream fails if the caller stays silent, or if the port evicts the connection.
    let stream = GuardedStream::new(stream, slot, deadline);
    let expired = async {
        tokio::select! {
            () = sleep_until_or_forever(age_max.map(|age| Instant::now() + age)) => {}
            () = idle_watch.wait_until_anonymous_and_idle() => port.record_limit_hit(PortLimit::IdleTimeout),
        }
    };
    let mut serving = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let result = tokio::select! {
        // A connection that has hit two limits counts for the earlier one.
        biased;
        result = serving.as_mut() => result.inspect_err(|error| match error.downcast_ref::<hyper::Error>() {
            Some(error) if error.is_parse_too_large() => port.record_limit_hit(PortLimit::HeadSize),
            Some(error) if error.is_timeout() => port.record_limit_hit(PortLimit::IdleTimeout),
            _ => {}
        }),
        _ = closing.run_until_cancelled(expired) => {
            serving.as_mut().graceful_shutdown();
            // Cancelling this token announces that the shutdown has begun.
            drain.shutdown_begun.cancel();
            tokio::select! {
                result = tokio::time::timeout(grace, serving) => result.unwrap_or(Ok(())),
                () = last_responses_timed_out(&closing, &drain.running_calls) => Ok(()),
            }
        }
    };
    if let Err(error) = result {
        tracing::debug!(%error, "a connection failed");
    }
}

/// Resolves when the port is closing, and a connection has had the time to send its last responses. HTTP/2 would wait
/// for the caller to confirm the end, which a caller that hangs never does.
async fn last_responses_timed_out(closing: &CancellationToken, handlers: &TaskTracker) {
    closing.cancelled().await;
    handlers.close();
    loop {
        handlers.wait().await;
        tokio::time::sleep(LAST_RESPONSE_TIMEOUT).await;
        if handlers.is_empty() {
            return;
        }
    }
}

/// Answers every plain request when TLS is required. A closed connection would not show the caller what to change.
async fn reject_plaintext(headers: http::HeaderMap) -> Response {
    let why = "this node accepts only TLS: use https:// or an access file";
    if crate::http::is_grpc_request(&headers) {
        return tonic::Status::from(Error::Unauthenticated { why }).into_http();
    }
    (http::StatusCode::BAD_REQUEST, format!("{why}\n")).into_response()
}

fn connection_builder(idle_timeout: Duration) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    // hyper has one timeout for the pause between requests and the head of the next.
    builder.http1().timer(TokioTimer::new()).header_read_timeout(idle_timeout).max_buf_size(HEAD_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(timeouts::CLIENT_PING_INTERVAL)
        .keep_alive_timeout(timeouts::CLIENT_PING_INTERVAL)
        // Hundreds of callers share one connection; the defaults of 64 KiB make them wait for each other.
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(16 << 20)
        // After a stall, all calls that timed out meanwhile are read at once. By default 20 of them end the connection.
        .max_pending_accept_reset_streams(CALLS_PER_CONNECTION_MAX as usize)
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX);
    builder
}
