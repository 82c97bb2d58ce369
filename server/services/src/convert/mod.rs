//! Converts between the public protocol and the types of the crates `scheduler` and `business`.
//!
//! A function that validates a request reports all invalid fields in one `Error::Invalid`.
//!
//! - `debounce` converts the call whose repetitions share one trigger, and `transact` the call that changes several
//!   triggers atomically.
//! - `fingerprint` recognizes the retry of a Schedule request, and `rounded_payloads` does so if an old release has
//!   rounded the numbers in the original's JSON payload.
//! - `old_due_times` rejects a due time that is more than 30 days ago.

pub(crate) mod debounce;
pub(crate) mod deliveries;
mod fingerprint;
mod links;
mod occupancy;
pub(crate) mod old_due_times;
mod requested_delays;
mod requests;
pub(crate) mod rounded_payloads;
mod topics;
pub(crate) mod transact;

use node::error::Error;

pub use debounce::parse_debounce_call;
pub use deliveries::{
    deliveries_to_proto, lease_to_proto_without_progress, outcome_error_result, outcome_results_to_proto, parse_lease,
    parse_outcome,
};
pub use fingerprint::CanonicalScheduleBytes;
pub use occupancy::{idle_demand_to_proto, occupancy_to_proto, parse_occupancy};
pub use requests::{
    ValidatedSchedule, cancel_command, close_children_command, drop_dead_letter_command, parse_when, requeue_command,
    reschedule_command, run_now_command, updated_topic_settings, validate_schedule,
};
pub(crate) use requests::{level_needed_for_schedule, parse_priority, parse_retry_policy};
pub use topics::topic_to_proto;
pub use transact::transact_command;

/// Converts Unix milliseconds to a timestamp field of a message.
pub(crate) fn timestamp_field_from_ms(ms: u64) -> Option<prost_types::Timestamp> {
    Some(node::wire::timestamp_to_proto(scheduler::time::Timestamp::from_millis(ms)))
}

/// Prefixes the invalid fields of an error with the path of their item, such as `items[3].`.
pub(crate) fn prefix_invalid_field_paths(item_path: &str, error: Error) -> Error {
    let Error::Invalid(mut violations) = error else { return error };
    for violation in &mut violations {
        violation.field = format!("{item_path}{}", violation.field);
    }
    Error::Invalid(violations)
}
