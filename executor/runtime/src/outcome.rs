//! The result of a handler, and its conversion to a report.
//!
//! A *report* is the protocol's form of an outcome. It has more kinds of retry than the public enum `Outcome`, in which
//! a new variant would break users' code. So a method such as `Delivery::snooze` returns a plain retry, and records its
//! real kind in `ReportExtras`. When the handler returns, the retry is recognized by its delay and its text. A *snooze*
//! is a retry that uses no attempt.

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::v1::{Failure, Snooze, SnoozeCause, Success, delivery_outcome};

/// The number of characters of an error text that are kept.
const ERROR_CHARS_MAX: usize = 1_024;
/// The longest delay in a report, because the protocol cannot carry every `Duration`. The server rejects far shorter
/// delays, so this limit changes no outcome.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(36_500 * 24);
/// The shortest snooze that the server accepts.
pub(crate) const SNOOZE_DELAY_MIN: Duration = Duration::from_millis(1);
/// The reason in the report of work that a shutdown has interrupted.
pub const INTERRUPTED_REASON: &str = "interrupted by the shutdown of its executor";
/// The largest [`Outcome::Result`]. A larger one could push its message over the server's size limit, which ends the
/// stream.
const RESULT_BYTES_MAX: usize = 24 << 10;
/// The largest output that the server accepts. An output is data that a handler leaves with its completed trigger, for
/// example for the triggers that depend on it.
pub(crate) const OUTPUT_BYTES_MAX: usize = 64 << 10;
/// The number of retries of one delivery whose kinds are remembered.
const REMEMBERED_RETRIES_MAX: usize = 16;

/// The result of a handler. [`crate::Delivery::snooze`], [`crate::Delivery::throttled`] and
/// [`crate::Delivery::retry_at_least`] create further kinds of retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The work is done, and the trigger is completed.
    Success,
    /// The work is done and has a result: a message of the business services, which the server applies atomically with
    /// the completion. If the server rejects the result, the trigger is delivered again. A result above 24 KiB is
    /// reported as a failure.
    Result(prost_types::Any),
    /// The work failed and is retried, until the trigger has no attempts left.
    Retry {
        /// A description for operators. The first 1,024 characters are kept.
        error: String,
        /// A delay that replaces the backoff of the retry policy. A delay above 30 days makes a dead letter.
        after: Option<Duration>,
    },
    /// The work failed permanently. The trigger becomes a dead letter at once.
    Fail {
        /// A description for operators. The first 1,024 characters are kept.
        error: String,
    },
}

impl Outcome {
    /// Returns a failure that is retried after the backoff of the retry policy.
    pub fn retry(error: impl Display) -> Self {
        Outcome::Retry { error: error.to_string(), after: None }
    }

    /// Returns a permanent failure.
    pub fn fail(error: impl Display) -> Self {
        Outcome::Fail { error: error.to_string() }
    }

    /// Returns the report of an outcome that has no extras.
    pub(crate) fn into_proto(self) -> delivery_outcome::Outcome {
        ReportExtras::default().build_report(self)
    }
}

/// The error for an output that a handler cannot set or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DataError {
    /// The handler's output is above the limit.
    #[error("the output is larger than 64 KiB; store it elsewhere, and return a reference to it")]
    OutputTooLarge,
    /// The trigger does not depend on this id.
    #[error("{0:?} is not a dependency of this trigger")]
    UnknownDependency(String),
    /// The output of the dependency with this id did not fit into the delivery.
    #[error("the output of {0:?} is omitted, because the payload and the outputs exceed 64 KiB; get that trigger")]
    OutputOmitted(String),
}

/// The meaning of a retry's delay, if it does not simply replace the backoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DelayKind {
    /// The retry waits for the delay or the backoff, whichever is longer. Only this kind uses an attempt.
    AtLeast,
    /// The handler asks for the work again later.
    Snooze,
    /// The service that the handler calls has asked it to slow down.
    Throttled,
    /// The executor is shutting down.
    Interrupted,
}

/// The parts of a handler's report that [`Outcome`] cannot express.
#[derive(Debug, Default)]
pub(crate) struct ReportExtras {
    /// True if the handler has declared that neither this delivery nor an earlier one had any effect.
    pub no_effect: bool,
    pub output: Bytes,
    /// The latest retries that the handler has created. It may return any of them, or none.
    retries: VecDeque<RememberedRetry>,
}

