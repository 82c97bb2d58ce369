//! Cron rules in three dialects. Each dialect's parser produces a [`Pattern`], which matches days and times.
//!
//! - `unix`, `spring`, `quartz`: the parsers. `field` has what they share.
//! - `pasted`: rules inside quotes, a Java annotation or an Amazon EventBridge expression, and intervals.
//! - `pattern`: the meaning of a rule. `words` describes it in English.

mod field;
mod pasted;
mod pattern;
mod quartz;
mod spring;
#[cfg(test)]
mod tests;
mod unix;
mod words;

use std::fmt;

use jiff::civil::{Date, Time};

use field::{DAY, HOUR, MINUTE, MONTH, SECOND, WEEKDAY};
use pattern::Pattern;

const EXPECTED_FIELDS: &str = "expected five fields (minute, hour, day, month, weekday) such as \"30 9 * * MON-FRI\", \
                        or the six or seven fields of Spring or Quartz";
const SET_DIALECT_ADVICE: &str = "set cron_dialect (--dialect in the CLI)";

/// The syntax and the meaning of a rule's fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Unix,
    Spring,
    Quartz,
}

/// A parsed rule.
#[derive(Debug)]
pub struct Cron {
    pattern: Pattern,
    dialect: Dialect,
    /// The rule's fields, without quotes or other text around them.
    rule: String,
    /// Whether the caller named no dialect.
    is_dialect_inferred: bool,
    /// Whether the caller's text had nothing around the fields.
    has_only_fields: bool,
}

impl Cron {
    /// Parses a rule. Without a dialect, five fields are UNIX and seven are QUARTZ, and six are rejected if SPRING and
    /// QUARTZ give them different meanings. The error is a message for the caller.
    pub fn parse(text: &str, dialect: Option<Dialect>) -> Result<Cron, String> {
        let (rule, implied_dialect) = pasted::extract_fields(text)?;
        if let (Some(requested), Some(implied)) = (dialect, implied_dialect)
            && requested != implied
        {
            return Err(format!("{text:?} is a {implied} rule, but cron_dialect is {requested}"));
        }
        if !rule.is_ascii() {
            return Err(format!("{EXPECTED_FIELDS}, got characters that are not ASCII"));
        }
        let is_inferred = dialect.is_none();
        let (dialect, pattern) = match dialect.or(implied_dialect) {
            Some(dialect) => {
                (dialect, dialect.parse(&rule).map_err(|error| dialect.invalid_rule_message(text, &error))?)
            }
            None => infer_dialect_and_parse(&rule)?,
        };
        Ok(Cron { pattern, dialect, has_only_fields: rule == text, rule, is_dialect_inferred: is_inferred })
    }

    /// Returns the given or inferred dialect. It is SPRING if Spring and Quartz agree on a rule without a dialect.
    #[cfg(test)]
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Returns whether the rule matches this day.
    pub fn matches(&self, day: Date) -> bool {
        self.pattern.matches(day)
    }

    /// Works like [`matches`](Self::matches), but ignores the years of a Quartz rule.
    pub fn matches_in_any_year(&self, day: Date) -> bool {
        self.pattern.matches_in_any_year(day)
    }

    /// Returns 1 January of the first year of a Quartz rule, or `None` if the rule matches every year.
    pub fn first_possible_day(&self) -> Option<Date> {
        Date::new(*self.pattern.years.as_ref()?.first()?, 1, 1).ok()
    }

    /// Returns the times of a matching day, earliest first.
    pub fn times_of_day(&self) -> Vec<Time> {
        self.pattern.times_of_day().collect()
    }

    /// Returns whether the rule matches every hour of the day.
    pub fn runs_every_hour(&self) -> bool {
        self.pattern.hours.len() == 24
    }

    /// Describes the rule in English.
    pub fn describe(&self) -> String {
        format!("{}.", words::describe(&self.pattern))
    }

    /// Returns the ways in which the rule may not do what its author expects.
    pub fn warnings(&self) -> Vec<String> {
        let fields: Vec<&str> = self.rule.split_whitespace().collect();
        let kinds = [SECOND, MINUTE, HOUR, DAY, MONTH, WEEKDAY];
        let mut warnings = Vec::new();
        // A UNIX rule has no field for seconds.
        for (kind, text) in kinds.iter().skip(usize::from(self.dialect == Dialect::Unix)).zip(&fields) {
            for item in text.split(',') {
                let ignored =
                    if self.dialect == Dialect::Quartz { quartz::ignored_part_warning(kind, item) } else { None };
                warnings.extend(ignored.or_else(|| kind.uneven_step_warning(item)));
            }
        }
        warnings.extend(self.missing_day_warnings(&fields));
        if self.dialect == Dialect::Unix && self.is_dialect_inferred {
            let with_seconds = format!("0 {}", fields.join(" "));
            for other in [Dialect::Spring, Dialect::Quartz] {
                if let Some(other_pattern) =
                    other.parse(&with_seconds).ok().filter(|pattern| !pattern.has_same_occurrences(&self.pattern))
                {
                    warnings.push(format!(
                        "five fields are a UNIX rule, which means {:?}. In {other} they mean {:?}; for that, write \
                         {with_seconds:?} and {SET_DIALECT_ADVICE} to {other}",
                        words::describe(&self.pattern),
                        words::describe(&other_pattern),
                    ));
                }
            }
        }
        warnings
    }

