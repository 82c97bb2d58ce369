//! Connections to nodes, plain or with TLS.

use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use tls::{Connector, HandshakeError};
use tokio::net::TcpStream;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::gathered::Gathered;

/// Makes the connection of an endpoint, which has the time limit.
pub(crate) type Dial = Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>;

/// Dials TCP at first use.
pub(crate) fn plain(endpoint: Endpoint) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(|uri| async move { tcp(&uri).await.map(TokioIo::new) }))
}

/// Dials TLS at first use. `seeds` are the configured endpoints.
///
/// Nodes name each other by their own addresses, which a public certificate does not list. A node that was only named by another may
/// therefore prove itself with the name of the first seed instead.
pub(crate) fn secure(connector: Connector, seeds: Vec<Uri>) -> Dial {
    Arc::new(move |endpoint| {
        let alias = seeds.first().filter(|_| !seeds.contains(endpoint.uri())).cloned();
        let connector = connector.clone();
        endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
            let (connector, alias) = (connector.clone(), alias.clone());
            async move {
                let stream = match (connector.connect(host(&uri), tcp(&uri).await?).await, alias) {
                    (Err(first @ HandshakeError::Refused { .. }), Some(alias)) => {
                        connector.connect(host(&alias), tcp(&uri).await?).await.map_err(|_| first)
                    }
                    (outcome, _) => outcome,
                };
                io::Result::Ok(TokioIo::new(stream?))
            }
        }))
    })
}

async fn tcp(uri: &Uri) -> io::Result<Gathered> {
    // Only https endpoints may leave the port out.
    let stream = TcpStream::connect((host(uri), uri.port_u16().unwrap_or(443))).await?;
    stream.set_nodelay(true)?;
    Ok(Gathered::new(stream))
}

/// A URI has brackets around an IPv6 address, a resolver has not.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']')
}
