//! Finds the days on which a recurring event begins.

use std::collections::BTreeSet;

use input::rrule::Rrule;
use jiff::civil::{Date, DateTime, date};

use super::super::days::{DayCollector, SUPPORTED_YEARS, days_between_inclusive};
use super::syntax::Event;
use super::value;

/// A rule without an end is expanded for this many years after the current one, as far as series look ahead.
const YEARS_AHEAD: i16 = 10;
const RULE_BYTES_MAX: usize = 512;

/// Returns whether an event has occurrences besides its start.
pub fn repeats(event: &Event<'_>) -> bool {
    ["RRULE", "RDATE"].into_iter().any(|name| event.value(name).is_some_and(|value| !value.is_empty()))
}

/// Returns the first day of each of an event's occurrences, by its RRULE, RDATE and EXDATE. No day is added to
/// `collector`: it only collects warnings, and limits how many days are examined for one file.
pub fn occurrence_start_days(
    event: &Event<'_>,
    start: Date,
    this_year: i16,
    collector: &mut DayCollector,
) -> Result<BTreeSet<Date>, String> {
    if event.value("EXRULE").is_some() {
        return Err("EXRULE is not supported: list the days in EXDATE".to_owned());
    }
    let name = event.unescaped_text("SUMMARY");
    let mut starts = BTreeSet::new();
    let mut rules = event.properties_named("RRULE").map(|rule| rule.value).filter(|rule| !rule.is_empty());
    match (rules.next(), rules.next()) {
        (None, _) => starts.extend([start]),
        (Some(rule), None) => starts.extend(expand(&parse_rule(rule, start)?, (&name, start), this_year, collector)?),
        (Some(_), Some(_)) => return Err("expected at most one RRULE".to_owned()),
    }
    let list = |name| {
        event
            .properties_named(name)
            .flat_map(|list| list.value.split(','))
            .map(str::trim)
            .filter(|text| !text.is_empty())
    };
    for text in list("RDATE") {
        starts.insert(value::parse_whole_day(text).map_err(|error| format!("RDATE: {error}"))?);
    }
    for text in list("EXDATE") {
        starts.remove(&value::parse_occurrence_day("EXDATE", text)?);
    }
    Ok(starts)
}

fn parse_rule(text: &str, start: Date) -> Result<Rrule, String> {
    if text.len() > RULE_BYTES_MAX {
        return Err(format!("expected an RRULE of at most {RULE_BYTES_MAX} bytes, got {}", text.len()));
    }
    Rrule::parse(text, start.into()).map_err(|error| format!("RRULE: {error}"))
}

/// Returns the days that a rule matches. A rule without an end is limited, with a warning.
fn expand(
    rule: &Rrule,
    (name, start): (&str, Date),
    this_year: i16,
    collector: &mut DayCollector,
) -> Result<Vec<Date>, String> {
    let last_supported_day = date(*SUPPORTED_YEARS.end(), 12, 31);
    let last = match rule.until_utc() {
        Some(until) => value::infer_local_day(until).unwrap_or(last_supported_day),
        None => rule.last_allowed_time(DateTime::from(last_supported_day)).date(),
    };
    if !rule.is_endless() {
        // Finding the end of a rule with COUNT has already examined these days, so they count against the limit.
        collector.charge_day_budget(start, last.min(last_supported_day))?;
    }
    // Some programs write the year 9999 for "never".
    let (first, last) = if last >= last_supported_day {
        let last = date((this_year.max(start.year()) + YEARS_AHEAD).min(last_supported_day.year()), 12, 31);
        collector.list_day_in_warning(
            "events that repeat without an end are listed from last year until the day shown",
            name,
            last,
        );
        (start.max(date(this_year - 1, 1, 1)), last)
    } else {
        (start.max(date(*SUPPORTED_YEARS.start(), 1, 1)), last)
    };
    if first == start && !rule.matches(start) {
        collector.list_day_in_warning(
            "events whose start does not match their rule begin with the first day that does",
            name,
            start,
        );
    }
    collector.charge_day_budget(first, last)?;
    Ok(days_between_inclusive(first, last).filter(|day| rule.matches(*day)).collect())
}
