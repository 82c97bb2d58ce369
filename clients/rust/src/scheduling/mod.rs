//! Calls for triggers, topics, series and executors.

mod batch;
mod bulk;
mod dead_letters;
pub(crate) mod links;
pub(crate) mod schedule;
mod series;
pub(crate) mod stream;
mod topics;
mod triggers;
pub(crate) mod watch;
pub(crate) mod work;
