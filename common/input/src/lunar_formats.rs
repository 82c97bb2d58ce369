//! Lunar dates as people type them: `lunar 2027-08-15`, `음 2027.8.15`, `2027년 음력 8월 15일`, `2028년 윤5월 1일`.
//!
//! A date is lunar if it has a marker such as `음력` ("lunar calendar"), or names a leap month (`윤`). The marker may come
//! before the year, after the year, or after the day. `년`, `월`, `일` and `시` are year, month, day and hour.

use std::fmt;

use jiff::civil::{Date, DateTime};

use crate::text::{fold_lookalikes_and_trim, to_nfc, truncate_to_code_points};
use crate::{date_formats, lunar};

/// The markers of a lunar date, and whether each means a leap month. A word comes before its own prefixes.
const MARKERS: [(&str, bool); 5] = [("lunar", false), ("음력", false), ("음", false), ("윤달", true), ("윤", true)];

/// The reason why a text with a lunar marker is not a valid date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The format is unknown. Holds the start of the text.
    Unreadable(String),
    /// The calendar has no such date. Holds the reason.
    NoSuchDate(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unreadable(input) => write!(
                f,
                "expected a lunar date such as \"lunar 2027-08-15T09:00\" or \"음력 2028년 윤5월 1일\", got {input:?}"
            ),
            Error::NoSuchDate(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for Error {}

/// Replaces a lunar date at the start of a text by its solar (Gregorian) date, and keeps the rest: `음력 2027-08-15
/// 09:00` becomes `2027-09-15 09:00`. Returns `None` if the text is not marked as lunar.
pub fn to_solar_if_marked_lunar(input: &str) -> Result<Option<String>, Error> {
    Ok(split_solar_date_and_rest(input)?
        .map(|(day, rest)| if rest.is_empty() { day.to_string() } else { format!("{day} {rest}") }))
}

/// Parses a lunar date and a time of day, such as `09:00` or `오전 9시`. A date without a time means 00:00. Returns
/// `None` if the text is not marked as lunar.
pub fn parse_date_time(input: &str) -> Result<Option<DateTime>, Error> {
    let Some(solar) = to_solar_if_marked_lunar(input)? else { return Ok(None) };
    // The solar date begins with its year, so no order of day and month needs to be given.
    let (day, time) = date_formats::parse_date_and_time(&solar, None).map_err(|_| unreadable_error(input))?;
    Ok(Some(DateTime::from(day).saturating_add(time.unwrap_or_default())))
}

/// Returns the date at the start of a text that is marked as lunar. The calendar may not have that date.
pub fn parse_if_marked_lunar(input: &str) -> Option<lunar::Date> {
    let text = fold_lookalikes_and_trim(&to_nfc(input));
    let mut reader = LunarDateReader { rest: &text, is_lunar: false, is_leap: false };
    reader.take_date().filter(|_| reader.is_lunar)
}

/// Returns whether a column header declares that all of its dates are lunar, as `발송일(음력)` does.
pub fn is_lunar_header(header: &str) -> bool {
    let header = fold_lookalikes_and_trim(&to_nfc(header)).to_lowercase();
    let contains_any = |words: &[&str]| words.iter().any(|word| header.contains(word));
    contains_any(&["음력", "(음)", "lunar"]) && !contains_any(&["양력", "양/", "/양", "solar"])
}

/// Returns the solar date of a lunar date, and the text that follows it.
fn split_solar_date_and_rest(input: &str) -> Result<Option<(Date, String)>, Error> {
    let text = fold_lookalikes_and_trim(&to_nfc(input));
    let mut reader = LunarDateReader { rest: &text, is_lunar: false, is_leap: false };
    match reader.take_date() {
        Some(date) if reader.is_lunar => {
            let day = date.to_solar().map_err(Error::NoSuchDate)?;
            let rest = reader.rest.trim_start_matches([' ', '.', ',']);
            let time = rest.strip_prefix('T').filter(|time| time.starts_with(|c: char| c.is_ascii_digit()));
            Ok(Some((day, time.unwrap_or(rest).to_owned())))
        }
        _ if MARKERS.iter().any(|(marker, _)| text.to_ascii_lowercase().contains(marker)) => {
            Err(unreadable_error(input))
        }
        _ => Ok(None),
    }
}

fn unreadable_error(input: &str) -> Error {
    Error::Unreadable(truncate_to_code_points(input, 64).to_owned())
}

struct LunarDateReader<'a> {
    rest: &'a str,
    is_lunar: bool,
    is_leap: bool,
}

impl<'a> LunarDateReader<'a> {
    fn take_date(&mut self) -> Option<lunar::Date> {
        self.take_markers();
        let (year, month, day) = match self.take_digits() {
            compact if compact.len() == 8 => (&compact[..4], &compact[4..6], &compact[6..]),
            year if year.len() == 4 => {
                self.skip_separator("년");
                self.take_markers();
                let month = self.take_digits();
                // An `L` after the month, as in `2028-05L-01`, marks a leap month.
                if self.take_word("l") {
                    self.is_lunar = true;
                    self.is_leap = true;
                }
                self.skip_separator("월");
                (year, month, self.take_digits())
            }
            _ => return None,
        };
        // In "2027-08 15:00" the third number is the hour.
        if self.rest.starts_with([':', '시']) {
            return None;
        }
        self.take_word("일");
        self.take_markers();
        let year = year.parse().ok()?;
        let month = month.parse().ok()?;
        let day = day.parse().ok()?;
        Some(lunar::Date { year, month, is_leap: self.is_leap, day })
    }

    /// Consumes markers, with the parentheses and punctuation around them.
    fn take_markers(&mut self) {
        loop {
            let before = self.rest;
            self.rest = before.trim_start_matches([' ', '.', '(']);
            let Some((_, is_leap)) = MARKERS.into_iter().find(|(marker, _)| self.take_word(marker)) else {
                self.rest = before;
                return;
            };
            self.is_lunar = true;
            self.is_leap = self.is_leap || is_leap;
            self.rest = self.rest.trim_start_matches([' ', '.', ':', ')']);
        }
    }

    /// Consumes a word if it comes next, ignoring ASCII case.
    fn take_word(&mut self, word: &str) -> bool {
        let found = self.rest.split_at_checked(word.len()).filter(|(start, _)| start.eq_ignore_ascii_case(word));
        self.rest = found.map_or(self.rest, |(_, rest)| rest);
        found.is_some()
    }

    fn skip_separator(&mut self, unit: &str) {
        self.rest = self.rest.trim_start();
        self.take_word(unit);
        self.rest = self.rest.trim_start_matches([' ', '.', '-', '/']);
    }

    fn take_digits(&mut self) -> &'a str {
        let (digits, rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        self.rest = rest;
        digits
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use unicode_normalization::UnicodeNormalization;

    use super::*;

    #[test]
    fn reads_the_forms_that_people_type() {
        for (given, solar) in [
            ("lunar 2027-08-15T09:00", "2027-09-15T09:00:00"),
            ("Lunar 2027-08-15T09:00:30.250", "2027-09-15T09:00:30.25"),
            ("음력 2027-08-15 09:00", "2027-09-15T09:00:00"),
            ("음력2027/8/15 24:00", "2027-09-16T00:00:00"),
            ("음 2027.8.15", "2027-09-15T00:00:00"),
            ("(음) 2027. 8. 15.", "2027-09-15T00:00:00"),
            ("2027. 8. 15.(음력) 9:30", "2027-09-15T09:30:00"),
            ("음력 20270815", "2027-09-15T00:00:00"),
            ("음력 ２０２７－０８－１５", "2027-09-15T00:00:00"),
            ("2027년 음력 8월 15일", "2027-09-15T00:00:00"),
            ("2027년 음력 8월 15일 (수) 오후 3시 30분", "2027-09-15T15:30:00"),
            // The solar calendar has no such day.
            ("lunar 2027-02-30", "2027-04-06T00:00:00"),
            ("음력 2028년 5월 1일", "2028-05-24T00:00:00"),
            ("음력 2028년 윤5월 1일", "2028-06-23T00:00:00"),
            ("2028년 윤 5월 1일", "2028-06-23T00:00:00"),
            ("음력 2028.5.1 (윤달)", "2028-06-23T00:00:00"),
            ("lunar 2028-05L-01", "2028-06-23T00:00:00"),
            ("2028-05L-01T09:00", "2028-06-23T09:00:00"),
        ] {
            for given in [given.to_owned(), given.nfd().collect()] {
                assert_eq!(parse_date_time(&given), Ok(Some(solar.parse().unwrap())), "{given}");
            }
        }
    }

    #[test]
    fn keeps_the_text_after_the_date() {
        assert_eq!(
            to_solar_if_marked_lunar("음력 2027-08-15T09:00 Asia/Seoul").unwrap().unwrap(),
            "2027-09-15 09:00 Asia/Seoul"
        );
        assert_eq!(to_solar_if_marked_lunar("음 2027.8.15 Turkey").unwrap().unwrap(), "2027-09-15 Turkey");
    }

    #[test]
    fn a_text_without_a_marker_is_not_lunar() {
        for given in ["", "2027-08-15", "2027년 8월 15일 09:00", "2027-08-15 Europe/London", "15 July 2027", "46432"]
        {
            assert_eq!(to_solar_if_marked_lunar(given), Ok(None), "{given}");
        }
    }

    #[test]
    fn rejects_incomplete_and_ambiguous_text() {
        for given in [
            "음력",
            "음력 8월 15일",
            "음력 27.8.15",
            "음력 2027-08 15:00",
            "음력 2027-08-15 9",
            "음력 2027-08-15 25:00",
            "음력 2027-08-15 (월)",
            "lunar 2027-08-15T09:00Z",
            "lunar 2027-08-15T09:00+09:00",
            "2028 윤년 5월 1일",
            "2027-08-15 09:00 음력",
        ] {
            assert_eq!(parse_date_time(given), Err(Error::Unreadable(given.into())));
        }
        assert!(matches!(parse_date_time("음력 2027년 윤5월 1일"), Err(Error::NoSuchDate(_))));
    }

    #[test]
    fn a_header_is_lunar_unless_it_also_allows_solar_dates() {
        assert_eq!(["발송일(음력)", "생일 (음)", "Lunar date"].map(is_lunar_header), [true; 3]);
        assert_eq!(["발송일", "다음 발송일", "생일(양력/음력)", "생일(양/음력)"].map(is_lunar_header), [false; 4]);
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(given in "(음|lunar |윤)?[0-9]{0,9}[-. 년월일윤L(0-9é]{0,12}.{0,4}") {
            let _ = parse_date_time(&given);
        }
    }
}
