//! The tasks that run while this node leads a partition. Each starts anew in every term.
//!
//! The crate `leader` makes the decisions. These modules connect it to Raft, the clock and the executors:
//!
//! - `proposer` turns commands into log entries, and `leader_clock` gives the entries their timestamps.
//! - `common_level` finds the feature level at which the leader may write.
//! - `dispatch` delivers fired triggers.
//! - `internal_executor` runs the businesses' internal triggers, whose payload is a command.
//! - `canary` runs an end-to-end test trigger.
//! - `activity` and `late_triggers` remember each topic's recent work, and the latest late triggers.
//! - `targets` has the lateness that each topic allows.

pub mod activity;
pub mod canary;
pub(crate) mod common_level;
pub mod dispatch;
pub mod internal_executor;
pub(crate) mod late_triggers;
pub(crate) mod leader_clock;
pub mod proposer;
pub mod targets;
