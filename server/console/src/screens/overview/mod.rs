//! The state of the cluster and its topics.
//!
//! The pages are `cluster`, `topic` and `tonight`, the overview of the next 24 hours. The other modules are their
//! parts: the texts of `alarms`, `counts` of triggers by state, the forms that pause and limit delivery, the charts of
//! what is due (`forecast`), the `misdirected_executors` of a topic, and the `verdict` on whether the work will start
//! on time.

mod alarms;
pub mod cluster;
mod counts;
pub mod delivery_controls;
mod forecast;
mod misdirected_executors;
mod time_axis;
pub mod tonight;
pub mod topic;
mod verdict;
