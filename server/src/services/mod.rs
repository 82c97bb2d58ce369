//! The services, each a function of a message and a `Call` that gRPC and HTTP both call, and their gRPC side: one file per
//! subject.

mod advance;
pub mod cluster;
mod complete;
pub mod dead_letters;
mod debounce;
pub mod executor;
mod extend;
pub(crate) mod fired;
pub mod forecast;
mod health;
mod leadership;
pub mod list;
mod namespaces;
pub mod poll;
mod relay;
mod schedule_stream;
pub mod scheduler;
mod scheduling;
pub mod topics;
mod transact;
pub mod watch;

pub(crate) mod admin;
pub(crate) mod executors;
pub(crate) mod topic_calls;
pub(crate) mod triggers;
