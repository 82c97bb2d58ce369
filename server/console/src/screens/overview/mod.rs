//! The state of the cluster and its topics.

pub mod cluster;
mod counts;
pub mod delivery_controls;
mod forecast;
mod time_axis;
pub mod tonight;
pub mod topic;
mod verdict;
