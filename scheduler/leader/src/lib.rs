//! What the leader of a partition decides: which entry to propose and when, its time, and what its dispatcher is told.
//!
//! The server runs this on its threads, and the simulation on its events. So nothing here is asynchronous, does I/O or reads a clock.
//! A `Duration` that is called `now` is a reading of the caller's monotonic clock, from any origin.

pub mod driver;
pub mod dues;
pub mod entry;
pub mod queue;
pub mod rows;
pub mod time_rules;
