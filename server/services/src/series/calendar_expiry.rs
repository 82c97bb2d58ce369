//! Warns when a series is about to outlast its data: a named calendar of days off, the built-in Korean holidays or the
//! lunar calendar.

use business::calendar::{Calendar, KOREAN_HOLIDAYS_ID};
use input::lunar;
use jiff::ToSpan;
use jiff::civil::{Date, date};

use super::holidays;

/// How long before its end a named calendar gets a warning. It exceeds the furthest that an occurrence can be moved to
/// avoid days off.
const NOTICE_DAYS: i16 = 60;
/// The same for a built-in table. It exceeds a year, so that a yearly series warns before its last occurrence.
const BUILT_IN_NOTICE_DAYS: i16 = 730;

/// The end of a calendar or a table.
#[derive(Debug)]
pub(super) struct CalendarExpiry {
    /// The first day for which it probably lacks data.
    pub first_missing_day: Date,
    last_known_day: Date,
    display_name: String,
    is_built_in: bool,
}

impl CalendarExpiry {
    /// Returns the end of a calendar, or `None` if it has no days.
    pub fn of(calendar: &Calendar) -> Option<CalendarExpiry> {
        let subject = format!("calendar {}", calendar.id);
        if calendar.id == KOREAN_HOLIDAYS_ID {
            return Some(CalendarExpiry::built_in(subject, date(*holidays::KNOWN_YEARS.end(), 12, 31)));
        }
        // The keys of `days` are the dates of the days off, such as `2027-02-08`.
        let last_day: Date = calendar.days.last_key_value()?.0.parse().ok()?;
        // Days off recur yearly. So the first missing day is one year after the first day off in the calendar's last
        // twelve months.
        let (first, _) = calendar.days.range((last_day - 1.year() + 1.day()).to_string()..).next()?;
        let day = first.parse::<Date>().ok()? + 1.year();
        Some(CalendarExpiry {
            first_missing_day: day,
            last_known_day: last_day,
            display_name: subject,
            is_built_in: false,
        })
    }

    /// Returns the end of the lunar calendar.
    pub fn lunar() -> CalendarExpiry {
        let month = lunar::months_of_year(*lunar::SUPPORTED_YEARS.end()).last().expect("a year has months");
        CalendarExpiry::built_in("the lunar calendar".to_owned(), month.first_day + (month.day_count - 1).days())
    }

    fn built_in(display_name: String, last_day: Date) -> CalendarExpiry {
        CalendarExpiry {
            first_missing_day: last_day + 1.day(),
            last_known_day: last_day,
            display_name,
            is_built_in: true,
        }
    }

    /// Returns the warning if the end is near or has passed.
    pub fn warning(&self, today: Date) -> Option<String> {
        let CalendarExpiry { first_missing_day: day, last_known_day: last_day, display_name: subject, is_built_in } =
            self;
        let (notice_days, advice) = match is_built_in {
            true => (BUILT_IN_NOTICE_DAYS, "this release knows no later dates"),
            false => (NOTICE_DAYS, "add the days of the next year, or remove the past days if none will follow"),
        };
        let state = if today >= *day { "has ended" } else { "is about to end" };
        (today >= *day - notice_days.days())
            .then(|| format!("{subject} {state}, and is complete only until {last_day}: {advice}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expiry(days: &str) -> Option<CalendarExpiry> {
        let days = days.split_whitespace().map(|day| (day.to_owned(), String::new())).collect();
        CalendarExpiry::of(&Calendar { id: "office".into(), days, ..Calendar::default() })
    }

    #[test]
    fn every_calendar_ends_when_its_first_day_is_missing() {
        for (days, end) in [
            ("2026-03-01 2027-01-01 2027-05-05 2027-12-25", "2028-01-01"),
            // A closure that reaches into January does not cover that year.
            ("2027-02-08 2027-09-15 2027-12-31 2028-01-02", "2028-02-08"),
            ("2024-05-03 2024-08-02 2025-05-03 2025-08-02", "2026-05-03"),
            ("2027-02-08 2027-09-15", "2028-02-08"),
            ("2027-05-03", "2028-05-03"),
            ("2026-09-25 2027-09-15 2028-10-03", "2029-10-03"),
        ] {
            assert_eq!(expiry(days).unwrap().first_missing_day.to_string(), end, "{days}");
        }
    }

    #[test]
    fn an_empty_calendar_has_no_end() {
        assert!(expiry("").is_none());
    }

    #[test]
    fn the_warning_begins_sixty_days_before_the_end() {
        let expiry = expiry("2027-01-01 2027-05-05 2027-12-25").unwrap();
        assert_eq!(expiry.warning(date(2027, 11, 1)), None);
        assert!(expiry.warning(date(2027, 11, 2)).unwrap().starts_with("calendar office is about to end"));
        assert!(expiry.warning(date(2028, 1, 1)).unwrap().contains("has ended, and is complete only until 2027-12-25"));
    }
}
