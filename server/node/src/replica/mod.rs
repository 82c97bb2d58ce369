//! The replica of a partition on any node. `machine` applies log entries, and the `PublishedState` in `feed` makes the
//! results available to the rest of the node.

pub(crate) mod canary_topic;
pub mod change_buffer;
pub(crate) mod disk;
pub(crate) mod dispatcher_queue;
pub mod feed;
pub mod machine;
mod namespaces;
pub mod record_watchers;
pub mod recount;
pub mod routing;
