//! Work as operators see it: what is due in each topic, whether it is on time, and whether a pause has stopped it.

mod counts;
mod delivery;
mod delivery_metrics;
mod figures;
pub(crate) mod list;
pub(crate) mod pause;
pub mod target;

pub(crate) use delivery_metrics::delivery_metrics;
pub(crate) use figures::figures;
