//! Recurrence rules of RFC 5545, with the calendars of RFC 7529. They select days only: the time of day comes from the
//! start.
//!
//! A period is one day, week, month or year, according to FREQ. Most rules can test a day by itself. BYSETPOS and SKIP
//! depend on the other days of the period, so these rules list the whole period.
//!
//! `describe` puts a rule into words, and `scale` has the calendars in which a rule counts its months and years.
//! `gaps` finds the rules that silently leave out some of them.

mod describe;
mod gaps;
mod parse;
mod scale;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use jiff::civil::{Date, DateTime, Weekday};
use parking_lot::Mutex;

pub use gaps::Gap;
use scale::{CalendarScale, DayRange, Month, MonthCode};

/// A rule with its start. Parts that the text omits are derived from the start.
#[derive(Debug)]
pub struct Rrule {
    start: DateTime,
    frequency: Frequency,
    interval: i32,
    week_start: Weekday,
    /// BYMONTH. Each is the number of a month, and whether it is a leap month.
    months: Vec<MonthCode>,
    /// Negative days count from the end of the month.
    month_days: Vec<i32>,
    /// Weekdays with their ordinal in the month or year. 0 means every such weekday.
    ordinals_and_weekdays: Vec<(i32, Weekday)>,
    /// BYSETPOS. Negative positions count from the end of the period.
    set_positions: Vec<i32>,
    /// RSCALE: the calendar in which months and years are counted.
    calendar_scale: CalendarScale,
    missing_date_policy: MissingDatePolicy,
    end: RuleEnd,
    /// The period that was listed last, and its dates. Callers test consecutive days.
    last_period_cache: Mutex<Option<(DayRange, BTreeSet<Date>)>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Frequency {
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RuleEnd {
    Never,
    Count(usize),
    UntilLocal(DateTime),
    UntilUtc(DateTime),
}

/// SKIP: the treatment of a day or a leap month that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MissingDatePolicy {
    Omit,
    Backward,
    Forward,
}

impl Rrule {
    /// Returns whether the rule matches this day, which must not be before the start. Ignores the end of the rule.
    pub fn matches(&self, day: Date) -> bool {
        if self.set_positions.is_empty() && self.missing_date_policy == MissingDatePolicy::Omit {
            return self.passes_filters(day) && self.is_in_interval(day);
        }
        let mut cache = self.last_period_cache.lock();
        if !cache.as_ref().is_some_and(|(period, _)| (1..=period.length).contains(&period.one_based_position(day))) {
            *cache = self.period_of(day).map(|period| (period, self.dates_around(period)));
        }
        cache.as_ref().is_some_and(|(_, dates)| dates.contains(&day))
    }

    /// Returns the last local time that the rule allows, or `limit` if that is earlier.
    pub fn last_allowed_time(&self, limit: DateTime) -> DateTime {
        match self.end {
            RuleEnd::Never | RuleEnd::UntilUtc(_) => limit,
            RuleEnd::UntilLocal(until) => until.min(limit),
            RuleEnd::Count(count) => {
                let days = std::iter::successors(Some(self.start.date()), |day| day.tomorrow().ok());
                let last = days.take_while(|day| *day <= limit.date()).filter(|day| self.matches(*day)).nth(count - 1);
                last.map_or(limit, |day| day.to_datetime(self.start.time()).min(limit))
            }
        }
    }

    /// Returns the end of the rule, if it is given in UTC.
    pub fn until_utc(&self) -> Option<DateTime> {
        if let RuleEnd::UntilUtc(until) = self.end { Some(until) } else { None }
    }

    /// Returns whether the rule has neither COUNT nor UNTIL.
    pub fn is_endless(&self) -> bool {
        self.end == RuleEnd::Never
    }

    /// Returns whether the rule counts lunar months and years.
    pub fn is_lunar(&self) -> bool {
        self.calendar_scale == CalendarScale::KoreanLunar
    }

    /// Returns whether a day matches BYMONTH, BYMONTHDAY and BYDAY.
    fn passes_filters(&self, day: Date) -> bool {
        let Some(month) = self.calendar_scale.month_of(day) else { return false };
        let is_month_day =
            |wanted: &i32| position_from_start(*wanted, month.days.length) == month.days.one_based_position(day);
        (self.months.is_empty() || self.months.contains(&month.code))
            && (self.month_days.is_empty() || self.month_days.iter().any(is_month_day))
            && self.matches_weekday(day)
    }

    /// Returns whether a day matches BYDAY.
    fn matches_weekday(&self, day: Date) -> bool {
        let has_ordinal = |ordinal: i32| {
            let range = match self.frequency == Frequency::Yearly && self.months.is_empty() {
                true => self.calendar_scale.days_of_year_containing(day),
                false => self.calendar_scale.month_of(day).map(|month| month.days),
            };
            range.is_some_and(|range| {
                let position = range.one_based_position(day);
                // Such a weekday has two ordinals: one from the start of the range, and a negative one from its end.
                [(position + 6) / 7, -((range.length - position) / 7 + 1)].contains(&ordinal)
            })
        };
        let is_match =
            |&(number, weekday): &(i32, Weekday)| day.weekday() == weekday && (number == 0 || has_ordinal(number));
        self.ordinals_and_weekdays.is_empty() || self.ordinals_and_weekdays.iter().any(is_match)
    }

