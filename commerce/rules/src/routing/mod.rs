//! Routes commands, executors' results and cross-partition requests (`remote`) to their business, and encodes the
//! replies.
//!
//! `registry` lists all businesses. `prefetch` lists the rows that a command will read, so that those of a log entry
//! are fetched in one batch.

pub mod command;
pub(crate) mod prefetch;
pub(crate) mod registry;
pub mod remote;
pub(crate) mod reply;
pub mod results;
