//! One node without its client port: its replicas of partitions, the work of a leader, and what the node knows about
//! the other nodes. The request handlers in the crates above reach all of it through [`Node`].
//!
//! # Invariants
//!
//! - `time::clock` is the only module of the server that reads the wall clock. A leader puts the time into each log
//!   entry, and nothing after the commit compares with a clock.
//! - Overload is rejected before a command is proposed. Every queue has a limit.
//! - `wire` is the only module that maps errors to gRPC codes and HTTP statuses.
//! - Only partition 0 has a replica on every node. [`Node::query_partition`] reads a partition wherever it is, and
//!   fails instead of returning a partial result.
//! - A row or an entry that cannot be read halts the replica.
//!
//! # Modules, in reading order
//!
//! A module imports only modules that are above it in this list.
//!
//! - [`config`]: the options, their sources and their bounds.
//! - [`error`], [`validate`]: the errors of a call, their size limits, and the checks of fields.
//! - [`time`]: the clock, the time zone data, and the deadlines of reads.
//! - [`fairness`]: what each namespace uses, and its share of this node.
//! - [`alerts`], [`metrics`]: reports to operators.
//! - [`wire`]: errors, timestamps and receipts in the types of the protocol.
//! - [`security`]: API keys, TLS and encryption keys.
//! - [`ports`]: limits on connections and request bodies.
//! - [`extension`]: the businesses that the program adds, and the table of built-in topics.
//! - [`replica`]: the state machine of a partition, and what it keeps in memory.
//! - [`leadership`]: the tasks of a leader, which propose commands and dispatch triggers.
//! - [`partition`]: one partition. Handlers commit commands through it, and read rows through its local replica.
//! - [`cluster`]: state that nodes exchange outside the log, such as clocks, feature levels and quotas.
//! - [`call`]: the deadline and origin of a call.
//! - [`Node`]: all of the above, composed.
//! - [`admission`]: the checks before a leader accepts new triggers.
//! - [`health`]: alarms and warnings.
//! - [`peers`]: requests to and from other nodes.
//! - [`tasks`]: opens a node, and lists its background tasks.

pub mod admission;
pub mod alerts;
pub mod call;
pub mod cluster;
pub mod config;
pub mod error;
pub mod extension;
pub mod fairness;
pub mod health;
pub mod leadership;
pub mod metrics;
mod node;
pub mod partition;
pub mod peers;
pub mod ports;
pub mod replica;
pub mod security;
pub mod tasks;
pub mod time;
pub mod validate;
pub mod wire;

pub use node::{Lifecycle, Node, WeakNode};
pub use raft::concurrent;
