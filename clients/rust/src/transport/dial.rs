//! Connections to nodes, plain or with TLS.

use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use tls::{Connector, HandshakeError};
use tokio::net::TcpStream;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::coalescing::CoalescingStream;

/// A function that opens a channel to an endpoint. The endpoint carries the connect timeout.
pub(crate) type Dialer = Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>;

/// Returns a channel that connects over TCP on first use.
pub(crate) fn tcp_channel(endpoint: Endpoint) -> Channel {
    endpoint
        .connect_with_connector_lazy(tower::service_fn(|uri| async move { connect_tcp(&uri).await.map(TokioIo::new) }))
}

/// Returns a dialer that connects over TLS on first use. `seeds` are the configured endpoints.
///
/// Nodes advertise their internal addresses, which a public certificate does not list. A discovered node may therefore
/// present a certificate for the name of the first seed instead.
pub(crate) fn tls_dialer(connector: Connector, seeds: Vec<Uri>) -> Dialer {
    Arc::new(move |endpoint| {
        let fallback_seed = seeds.first().filter(|_| !seeds.contains(endpoint.uri())).cloned();
        let connector = connector.clone();
        endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
            let connector = connector.clone();
            let fallback_seed = fallback_seed.clone();
            async move {
                // `Refused` means that one side rejected the other during the TLS handshake.
                let stream = match (connector.connect(host(&uri), connect_tcp(&uri).await?).await, fallback_seed) {
                    (Err(first_error @ HandshakeError::Refused { .. }), Some(fallback_seed)) => {
                        connector.connect(host(&fallback_seed), connect_tcp(&uri).await?).await.map_err(|_| first_error)
                    }
                    (outcome, _) => outcome,
                };
                io::Result::Ok(TokioIo::new(stream?))
            }
        }))
    })
}

/// Opens a TCP stream that merges the writes of tasks that are ready at the same time.
async fn connect_tcp(uri: &Uri) -> io::Result<CoalescingStream> {
    // Only https endpoints may omit the port.
    let stream = TcpStream::connect((host(uri), uri.port_u16().unwrap_or(443))).await?;
    stream.set_nodelay(true)?;
    Ok(CoalescingStream::new(stream))
}

/// Returns the host without the brackets around an IPv6 address, which the resolver does not accept.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']')
}
