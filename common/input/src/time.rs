//! Timestamps, local times and time zones.

use std::ops::RangeInclusive;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use crate::text::fold_lookalikes_and_trim;

/// The default time zone.
pub const DEFAULT_ZONE: &str = "Asia/Seoul";
/// The offsets from UTC that time zones have.
const REAL_OFFSETS: RangeInclusive<Offset> = Offset::constant(-12)..=Offset::constant(14);

/// Parses an RFC 3339 timestamp.
///
/// Callers write the end of the year 9999 to mean "no end", but [`Timestamp`] ends 26 hours earlier. A time in those
/// hours becomes the last second that it can hold.
pub fn parse_timestamp(input: &str) -> Option<Timestamp> {
    let text = fold_lookalikes_and_trim(input);
    text.parse().ok().or_else(|| {
        // Check the syntax with the same time one year earlier, which is in range.
        format!("9998-12-{}", text.strip_prefix("9999-12-")?).parse::<Timestamp>().ok()?;
        Timestamp::from_second(Timestamp::MAX.as_second()).ok()
    })
}

/// Like [`parse_timestamp`], for text that a person has typed or a database has printed. A space may precede the
/// offset, as in `2027-02-14 09:00:00.000 +0900`. An offset that no time zone has is rejected.
///
/// A range of times, such as `2027-02-14 09:00-10:00`, has the same syntax as a time with a negative offset. The text
/// is rejected as a likely range if it would end later on the same day, or before 03:00 on the next. So `2027-02-14
/// 18:00-05:00` is still a time with an offset.
pub fn parse_human_timestamp(input: &str) -> Option<Timestamp> {
    let mut text = fold_lookalikes_and_trim(input);
    if let Some((time, offset)) = text.rsplit_once(' ')
        && offset.starts_with(['+', '-'])
        && offset.len() >= "+0900".len()
    {
        text = format!("{time}{offset}");
    }
    let times = text.split_once(' ').and_then(|(_, times)| times.split_once('-'));
    let is_range = times.is_some_and(|(start, end)| start.len() == end.len() && (start < end || end < "03"));
    let offset = Pieces::parse(&text).ok()?.to_numeric_offset()?;
    parse_timestamp(&text).filter(|_| !is_range && REAL_OFFSETS.contains(&offset))
}

/// Restores the `+` of a timestamp's offset, which decoding a query string turns into a space. Other text is returned
/// unchanged.
pub fn restore_offset_plus(input: String) -> String {
    let restored = input.rsplit_once(' ').map(|(time, offset)| format!("{time}+{offset}"));
    restored.filter(|restored| parse_timestamp(restored).is_some()).unwrap_or(input)
}

/// Parses a date in the format 2027-02-14.
pub fn parse_date(input: &str) -> Option<Date> {
    let input = fold_lookalikes_and_trim(input);
    input.parse().ok().filter(|day: &Date| day.to_string() == input)
}

/// Parses a date and a time without an offset, separated by `T` or a space. 24:00 means the end of the day.
pub fn parse_date_time(input: &str) -> Option<DateTime> {
    let input = fold_lookalikes_and_trim(input);
    let (date, time) = input.split_once(['T', ' '])?;
    if matches!(time, "24:00" | "24:00:00") {
        return Some(parse_date(date)?.tomorrow().ok()?.into());
    }
    // jiff also accepts a bare hour or an offset, which would be ambiguous here.
    let is_plain = time.contains(':') && time.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
    Some(parse_date(date)?.to_datetime(time.parse().ok().filter(|_| is_plain)?))
}

/// Splits `2027-02-14 09:00 Asia/Seoul` or `2027-02-14T09:00[Asia/Seoul]` into a text for [`parse_date_time`] and a
/// zone, which may be empty. A date without a time means 00:00.
pub fn split_time_and_zone(input: &str) -> Option<(String, String)> {
    let input = fold_lookalikes_and_trim(input);
    let bracketed = input.strip_suffix(']').and_then(|text| text.split_once('['));
    let last_word = input.rsplit_once(' ').filter(|(_, word)| word.starts_with(char::is_alphabetic));
    let (time, zone) = bracketed.or(last_word).unwrap_or((&input, ""));
    let time = parse_date(time).map_or_else(|| time.trim().replacen(' ', "T", 1), |day| format!("{day}T00:00"));
    parse_date_time(&time).map(|_| (time, zone.trim().to_owned()))
}

/// Looks up a time zone in the bundled database, which includes obsolete names. The system's database may be older, so
/// it is only a fallback.
pub fn find_zone(name: &str) -> Option<TimeZone> {
    TimeZoneDatabase::bundled().get(name).or_else(|_| TimeZone::get(name)).ok().filter(|zone| !zone.is_unknown())
}
