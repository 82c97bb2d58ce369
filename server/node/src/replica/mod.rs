//! The replica of a partition on any node.
//!
//! - `machine` applies log entries, and `feed` publishes the results to the rest of the node.
//! - `dispatcher_queue` holds applied entries for the leader's dispatcher.
//! - `change_buffer` keeps recent changes for clients' streams of trigger events.
//! - `change_waiters` wakes such a stream when an entry concerns it.
//! - `record_watchers` wakes the tasks that wait for a change of one record or trigger.
//! - `namespaces` keeps the settings and pending counts of namespaces in memory.
//! - `recount` reads due times from the rows, to split a coarse slot of the timing wheel.
//! - `disk` divides the disk among namespaces, and rejects new data when it is nearly full.
//! - `restored` applies entries without Raft, during a restore.
//! - `routing` maps a trigger's id to its partition.
//! - `canary_topic` identifies the topic of the canaries, which counts and lists leave out.

pub(crate) mod canary_topic;
pub mod change_buffer;
pub mod change_waiters;
pub mod disk;
pub(crate) mod dispatcher_queue;
pub mod feed;
pub mod machine;
mod namespaces;
pub mod record_watchers;
pub mod recount;
pub mod restored;
pub mod routing;
