//! The accept loop of the peer port, with concurrent handshakes and a connection limit per node.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::Connected;

use super::log_throttle::LogThrottle;
use super::transport::{AcceptedConnection, Transport};
use crate::runtime::concurrent::spawn;

/// Most connections from one node. The limit also allows one more per partition, for snapshots.
const BASE_CONNECTIONS_PER_NODE_MAX: usize = 8;
/// Most concurrent handshakes. Another one aborts the oldest, so that idle connections cannot lock out real nodes.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed accept. Without a free file descriptor, the next one would fail at once.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Decides which connections are served.
pub(crate) struct Acceptor {
    transport: Arc<dyn Transport>,
    connections_per_node_max: usize,
    permits_by_node: Mutex<HashMap<u64, Arc<Semaphore>>>,
    log_throttle: LogThrottle,
}

/// An accepted connection.
pub(crate) struct IncomingConnection {
    accepted: AcceptedConnection,
    _permit: Option<OwnedSemaphorePermit>,
}

/// A request extension with the authenticated node id of the caller, if any.
#[derive(Clone, Copy)]
pub(crate) struct AuthenticatedNode(pub(super) Option<u64>);

impl Acceptor {
    pub(crate) fn new(transport: Arc<dyn Transport>, partitions: u32) -> Arc<Acceptor> {
        let connections_per_node_max = BASE_CONNECTIONS_PER_NODE_MAX + partitions as usize;
        Arc::new(Acceptor {
            transport,
            connections_per_node_max,
            permits_by_node: Mutex::default(),
            log_throttle: LogThrottle::default(),
        })
    }

    /// Sends accepted connections to `connections` until `stop` is cancelled.
    pub(crate) async fn run(
        self: Arc<Self>,
        listener: TcpListener,
        connections: mpsc::Sender<io::Result<IncomingConnection>>,
        stop: CancellationToken,
    ) {
        let mut handshakes: VecDeque<AbortOnDropHandle<()>> = VecDeque::new();
        while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
            let (stream, from) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    if self.log_throttle.should_log("accept", Instant::now()) {
                        tracing::warn!(%error, "the peer port cannot accept a connection");
                    }
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            handshakes.retain(|handshake| !handshake.is_finished());
            if handshakes.len() >= HANDSHAKES_MAX {
                handshakes.pop_front();
            }
            let acceptor = self.clone();
            let connections = connections.clone();
            handshakes.push_back(AbortOnDropHandle::new(spawn(async move {
                match acceptor.handshake(stream).await {
                    Ok(incoming) => drop(connections.send(Ok(incoming)).await),
                    Err(error) => {
                        // The transport and the connection limit report a rejection as `InvalidData`.
                        let refused = error.kind() == io::ErrorKind::InvalidData;
                        if refused && acceptor.log_throttle.should_log(&from.ip().to_string(), Instant::now()) {
                            tracing::warn!(%from, %error, "the peer port rejected a connection");
                        }
                    }
                }
            })));
        }
    }

    async fn handshake(&self, stream: TcpStream) -> io::Result<IncomingConnection> {
        // Without it, the second of two consecutive replies waits up to 40 ms for the peer's delayed ACK.
        stream.set_nodelay(true)?;
        let accepted = tokio::time::timeout(HANDSHAKE_TIMEOUT, self.transport.accept(stream)).await??;
        let permit = accepted.authenticated_node.map(|node| self.try_acquire_permit(node)).transpose()?;
        Ok(IncomingConnection { accepted, _permit: permit })
    }

    fn try_acquire_permit(&self, node: u64) -> io::Result<OwnedSemaphorePermit> {
        let limit = self.connections_per_node_max;
        let permits =
            self.permits_by_node.lock().entry(node).or_insert_with(|| Arc::new(Semaphore::new(limit))).clone();
        let limit_error = |_| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("node {node} has reached its limit of {limit} connections"),
            )
        };
        permits.try_acquire_owned().map_err(limit_error)
    }
}

impl Connected for IncomingConnection {
    type ConnectInfo = AuthenticatedNode;

    fn connect_info(&self) -> AuthenticatedNode {
        AuthenticatedNode(self.accepted.authenticated_node)
    }
}

impl AsyncRead for IncomingConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.accepted.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for IncomingConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.accepted.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.accepted.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.accepted.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.accepted.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.accepted.stream).poll_shutdown(cx)
    }
}
