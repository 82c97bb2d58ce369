//! Conversions to and from the protocol's types that all services share: errors, timestamps, durations and receipts.

mod reasons;
mod retry;
mod scalars;
pub mod status;
pub mod trace;
mod views;

pub use retry::RetryHorizon;
pub use scalars::{
    MillisRange, delay_from_proto, delay_to_proto, local_time_from_proto, timestamp_from_proto, timestamp_to_proto,
    token_from_proto, token_to_proto,
};
pub use views::{
    channel_from_proto, child_counts, dependency, late_trigger, local_time, progress, receipt, schedule_response, state,
};
