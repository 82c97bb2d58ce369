//! Finds the rules that leave out months or years without saying so, such as `FREQ=MONTHLY;BYMONTHDAY=31`.

use jiff::ToSpan;
use jiff::civil::{Date, DateTime};

use super::parse::split_parts;
use super::{Frequency, Rrule};

/// So many years contain every combination of a year's length and its first weekday.
const COMPARED_YEARS: i16 = 28;

/// A date that a rule leaves out because its month or year lacks it, and the two ways to correct the rule.
#[derive(Debug, PartialEq, Eq)]
pub struct Gap {
    /// The first day on which only `filling_rule` runs.
    pub first_day: Date,
    /// The rule that runs on the nearest date that exists.
    pub filling_rule: String,
    /// The rule that has the same dates as the given one, and states that with SKIP.
    pub omitting_rule: String,
}

impl Gap {
    /// Returns `None` if the rule is invalid, has SKIP, or leaves out nothing before its end.
    pub fn find(text: &str, start: DateTime) -> Option<Gap> {
        let rule = Rrule::parse(text, start).ok()?;
        let mut parts = split_parts(text);
        if parts.iter().any(|part| part.starts_with("SKIP=")) {
            return None;
        }
        let filling_rule = rule.filling_parts(&parts)?.join(";");
        let first_day = rule.first_day_only_in(&Rrule::parse(&filling_rule, start).ok()?)?;
        add_skip(&mut parts, "OMIT");
        Some(Gap { first_day, filling_rule, omitting_rule: parts.join(";") })
    }
}

impl Rrule {
    /// Returns the parts of a rule that replaces each missing date. Returns `None` if all dates always exist.
    fn filling_parts(&self, parts: &[String]) -> Option<Vec<String>> {
        let has_rare_day = self.month_days.iter().any(|day| day.abs() > self.shortest_month_days());
        let has_leap_month = self.months.iter().any(|month| month.is_leap);
        let mut filling = Vec::new();
        for part in parts {
            filling.push(match part.split_once('=') {
                Some(("BYDAY", weekdays)) => format!("BYDAY={}", self.replace_rare_weekdays(weekdays)),
                _ => part.clone(),
            });
        }
        if has_rare_day || has_leap_month {
            // SKIP replaces a day only in a monthly or yearly rule, and a leap month only in a yearly one. Without
            // INTERVAL and BYSETPOS, a rule that names its days has the same dates with a longer period.
            let can_lengthen_period =
                self.interval == 1 && self.set_positions.is_empty() && !self.month_days.is_empty();
            if can_lengthen_period && (has_leap_month || self.frequency == Frequency::Daily) {
                let frequency = filling.iter_mut().find(|part| part.starts_with("FREQ="))?;
                *frequency = if has_leap_month { "FREQ=YEARLY" } else { "FREQ=MONTHLY" }.to_owned();
            }
            add_skip(&mut filling, "BACKWARD");
        }
        (filling.as_slice() != parts).then_some(filling)
    }

    /// SKIP does not apply to weekdays, so this replaces the fifth Friday by the last one, and likewise the others.
    fn replace_rare_weekdays(&self, weekdays: &str) -> String {
        let counts_in_year = self.frequency == Frequency::Yearly && self.months.is_empty();
        let rare_ordinal = if counts_in_year { 53 } else { 5 };
        let mut items = Vec::new();
        for item in weekdays.split(',') {
            // The rule is valid, so each item ends in two ASCII letters.
            let (digits, name) = item.split_at(item.len() - 2);
            items.push(match digits.parse::<i32>() {
                Ok(ordinal) if ordinal.abs() == rare_ordinal => format!("{}{name}", -ordinal.signum()),
                _ => item.to_owned(),
            });
        }
        items.join(",")
    }

    /// Returns the first day before the end of this rule that only `other` matches.
    fn first_day_only_in(&self, other: &Rrule) -> Option<Date> {
        let limit = self.start.saturating_add(COMPARED_YEARS.years());
        let last = self.until_utc().unwrap_or(limit).min(self.last_allowed_time(limit));
        let mut days = self.start.date().series(1.day()).take_while(|day| *day <= last.date());
        days.find(|day| other.matches(*day) && !self.matches(*day))
    }
}

/// Adds SKIP, and the RSCALE that it needs.
fn add_skip(parts: &mut Vec<String>, policy: &str) {
    if !parts.iter().any(|part| part.starts_with("RSCALE=")) {
        parts.insert(0, "RSCALE=GREGORIAN".to_owned());
    }
    parts.push(format!("SKIP={policy}"));
}
