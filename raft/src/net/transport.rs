//! The transport between nodes. The server plugs in TLS here.

use std::fmt::Debug;
use std::io;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Opens and accepts a node's connections. Errors of kind `InvalidData` are rejections, and are logged.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Connects to `node` at `address`, which is `host:port`.
    fn connect<'a>(&'a self, node: u64, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;

    /// Accepts or rejects a connection to the peer port.
    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<AcceptedConnection>>;
}

/// A bidirectional byte stream.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection for T {}

/// A connection that a [`Transport`] accepted.
pub struct AcceptedConnection {
    pub stream: Box<dyn Connection>,
    /// The authenticated node id of the caller. If it is `None`, the id that the caller claims is trusted.
    pub authenticated_node: Option<u64>,
    /// A resource that the transport keeps for this connection. It is dropped when the connection ends.
    pub transport_drop_guard: Option<Box<dyn Send>>,
}

/// TCP without encryption or authentication.
#[derive(Clone, Copy, Debug)]
pub struct PlainTcp;

impl Transport for PlainTcp {
    fn connect<'a>(&'a self, _: u64, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        })
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(async move {
            Ok(AcceptedConnection { stream: Box::new(stream), authenticated_node: None, transport_drop_guard: None })
        })
    }
}
