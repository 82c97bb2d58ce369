//! How often a rule has dates.
//!
//! A rule is *frequent* if it can have two dates in a day, and otherwise *daily or rarer*. The *period* of such a rule is
//! the longest of day, week, month and year in which it never has two dates. Dates count by their local names, before
//! days off move them.

use jiff::ToSpan;
use jiff::civil::{Date, DateTime};

use super::{CYCLE_START, CYCLE_YEARS, DAY_S, DayRule, LocalRule, Recurrence, RuleWithDaysOff};

/// A unit of the calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    Day,
    /// From Monday to Sunday.
    Week,
    Month,
    Year,
}

impl Period {
    const LONGEST_FIRST: [Period; 4] = [Period::Year, Period::Month, Period::Week, Period::Day];

    /// Returns the first day of the period that contains `day`.
    pub fn first_day(self, day: Date) -> Date {
        match self {
            Period::Day => day,
            Period::Week => day.saturating_sub(day.weekday().to_monday_zero_offset().days()),
            Period::Month => day.first_of_month(),
            Period::Year => day.first_of_year(),
        }
    }

    /// Returns the first day of the period to which a date of this rule belongs.
    pub fn of(self, rule: &RuleWithDaysOff, date: &business::series::Date) -> Date {
        self.first_day(rule.day_named_by(&date.local_time))
    }

    fn days_max(self) -> i64 {
        match self {
            Period::Day => 1,
            Period::Week => 7,
            Period::Month => 31,
            Period::Year => 366,
        }
    }
}

impl RuleWithDaysOff {
    /// Returns whether the rule can have two dates in a day. This takes constant time.
    pub fn is_frequent(&self) -> bool {
        match &self.recurrence {
            Recurrence::Interval { step_s, .. } => *step_s < DAY_S,
            Recurrence::Local(local) => local.times_of_day.len() > 1,
        }
    }

    /// Returns the longest period in which neither rule has two dates. Returns `None` if one of them is frequent, or
    /// has only a single date. This may test every day of 28 years.
    pub fn period_shared_with(&self, other: &RuleWithDaysOff) -> Option<Period> {
        let other_periods = other.periods_with_one_date();
        self.periods_with_one_date().into_iter().find(|period| other_periods.contains(period))
    }

    /// Returns the rule's own period, if it has one.
    pub fn period(&self) -> Option<Period> {
        self.periods_with_one_date().first().copied()
    }

    /// Returns the day of the rule's start, which is long ago if it has none.
    pub fn start_day(&self) -> Date {
        match &self.recurrence {
            Recurrence::Interval { first_s, .. } => self.day_of((*first_s).max(0).cast_unsigned() * 1_000),
            Recurrence::Local(local) => local.start.date(),
        }
    }

    /// Returns all periods in which the rule never has two dates, the longest first. A week can span two months, so a
    /// longer period does not imply the shorter ones.
    fn periods_with_one_date(&self) -> Vec<Period> {
        if self.is_frequent() {
            return Vec::new();
        }
        match &self.recurrence {
            Recurrence::Interval { step_s, .. } => {
                Period::LONGEST_FIRST.into_iter().filter(|period| period.days_max() * DAY_S <= *step_s).collect()
            }
            Recurrence::Local(local) => local.periods_with_one_day(),
        }
    }
}

impl LocalRule {
    fn periods_with_one_day(&self) -> Vec<Period> {
        let mut days = self.days_of_first_cycle().peekable();
        let Some(mut previous) = days.next() else { return Vec::new() };
        if days.peek().is_none() {
            return Vec::new();
        }

        let mut periods = Period::LONGEST_FIRST.to_vec();
        for day in days {
            periods.retain(|period| period.first_day(previous) != period.first_day(day));
            if periods == [Period::Day] {
                break;
            }
            previous = day;
        }
        periods
    }

    /// Returns the days with a date in the rule's first [`CYCLE_YEARS`].
    fn days_of_first_cycle(&self) -> impl Iterator<Item = Date> {
        let first_day = match &self.days {
            DayRule::Cron(cron) => cron.first_possible_day().unwrap_or(CYCLE_START).max(self.start.date()),
            DayRule::Rrule(_) => self.start.date(),
        };
        let mut end = DateTime::from(first_day.saturating_add(CYCLE_YEARS.years()));
        if let DayRule::Rrule(rrule) = &self.days {
            end = rrule.last_allowed_time(end).min(rrule.until_utc().unwrap_or(end));
        }
        let days = std::iter::successors(Some(first_day), |day| day.tomorrow().ok());
        days.take_while(move |day| *day <= end.date()).filter(|day| self.days.matches(*day))
    }
}

#[cfg(test)]
mod tests {
    use business::series::Rule;
    use node::time::zones::TimeZones;

    use super::*;

    /// Parses a number of hours, an rrule or a cron rule.
    fn parse(text: &str) -> RuleWithDaysOff {
        let mut rule = Rule { zone: "Asia/Seoul".into(), start: "2027-01-06T14:00".into(), ..Rule::default() };
        match text.parse::<u32>() {
            Ok(hours) => rule.every_s = hours * 3_600,
            Err(_) if text.starts_with("FREQ") => rule.rrule = text.into(),
            Err(_) => rule.cron = text.into(),
        }
        RuleWithDaysOff::from_rule(&rule, &TimeZones::bundled()).unwrap()
    }

    #[test]
    fn a_rule_is_frequent_if_it_can_have_two_dates_in_a_day() {
        for text in ["* * * * *", "0 9,18 25 * *", "23"] {
            assert!(parse(text).is_frequent(), "{text}");
        }
        for text in ["0 9 * * *", "24", "FREQ=DAILY", "FREQ=DAILY;COUNT=1"] {
            assert!(!parse(text).is_frequent(), "{text}");
        }
    }

    #[test]
    fn the_period_is_the_longest_in_which_neither_rule_has_two_dates() {
        for (first, second, expected) in [
            ("0 9 * * MON-FRI", "0 9 25 * *", Some(Period::Day)),
            ("0 9 * * SUN,MON", "0 9 * * MON", Some(Period::Day)),
            ("0 9 * * MON", "0 9 10,25 * *", Some(Period::Week)),
            ("FREQ=WEEKLY;INTERVAL=2", "168", Some(Period::Week)),
            ("0 9 25 * *", "0 9 L * *", Some(Period::Month)),
            ("0 9 25 1,7 *", "FREQ=YEARLY", Some(Period::Month)),
            ("0 9 29 2 *", "FREQ=YEARLY;COUNT=2", Some(Period::Year)),
            ("0 0 9 25 * ? 2040", "0 9 25 * *", Some(Period::Month)),
            ("24", "0 9 25 * *", Some(Period::Day)),
            ("0 9,18 * * *", "0 9 * * *", None),
            ("FREQ=DAILY;COUNT=1", "0 9 * * *", None),
            ("0 0 9 25 3 ? 2040", "0 9 * * *", None),
        ] {
            assert_eq!(parse(first).period_shared_with(&parse(second)), expected, "{first} and {second}");
            assert_eq!(parse(second).period_shared_with(&parse(first)), expected, "{second} and {first}");
        }
    }
}
