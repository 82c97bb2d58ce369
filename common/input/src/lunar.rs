//! The Korean lunar calendar (음력), for the lunar years in [`SUPPORTED_YEARS`].
//!
//! A month begins on the day of the new moon in Korea, and has 29 or 30 days. About every third year has a leap month
//! (윤달), which follows the regular month of the same number. A solar date is a date of the Gregorian calendar.
//!
//! [`Date::to_solar`] rejects a 30th or a leap month that does not exist, and its error names the nearest date that
//! does. Recurrence rules instead handle such dates as their `SKIP` part (RFC 7529) specifies.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use icu_calendar::cal::KoreanTraditional;
use jiff::civil;

/// The supported lunar years. For other years, `icu_calendar` only approximates the calendar.
pub const SUPPORTED_YEARS: RangeInclusive<i16> = 1900..=2100;

/// The solar date on which the first supported year begins.
const FIRST_DAY: civil::Date = civil::date(1900, 1, 31);

/// A lunar date, which may not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date {
    /// The solar year in which the lunar year begins.
    pub year: i16,
    /// The month, from 1 to 12.
    pub month: i8,
    /// Whether the date is in the leap month that follows `month`.
    pub is_leap: bool,
    /// The day, from 1 to 30.
    pub day: i8,
}

/// A month of a lunar year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Month {
    /// The solar year in which the lunar year begins.
    pub year: i16,
    /// The number, from 1 to 12.
    pub number: i8,
    /// Whether this is a leap month.
    pub is_leap: bool,
    /// The solar date of the first day.
    pub first_day: civil::Date,
    /// The length: 29 or 30 days.
    pub day_count: i8,
    /// The number of supported months before this one.
    pub index: usize,
}

impl Date {
    /// Returns the solar date. The error is a message for the caller.
    pub fn to_solar(self) -> Result<civil::Date, String> {
        if !SUPPORTED_YEARS.contains(&self.year) {
            return Err(format!(
                "expected a lunar year from {} to {}, got {}",
                SUPPORTED_YEARS.start(),
                SUPPORTED_YEARS.end(),
                self.year
            ));
        }
        if !(1..=12).contains(&self.month) || !(1..=30).contains(&self.day) {
            return Err(format!("expected a lunar month from 1 to 12 and a day from 1 to 30, got {self}"));
        }
        let months = months_of_year(self.year);
        let Some(month) = months.iter().find(|month| (month.number, month.is_leap) == (self.month, self.is_leap))
        else {
            let reason = match months.iter().find(|month| month.is_leap) {
                Some(leap) => format!("the leap month of {} follows month {}", self.year, leap.number),
                None => format!("{} has no leap month", self.year),
            };
            let regular = Date { is_leap: false, ..self };
            return Err(format!("{self} does not exist: {reason}; in the regular month, the date is {regular}"));
        };
        if self.day > month.day_count {
            let last = Date { day: month.day_count, ..self };
            return Err(format!(
                "{self} does not exist: the month ends on {last} (solar {})",
                month.solar_date(month.day_count)
            ));
        }
        Ok(month.solar_date(self.day))
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lunar {}-{:02}{}-{:02}", self.year, self.month, if self.is_leap { "L" } else { "" }, self.day)
    }
}

impl Month {
    /// Returns the solar date of a day, counted from 1.
    fn solar_date(&self, day: i8) -> civil::Date {
        self.first_day + jiff::SignedDuration::from_hours(24 * (i64::from(day) - 1))
    }
}

/// Returns the month that contains a solar date, or `None` outside the supported years.
pub fn month_of(day: civil::Date) -> Option<Month> {
    let month = MONTHS[MONTHS.partition_point(|month| month.first_day <= day).checked_sub(1)?];
    (month.index + 1 < MONTHS.len() || day <= month.solar_date(month.day_count)).then_some(month)
}

/// Returns the 12 or 13 months of a year in order, or none if the year is not supported.
pub fn months_of_year(year: i16) -> &'static [Month] {
    &MONTHS[MONTHS.partition_point(|month| month.year < year)..MONTHS.partition_point(|month| month.year <= year)]
}

/// All supported months, in order. Recurrence rules test every day of many years, and a search here is faster than a
/// conversion.
static MONTHS: LazyLock<Vec<Month>> = LazyLock::new(|| {
    let mut months = Vec::new();
    let mut first = FIRST_DAY;
    loop {
        let solar = icu_calendar::Date::try_new_iso(first.year().into(), first.month() as u8, first.day() as u8);
        let lunar = solar.expect("the date is valid").to_calendar(KoreanTraditional::new());
        let month = Month {
            year: lunar.cyclic_year().related_iso as i16,
            number: lunar.month().number() as i8,
            is_leap: lunar.month().to_input().is_leap(),
            first_day: first,
            day_count: lunar.days_in_month() as i8,
            index: months.len(),
        };
        if !SUPPORTED_YEARS.contains(&month.year) {
            return months;
        }
        months.push(month);
        first = month.solar_date(month.day_count + 1);
    }
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_lunar_dates() {
        for ((year, month, is_leap, day), solar) in [
            ((1900, 1, false, 1), "1900-01-31"),
            ((2025, 6, false, 1), "2025-06-25"),
            ((2025, 6, true, 1), "2025-07-25"),
            ((2026, 12, false, 30), "2027-02-06"),
            // In these two years, the Chinese year begins a day earlier.
            ((2027, 1, false, 1), "2027-02-07"),
            ((2028, 1, false, 1), "2028-01-27"),
            ((2027, 8, false, 15), "2027-09-15"),
            ((2028, 5, true, 1), "2028-06-23"),
            ((2033, 11, true, 1), "2033-12-22"),
        ] {
            let solar: civil::Date = solar.parse().unwrap();
            assert_eq!(Date { year, month, is_leap, day }.to_solar(), Ok(solar));
            let found = month_of(solar).unwrap();
            assert_eq!((found.year, found.number, found.is_leap), (year, month, is_leap), "{solar}");
        }
    }

    #[test]
    fn rejects_dates_that_do_not_exist() {
        for ((year, month, is_leap, day), message) in [
            ((2027, 1, false, 30), "the month ends on lunar 2027-01-29 (solar 2027-03-07)"),
            ((2027, 5, true, 1), "lunar 2027-05L-01 does not exist: 2027 has no leap month"),
            ((2028, 4, true, 1), "the leap month of 2028 follows month 5"),
            ((2027, 13, false, 1), "month from 1 to 12"),
            ((2027, 1, false, 0), "day from 1 to 30"),
            ((2027, 1, false, 31), "day from 1 to 30"),
            ((1899, 12, false, 1), "from 1900 to 2100"),
            ((2101, 1, false, 1), "from 1900 to 2100"),
        ] {
            let error = Date { year, month, is_leap, day }.to_solar().unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn solar_dates_outside_the_supported_years_have_no_month() {
        assert_eq!(month_of(civil::date(1900, 1, 30)), None);
        assert_eq!(month_of(civil::date(2101, 1, 28)).map(|month| (month.year, month.number)), Some((2100, 12)));
        assert_eq!(month_of(civil::date(2101, 1, 29)), None);
        assert_eq!(months_of_year(2101), []);
    }
}
