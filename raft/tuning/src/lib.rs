//! The openraft settings and the rules of leadership that real nodes and the simulation share.
//!
//! Invariant: this crate depends on no particular runtime, transport or storage, so both run the same code.
//!
//! - [`timing`]: the timeouts, the leader lease derived from them, and openraft's configuration.
//! - [`commits`]: batching of commit notifications to followers. Its tests are in the crate `raft`.
//! - [`leadership`]: the lease, read barriers, and when a replica may vote, start an election or keep leading.
//! - [`fitness`]: the decision which nodes are fit to serve.

pub mod commits;
pub mod fitness;
pub mod leadership;
pub mod timing;
