//! Parses the dates of all-day events.

use jiff::civil::{Date, DateTime};
use jiff::{SignedDuration, Span};
use tables::text::truncate_to_width;

use super::syntax::Event;

/// Returns the first and the last day of an event, without its recurrences.
pub fn first_and_last_day(event: &Event<'_>) -> Result<(Date, Date), String> {
    let first = parse_whole_day(event.value("DTSTART").ok_or("expected DTSTART")?)?;
    let end = match (event.value("DTEND"), event.value("DURATION")) {
        (Some(end), _) => match end.to_ascii_uppercase().strip_suffix("T235959") {
            Some(last) => return Ok((first, parse_whole_day(last)?)),
            None => parse_whole_day(end)?,
        },
        (None, Some(duration)) => {
            let end = duration.parse::<Span>().ok().and_then(|span| DateTime::from(first).checked_add(span).ok());
            let end = end.filter(|end| *end == DateTime::from(end.date())).map(DateTime::date);
            end.ok_or_else(|| format!("expected a DURATION of whole days, got {:?}", truncate_to_width(duration, 20)))?
        }
        (None, None) => first,
    };
    // The end is exclusive, but some programs write the start again for a single day.
    Ok((first, if end > first { end.yesterday().unwrap_or(first) } else { end }))
}

/// Parses a date, or the local midnight that some programs write for an all-day event.
pub fn parse_whole_day(text: &str) -> Result<Date, String> {
    let day = parse_leading_date(text).filter(|_| text.len() == 8 || text[8..].eq_ignore_ascii_case("T000000"));
    day.ok_or_else(|| {
        format!("expected an all-day event with dates such as 20270208, got {:?}", truncate_to_width(text, 40))
    })
}

/// Returns the date at the start of a value.
pub fn parse_leading_date(text: &str) -> Option<Date> {
    let digits = text.get(..8).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    Date::strptime("%Y%m%d", digits).ok()
}

/// Returns the day of the occurrence that a value of EXDATE or RECURRENCE-ID names.
pub fn parse_occurrence_day(name: &str, text: &str) -> Result<Date, String> {
    let time = text.to_ascii_uppercase();
    let day = match DateTime::strptime("%Y%m%dT%H%M%S", time.trim_end_matches('Z')) {
        Ok(utc) if time.ends_with('Z') => infer_local_day(utc),
        Ok(local) => Some(local.date()),
        Err(_) => parse_leading_date(text).filter(|_| text.len() == 8),
    };
    day.ok_or_else(|| format!("expected {name} such as 20270208, got {:?}", truncate_to_width(text, 40)))
}

/// Returns the day that a time in UTC stands for. Programs write the first or the last second of the day in the
/// author's zone, which is the nearest midnight for offsets of up to 12 hours.
pub fn infer_local_day(utc: DateTime) -> Option<Date> {
    // Offsets are multiples of 15 minutes, so 23:59 local time has the minute 14, 29, 44 or 59 in UTC.
    let is_end_of_day = utc.minute() % 15 == 14;
    utc.checked_add(SignedDuration::from_hours(if is_end_of_day { -12 } else { 12 })).ok().map(DateTime::date)
}
