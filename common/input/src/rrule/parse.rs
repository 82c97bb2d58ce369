//! Parses the text of an RFC 5545 recurrence rule. `RSCALE=DANGI` selects the Korean lunar calendar.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use jiff::civil::{DateTime, Time, Weekday};
use parking_lot::Mutex;

use super::scale::{CalendarScale, MonthCode};
use super::{Frequency, MissingDatePolicy, Rrule, RuleEnd};
use crate::lunar;

const WEEKDAYS: [(&str, Weekday); 7] = [
    ("MO", Weekday::Monday),
    ("TU", Weekday::Tuesday),
    ("WE", Weekday::Wednesday),
    ("TH", Weekday::Thursday),
    ("FR", Weekday::Friday),
    ("SA", Weekday::Saturday),
    ("SU", Weekday::Sunday),
];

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
            ordinals_and_weekdays: Vec::new(),
            set_positions: Vec::new(),
            calendar_scale: CalendarScale::Gregorian,
            missing_date_policy: MissingDatePolicy::Omit,
            end: RuleEnd::Never,
            last_period_cache: Mutex::default(),
        };
        let parts = split_parts(text);
        if parts.iter().any(|part| part.contains("DTSTART")) {
            return Err("expected no DTSTART: use the field start instead".into());
        }
        let mut part_names = BTreeSet::new();
        for part in parts.iter().map(String::as_str) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            if !part_names.insert(name) {
                return Err(format!("expected {name} only once"));
            }
            rule.parse_part(name, value).map_err(|expected| format!("expected {expected}, got {part:?}"))?;
        }
        let has_numbered_weekday = rule.ordinals_and_weekdays.iter().any(|(number, _)| *number != 0);
        let has_days = ["BYDAY", "BYMONTHDAY", "BYMONTH"].iter().any(|name| part_names.contains(name));
        match rule.frequency {
            _ if !part_names.contains("FREQ") => Err("expected FREQ, as in \"FREQ=WEEKLY;BYDAY=WE\"".into()),
            _ if part_names.contains("COUNT") && part_names.contains("UNTIL") => {
                Err("expected COUNT or UNTIL, not both".into())
            }
            Frequency::Daily | Frequency::Weekly if has_numbered_weekday => {
                Err("expected a number in BYDAY only with FREQ=MONTHLY or YEARLY".into())
            }
            Frequency::Weekly if !rule.month_days.is_empty() => Err("expected no BYMONTHDAY with FREQ=WEEKLY".into()),
            _ if part_names.contains("BYSETPOS") && !has_days => {
                Err("expected BYSETPOS only with BYDAY, BYMONTHDAY or BYMONTH".into())
            }
            _ if part_names.contains("SKIP") && !part_names.contains("RSCALE") => {
                Err("expected SKIP only with RSCALE=GREGORIAN or RSCALE=DANGI".into())
            }
            Frequency::Daily | Frequency::Weekly if rule.missing_date_policy != MissingDatePolicy::Omit => {
                Err("expected SKIP only with FREQ=MONTHLY or YEARLY".into())
            }
            _ if rule.calendar_scale == CalendarScale::Gregorian && rule.months.iter().any(|month| month.is_leap) => {
                Err("expected a leap month in BYMONTH only with RSCALE=DANGI".into())
            }
            _ if rule.calendar_scale == CalendarScale::KoreanLunar
                && rule.month_days.iter().any(|day| day.abs() > 30) =>
            {
                Err("expected BYMONTHDAY from 1 to 30, or from -30 to -1, with RSCALE=DANGI".into())
            }
            _ => rule.with_defaults_from_start(),
        }
    }

    /// Parses one part of the rule. The error states what was expected.
    fn parse_part(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "FREQ" => self.frequency = parse_frequency(value).ok_or("FREQ to be DAILY, WEEKLY, MONTHLY or YEARLY")?,
            "INTERVAL" => self.interval = parse_nonzero_number(value, 1..=1_000).ok_or("INTERVAL from 1 to 1000")?,
            "COUNT" => {
                self.end =
                    RuleEnd::Count(parse_nonzero_number(value, 1..=1_000).ok_or("COUNT from 1 to 1000")? as usize)
            }
            "UNTIL" => {
                self.end = parse_until(value).ok_or("UNTIL such as 20270103, 20270103T090000 or 20270103T000000Z")?
            }
            "WKST" => self.week_start = parse_weekday(value).ok_or("WKST such as MO")?,
            "BYMONTH" => {
                self.months =
                    parse_list(value, parse_month_code).ok_or("BYMONTH from 1 to 12, or a leap month such as 5L")?
            }
            "BYMONTHDAY" => {
                let days = parse_list(value, |item| parse_nonzero_number(item, -31..=31));
                self.month_days = days.ok_or("BYMONTHDAY from 1 to 31, or from -31 to -1")?;
            }
            "BYDAY" => {
                self.ordinals_and_weekdays =
                    parse_list(value, parse_numbered_weekday).ok_or("BYDAY such as MO,FR or 2TU or -1SU")?
            }
            "BYSETPOS" => {
                let positions = parse_list(value, |item| parse_nonzero_number(item, -366..=366));
                self.set_positions = positions.ok_or("BYSETPOS from 1 to 366, or from -366 to -1")?;
            }
            "RSCALE" => {
                self.calendar_scale =
                    parse_scale(value).ok_or("RSCALE to be GREGORIAN, or DANGI for Korean lunar dates")?
            }
            "SKIP" => {
                self.missing_date_policy =
                    parse_missing_date_policy(value).ok_or("SKIP to be OMIT, BACKWARD or FORWARD")?
            }
            _ => {
                return Err(
                    "only FREQ, INTERVAL, BYDAY, BYMONTHDAY, BYMONTH, BYSETPOS, WKST, RSCALE, SKIP, COUNT and UNTIL",
                );
            }
        }
        Ok(())
    }

    /// Derives the parts that the text omits from the start.
    fn with_defaults_from_start(mut self) -> Result<Rrule, String> {
        let Some(month) = self.calendar_scale.month_of(self.start.date()) else {
            let (first, last) = lunar::SUPPORTED_YEARS.into_inner();
            return Err(format!("expected a start in the lunar years {first} to {last} with RSCALE=DANGI"));
        };
        if self.ordinals_and_weekdays.is_empty() && self.month_days.is_empty() {
            match self.frequency {
                Frequency::Daily => {}
                // The ordinal 0 means every such weekday.
                Frequency::Weekly => self.ordinals_and_weekdays.push((0, self.start.weekday())),
                Frequency::Monthly | Frequency::Yearly => {
                    self.month_days.push(month.days.one_based_position(self.start.date()))
                }
            }
            if self.frequency == Frequency::Yearly && self.months.is_empty() {
                self.months.push(month.code);
            }
        }
        Ok(self)
    }
}

