//! Parses days and periods as people write them: `2027-08-02~04`, `8/2(월) ~ 8/4(수)`, `12월 30일부터 1월 2일까지`.

use input::date_formats::{self, DateOrder};
use input::text::{fold_lookalikes_and_trim, to_nfc};
use input::{lunar, lunar_formats};
use jiff::SignedDuration;
use jiff::civil::Date;

/// The words between the two ends of a period, besides a hyphen. `A부터 B까지` is Korean for "from A to B".
const SEPARATORS: [&str; 7] = ["~", "∼", "〜", "부터", "..", " to ", " - "];
/// In `12/30~1/2`, the end is taken to be in the next year. If the period would then be longer than this, it is more
/// likely a mistake.
const INTO_NEXT_YEAR_MAX: SignedDuration = SignedDuration::from_hours(92 * 24);

/// The defaults for incomplete or ambiguous dates: the order of day, month and year, and the year.
#[derive(Clone, Copy, Debug, Default)]
pub struct DateNotation {
    pub order: Option<DateOrder>,
    /// The year of dates that have only a month and a day.
    pub default_year: Option<i16>,
}

/// The reason why a text is not a day or a period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    Unreadable,
    Ambiguous,
    WrongWeekday,
    NoYear,
    /// The lunar calendar has no such date. Holds the reason.
    InvalidLunarDate(String),
}

impl Error {
    pub fn expected_input(&self) -> String {
        match self {
            Error::Unreadable => "a day such as 2027-02-08, or a period such as 2027-08-02~04".to_owned(),
            Error::Ambiguous => "a date with one meaning (choose it with --date-order ymd, dmy or mdy)".to_owned(),
            Error::WrongWeekday => "the weekday of that date".to_owned(),
            Error::NoYear => "a date with its year (or give the year with --year)".to_owned(),
            Error::InvalidLunarDate(reason) => format!("a valid lunar date ({reason})"),
        }
    }
}

impl DateNotation {
    /// Parses a period or a single day, and returns its first and its last day.
    pub fn parse_period(self, text: &str) -> Result<(Date, Date), Error> {
        let Some((first, last)) = split_period(text) else { return self.parse_day(text).map(|day| (day, day)) };
        // If either end is marked as lunar, both are. `Ok(None)` means that the text has no such mark.
        let lunar_prefix = if lunar_formats::to_solar_if_marked_lunar(text) == Ok(None) { "" } else { "lunar " };
        let day = self.parse_day(&format!("{lunar_prefix}{first}"))?;
        let matches_order = |order| parse_with_year(&first, Some(order)).is_ok_and(|(parsed, _)| parsed == day);
        let is_day_first = matches_order(DateOrder::DayMonthYear) && !matches_order(DateOrder::YearMonthDay);
        Ok((day, self.parse_period_end(day, lunar_prefix, &last, is_day_first)?))
    }

    /// Parses a day. A time of day other than 00:00 would be lost, so it is rejected.
    pub fn parse_day(self, text: &str) -> Result<Date, Error> {
        self.parse_day_and_time(text).and_then(require_whole_day)
    }

    /// Parses a day, and returns it with the time since midnight if one is given.
    pub fn parse_day_and_time(self, text: &str) -> Result<(Date, Option<SignedDuration>), Error> {
        match parse_with_year(text, self.order) {
            Err(Error::Unreadable) if self.order != Some(DateOrder::DayMonthYear) => match self.default_year {
                Some(year) => parse_with_year(&format!("{year}-{text}"), None),
                // A leap year is tried, so that 2/29 too is reported as a date without a year.
                None => match parse_with_year(&format!("2028-{text}"), None) {
                    Err(Error::Unreadable) => Err(Error::Unreadable),
                    _ => Err(Error::NoYear),
                },
            },
            parsed => parsed,
        }
    }

    /// Parses the end of a period, which may omit the year, or the year and the month.
    fn parse_period_end(self, first: Date, lunar_prefix: &str, text: &str, is_day_first: bool) -> Result<Date, Error> {
        // A lunar end is completed with the start's lunar year and month. `L` marks a leap month.
        let (year, month) = match lunar::month_of(first).filter(|_| !lunar_prefix.is_empty()) {
            Some(month) => (month.year, format!("{}{}", month.number, if month.is_leap { "L" } else { "" })),
            None => (first.year(), first.month().to_string()),
        };
        let parse_with_prefix = |date_prefix: String| {
            parse_with_year(&format!("{lunar_prefix}{date_prefix}{text}"), self.order).and_then(require_whole_day)
        };
        match parse_with_prefix(String::new()) {
            Err(Error::Unreadable) => {}
            parsed => return parsed,
        }
        // The end is not a complete date. Try it with the start's year, then with the next year, and then with the
        // start's year and month. A year can be put in front only if the month comes before the day.
        match if is_day_first { Err(Error::Unreadable) } else { parse_with_prefix(format!("{year}-")) } {
            Ok(last) if last >= first => Ok(last),
            parsed => match parse_with_prefix(format!("{}-", year + 1)) {
                Ok(last) if !is_day_first && last.duration_since(first) <= INTO_NEXT_YEAR_MAX => Ok(last),
                _ if parsed == Err(Error::Unreadable) => parse_with_prefix(format!("{year}-{month}-")),
                _ => parsed,
            },
        }
    }
}

