//! Calls for triggers, topics, series and executors.
//!
//! `schedule` is the builder of schedule requests, and `stream` multiplexes concurrent ones over a few streams. `batch`
//! sends a list of items, while `bulk` changes all triggers that match a filter. `work` has the low-level calls of
//! executors.

pub(crate) mod batch;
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
