//! The meaning of a cron rule, independent of its dialect.

use std::collections::BTreeSet;

use jiff::ToSpan;
use jiff::civil::{Date, Time, Weekday};

pub type FieldValueSet = BTreeSet<i16>;

#[derive(Debug, PartialEq, Eq)]
pub struct Pattern {
    pub seconds: FieldValueSet,
    pub minutes: FieldValueSet,
    pub hours: FieldValueSet,
    pub days_of_month: BTreeSet<MonthDay>,
    pub months: FieldValueSet,
    pub weekdays: BTreeSet<WeekDay>,
    /// `None` matches every year.
    pub years: Option<FieldValueSet>,
    /// Whether a match of either `days` or `weekdays` is enough. Otherwise both must match.
    pub matches_day_or_weekday: bool,
}

/// An item of the day field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MonthDay {
    Number(i16),
    /// The day from Monday to Friday that is nearest to this day, in the same month.
    NearestWeekday(i16),
    /// Like `NearestWeekday`, but without a match if the day is a Sunday that ends the month.
    NearestWeekdayOrSkip(i16),
    /// This many days before the last day.
    DaysBeforeLast(i16),
    /// Like `NearestWeekday`, for this many days before the last day.
    WeekdayNearestDaysBeforeLast(i16),
}

/// An item of the weekday field. Monday is 1, and Sunday is 7.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WeekDay {
    Every(i16),
    Nth { nth: i16, weekday: i16 },
    Last(i16),
}

impl Pattern {
    pub fn matches(&self, date: Date) -> bool {
        self.years.as_ref().is_none_or(|years| years.contains(&date.year())) && self.matches_in_any_year(date)
    }

    /// Ignores the field of years.
    pub fn matches_in_any_year(&self, date: Date) -> bool {
        let day = || self.days_of_month.iter().any(|day| day.matches(date));
        let weekday = || self.weekdays.iter().any(|weekday| weekday.matches(date));
        self.months.contains(&date.month().into())
            && if self.matches_day_or_weekday { day() || weekday() } else { weekday() && day() }
    }

    /// Returns the times of a matching day, in order.
    pub fn times_of_day(&self) -> impl Iterator<Item = Time> {
        self.hours.iter().flat_map(move |hour| {
            self.minutes.iter().flat_map(move |minute| {
                self.seconds.iter().map(move |second| Time::constant(*hour as i8, *minute as i8, *second as i8, 0))
            })
        })
    }

    /// Returns a day of the rule that one of its months can lack, unless the rule also has that month's last day.
    pub fn day_missing_in_some_month(&self) -> Option<i16> {
        // A common year and a leap year have every length of a month.
        let months = [2001, 2004].into_iter().flat_map(|year| self.months.iter().map(move |month| (year, *month)));
        for (year, month) in months {
            let last = i16::from(jiff::civil::date(year, month as i8, 1).days_in_month());
            let last_days = [MonthDay::Number(last), MonthDay::DaysBeforeLast(0)];
            if last_days.iter().any(|day| self.days_of_month.contains(day)) {
                continue;
            }
            let missing = self.days_of_month.iter().filter_map(|day| day.number()).find(|number| *number > last);
            if missing.is_some() {
                return missing;
            }
        }
        None
    }

    /// Returns whether the rule has a fifth weekday, such as `FRI#5`, which most months lack.
    pub fn has_fifth_weekday(&self) -> bool {
        self.weekdays.iter().any(|weekday| matches!(weekday, WeekDay::Nth { nth: 5, .. }))
    }

    /// Returns whether two patterns match the same days and times of day. Both must match every year.
    pub fn has_same_occurrences(&self, other: &Pattern) -> bool {
        // These 28 years contain every combination of a year's length and its first weekday.
        let mut days = Date::constant(2001, 1, 1).series(1.day()).take_while(|day| day.year() <= 2028);
        self == other
            || ((&self.seconds, &self.minutes, &self.hours) == (&other.seconds, &other.minutes, &other.hours)
                && days.all(|day| self.matches(day) == other.matches(day)))
    }
}

impl MonthDay {
    /// Returns `None` for a day that counts from the end of the month.
    fn number(self) -> Option<i16> {
        match self {
            MonthDay::Number(day) | MonthDay::NearestWeekday(day) | MonthDay::NearestWeekdayOrSkip(day) => Some(day),
            MonthDay::DaysBeforeLast(_) | MonthDay::WeekdayNearestDaysBeforeLast(_) => None,
        }
    }

    fn matches(self, date: Date) -> bool {
        let day = i16::from(date.day());
        let last = i16::from(date.days_in_month());
        let nearest = |target: i16, skips_final_sunday: bool| {
            (1..=last).contains(&target)
                && match date.weekday().wrapping_add(target - day) {
                    Weekday::Saturday if target == 1 => day == 3,
                    Weekday::Saturday => day == target - 1,
                    Weekday::Sunday if target == last => !skips_final_sunday && day == target - 2,
                    Weekday::Sunday => day == target + 1,
                    _ => day == target,
                }
        };
        match self {
            MonthDay::Number(number) => day == number,
            MonthDay::NearestWeekday(number) => nearest(number, false),
            MonthDay::NearestWeekdayOrSkip(number) => nearest(number, true),
            MonthDay::DaysBeforeLast(offset) => day == last - offset,
            MonthDay::WeekdayNearestDaysBeforeLast(offset) => nearest(last - offset, false),
        }
    }
}

impl WeekDay {
    fn matches(self, date: Date) -> bool {
        let actual = i16::from(date.weekday().to_monday_one_offset());
        match self {
            WeekDay::Every(weekday) => weekday == actual,
            WeekDay::Nth { nth, weekday } => weekday == actual && i16::from(date.day() + 6) / 7 == nth,
            WeekDay::Last(weekday) => weekday == actual && date.day() + 7 > date.days_in_month(),
        }
    }
}

/// Converts a weekday number in which Sunday is 0 or 7 to one in which it is 7.
pub fn sunday_as_seven(weekday: i16) -> i16 {
    if weekday == 0 { 7 } else { weekday }
}
