//! Converts timestamps, durations and fencing tokens.

use scheduler::command::{FencingToken, LocalTime};
use scheduler::time::{Delay, Timestamp};

use crate::time::zones::TimeZones;
use crate::validate::{Violations, format_duration, format_duration_range};

/// Converts a timestamp to its protocol type.
pub fn timestamp_to_proto(at: Timestamp) -> prost_types::Timestamp {
    let prost_types::Duration { seconds, nanos } = delay_to_proto(Delay::from_millis(at.as_millis()));
    prost_types::Timestamp { seconds, nanos }
}

/// Converts a timestamp of a request. It rounds up to a whole millisecond, so the result is never early. A time before
/// 1970 becomes the start of 1970.
pub fn timestamp_from_proto(violations: &mut Violations, field: &str, given: &prost_types::Timestamp) -> Timestamp {
    if !(0..1_000_000_000).contains(&given.nanos) {
        violations.push(field, format!("expected 0 to 999999999 nanos, got {}", given.nanos));
        return Timestamp::MIN;
    }
    // The last second of the year 9999, the range of the type.
    if given.seconds > 253_402_300_799 {
        violations.push(field, format!("expected a time before the year 10000, got {} s", given.seconds));
        return Timestamp::MIN;
    }
    let Ok(seconds) = u64::try_from(given.seconds) else { return Timestamp::MIN };
    Timestamp::from_millis(seconds * 1_000 + (given.nanos as u64).div_ceil(1_000_000))
}

/// Resolves a local time of a request. Returns its timestamp in milliseconds, and the form in which it is stored. Its
/// `policy` handles a time that a clock change skips or repeats.
pub fn local_time_from_proto(
    violations: &mut Violations,
    field: &str,
    given: &proto::v1::LocalTime,
    zones: &TimeZones,
) -> Option<(u64, LocalTime)> {
    let resolved = zones.resolve(&given.date_time, &given.time_zone, given.policy);
    let resolved = resolved
        .map_err(|error| violations.push(&format!("{field}.{}", error.invalid_field_name()), error.to_string()))
        .ok()?;
    let local = LocalTime {
        date_time: resolved.date_time,
        zone: resolved.zone,
        policy: resolved.policy as u32,
        tzdb_version: resolved.tzdb_version,
    };
    Some((resolved.timestamp.as_millis(), local))
}

/// Converts a duration to its protocol type.
pub fn delay_to_proto(delay: Delay) -> prost_types::Duration {
    let ms = delay.as_millis();
    prost_types::Duration {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        nanos: (ms % 1_000) as i32 * 1_000_000,
    }
}

/// The inclusive bounds of a duration, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct DurationBoundsMs(pub u64, pub u64);

/// Converts a duration of a request, and rounds it up to a whole millisecond.
pub fn delay_from_proto(
    violations: &mut Violations,
    field: &str,
    given: &prost_types::Duration,
    range: DurationBoundsMs,
) -> Delay {
    let ms = match (u64::try_from(given.seconds), u64::try_from(given.nanos)) {
        (Ok(seconds), Ok(nanos)) if nanos < 1_000_000_000 => {
            seconds.checked_mul(1_000).and_then(|ms| ms.checked_add(nanos.div_ceil(1_000_000)))
        }
        _ => None,
    };
    match ms.filter(|ms| (range.0..=range.1).contains(ms)) {
        Some(ms) => Delay::from_millis(ms),
        None => {
            violations.push(
                field,
                format!("expected {}, got {}", format_duration_range(range.0, range.1), format_duration(given)),
            );
            Delay::ZERO
        }
    }
}

/// Converts a fencing token to its protocol type.
pub fn fencing_token_to_proto(token: FencingToken) -> proto::v1::FencingToken {
    proto::v1::FencingToken { epoch: token.epoch, term: token.term, counter: token.counter }
}

/// Converts a fencing token of a request.
pub fn fencing_token_from_proto(token: proto::v1::FencingToken) -> FencingToken {
    FencingToken { epoch: token.epoch, term: token.term, counter: token.counter }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(seconds: i64, nanos: i32) -> Result<u64, ()> {
        let mut violations = Violations::new();
        let found = timestamp_from_proto(&mut violations, "at", &prost_types::Timestamp { seconds, nanos });
        violations.into_result(found.as_millis()).map_err(drop)
    }

    #[test]
    fn a_part_of_a_millisecond_is_never_early() {
        assert_eq!(at(1, 1), Ok(1_001));
        assert_eq!(at(1, 1_000_000), Ok(1_001));
        assert_eq!(at(-5, 0), Ok(0));
        assert_eq!(at(0, -1), Err(()));
        assert_eq!(at(i64::MAX, 0), Err(()));
    }

    proptest! {
        #[test]
        fn timestamps_survive_a_round_trip(ms in 0u64..253_402_300_799_000) {
            let mut violations = Violations::new();
            let there = timestamp_to_proto(Timestamp::from_millis(ms));
            prop_assert_eq!(timestamp_from_proto(&mut violations, "at", &there).as_millis(), ms);
            prop_assert!(violations.into_result(()).is_ok());
        }

        #[test]
        fn no_number_makes_it_panic(seconds in any::<i64>(), nanos in any::<i32>()) {
            let mut violations = Violations::new();
            timestamp_from_proto(&mut violations, "at", &prost_types::Timestamp { seconds, nanos });
            delay_from_proto(&mut violations, "for", &prost_types::Duration { seconds, nanos }, DurationBoundsMs(0, u64::MAX));
        }
    }
}
