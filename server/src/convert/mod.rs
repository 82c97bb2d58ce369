//! The public protocol on one side, the words of the core on the other.

mod debounce;
mod deliveries;
mod requests;
mod scalars;
mod sent;
mod topics;
mod transact;
mod trigger;
mod views;

pub use debounce::debounce;
pub use deliveries::{deliveries, held_of, lease, outcome_failed, outcome_of, outcome_results};
pub use requests::{
    Scheduled, cancel, concurrency_in_force, drop_letter, requeue, reschedule, run_now, schedule, share_of,
    topic_settings, when_of,
};
pub(crate) use requests::{class_of, retry_of};
pub use scalars::{Range, delay, delay_of, moment, moment_of, token, token_of};
pub use sent::Sent;
pub use topics::topic;
pub use transact::transact;
pub use trigger::trigger;
pub(crate) use trigger::{priority, retry_policy};
pub use views::{late_trigger, local_time, receipt, schedule_response, state};
