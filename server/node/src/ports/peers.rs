//! The limits of the peer port, on which nodes exchange Raft messages. The crate `raft` also limits the connections of
//! each node that has a certificate.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use raft::{AcceptedConnection, Transport};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::{CallerTrust, GuardedStream, Port, PortLimit};
use crate::security::tls::Tls;

/// Shorter than the handshake deadline of `raft`, so that the metrics count the silent callers.
const FIRST_BYTE_TIMEOUT_MAX: Duration = Duration::from_secs(4);
/// The length of the HTTP/2 preface. After it, keep-alive pings detect a silent caller.
const PREFACE_BYTES: usize = 24;

/// Adds the limits of the peer port to [`Tls`].
pub(crate) struct PeerTransport {
    pub tls: Arc<Tls>,
    pub port: Arc<Port>,
}

impl PeerTransport {
    async fn accept_within_limits(&self, stream: TcpStream) -> io::Result<AcceptedConnection> {
        let connection_slot = self.port.acquire_connection_slot().await;
        let deadline = Instant::now() + self.port.limits.first_byte_timeout.min(FIRST_BYTE_TIMEOUT_MAX);
        let handshake = tokio::time::timeout_at(deadline, self.tls.accept(stream));
        // A full port may evict (close) this connection during its handshake.
        let unless_evicted = connection_slot.connection.evicted.run_until_cancelled(handshake).await;
        let accepted = unless_evicted
            .ok_or(io::ErrorKind::ConnectionAborted)?
            .inspect_err(|_| self.port.record_limit_hit(PortLimit::FirstByteTimeout))??;
        // A caller whose certificate identifies it as a node is `Essential`, and may use the reserved part of each
        // limit. Any other gets the ordinary trust level, `ApiKey`, although this port checks no keys.
        let trust = if accepted.authenticated_node.is_some() { CallerTrust::Essential } else { CallerTrust::ApiKey };
        let stream =
            GuardedStream::expecting_first_bytes(accepted.stream, connection_slot, deadline, PREFACE_BYTES, trust);
        Ok(AcceptedConnection {
            stream: Box::new(stream),
            authenticated_node: accepted.authenticated_node,
            transport_drop_guard: accepted.transport_drop_guard,
        })
    }
}

impl Transport for PeerTransport {
    fn connect<'a>(&'a self, node: u64, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn raft::Connection>>> {
        self.tls.connect(node, address)
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(self.accept_within_limits(stream))
    }
}

impl std::fmt::Debug for PeerTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerTransport").field("tls", &self.tls).finish_non_exhaustive()
    }
}
