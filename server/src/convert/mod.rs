//! The public protocol on one side, the words of the core on the other.

mod debounce;
mod deliveries;
mod requests;
mod scalars;
mod sent;
mod topics;
mod transact;
mod views;

pub use debounce::debounce;
pub use deliveries::{deliveries, held_of, lease, outcome_failed, outcome_of, outcome_results};
pub use requests::Scheduled;
pub use requests::cancel;
pub use requests::drop_letter;
pub use requests::requeue;
pub use requests::reschedule;
pub use requests::run_now;
pub use requests::schedule;
pub use requests::topic_settings;
pub use requests::when_of;
pub(crate) use requests::{class_of, retry_of};
pub use scalars::{Range, delay, delay_of, moment, moment_of, token, token_of};
pub use sent::Sent;
pub use topics::topic;
pub use transact::transact;
pub use views::{channel_of, late_trigger, local_time, receipt, schedule_response, state};
