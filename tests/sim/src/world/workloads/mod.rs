//! The load of a run: callers and executors, and the additional workloads of some seeds.

pub mod caller;
pub mod gifts;
pub mod links;
pub mod neighbour;
pub mod sales;
pub mod topics;
pub mod worker;
