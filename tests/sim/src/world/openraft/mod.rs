//! Consensus with the real openraft library: one core (`Raft` instance) per node, running in virtual time.
//!
//! - Real: openraft, with the product's configuration, batching of commit notifications, and rules of leadership and
//!   fitness (`raft_tuning`). [`elections`] and [`fitness`] drive those rules.
//! - Simulated: the async [`runtime`], the [`disk`] and the transport ([`lines`], [`frame`]).
//! - Reimplemented in a smaller form, modelled on the product: openraft's storage and network traits ([`log`],
//!   [`machine`], [`network`], [`server`]), the tasks around a core ([`replica`]), proposals and reads ([`leading`])
//!   and log purging ([`keep`]).
//!
//! Tasks send requests to the world through a [`port`]. [`cluster`] serves them, and checks Raft's safety properties
//! with [`laws`]. [`trouble`] adds faults that target Raft, and [`setting`] holds the additional settings of a run.

pub mod cluster;
pub mod disk;
pub mod elections;
pub mod fitness;
pub mod frame;
pub mod keep;
pub mod laws;
pub mod leading;
pub mod lines;
pub mod log;
pub mod machine;
pub mod network;
pub mod port;
pub mod replica;
pub mod runtime;
pub mod server;
pub mod setting;
pub mod trouble;
pub mod types;
