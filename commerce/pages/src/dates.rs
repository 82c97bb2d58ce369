//! Localized formatting of dates and times.

use jiff::civil::Weekday;
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

use crate::Language;

/// A timestamp formatted in one time zone, for a `<time>` element.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FormattedTime {
    /// `2027년 2월 14일 (일) 09:00` or `Sunday, 14 February 2027, 09:00`.
    pub text: String,
    /// `한국 시간` or `Europe/Berlin, UTC+1`.
    pub zone: String,
    /// The machine-readable form, in RFC 3339.
    pub datetime: String,
}

/// The time zone that shops use.
const KOREA_ZONE: &str = "Asia/Seoul";

/// Formats a deadline in the recipient's time zone, and then in Korean time if that is another zone. 00:00 is shown as
/// 24:00 of the previous day, so that it is not mistaken for one more day.
pub(crate) fn format_deadline(time: Timestamp, zone: &TimeZone, language: Language) -> Vec<FormattedTime> {
    format_in_zones(time, zone, language, true)
}

/// Formats the time of a past event, in the same zones as [`format_deadline`].
pub(crate) fn format_past_event(time: Timestamp, zone: &TimeZone, language: Language) -> Vec<FormattedTime> {
    format_in_zones(time, zone, language, false)
}

/// Returns the number of midnights between now and a deadline, which is truncated to the minute as it is displayed. 0
/// means that the deadline is today.
pub(crate) fn days_left(now: Timestamp, expires_at: Timestamp, zone: &TimeZone) -> i32 {
    let minute = expires_at.as_second().div_euclid(60) * 60;
    let last_valid_second = Timestamp::from_second(minute - 1).unwrap_or(expires_at);
    let today = now.to_zoned(zone.clone()).date();
    let last_valid_day = last_valid_second.to_zoned(zone.clone()).date();
    // The difference between two valid dates cannot overflow.
    today.until(last_valid_day).map_or(0, |span| span.get_days())
}

/// Formats a time in `zone` and in Korean time. If `is_deadline`, midnight is shown as 24:00.
fn format_in_zones(time: Timestamp, zone: &TimeZone, language: Language, is_deadline: bool) -> Vec<FormattedTime> {
    // The time zone database is bundled, so this lookup does not fail.
    let korea = TimeZone::get(KOREA_ZONE).unwrap_or_else(|_| TimeZone::fixed(jiff::tz::offset(9)));
    // A recipient in Korea sees the time only once.
    let mut zones = vec![zone.clone(), korea.clone()];
    if is_korea(zone) {
        zones.remove(0);
    }
    zones.into_iter().map(|zone| format_in_zone(time, zone, language, is_deadline)).collect()
}

fn format_in_zone(time: Timestamp, zone: TimeZone, language: Language, is_deadline: bool) -> FormattedTime {
    let non_korean_zone_name = if is_korea(&zone) { None } else { zone.iana_name().map(str::to_owned) };
    let zoned = time.to_zoned(zone);
    FormattedTime {
        text: if is_deadline { deadline_text(&zoned, language) } else { day_and_time(&zoned, language) },
        zone: zone_label(&zoned, non_korean_zone_name.as_deref(), language),
        datetime: zoned.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string(),
    }
}

/// `ROK` is an alias of `Asia/Seoul`.
fn is_korea(zone: &TimeZone) -> bool {
    matches!(zone.iana_name(), Some(KOREA_ZONE | "ROK"))
}

fn day_and_time(zoned: &Zoned, language: Language) -> String {
    format!("{} {:02}:{:02}", day_text(zoned, language), zoned.hour(), zoned.minute())
}

fn deadline_text(zoned: &Zoned, language: Language) -> String {
    if zoned.hour() == 0
        && zoned.minute() == 0
        && let Ok(before) = zoned.yesterday()
    {
        return format!("{} 24:00", day_text(&before, language));
    }
    day_and_time(zoned, language)
}

fn day_text(zoned: &Zoned, language: Language) -> String {
    match language {
        Language::Korean => {
            format!("{}년 {}월 {}일 ({})", zoned.year(), zoned.month(), zoned.day(), korean_weekday(zoned.weekday()))
        }
        Language::English => zoned.strftime("%A, %-d %B %Y,").to_string(),
    }
}

fn korean_weekday(weekday: Weekday) -> char {
    match weekday {
        Weekday::Monday => '월',
        Weekday::Tuesday => '화',
        Weekday::Wednesday => '수',
        Weekday::Thursday => '목',
        Weekday::Friday => '금',
        Weekday::Saturday => '토',
        Weekday::Sunday => '일',
    }
}

