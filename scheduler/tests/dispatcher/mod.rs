//! Tests of the dispatcher.

mod abort;
mod activity;
mod busy;
mod cases;
mod deadlines;
mod deferral;
mod floors;
mod handover;
mod late;
mod leases;
mod merged_commands;
mod offers;
mod random;
mod readiness;
mod results;
mod retries;
mod run_limits;
mod store;
mod suspects;
mod take_back;
mod withdraw;
mod world;
