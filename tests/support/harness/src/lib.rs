//! Starts and controls real processes for end-to-end tests, load tests and demos.
//!
//! # Invariants
//!
//! - The harness uses only the public protocol, and not the project's client library. A bug in that library therefore
//!   cannot hide a bug in the server.
//! - No process that is started here outlives its parent.
//!
//! # Modules, in reading order
//!
//! - [`cluster`]: a cluster of `bosingakd` processes.
//! - [`process`], [`binary`], [`ports`]: child processes, their binaries and their ports.
//! - [`log_collector`]: a reader of their output that can stall.
//! - [`caller`], [`call`]: calls with retries, and their errors.
//! - [`worker`]: a scripted executor.
//! - [`record`]: records calls and deliveries for the checkers.
//! - [`wait`], [`clock`], [`route`], [`proc_stat`]: polling, time, the partition of an id, and resource usage.
//! - [`threads`]: thread dumps of stuck nodes.

pub mod binary;
pub mod call;
pub mod caller;
pub mod clock;
pub mod cluster;
pub mod log_collector;
pub mod ports;
pub mod proc_stat;
pub mod process;
pub mod record;
pub mod route;
pub mod threads;
pub mod wait;
pub mod worker;

pub use cluster::{Cluster, Node};

/// A failure of the test setup, such as a process that does not start, a lack of ports, or a timeout.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

impl Error {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

pub type Result<T, E = Error> = std::result::Result<T, E>;