    /// Returns whether INTERVAL selects the period of this day. Periods before the start are not selected.
    fn is_in_interval(&self, day: Date) -> bool {
        let start = self.start.date();
        let days = day.duration_since(start).as_hours() as i32 / 24;
        let months = || self.calendar_scale.month_of(start).zip(self.calendar_scale.month_of(day));
        let periods = match self.frequency {
            Frequency::Daily => Some(days),
            Frequency::Weekly => Some((days + i32::from(start.weekday().since(self.week_start))).div_euclid(7)),
            Frequency::Monthly => months().map(|(start, month)| month.sequence_number - start.sequence_number),
            Frequency::Yearly => months().map(|(start, month)| i32::from(month.year - start.year)),
        };
        periods.is_some_and(|periods| periods >= 0 && periods % self.interval == 0)
    }

    fn period_of(&self, day: Date) -> Option<DayRange> {
        let single_day = DayRange { first: day, length: 1 };
        match self.frequency {
            Frequency::Daily => Some(single_day),
            Frequency::Weekly => Some(DayRange {
                first: single_day.day_at_one_based_position(1 - i32::from(day.weekday().since(self.week_start)))?,
                length: 7,
            }),
            Frequency::Monthly => self.calendar_scale.month_of(day).map(|month| month.days),
            Frequency::Yearly => self.calendar_scale.days_of_year_containing(day),
        }
    }

    /// Returns the dates of a period. With SKIP it adds those of both neighbours, which can move into the period.
    fn dates_around(&self, period: DayRange) -> BTreeSet<Date> {
        // These positions are outside the period: the day before it, and the day after it.
        let neighbours =
            [0, period.length + 1].into_iter().filter(|_| self.missing_date_policy != MissingDatePolicy::Omit);
        let periods = neighbours
            .filter_map(|position| self.period_of(period.day_at_one_based_position(position)?))
            .chain([period]);
        periods.filter(|period| self.is_in_interval(period.first)).flat_map(|period| self.dates_of(period)).collect()
    }

    /// Returns the dates that a period generates, after BYSETPOS.
    fn dates_of(&self, period: DayRange) -> Vec<Date> {
        let mut dates: Vec<Date> = if self.missing_date_policy == MissingDatePolicy::Omit {
            period.iter().filter(|day| self.passes_filters(*day)).collect()
        } else {
            let days = self.months_of(period).into_iter().flat_map(|month| self.days_of(month.days));
            days.filter(|day| self.matches_weekday(*day)).collect()
        };
        dates.sort_unstable();
        dates.dedup();
        if self.set_positions.is_empty() {
            return dates;
        }
        let index = |position: &i32| usize::try_from(position_from_start(*position, dates.len() as i32) - 1).ok();
        self.set_positions.iter().filter_map(|position| dates.get(index(position)?).copied()).collect()
    }

    /// Returns the months that BYMONTH selects in a month or a year. In a year, SKIP replaces a missing leap month.
    fn months_of(&self, period: DayRange) -> Vec<Month> {
        let Some(first) = self.calendar_scale.month_of(period.first) else { return Vec::new() };
        let is_listed = |month: &Month| self.months.is_empty() || self.months.contains(&month.code);
        if self.frequency == Frequency::Monthly {
            return [first].into_iter().filter(is_listed).collect();
        }
        let year = self.calendar_scale.months_of_year(first.year);
        let missing = self.months.iter().filter(|code| year.iter().all(|month| month.code != **code));
        let replacements = missing.filter_map(|code| {
            let regular = year.iter().find(|month| month.code.number == code.number)?;
            match self.missing_date_policy {
                MissingDatePolicy::Omit => None,
                MissingDatePolicy::Backward => Some(*regular),
                MissingDatePolicy::Forward => {
                    self.calendar_scale.month_of(regular.days.day_at_one_based_position(regular.days.length + 1)?)
                }
            }
        });
        year.iter().copied().filter(is_listed).chain(replacements).collect()
    }

    /// Returns the days that BYMONTHDAY selects in a month. SKIP replaces a missing day by the nearest day before or
    /// after it, which can be in another month.
    fn days_of(&self, month: DayRange) -> Vec<Date> {
        if self.month_days.is_empty() {
            return month.iter().collect();
        }
        let positions = self.month_days.iter().map(|day| position_from_start(*day, month.length));
        let days = positions.filter_map(|position| match self.missing_date_policy {
            MissingDatePolicy::Omit => {
                month.day_at_one_based_position(position).filter(|_| (1..=month.length).contains(&position))
            }
            MissingDatePolicy::Backward => month.day_at_one_based_position(position.clamp(0, month.length)),
            MissingDatePolicy::Forward => month.day_at_one_based_position(position.clamp(1, month.length + 1)),
        });
        days.collect()
    }
}

/// Converts a position that is negative, and so counts from the end, to one that counts from 1.
fn position_from_start(position: i32, length: i32) -> i32 {
    if position < 0 { length + 1 + position } else { position }
}
