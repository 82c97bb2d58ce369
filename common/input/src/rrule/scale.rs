//! The calendars in which a recurrence rule counts its months and years: the values of RSCALE (RFC 7529).

use jiff::civil::Date;

use crate::lunar;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CalendarScale {
    Gregorian,
    /// The Korean lunar calendar.
    KoreanLunar,
}

/// A value of BYMONTH. A leap month sorts directly after the regular month of its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MonthCode {
    pub number: i8,
    pub is_leap: bool,
}

/// A month of a particular year.
#[derive(Clone, Copy, Debug)]
pub(super) struct Month {
    pub year: i16,
    pub code: MonthCode,
    /// A number that grows by one from each month to the next.
    pub sequence_number: i32,
    pub days: DayRange,
}

/// A range of consecutive days.
#[derive(Clone, Copy, Debug)]
pub(super) struct DayRange {
    pub first: Date,
    pub length: i32,
}

impl CalendarScale {
    /// Returns the month that contains a day, or `None` outside the years of this calendar.
    pub fn month_of(self, day: Date) -> Option<Month> {
        match self {
            CalendarScale::Gregorian => Some(Month {
                year: day.year(),
                code: MonthCode { number: day.month(), is_leap: false },
                sequence_number: i32::from(day.year()) * 12 + i32::from(day.month()),
                days: DayRange { first: day.first_of_month(), length: day.days_in_month().into() },
            }),
            CalendarScale::KoreanLunar => lunar::month_of(day).as_ref().map(Month::from_lunar),
        }
    }

    /// Returns the months of a year, in order.
    pub fn months_of_year(self, year: i16) -> Vec<Month> {
        match self {
            CalendarScale::Gregorian => {
                (1..=12).filter_map(|month| self.month_of(Date::new(year, month, 1).ok()?)).collect()
            }
            CalendarScale::KoreanLunar => lunar::months_of_year(year).iter().map(Month::from_lunar).collect(),
        }
    }

    /// Returns the days of the year that contains a day.
    pub fn days_of_year_containing(self, day: Date) -> Option<DayRange> {
        match self {
            CalendarScale::Gregorian => {
                Some(DayRange { first: day.first_of_year(), length: day.days_in_year().into() })
            }
            CalendarScale::KoreanLunar => {
                let months = lunar::months_of_year(lunar::month_of(day)?.year);
                let length = months.iter().map(|month| i32::from(month.day_count)).sum();
                Some(DayRange { first: months.first()?.first_day, length })
            }
        }
    }
}

impl Month {
    fn from_lunar(month: &lunar::Month) -> Month {
        Month {
            year: month.year,
            code: MonthCode { number: month.number, is_leap: month.is_leap },
            sequence_number: month.index as i32,
            days: DayRange { first: month.first_day, length: month.day_count.into() },
        }
    }
}

impl DayRange {
    /// Returns the position of a day. The first day has position 1.
    pub fn one_based_position(self, day: Date) -> i32 {
        day.duration_since(self.first).as_hours() as i32 / 24 + 1
    }

    /// Returns the day at a position, which may be outside the range.
    pub fn day_at_one_based_position(self, position: i32) -> Option<Date> {
        self.first.checked_add(jiff::SignedDuration::from_hours(24 * i64::from(position - 1))).ok()
    }

    pub fn iter(self) -> impl Iterator<Item = Date> {
        std::iter::successors(Some(self.first), |day| day.tomorrow().ok()).take(self.length as usize)
    }
}
