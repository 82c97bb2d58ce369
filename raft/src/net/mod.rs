//! The network between nodes. All groups share four **lanes** to each peer: log, control, snapshot and query. These are
//! kinds of traffic, and are unrelated to the lanes of triggers.
//!
//! Each lane has its own connections, so that heartbeats and votes never wait behind bulk data.
//!
//! `link` opens the connections to peers, and `incoming` accepts theirs. `client` sends Raft messages, and `server`
//! passes them to their replicas. `coalesce` lets the messages of several groups share one write. `log_throttle` limits
//! repeated log lines, and has nothing to do with the Raft log.

mod addresses;
pub(crate) mod bandwidth;
pub(crate) mod client;
mod coalesce;
#[cfg(test)]
mod commits_tests;
pub(crate) mod handshake_check;
pub(crate) mod incoming;
pub(crate) mod link;
mod log_throttle;
pub(crate) mod query;
pub(crate) mod server;
pub(crate) mod snapshot;
pub(crate) mod transport;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use self::bandwidth::BandwidthLimiter;
use crate::replica::RunningReplica;
use crate::wire;

/// Size limit of a message in either direction. The log limits appends to a few MiB, but a single entry may be larger.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Timeout of the reply to a Raft message. It is long enough for a stalled disk. Keep-alive detects a dead connection.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The kind of traffic on a long-lived connection. A snapshot opens a connection per transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TrafficLane {
    /// Appends in bulk.
    Log,
    /// Heartbeats, votes, and other small, urgent messages.
    Control,
}

/// The identity that a peer sends when it connects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerIdentity {
    pub(crate) node: u64,
    /// The id of its cluster, or 0 if it has none.
    pub(crate) cluster_id: u64,
    /// Whether it counts this node, at its address, as a member of its cluster.
    pub(crate) counts_us_as_member: bool,
}

impl PeerIdentity {
    /// Returns the caller as the sender of `frame`. Raft messages are sent only to members. So a frame for one of this
    /// node's replicas proves that the caller counts this node as a member, even if it knows it by another address.
    fn with_membership_implied_by(self, frame: &wire::Frame, own_node_id: u64) -> PeerIdentity {
        PeerIdentity {
            counts_us_as_member: self.counts_us_as_member || crate::types::node_of_replica(frame.to) == own_node_id,
            ..self
        }
    }
}

/// The node's interface to the network code.
pub(crate) trait LocalNode: Send + Sync + 'static {
    /// Returns the cluster name.
    fn cluster_name(&self) -> &str;

    /// Returns this node's id and addresses.
    fn own_member(&self) -> &crate::types::Member;

    /// Accepts the messages of a caller, or returns the reason for closing its connections.
    fn admit_caller(&self, caller: PeerIdentity) -> Result<(), String>;

    /// Returns the local replica of a partition if its id is `to`, or the reason why it is unavailable.
    fn replica(&self, partition: u32, to: u64) -> Result<Arc<RunningReplica>, String>;

    /// Records durably that a replica sent a message. The message must not be used before this returns `Ok`.
    fn record_sender_durably(&self, replica: u64) -> Result<(), String>;

    /// Reports that a connection from `node` has closed.
    fn record_disconnect(&self, node: u64);

    /// Returns the bandwidth limit for a snapshot to the replica `to`, if it has one.
    fn snapshot_bandwidth_limiter(&self, partition: u32, to: u64) -> Option<&BandwidthLimiter>;

    /// Returns whether a write to the log takes so long that this node is of no use to a majority.
    fn is_disk_hung(&self) -> bool;

    /// Returns how much more disk space this node may use.
    fn spare_disk_bytes(&self) -> u64;

    /// Passes a request of the node `from` to the application's `CallHandler`, which must answer at once.
    fn handle_sync_call(&self, from: u64, request: Bytes) -> Result<Bytes, String>;

    /// Passes a query to the application's `CallHandler`. Unlike a call, it is answered asynchronously.
    fn handle_async_query(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>>;

    /// Handles an admin request from another node.
    fn handle_admin_request(
        self: Arc<Self>,
        partition: u32,
        request: wire::AdminRequest,
    ) -> BoxFuture<'static, wire::AdminReply>;
}

/// Checks that `replica` belongs to the sending node.
fn check_replica_is_on_node(node: u64, replica: u64) -> Result<(), String> {
    match crate::types::node_of_replica(replica) {
        owner if owner == node => Ok(()),
        owner => Err(format!("node {node} sent a message for a replica of node {owner}")),
    }
}
