//! The runtime of executors (workers). It receives fired triggers from the partition leaders, runs a handler for each,
//! and reports the outcome until the cluster has stored it. Applications use it through the crate `executor`.
//!
//! # Invariants
//!
//! - The crate uses only the public protocol. It depends on neither the server, Raft, RocksDB nor commerce.
//! - [`engine::Engine`] makes every decision about streams, credit, leases and reports. It has no clock, I/O or task,
//!   so the simulation runs the same code.
//! - A lease is renewed while its handler runs. The handler is dropped at its time limit, before the end of a lease
//!   that could not be renewed, or when the server revokes the lease.
//! - One executor does not start a trigger again until its earlier handler has ended, or has been abandoned and logged.
//! - A shutdown reports every job that it stops, and such a job does not lose an attempt.
//! - A report is kept, and resent on every new stream, until the server has returned a final result for it.
//! - Within a shard, work never overtakes earlier work that the executor has returned to the server unstarted.
//!
//! # Modules, in reading order
//!
//! | module | subject |
//! |---|---|
//! | `handler`, `delivery`, `outcome` | the [`Handler`] trait, its input and its result |
//! | `builder` | the settings of an executor |
//! | [`engine`] | the decisions, as a state machine |
//! | `runner` | [`Executor`], which drives one engine for each pool with real streams, tasks and time |
//! | `monitor`, `shutdown` | when to log connection problems, and how long a shutdown may take |
//! | [`handlers`] | the built-in handlers that run a command or post to a URL |
//! | [`outbound`] | HTTP clients for calls to other systems |
//!
//! `executor` re-exports neither [`outbound`] nor [`internal`]. They, and the methods that are hidden from the
//! documentation, are public only for the other crates of this workspace.

#![warn(missing_docs)]

mod builder;
mod delivery;
pub mod engine;
mod handler;
pub mod handlers;
pub mod internal;
mod monitor;
pub mod outbound;
mod outcome;
mod runner;
mod shutdown;
#[cfg(test)]
mod tests;

pub use builder::{Builder, Error};
pub use delivery::Delivery;
pub use engine::Settled;
pub use handler::Handler;
pub use monitor::Trouble;
pub use outcome::{DataError, Outcome};
pub use runner::{Executor, Summary};
