//! Conversions to and from the protocol's types that all services share: errors, timestamps, durations and receipts.

mod reasons;
mod retry;
mod scalars;
pub mod status;
pub mod trace;
mod views;

pub use retry::Retry;
pub use scalars::{Range, delay, delay_of, local_time_of, moment, moment_of, token, token_of};
pub use views::{
    channel_of, child_counts, dependency, late_trigger, local_time, progress, receipt, schedule_response, state,
};
