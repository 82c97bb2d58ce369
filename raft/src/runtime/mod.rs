//! Helpers for async code: tasks, joins and aligned timers.

pub mod concurrent;
pub(crate) mod ticker;
