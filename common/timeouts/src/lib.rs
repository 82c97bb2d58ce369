//! The timeouts with which nodes and clients detect a silent connection, and those that depend on them.
//!
//! Invariant: a worker that loses its node reaches another one within ten seconds. `raft/tuning` has the timeouts of
//! elections.

use std::time::Duration;

/// The timeout for opening a connection to a node.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The silence after which a connection to a node is tested with an HTTP/2 ping.
pub const PING_INTERVAL: Duration = Duration::from_secs(1);

/// The time in which a node must answer a ping. It allows for three retransmissions of a lost packet.
pub const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest time until the caller of a node notices that their connection is dead. A new leader waits this long for
/// executors to report the running jobs that have a concurrency key.
pub const DISCONNECT_DETECTION_MAX: Duration = PING_INTERVAL.saturating_add(PING_TIMEOUT);

/// The interval and the timeout of a node's pings to its clients. A client may pause for garbage collection, and
/// replaces a dead connection by itself, so the node can wait longer.
pub const CLIENT_PING_INTERVAL: Duration = PING_TIMEOUT.saturating_mul(5);

/// The pause after which an executor asks for the leaders again. A frozen leader keeps its streams open, and the
/// executor must reach the next one within [`DISCONNECT_DETECTION_MAX`].
pub const LEADER_LOOKUP_INTERVAL: Duration = DISCONNECT_DETECTION_MAX.checked_div(2).expect("the divisor is not zero");