/// Returns whether a text is written as a period, with a first and a last day. The days are not validated.
pub fn is_period(text: &str) -> bool {
    split_period(text).is_some()
}

/// Returns the two ends of a period.
fn split_period(given: &str) -> Option<(String, String)> {
    if parse_with_year(given, None).is_ok() {
        return None;
    }
    // `fold_lookalikes_and_trim` turns a dash into a hyphen, like those within the dates. So a single dash becomes `~`
    // first.
    let has_one_dash = given.matches(['–', '—']).count() == 1;
    let text = fold_lookalikes_and_trim(&to_nfc(&if has_one_dash {
        given.replace(['–', '—'], "~")
    } else {
        given.to_owned()
    }));
    let is_date = |text: &str| text.contains(['/', '.', '월']) || text.len() >= 8;
    let split_at_hyphen = || text.split_once('-').filter(|(first, last)| is_date(first) && !last.contains('-'));
    let (first, last) = SEPARATORS.iter().find_map(|word| text.split_once(word)).or_else(split_at_hyphen)?;
    Some((first.trim().to_owned(), last.trim_end_matches("까지").trim().to_owned()))
}

/// Parses a solar or lunar date that has its year.
fn parse_with_year(text: &str, order: Option<DateOrder>) -> Result<(Date, Option<SignedDuration>), Error> {
    let solar = lunar_formats::to_solar_if_marked_lunar(text).map_err(|error| match error {
        lunar_formats::Error::Unreadable(_) => Error::Unreadable,
        lunar_formats::Error::NoSuchDate(reason) => Error::InvalidLunarDate(reason),
    })?;
    date_formats::parse_date_and_time(solar.as_deref().unwrap_or(text), order).map_err(|error| match error {
        date_formats::Error::Unreadable | date_formats::Error::UnreadableTime(_) => Error::Unreadable,
        date_formats::Error::Ambiguous => Error::Ambiguous,
        date_formats::Error::WeekdayMismatch => Error::WrongWeekday,
    })
}

fn require_whole_day((day, time): (Date, Option<SignedDuration>)) -> Result<Date, Error> {
    if time.is_none_or(|time| time.is_zero()) { Ok(day) } else { Err(Error::Unreadable) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn period(text: &str, year: Option<i16>) -> Result<String, Error> {
        DateNotation { order: None, default_year: year }
            .parse_period(text)
            .map(|(first, last)| format!("{first} {last}"))
    }

    #[test]
    fn periods_are_read_as_people_write_them() {
        for (expected, texts) in [
            (
                "2027-08-02 2027-08-04",
                "2027-08-02~04|2027-08-02 ~ 2027-08-04|2027-08-02～08-04|2027-08-02–04|2027-08-02 - 2027-08-04|\
                 2027. 8. 2.(월) ∼ 8. 4.(수)|2027.8.2-4|20270802-20270804|2027년 8월 2일부터 4일(수)까지|8/2~8/4|\
                 8/2(월)-8/4(수)|8월 2일 ~ 4일|Aug 2 to Aug 4|2027-08-02..04",
            ),
            ("2027-07-30 2027-08-02", "2027-07-30~08-02|7/30(금)~8/2(월)|30.7.2027 - 2.8.2027"),
            ("2027-12-30 2028-01-02", "2027-12-30~01-02|12/30(목)~1/2(일)|2027.12.30~2028.1.2"),
            ("2027-09-14 2027-09-16", "음력 2027-08-14~16|음력 8/14~8/16|2027-08-14~2027-08-16 (음력)"),
            ("2028-06-23 2028-06-24", "2028년 윤5월 1일~2일"),
            ("2027-08-02 2027-08-02", "2027-08-02|2027–08–02|8-2|2027.08-02|2027/08/02 - 월"),
        ] {
            for text in texts.split('|') {
                assert_eq!(period(text, Some(2027)).as_deref(), Ok(expected), "{text}");
            }
        }
    }

    #[test]
    fn nothing_is_guessed() {
        for (text, expected) in [
            ("8/2~8/4", Error::NoYear),
            ("5/3/2027", Error::Ambiguous),
            ("2027-08-02(월)~04(목)", Error::WrongWeekday),
            ("2027-08-02~", Error::Unreadable),
            ("2027-02-27~30", Error::Unreadable),
            ("2027-08-02~04~06", Error::Unreadable),
            ("2027-08-02 09:00~18:00", Error::Unreadable),
            ("13/3/2027~4/5", Error::Unreadable),
        ] {
            assert_eq!(period(text, None), Err(expected), "{text}");
        }
        // These stay reversed, instead of reaching into the next month or year.
        for text in ["2027-08-04~02", "2027-08-04~08-02"] {
            assert_eq!(period(text, None).as_deref(), Ok("2027-08-04 2027-08-02"));
        }
    }
}
