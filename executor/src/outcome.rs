//! What became of a delivery, as a handler says it.

use std::fmt::Display;
use std::time::Duration;

use proto::v1::{Failure, Snooze, Success, delivery_outcome};

/// Characters of an error text that are kept.
const ERROR_CHARS_MAX: usize = 1_024;
/// The longest wait that the server takes.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The result of a handler. To postpone it without using an attempt, see [`crate::Delivery::snooze`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Done; the trigger is completed.
    Success,
    /// Done, and this came of it: a message of the business services, applied in the same step as the completion. When it is refused,
    /// the trigger is delivered again.
    Result(prost_types::Any),
    /// Not done this time: again after the policy's backoff, or after `after` when given, until attempts are used up.
    Retry {
        /// For a human: 1,024 characters are kept.
        error: String,
        /// Replaces the policy's backoff. At most 24 hours; a longer wait counts as 24 hours, and a warning says so.
        after: Option<Duration>,
    },
    /// Never to be done: to the dead letters at once.
    Fail {
        /// For a human: 1,024 characters are kept.
        error: String,
    },
}

impl Outcome {
    /// Not done this time, for this reason.
    pub fn retry(error: impl Display) -> Self {
        Outcome::Retry { error: error.to_string(), after: None }
    }

    /// Never to be done, for this reason.
    pub fn fail(error: impl Display) -> Self {
        Outcome::Fail { error: error.to_string() }
    }

    /// The wait that is asked for, if it is longer than the server takes.
    pub(crate) fn too_long_a_wait(&self) -> Option<Duration> {
        match self {
            Outcome::Retry { after, .. } => after.filter(|after| *after > RETRY_AFTER_MAX),
            Outcome::Success | Outcome::Result(_) | Outcome::Fail { .. } => None,
        }
    }

    pub(crate) fn into_proto(self) -> delivery_outcome::Outcome {
        match self {
            Outcome::Success => delivery_outcome::Outcome::Success(Success { result: None }),
            Outcome::Result(result) => delivery_outcome::Outcome::Success(Success { result: Some(result) }),
            Outcome::Retry { error, after } => delivery_outcome::Outcome::Retry(Failure {
                error: cut(error),
                retry_after: after.and_then(|after| after.min(RETRY_AFTER_MAX).try_into().ok()),
            }),
            Outcome::Fail { error } => {
                delivery_outcome::Outcome::Fail(Failure { error: cut(error), retry_after: None })
            }
        }
    }
}

/// Returns the report of a snooze, within the limits of the server.
pub(crate) fn snooze(after: Duration, reason: String) -> delivery_outcome::Outcome {
    let after = after.clamp(Duration::from_millis(1), RETRY_AFTER_MAX).try_into().ok();
    delivery_outcome::Outcome::Snooze(Snooze { after, reason: cut(reason) })
}

fn cut(error: String) -> String {
    match error.char_indices().nth(ERROR_CHARS_MAX) {
        Some((end, _)) => error[..end].to_owned(),
        None => error,
    }
}

impl<E: Display> From<Result<(), E>> for Outcome {
    /// An error is taken for a passing one; say [`Outcome::fail`] for one that is not.
    fn from(result: Result<(), E>) -> Self {
        match result {
            Ok(()) => Outcome::Success,
            Err(error) => Outcome::retry(error),
        }
    }
}

impl From<()> for Outcome {
    fn from((): ()) -> Self {
        Outcome::Success
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_are_cut_between_characters() {
        let proto = Outcome::fail("종".repeat(2_000)).into_proto();
        let delivery_outcome::Outcome::Fail(failure) = proto else { panic!("a failure") };
        assert_eq!(failure.error.chars().count(), ERROR_CHARS_MAX);
    }

    /// Red when an outcome leaves that the server refuses.
    #[test]
    fn a_wait_is_no_longer_than_the_server_takes() {
        let day = 24 * 3_600;
        for (asked, expected) in [(Some(5), Some(5)), (Some(day), Some(day)), (Some(2 * day), Some(day)), (None, None)]
            .into_iter()
            .chain([(Some(u64::MAX), Some(day))])
        {
            let outcome = Outcome::Retry { error: "later".into(), after: asked.map(Duration::from_secs) };
            assert_eq!(outcome.too_long_a_wait().is_some(), asked != expected);
            let delivery_outcome::Outcome::Retry(failure) = outcome.into_proto() else { panic!("a retry") };
            assert_eq!(failure.retry_after.map(|after| after.seconds as u64), expected);
        }
    }
}