#[derive(Debug)]
struct RememberedRetry {
    kind: DelayKind,
    after: Duration,
    error: String,
}

impl ReportExtras {
    /// Creates a retry, and remembers the meaning of its delay.
    pub fn create_delayed_retry(&mut self, kind: DelayKind, after: Duration, error: String) -> Outcome {
        self.retries.truncate(REMEMBERED_RETRIES_MAX - 1);
        self.retries.push_front(RememberedRetry { kind, after, error: error.clone() });
        Outcome::Retry { error, after: Some(after) }
    }

    /// Returns whether the handler has created a retry that uses no attempt.
    pub fn has_created_snooze(&self) -> bool {
        self.retries.iter().any(|retry| retry.kind != DelayKind::AtLeast)
    }

    /// Returns the report of an outcome.
    pub fn build_report(&self, outcome: Outcome) -> delivery_outcome::Outcome {
        use delivery_outcome::Outcome as Report;
        let no_effect = self.no_effect;
        clamp_to_server_limits(match outcome {
            Outcome::Success => Report::Success(Success { result: None, output: self.output.clone() }),
            Outcome::Result(result) => Report::Success(Success { result: Some(result), output: self.output.clone() }),
            Outcome::Fail { error } => Report::Fail(Failure { error, ..Failure::default() }),
            Outcome::Retry { error, after } => {
                // A wrapper around the handler may have added to the text.
                let remembered =
                    self.retries.iter().find(|retry| Some(retry.after) == after && error.contains(&retry.error));
                let after = after.and_then(|after| after.min(RETRY_AFTER_MAX).try_into().ok());
                let kind = remembered.map(|retry| retry.kind);
                let cause = match kind {
                    Some(DelayKind::Snooze) => Some(SnoozeCause::Unspecified),
                    Some(DelayKind::Throttled) => Some(SnoozeCause::Throttled),
                    Some(DelayKind::Interrupted) => Some(SnoozeCause::Interrupted),
                    Some(DelayKind::AtLeast) | None => None,
                };
                let at_least = kind == Some(DelayKind::AtLeast);
                match cause {
                    Some(cause) => Report::Snooze(Snooze { after, reason: error, no_effect, cause: cause.into() }),
                    None => Report::Retry(Failure { error, retry_after: after, no_effect, at_least }),
                }
            }
        })
    }
}

/// Returns the report of a snooze.
pub(crate) fn snooze_report(after: Duration, reason: String, cause: SnoozeCause) -> delivery_outcome::Outcome {
    let after = after.min(RETRY_AFTER_MAX).try_into().ok();
    clamp_to_server_limits(delivery_outcome::Outcome::Snooze(Snooze {
        after,
        reason,
        cause: cause.into(),
        no_effect: false,
    }))
}

/// Cuts a report's texts and delays to the protocol's limits, and turns an oversized success into a failure. The server
/// could otherwise reject the whole message, which also carries other reports.
pub(crate) fn clamp_to_server_limits(report: delivery_outcome::Outcome) -> delivery_outcome::Outcome {
    use delivery_outcome::Outcome as Report;
    let failure = |failure: Failure| Failure {
        error: truncate_chars(failure.error, ERROR_CHARS_MAX),
        retry_after: failure.retry_after.and_then(|after| clamp_delay(after, Duration::ZERO)),
        ..failure
    };
    match report {
        Report::Success(Success { output, .. }) if output.len() > OUTPUT_BYTES_MAX => {
            Report::Fail(Failure { error: DataError::OutputTooLarge.to_string(), ..Failure::default() })
        }
        Report::Success(Success { result: Some(result), .. }) if result.encoded_len() > RESULT_BYTES_MAX => {
            let error = format!("the result has {} bytes, at most {RESULT_BYTES_MAX}", result.encoded_len());
            Report::Retry(Failure { error, ..Failure::default() })
        }
        // `Release` returns a lease to the server.
        Report::Success(_) | Report::Release(_) => report,
        Report::Retry(retry) => Report::Retry(failure(retry)),
        Report::Fail(fail) => Report::Fail(failure(fail)),
        Report::Snooze(snooze) => {
            let after = clamp_delay(snooze.after.unwrap_or_default(), SNOOZE_DELAY_MIN);
            Report::Snooze(Snooze { after, reason: truncate_chars(snooze.reason, ERROR_CHARS_MAX), ..snooze })
        }
    }
}

