//! Converts between the public protocol and the types of the core.
//!
//! A function that validates a request reports all invalid fields in one `Error::Invalid`.

pub(crate) mod debounce;
pub(crate) mod deliveries;
mod links;
mod requests;
mod results;
pub(crate) mod rounded;
mod sent;
mod topics;
pub(crate) mod transact;

use node::error::Error;

pub use debounce::debounce;
pub use deliveries::{deliveries, lease_message, outcome_failed, outcome_results, parse_lease, parse_outcome};
pub use requests::{
    ValidatedSchedule, cancel, close_children, drop_letter, requeue, reschedule, run_now, schedule, topic_settings,
    when_of,
};
pub(crate) use requests::{parse_priority, parse_retry_policy};
pub use sent::EncodedRequest;
pub use topics::topic;
pub use transact::transact;

/// Converts Unix milliseconds to a timestamp field of a message.
pub(crate) fn time_field(ms: u64) -> Option<prost_types::Timestamp> {
    Some(node::wire::timestamp_to_proto(scheduler::time::Timestamp::from_millis(ms)))
}

/// Prefixes the invalid fields of an error with the path of their item, such as `items[3].`.
pub(crate) fn prefix_fields(item_path: &str, error: Error) -> Error {
    let Error::Invalid(mut violations) = error else { return error };
    for violation in &mut violations {
        violation.field = format!("{item_path}{}", violation.field);
    }
    Error::Invalid(violations)
}
