//! Limits the delay that a handler may request for a retry or a snooze.
//!
//! A shortened delay would run the job too early. So would an error response, because the job is delivered again when
//! its lease ends. A longer delay therefore makes a dead letter, which raises an alert and can be requeued. Workers
//! pass every delay on, and need no rule of their own.

use std::time::Duration;

use node::validate::format_duration;
use proto::v1::Failure;
use proto::v1::delivery_outcome::Outcome;
use scheduler::upgrade::LEVEL_0_8;

/// The longest delay of a retry or a snooze.
pub(super) const DELAY_MAX: Duration = Duration::from_hours(30 * 24);
/// The longest delay that apply accepts below feature level 8.
const DELAY_MAX_DURING_UPGRADE: Duration = Duration::from_hours(24);

/// Replaces a retry or a snooze by a permanent failure if its delay is too long. Other outcomes are unchanged.
pub(super) fn fail_if_delay_too_long(outcome: Outcome, feature_level: u32) -> Outcome {
    let (delay, text) = match &outcome {
        Outcome::Retry(Failure { retry_after: Some(delay), error, .. }) => (*delay, error),
        Outcome::Snooze(snooze) => (snooze.after.unwrap_or_default(), &snooze.reason),
        _ => return outcome,
    };
    // A negative delay is an invalid field, which the caller reports.
    let length = Duration::try_from(delay).unwrap_or_default();
    let limit = if length > DELAY_MAX {
        "30 days"
    } else if length > DELAY_MAX_DURING_UPGRADE && feature_level < LEVEL_0_8 {
        "24 hours until all nodes are upgraded"
    } else {
        return outcome;
    };
    let error =
        format!("the handler asked for a delay of {}, but the limit is {limit}: {text}", format_duration(&delay));
    Outcome::Fail(Failure { error, ..Failure::default() })
}

#[cfg(test)]
mod tests {
    use proto::v1::Snooze;

    use super::*;

    #[test]
    fn a_delay_is_kept_or_makes_a_dead_letter() {
        const DAY: i64 = 86_400;
        let cases = [
            (30 * DAY, LEVEL_0_8, None),
            (30 * DAY + 1, LEVEL_0_8, Some("a delay of 30d1s, but the limit is 30 days: busy")),
            (i64::MAX, LEVEL_0_8, Some("the limit is 30 days: busy")),
            (DAY, LEVEL_0_8 - 1, None),
            (3 * DAY, LEVEL_0_8 - 1, Some("3d, but the limit is 24 hours until all nodes are upgraded: busy")),
            (-40 * DAY, LEVEL_0_8, None),
        ];
        for (seconds, level, expected_error) in cases {
            let after = Some(prost_types::Duration { seconds, nanos: 0 });
            let retry = Outcome::Retry(Failure { error: "busy".into(), retry_after: after, ..Failure::default() });
            let snooze = Outcome::Snooze(Snooze { reason: "busy".into(), after, ..Snooze::default() });
            for outcome in [retry, snooze] {
                match (fail_if_delay_too_long(outcome.clone(), level), expected_error) {
                    (Outcome::Fail(failure), Some(end)) => assert!(failure.error.ends_with(end), "{}", failure.error),
                    (found, expected) => assert_eq!((found, expected), (outcome, None)),
                }
            }
        }
    }
}
