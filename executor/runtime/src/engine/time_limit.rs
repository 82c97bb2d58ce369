//! Decides how long a handler may run.

use std::time::Duration;

use proto::v1::Delivery;

use super::lease;

/// The time that a handler gets from its start, by the setting that determines it.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimeLimit {
    /// The topic's maximum run time.
    MaxRunTime(Duration),
    /// The executor's own limit, [`super::Settings::extend_up_to`].
    Executor(Duration),
    /// The limit of a built-in handler, which applies if neither of the others is set.
    BuiltIn(Duration),
}

impl TimeLimit {
    /// Returns the limit of a delivery's handler, or `None` if it may run forever. Only the maximum run time can be
    /// shorter than the lease.
    pub fn of(delivery: &Delivery, of_executor: Option<Duration>, built_in: Option<Duration>) -> Option<Self> {
        let lease = lease::length(delivery);
        let of_executor = of_executor.map(|limit| limit.max(lease));
        match (max_run_time(delivery), of_executor) {
            (Some(of_topic), Some(of_executor)) if of_executor < of_topic => Some(TimeLimit::Executor(of_executor)),
            (Some(of_topic), _) => Some(TimeLimit::MaxRunTime(of_topic)),
            (None, Some(of_executor)) => Some(TimeLimit::Executor(of_executor)),
            (None, None) => built_in.map(|limit| TimeLimit::BuiltIn(limit.max(lease))),
        }
    }

    pub fn duration(self) -> Duration {
        match self {
            TimeLimit::MaxRunTime(limit) | TimeLimit::Executor(limit) | TimeLimit::BuiltIn(limit) => limit,
        }
    }

    /// Returns the error text for a handler that has reached this limit.
    pub fn error(self) -> String {
        let seconds = self.duration().as_secs_f64();
        match self {
            TimeLimit::MaxRunTime(_) => format!("not done within the topic's maximum run time of {seconds} s"),
            TimeLimit::Executor(_) => {
                format!("not done within {seconds} s; to allow more, raise --extend-leases (extend_leases in Rust)")
            }
            TimeLimit::BuiltIn(_) => format!("not done within the built-in handler's limit of {seconds} s"),
        }
    }
}

/// Returns the maximum run time of a delivery's topic, if it has one.
pub(crate) fn max_run_time(delivery: &Delivery) -> Option<Duration> {
    let time = Duration::try_from(delivery.max_run_time?).ok()?;
    (!time.is_zero()).then_some(time)
}
