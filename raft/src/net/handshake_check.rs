//! The application's check of a peer, which precedes all Raft traffic to it.

use std::fmt::Debug;

use bytes::Bytes;

/// Decides which peers this node works with.
///
/// Each outgoing connection that carries Raft messages, calls or snapshots begins with one call to the peer's
/// [`CallHandler`](crate::CallHandler). Nothing else is sent unless its reply is accepted, so a rejected peer receives
/// no entry and no request for a vote. For this node it is unreachable.
pub trait HandshakeCheck: Debug + Send + Sync + 'static {
    /// Returns the request with which a connection begins.
    fn handshake_request(&self) -> Bytes;

    /// Accepts the reply of `node`, or returns the reason for closing the connection.
    fn check_reply(&self, node: u64, reply: &[u8]) -> Result<(), String>;

    /// Accepts a message from `node`, or returns the reason for closing its connection. An incoming connection has no
    /// handshake reply, so this can use only the replies that outgoing connections got earlier. It runs for every
    /// message, and must be fast.
    fn check_sender(&self, node: u64) -> Result<(), String>;
}