/// Splits a rule into parts such as `FREQ=DAILY`, in upper case and without spaces.
pub(super) fn split_parts(text: &str) -> Vec<String> {
    let text = text.to_ascii_uppercase().replace(' ', "");
    text.trim_start_matches("RRULE:").split(';').filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

fn parse_frequency(text: &str) -> Option<Frequency> {
    match text {
        "DAILY" => Some(Frequency::Daily),
        "WEEKLY" => Some(Frequency::Weekly),
        "MONTHLY" => Some(Frequency::Monthly),
        "YEARLY" => Some(Frequency::Yearly),
        _ => None,
    }
}

fn parse_scale(text: &str) -> Option<CalendarScale> {
    match text {
        "GREGORIAN" => Some(CalendarScale::Gregorian),
        "DANGI" => Some(CalendarScale::KoreanLunar),
        _ => None,
    }
}

fn parse_missing_date_policy(text: &str) -> Option<MissingDatePolicy> {
    match text {
        "OMIT" => Some(MissingDatePolicy::Omit),
        "BACKWARD" => Some(MissingDatePolicy::Backward),
        "FORWARD" => Some(MissingDatePolicy::Forward),
        _ => None,
    }
}

fn parse_month_code(text: &str) -> Option<MonthCode> {
    let digits = text.strip_suffix('L');
    Some(MonthCode { number: parse_nonzero_number(digits.unwrap_or(text), 1..=12)? as i8, is_leap: digits.is_some() })
}

/// Parses a non-zero number in this range.
fn parse_nonzero_number(text: &str, range: RangeInclusive<i32>) -> Option<i32> {
    text.parse().ok().filter(|number| *number != 0 && range.contains(number))
}

fn parse_list<T>(text: &str, parse_item: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    text.split(',').map(parse_item).collect()
}

fn parse_weekday(text: &str) -> Option<Weekday> {
    WEEKDAYS.iter().find(|(name, _)| *name == text).map(|(_, weekday)| *weekday)
}

/// Parses an item of BYDAY, such as `2TU`. An item without a number gets the ordinal 0, which means every such weekday.
fn parse_numbered_weekday(text: &str) -> Option<(i32, Weekday)> {
    let (digits, name) = text.split_at_checked(text.len().checked_sub(2)?)?;
    Some((if digits.is_empty() { 0 } else { parse_nonzero_number(digits, -53..=53)? }, parse_weekday(name)?))
}

/// Parses UNTIL. A date without a time includes the whole day.
fn parse_until(text: &str) -> Option<RuleEnd> {
    let local = |text: &str| DateTime::strptime("%Y%m%dT%H%M%S", text).ok().filter(|_| text.len() == 15);
    match text.strip_suffix('Z') {
        Some(text) => local(text).map(RuleEnd::UntilUtc),
        None if text.contains('T') => local(text).map(RuleEnd::UntilLocal),
        None => Some(RuleEnd::UntilLocal(
            local(&format!("{text}T000000"))?.date().to_datetime(Time::constant(23, 59, 59, 0)),
        )),
    }
}
