//! Decides which node leads each Raft group, and announces it to the other nodes.
//!
//! - `balance` transfers leaderships, to even them out or to move them off a node.
//! - `spread` chooses the leaders when partitions have different voters.
//! - `elections` sends heartbeats, and decides when a replica may start an election.
//! - `hints` announces a partition's leader to the nodes that have no replica of it.

pub(crate) mod balance;
pub(crate) mod elections;
pub(crate) mod hints;
pub(crate) mod spread;