fn clamp_delay(delay: prost_types::Duration, min: Duration) -> Option<prost_types::Duration> {
    // The conversion fails only for a negative delay.
    Duration::try_from(delay).unwrap_or_default().clamp(min, RETRY_AFTER_MAX).try_into().ok()
}

/// Keeps the first `chars_max` characters of a text.
pub fn truncate_chars(text: String, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => text[..end].to_owned(),
        None => text,
    }
}

impl<E: Display> From<Result<(), E>> for Outcome {
    /// Treats every error as transient. Use [`Outcome::fail`] for a permanent one.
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

    #[test]
    fn a_delay_is_passed_on_if_the_protocol_can_carry_it() {
        let day = 24 * 3_600;
        let cases =
            [(None, None), (Some(5), Some(5)), (Some(45 * day), Some(45 * day)), (Some(u64::MAX), Some(36_500 * day))];
        for (asked, expected) in cases {
            let outcome = Outcome::Retry { error: "later".into(), after: asked.map(Duration::from_secs) };
            let delivery_outcome::Outcome::Retry(failure) = outcome.into_proto() else { panic!("a retry") };
            assert_eq!(failure.retry_after.map(|after| after.seconds as u64), expected);
        }
    }

    fn described(report: delivery_outcome::Outcome) -> String {
        let millis =
            |delay: Option<prost_types::Duration>| delay.map(|d| d.seconds * 1_000 + i64::from(d.nanos) / 1_000_000);
        match report {
            delivery_outcome::Outcome::Retry(Failure { retry_after, at_least, no_effect, .. }) => {
                format!("retry {:?} at_least={at_least} no_effect={no_effect}", millis(retry_after))
            }
            delivery_outcome::Outcome::Snooze(snooze) => {
                format!("snooze {:?} {:?} no_effect={}", millis(snooze.after), snooze.cause(), snooze.no_effect)
            }
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_qualifier_applies_only_to_the_outcome_that_it_was_made_for() {
        let second = Duration::from_secs(1);
        let delivery = crate::Delivery::from_proto(proto::v1::Delivery::default());
        let retry = |error: &str, after| Outcome::Retry { error: error.into(), after };
        let cases = [
            (delivery.snooze(second, "not ready"), "snooze Some(1000) Unspecified"),
            (delivery.snooze(Duration::ZERO, "now"), "snooze Some(1) Unspecified"),
            (delivery.throttled(None, "429"), "snooze Some(1000) Throttled"),
            (delivery.throttled(Some(Duration::MAX), "429"), "snooze Some(3153600000000) Throttled"),
            (delivery.retry_at_least(second, "503"), "retry Some(1000) at_least=true"),
            (retry("mail: 503", Some(second)), "retry Some(1000) at_least=true"),
            (retry("another error", Some(second)), "retry Some(1000) at_least=false"),
            (retry("not ready", Some(2 * second)), "retry Some(2000) at_least=false"),
            (retry("429", None), "retry None at_least=false"),
        ];
        for no_effect in [false, true] {
            for (outcome, expected) in cases.clone() {
                assert_eq!(described(delivery.report(outcome)), format!("{expected} no_effect={no_effect}"));
            }
            delivery.mark_no_effect();
        }
    }

    #[test]
    fn reports_that_the_server_would_reject_are_corrected() {
        let result = prost_types::Any { type_url: String::new(), value: vec![0; 1 << 20] };
        assert_eq!(described(Outcome::Result(result).into_proto()), "retry None at_least=false no_effect=false");
        let after = Some(prost_types::Duration { seconds: -5, nanos: 0 });
        let report = clamp_to_server_limits(delivery_outcome::Outcome::Snooze(Snooze { after, ..Snooze::default() }));
        assert_eq!(described(report), "snooze Some(1) Unspecified no_effect=false");
    }
}