    /// Warns of days that some months lack. Unlike an rrule, a cron rule cannot state what should happen then.
    fn missing_day_warnings(&self, fields: &[&str]) -> Vec<String> {
        let mut warnings = Vec::new();
        // A step such as `*/10` reaches day 31 only by chance.
        let day_field = fields.get(if self.dialect == Dialect::Unix { 2 } else { 3 });
        let has_step = day_field.is_some_and(|text| text.contains('/'));
        if !has_step && let Some(day) = self.pattern.day_missing_in_some_month() {
            warnings.push(format!(
                "a month without day {day} does not get that run. For the last day of each month, write L as the day"
            ));
        }
        if self.pattern.has_fifth_weekday() {
            let warning = "a month without that fifth weekday does not get that run. For the last one, write L instead \
                           of #5, as in FRIL";
            warnings.push(warning.to_owned());
        }
        warnings
    }

    /// Returns whether release 0.2.0, which has no dialects, gives the same text the same dates. Such a rule is stored
    /// without a dialect, so that repeating the `PutSeries` call for a series of that release changes nothing.
    pub fn means_same_without_dialect(&self) -> bool {
        // Apart from UNIX rules, that release accepts only macros such as `@daily`, and they mean the same in SPRING.
        self.has_only_fields && unix::is_valid_for_croner(&self.rule)
    }
}

/// Returns the seconds of EventBridge's `rate(5 minutes)` or of `@every 5m`, or `None` if the text is not a rate.
pub fn parse_interval_seconds(text: &str) -> Option<Result<u32, String>> {
    pasted::parse_interval_seconds(text)
}

impl Dialect {
    fn parse(self, rule: &str) -> Result<Pattern, String> {
        match self {
            Dialect::Unix => unix::parse(rule),
            Dialect::Spring => spring::parse(rule),
            Dialect::Quartz => quartz::parse(rule),
        }
    }

    fn invalid_rule_message(self, rule: &str, error: &str) -> String {
        format!("{rule:?} is not a valid {self} rule: {error}")
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Dialect::Unix => "UNIX",
            Dialect::Spring => "SPRING",
            Dialect::Quartz => "QUARTZ",
        })
    }
}

/// Parses a rule that has no dialect.
fn infer_dialect_and_parse(rule: &str) -> Result<(Dialect, Pattern), String> {
    let parse_as = |dialect: Dialect| match dialect.parse(rule) {
        Ok(pattern) => Ok((dialect, pattern)),
        Err(error) => Err(dialect.invalid_rule_message(rule, &error)),
    };
    match rule.split_whitespace().count() {
        1 if rule.trim().starts_with('@') => parse_as(Dialect::Unix),
        5 => parse_as(Dialect::Unix),
        6 => match (spring::parse(rule), quartz::parse(rule)) {
            (Ok(spring), Ok(quartz)) if !spring.has_same_occurrences(&quartz) => Err(format!(
                "{rule:?} means {:?} in SPRING, but {:?} in QUARTZ; {SET_DIALECT_ADVICE} to one of them",
                words::describe(&spring),
                words::describe(&quartz),
            )),
            (Ok(spring), _) => Ok((Dialect::Spring, spring)),
            (_, Ok(quartz)) => Ok((Dialect::Quartz, quartz)),
            _ if quartz::parse(&format!("0 {rule}")).is_ok() => {
                Err(format!("{rule:?} has a year and no seconds; if it is from EventBridge, write \"cron({rule})\""))
            }
            (Err(spring), Err(quartz)) if spring == quartz => Err(format!("{rule:?} is not a valid rule: {spring}")),
            (Err(spring), Err(quartz)) => {
                Err(format!("{rule:?} is not a valid rule. In SPRING: {spring}. In QUARTZ: {quartz}"))
            }
        },
        7 => parse_as(Dialect::Quartz),
        count => Err(format!("{EXPECTED_FIELDS}, got {count}")),
    }
}
