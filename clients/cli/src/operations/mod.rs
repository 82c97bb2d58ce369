//! Commands that set up and operate a cluster. Each module is one command; `backup`, `copy_progress`, `rebalance` and
//! `scrub` have parts of `cluster`.

pub mod alert;
pub mod api_key;
pub mod audit;
pub mod backup;
pub mod clock;
pub mod cluster;
pub mod copy_progress;
pub mod key;
pub mod rebalance;
pub mod scrub;
pub mod setup;
pub mod top;
