//! Formats the names of a series' occurrences (dates), such as `2027-02-14T09:00`, and parses the times that callers
//! send.

use std::ops::RangeInclusive;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;
use node::error::Error;

/// When the clocks go back, an hour repeats. A date in its second pass has this suffix in its name.
pub(super) const SECOND_PASS_SUFFIX: &str = "~2";
/// The years that callers may use. They bound the work, because an iCalendar rule with COUNT is evaluated from its
/// start.
pub(super) const ALLOWED_YEARS: RangeInclusive<i16> = 1900..=2199;

/// A time that a caller gave.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimeInput {
    /// A timestamp in milliseconds.
    UnixMillis(u64),
    /// A local time in the zone of the series.
    Local(DateTime),
}

/// Parses a local time, a day, or a time with an offset or zone.
pub(super) fn parse_time(field: &str, text: &str) -> Result<TimeInput, Error> {
    let moment = |at: Timestamp| {
        ALLOWED_YEARS
            .contains(&Offset::UTC.to_datetime(at).year())
            .then(|| TimeInput::UnixMillis(at.as_millisecond().max(0) as u64))
    };
    let parsed = match parse_local_and_zone(text) {
        Some((local, zone)) if zone.is_empty() => Some(TimeInput::Local(local)),
        Some((local, zone)) => {
            input::time::find_zone(&zone).and_then(|zone| zone.to_timestamp(local).ok()).and_then(moment)
        }
        None => input::time::parse_timestamp(text).and_then(moment),
    };
    let expected = "a local time such as \"2027-02-14T00:00\" or a timestamp such as \"2027-02-13T15:00:00Z\"";
    parsed.ok_or_else(|| invalid_time(field, expected, text))
}

/// Parses a date without a time.
pub(super) fn parse_day(text: &str) -> Option<Date> {
    input::time::parse_date(text).filter(|day| ALLOWED_YEARS.contains(&day.year()))
}

/// Parses the start of a rule.
pub(super) fn parse_start(text: &str) -> Result<DateTime, Error> {
    let parsed = parse_local_and_zone(text).filter(|(local, zone)| zone.is_empty() && local.subsec_nanosecond() == 0);
    let expected = "a local time in whole seconds without a zone or an offset, such as \"2027-01-06T14:00\"";
    parsed.map(|(local, _)| local).ok_or_else(|| invalid_time("series.start", expected, text))
}

fn parse_local_and_zone(text: &str) -> Option<(DateTime, String)> {
    let (local, zone) = input::time::split_time_and_zone(text)?;
    Some((input::time::parse_date_time(&local).filter(|local| ALLOWED_YEARS.contains(&local.year()))?, zone))
}

fn invalid_time(field: &str, expected: &str, text: &str) -> Error {
    let first = ALLOWED_YEARS.start();
    let last = ALLOWED_YEARS.end();
    let text = input::text::truncate_to_code_points(text, 64);
    Error::invalid(field, format!("expected {expected}, in the years {first} to {last}, got {text:?}"))
}

/// Returns the name of a local time. Seconds are omitted if they are 0.
pub(super) fn format_local_time(local: DateTime, is_second_pass: bool) -> String {
    let text = local.to_string();
    [text.strip_suffix(":00").unwrap_or(&text), if is_second_pass { SECOND_PASS_SUFFIX } else { "" }].concat()
}

/// Returns the name of a timestamp, in UTC.
pub(super) fn format_utc_time(at_s: i64) -> String {
    timestamp_from_seconds(at_s).to_string()
}

/// Returns the timestamp of a Unix time, or the maximum timestamp if it is out of range.
pub(super) fn timestamp_from_seconds(at_s: i64) -> Timestamp {
    Timestamp::from_second(at_s).unwrap_or(Timestamp::MAX)
}

/// Returns the Unix time of a local time, as if it were in UTC.
pub(super) fn datetime_to_seconds_as_utc(local: DateTime) -> i64 {
    local.duration_since(DateTime::constant(1970, 1, 1, 0, 0, 0, 0)).as_secs()
}

/// Reverses [`datetime_to_seconds_as_utc`].
pub(super) fn seconds_to_utc_datetime(seconds: i64) -> DateTime {
    Offset::UTC.to_datetime(timestamp_from_seconds(seconds))
}
