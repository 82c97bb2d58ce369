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
pub use deliveries::{deliveries, held_of, lease, outcome_failed, outcome_of, outcome_results};
pub use requests::{
    Scheduled, cancel, close_children, drop_letter, requeue, reschedule, run_now, schedule, topic_settings, when_of,
};
pub(crate) use requests::{class_of, retry_of};
pub use sent::Sent;
pub use topics::topic;
pub use transact::transact;

/// Prefixes the invalid fields of an error with the path of their item, such as `items[3].`.
pub(crate) fn within(item: &str, error: Error) -> Error {
    let Error::Invalid(mut found) = error else { return error };
    for violation in &mut found {
        violation.field = format!("{item}{}", violation.field);
    }
    Error::Invalid(found)
}
