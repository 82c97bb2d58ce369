//! Recurrence rules of RFC 5545. They select days only: the time of day comes from the start.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use jiff::civil::{Date, DateTime, Time, Weekday};

const WEEKDAYS: [(&str, Weekday); 7] = [
    ("MO", Weekday::Monday),
    ("TU", Weekday::Tuesday),
    ("WE", Weekday::Wednesday),
    ("TH", Weekday::Thursday),
    ("FR", Weekday::Friday),
    ("SA", Weekday::Saturday),
    ("SU", Weekday::Sunday),
];

/// A rule with its start. Parts that the text omits are derived from the start.
#[derive(Debug)]
pub(super) struct Rrule {
    start: DateTime,
    frequency: Frequency,
    interval: i32,
    week_start: Weekday,
    months: Vec<i32>,
    /// Negative days count from the end of the month.
    month_days: Vec<i32>,
    /// Weekdays with their ordinal in the month or year. 0 means every such weekday.
    weekdays: Vec<(i32, Weekday)>,
    end: End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Frequency {
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Never,
    Count(usize),
    Local(DateTime),
    Utc(DateTime),
}

impl Rrule {
    /// Parses a rule, ignoring case and an optional `RRULE:` prefix. The error is a message for the caller.
    pub fn parse(text: &str, start: DateTime) -> Result<Rrule, String> {
        let mut rule = Rrule {
            start,
            frequency: Frequency::Daily,
            interval: 1,
            week_start: Weekday::Monday,
            months: Vec::new(),
            month_days: Vec::new(),
            weekdays: Vec::new(),
            end: End::Never,
        };
        let text = text.to_ascii_uppercase().replace(' ', "");
        if text.contains("DTSTART") {
            return Err("expected no DTSTART: use the field start instead".into());
        }
        let mut seen = BTreeSet::new();
        for part in text.trim_start_matches("RRULE:").split(';').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            if !seen.insert(name) {
                return Err(format!("expected {name} only once"));
            }
            rule.set(name, value).map_err(|expected| format!("expected {expected}, got {part:?}"))?;
        }
        let is_numbered = rule.weekdays.iter().any(|(number, _)| *number != 0);
        match rule.frequency {
            _ if !seen.contains("FREQ") => Err("expected FREQ, as in \"FREQ=WEEKLY;BYDAY=WE\"".into()),
            _ if seen.contains("COUNT") && seen.contains("UNTIL") => Err("expected COUNT or UNTIL, not both".into()),
            Frequency::Daily | Frequency::Weekly if is_numbered => {
                Err("expected a number in BYDAY only with FREQ=MONTHLY or YEARLY".into())
            }
            Frequency::Weekly if !rule.month_days.is_empty() => Err("expected no BYMONTHDAY with FREQ=WEEKLY".into()),
            _ => Ok(rule.filled()),
        }
    }

