//! All integration tests of this crate, in one binary because linking is slow.

mod cluster;
mod cluster_id;
mod cluster_support;
mod log_groups;
mod log_kill;
mod log_power;
mod log_recovery;
mod log_support;
mod members;
mod old_copy;
mod placement;
mod scrub;
mod skip;
mod store;
mod verify;
