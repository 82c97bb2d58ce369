//! How connections between nodes are made. The layer above can put TLS here.

use std::fmt::Debug;
use std::io;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Makes and accepts the connections of a node. Errors of the kind `InvalidData` are refusals, and are logged.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Connects to `node` at `address`, which is `host:port`.
    fn connect<'a>(&'a self, node: u64, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;

    /// Takes a connection that came to the peers' port, or refuses it.
    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<Accepted>>;
}

/// Bytes in both directions.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection for T {}

/// A connection that a [`Transport`] took.
pub struct Accepted {
    /// The connection.
    pub stream: Box<dyn Connection>,
    /// The node that the caller proved to be. Without a proof its introduction is believed.
    pub node: Option<u64>,
    /// Dropped when the connection ends.
    pub guard: Option<Box<dyn Send>>,
}

/// TCP without encryption or proof.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl Transport for Plain {
    fn connect<'a>(&'a self, _: u64, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        })
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<Accepted>> {
        Box::pin(async move { Ok(Accepted { stream: Box::new(stream), node: None, guard: None }) })
    }
}