    /// Parses one part of the rule. The error states what was expected.
    fn set(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "FREQ" => self.frequency = frequency(value).ok_or("FREQ to be DAILY, WEEKLY, MONTHLY or YEARLY")?,
            "INTERVAL" => self.interval = number(value, 1..=1_000).ok_or("INTERVAL from 1 to 1000")?,
            "COUNT" => self.end = End::Count(number(value, 1..=1_000).ok_or("COUNT from 1 to 1000")? as usize),
            "UNTIL" => self.end = until(value).ok_or("UNTIL such as 20270103, 20270103T090000 or 20270103T000000Z")?,
            "WKST" => self.week_start = weekday(value).ok_or("WKST such as MO")?,
            "BYMONTH" => self.months = list(value, |item| number(item, 1..=12)).ok_or("BYMONTH from 1 to 12")?,
            "BYMONTHDAY" => {
                let days = list(value, |item| number(item, -31..=31));
                self.month_days = days.ok_or("BYMONTHDAY from 1 to 31, or from -31 to -1")?;
            }
            "BYDAY" => self.weekdays = list(value, numbered_weekday).ok_or("BYDAY such as MO,FR or 2TU or -1SU")?,
            _ => return Err("only FREQ, INTERVAL, BYDAY, BYMONTHDAY, BYMONTH, WKST, COUNT and UNTIL"),
        }
        Ok(())
    }

    fn filled(mut self) -> Rrule {
        if self.weekdays.is_empty() && self.month_days.is_empty() {
            match self.frequency {
                Frequency::Daily => {}
                Frequency::Weekly => self.weekdays.push((0, self.start.weekday())),
                Frequency::Monthly | Frequency::Yearly => self.month_days.push(self.start.day().into()),
            }
            if self.frequency == Frequency::Yearly && self.months.is_empty() {
                self.months.push(self.start.month().into());
            }
        }
        self
    }

    /// Returns whether the rule matches this day, which must not be before the start. Ignores the end of the rule.
    pub fn matches(&self, day: Date) -> bool {
        let (of_month, month_length) = (i32::from(day.day()), i32::from(day.days_in_month()));
        let is_month_day = |wanted: &i32| [of_month, of_month - month_length - 1].contains(wanted);
        (self.months.is_empty() || self.months.contains(&day.month().into()))
            && (self.month_days.is_empty() || self.month_days.iter().any(is_month_day))
            && (self.weekdays.is_empty() || self.weekdays.iter().any(|wanted| self.is_weekday(day, *wanted)))
            && self.periods_until(day) % self.interval == 0
    }

    fn is_weekday(&self, day: Date, (number, weekday): (i32, Weekday)) -> bool {
        let (place, length) = match self.frequency == Frequency::Yearly && self.months.is_empty() {
            true => (i32::from(day.day_of_year()), i32::from(day.days_in_year())),
            false => (i32::from(day.day()), i32::from(day.days_in_month())),
        };
        day.weekday() == weekday && [0, (place + 6) / 7, -((length - place) / 7 + 1)].contains(&number)
    }

    /// Returns the number of days, weeks, months or years between the start and this day.
    fn periods_until(&self, day: Date) -> i32 {
        let start = self.start.date();
        let (days, years) = (day.duration_since(start).as_hours() as i32 / 24, i32::from(day.year() - start.year()));
        match self.frequency {
            Frequency::Daily => days,
            Frequency::Weekly => (days + i32::from(start.weekday().since(self.week_start))) / 7,
            Frequency::Monthly => years * 12 + i32::from(day.month() - start.month()),
            Frequency::Yearly => years,
        }
    }

    /// Returns the last local time that the rule allows, or `limit` if that is earlier.
    pub fn last(&self, limit: DateTime) -> DateTime {
        match self.end {
            End::Never | End::Utc(_) => limit,
            End::Local(until) => until.min(limit),
            End::Count(count) => {
                let days = std::iter::successors(Some(self.start.date()), |day| day.tomorrow().ok());
                let last = days.take_while(|day| *day <= limit.date()).filter(|day| self.matches(*day)).nth(count - 1);
                last.map_or(limit, |day| day.to_datetime(self.start.time()).min(limit))
            }
        }
    }

    /// Returns the end of the rule, if it is given in UTC.
    pub fn until_utc(&self) -> Option<DateTime> {
        if let End::Utc(until) = self.end { Some(until) } else { None }
    }

    /// Describes the rule in English.
    pub fn describe(&self) -> String {
        let unit = ["day", "week", "month", "year"][self.frequency as usize];
        let every = if self.interval == 1 { unit.to_owned() } else { format!("{} {unit}s", self.interval) };
        let time = self.start.strftime(if self.start.second() == 0 { "%H:%M" } else { "%H:%M:%S" });
        let mut parts = vec![format!("Every {every} at {time}")];
        let weekdays = self.weekdays.iter().map(|(number, weekday)| match number {
            0 => format!("{weekday:?}"),
            _ => format!("the {} {weekday:?}", ordinal(*number)),
        });
        let month_days = self.month_days.iter().map(|day| format!("the {} day", ordinal(*day)));
        let months = self.months.iter().map(|month| Date::constant(2000, *month as i8, 1).strftime("%B").to_string());
        let lists: [(_, Vec<String>); 3] =
            [("on", weekdays.collect()), ("on", month_days.collect()), ("in", months.collect())];
        let lists = lists.iter().filter(|(_, items)| !items.is_empty());
        parts.extend(lists.map(|(word, items)| format!("{word} {}", items.join(" or "))));
        parts.extend(match self.end {
            End::Never => None,
            End::Count(1) => Some("once".to_owned()),
            End::Count(count) => Some(format!("{count} times")),
            End::Local(until) => Some(format!("until {until}")),
            End::Utc(until) => Some(format!("until {until}Z")),
        });
        parts.join(", ") + "."
    }
}

fn frequency(text: &str) -> Option<Frequency> {
    match text {
        "DAILY" => Some(Frequency::Daily),
        "WEEKLY" => Some(Frequency::Weekly),
        "MONTHLY" => Some(Frequency::Monthly),
        "YEARLY" => Some(Frequency::Yearly),
        _ => None,
    }
}

/// Parses a non-zero number in this range.
fn number(text: &str, range: RangeInclusive<i32>) -> Option<i32> {
    text.parse().ok().filter(|number| *number != 0 && range.contains(number))
}

fn list<T>(text: &str, item: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    text.split(',').map(item).collect()
}

fn weekday(text: &str) -> Option<Weekday> {
    WEEKDAYS.iter().find(|(name, _)| *name == text).map(|(_, weekday)| *weekday)
}

fn numbered_weekday(text: &str) -> Option<(i32, Weekday)> {
    let (digits, name) = text.split_at_checked(text.len().checked_sub(2)?)?;
    Some((if digits.is_empty() { 0 } else { number(digits, -53..=53)? }, weekday(name)?))
}

/// Parses UNTIL. A date without a time includes the whole day.
fn until(text: &str) -> Option<End> {
    let local = |text: &str| DateTime::strptime("%Y%m%dT%H%M%S", text).ok().filter(|_| text.len() == 15);
    match text.strip_suffix('Z') {
        Some(text) => local(text).map(End::Utc),
        None if text.contains('T') => local(text).map(End::Local),
        None => Some(End::Local(local(&format!("{text}T000000"))?.date().to_datetime(Time::constant(23, 59, 59, 0)))),
    }
}

/// Returns an ordinal such as `2nd`, `last` or `2nd last`.
fn ordinal(number: i32) -> String {
    let suffix = match (number % 10, number / 10) {
        (1, 0 | 2..) => "st",
        (2, 0 | 2..) => "nd",
        (3, 0 | 2..) => "rd",
        _ => "th",
    };
    match number {
        -1 => "last".to_owned(),
        ..0 => format!("{} last", ordinal(-number)),
        _ => format!("{number}{suffix}"),
    }
}
