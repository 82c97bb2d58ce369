//! Conversions to and from the protocol's types that all services share: errors, timestamps, durations and receipts.
//!
//! `reasons` lists why a call can fail, `retry` decides whether it may be sent again, and `status` converts errors to
//! gRPC statuses. `trace` handles the W3C trace context, and `views` turns the scheduler's types into responses.

mod reasons;
mod retry;
mod scalars;
pub mod status;
pub mod trace;
mod views;

pub use retry::RetryHorizon;
pub use scalars::{
    DurationBoundsMs, delay_from_proto, delay_to_proto, fencing_token_from_proto, fencing_token_to_proto,
    local_time_from_proto, timestamp_from_proto, timestamp_to_proto,
};
pub use views::{
    attempt_timing_to_proto, child_counts_to_proto, dependency_to_proto, late_trigger_to_proto, local_time_to_proto,
    progress_to_proto, receipt_to_proto, schedule_response, trigger_state_to_proto,
};
