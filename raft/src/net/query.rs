//! Sends queries: requests of the application that may be slow or have large responses. They use a separate connection
//! to the peer. Each query is a stream of its own on it, so queries do not wait for each other, and dropping one
//! cancels it at the peer.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::link::PeerLinks;
use crate::error::PeerCallError;
use crate::types::Member;
use crate::wire::QueryBody;

/// Sends a query to a member, and waits for the response.
pub(crate) fn send(connections: &PeerLinks, to: Member, body: Bytes) -> BoxFuture<'_, Result<Bytes, PeerCallError>> {
    async move {
        let mut client = connections.query_client(to.node, &to.peer_endpoint).map_err(PeerCallError::Unreachable)?;
        match client.query(connections.dialer().request_with_headers(to.node, QueryBody { body })).await {
            Ok(response) => Ok(response.into_inner().body),
            Err(status) => Err(PeerCallError::Unreachable(status.message().to_owned())),
        }
    }
    .boxed()
}
