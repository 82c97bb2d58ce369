//! All tests of groups and of the log, in one program: each program takes a while to link.

mod cluster;
mod cluster_support;
mod log_groups;
mod log_kill;
mod log_power;
mod log_recovery;
mod log_suite;
mod log_support;
mod members;
mod skip;
mod store;
mod verify;