/// Returns a zone's name and UTC offset. `None` means Korea, which is shown without an offset.
fn zone_label(zoned: &Zoned, name: Option<&str>, language: Language) -> String {
    let Some(name) = name else {
        return match language {
            Language::Korean => "한국 시간".to_owned(),
            Language::English => "Korean time".to_owned(),
        };
    };
    let seconds = zoned.offset().seconds();
    let sign = if seconds < 0 { '-' } else { '+' };
    let minutes = seconds.abs() / 60;
    let offset = match (minutes / 60, minutes % 60) {
        (hours, 0) => format!("UTC{sign}{hours}"),
        (hours, minutes) => format!("UTC{sign}{hours}:{minutes:02}"),
    };
    format!("{}, {offset}", name.replace('_', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(time: &str, zone: &str, language: Language, is_deadline: bool) -> Vec<String> {
        let zone = TimeZone::get(zone).unwrap();
        let readings = format_in_zones(time.parse().unwrap(), &zone, language, is_deadline);
        readings.into_iter().map(|reading| format!("{} · {}", reading.text, reading.zone)).collect()
    }

    #[test]
    fn times_are_formatted_for_the_language() {
        let time = "2027-02-14T05:30:59Z";
        assert_eq!(texts(time, "Asia/Seoul", Language::Korean, false), ["2027년 2월 14일 (일) 14:30 · 한국 시간"]);
        assert_eq!(texts(time, "ROK", Language::Korean, false), ["2027년 2월 14일 (일) 14:30 · 한국 시간"]);
        assert_eq!(
            texts(time, "America/New_York", Language::English, false),
            [
                "Sunday, 14 February 2027, 00:30 · America/New York, UTC-5",
                "Sunday, 14 February 2027, 14:30 · Korean time"
            ]
        );
        assert_eq!(
            texts(time, "Asia/Kathmandu", Language::Korean, false),
            ["2027년 2월 14일 (일) 11:15 · Asia/Kathmandu, UTC+5:45", "2027년 2월 14일 (일) 14:30 · 한국 시간"]
        );
    }

    #[test]
    fn a_deadline_at_midnight_is_the_end_of_the_day_before() {
        let time = "2027-03-15T15:00:00Z";
        assert_eq!(texts(time, "Asia/Seoul", Language::Korean, true), ["2027년 3월 15일 (월) 24:00 · 한국 시간"]);
        // 24:00 is used only in the zone where it is midnight.
        assert_eq!(
            texts(time, "Europe/Berlin", Language::English, true),
            ["Monday, 15 March 2027, 16:00 · Europe/Berlin, UTC+1", "Monday, 15 March 2027, 24:00 · Korean time"]
        );
        assert_eq!(texts(time, "Asia/Seoul", Language::Korean, false), ["2027년 3월 16일 (화) 00:00 · 한국 시간"]);
        // A gift that arrived seconds after midnight expires seconds after midnight.
        assert_eq!(
            texts("2027-03-15T15:00:02.5Z", "Asia/Seoul", Language::Korean, true),
            ["2027년 3월 15일 (월) 24:00 · 한국 시간"]
        );
        assert_eq!(
            texts("2027-03-15T15:01:00Z", "Asia/Seoul", Language::Korean, true),
            ["2027년 3월 16일 (화) 00:01 · 한국 시간"]
        );
        // A new year, and a day that summer time makes an hour shorter.
        assert_eq!(
            texts("2026-12-31T15:00:00Z", "Asia/Seoul", Language::English, true),
            ["Thursday, 31 December 2026, 24:00 · Korean time"]
        );
        assert_eq!(
            texts("2027-03-28T22:00:00Z", "Europe/Berlin", Language::Korean, true)[0],
            "2027년 3월 28일 (일) 24:00 · Europe/Berlin, UTC+2"
        );
    }

    #[test]
    fn days_left_are_counted_in_midnights_of_the_zone() {
        let seoul = TimeZone::get("Asia/Seoul").unwrap();
        let left = |now: &str, end: &str| days_left(now.parse().unwrap(), end.parse().unwrap(), &seoul);
        // Ends with 15 March: that whole day is the last one.
        assert_eq!(left("2027-03-14T15:00:00Z", "2027-03-15T15:00:00Z"), 0);
        assert_eq!(left("2027-03-14T14:59:59Z", "2027-03-15T15:00:00Z"), 1);
        assert_eq!(left("2027-03-14T15:00:02Z", "2027-03-15T15:00:02.5Z"), 0);
        assert_eq!(left("2027-03-14T15:00:02Z", "2027-03-15T15:01:00Z"), 1);
        assert_eq!(left("2027-02-13T15:00:00Z", "2027-03-15T15:00:00Z"), 29);
        assert_eq!(left("2027-03-14T15:00:00Z", "2028-03-14T15:00:00Z"), 365);
        // Already expired. The caller decides how to show that.
        assert_eq!(left("2027-03-16T15:00:00Z", "2027-03-15T15:00:00Z"), -2);
    }

    #[test]
    fn machine_readable_times_have_an_offset() {
        let zone = TimeZone::get("Europe/Berlin").unwrap();
        let readings = format_deadline("2027-03-15T15:00:00Z".parse().unwrap(), &zone, Language::Korean);
        let read: Vec<_> = readings.iter().map(|reading| reading.datetime.as_str()).collect();
        assert_eq!(read, ["2027-03-15T16:00:00+01:00", "2027-03-16T00:00:00+09:00"]);
    }
}
