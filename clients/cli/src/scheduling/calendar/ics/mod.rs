//! Reads the days of the all-day events in an iCalendar file (RFC 5545).
//!
//! An observance is a day that holiday calendars list although it is not a day off, such as Parents' Day.

mod recurrence;
mod syntax;
#[cfg(test)]
mod tests;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use jiff::civil::Date;

use super::days::DayCollector;
use syntax::Event;

pub const FILE_MIB_MAX: u64 = 4;
/// The descriptions in Google's holiday calendars, in English and Korean: of a day off, of an observance, and the
/// second line of the latter.
const GOOGLE_DESCRIPTIONS: [[&str; 3]; 2] =
    [["Public holiday", "Observance", "To hide observances"], ["공휴일", "기념일", "기념일을 숨기려면"]];

/// Returns whether a file begins like an iCalendar file.
pub fn looks_like_icalendar(bytes: &[u8]) -> bool {
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii_start();
    text.get(..15).is_some_and(|start| start.eq_ignore_ascii_case(b"BEGIN:VCALENDAR"))
}

/// Returns the days of all events, except cancelled ones and observances. An event with a time of day is an error.
pub fn read(bytes: &[u8], this_year: i16) -> Result<DayCollector, String> {
    if bytes.len() as u64 > FILE_MIB_MAX << 20 {
        return Err(format!("expected at most {FILE_MIB_MAX} MiB"));
    }
    let text = syntax::decode_and_join_continued_lines(bytes)?;
    let mut days = DayCollector::default();
    let events = latest_revisions(syntax::parse_events(&text, &mut days.warnings)?);
    let is_holiday =
        |event: &Event<'_>| GOOGLE_DESCRIPTIONS.iter().any(|[holiday, ..]| event.value("DESCRIPTION") == Some(holiday));
    let is_holiday_feed = events.iter().any(is_holiday);
    let is_from_google = text.contains("PRODID:-//Google");
    let file = CalendarFile { recurring: recurring_events(&events)?, is_holiday_feed, is_from_google, this_year };
    for event in &events {
        file.add_event_days(event, &mut days).map_err(|error| event.error_with_location(&error))?;
    }
    Ok(days)
}

/// The properties of the whole file that are needed to read one event.
struct CalendarFile<'a> {
    /// By UID.
    recurring: BTreeMap<&'a str, RecurringEvent>,
    /// Whether any event has Google's description of a public holiday.
    is_holiday_feed: bool,
    is_from_google: bool,
    this_year: i16,
}

/// The state of a recurring event.
struct RecurringEvent {
    is_cancelled: bool,
    /// The occurrences that other events with the same UID move or cancel.
    replaced_occurrences: BTreeSet<Date>,
}

impl CalendarFile<'_> {
    fn add_event_days(&self, event: &Event<'_>, days: &mut DayCollector) -> Result<(), String> {
        let recurring = event.value("UID").and_then(|uid| self.recurring.get(uid));
        let is_replacement = event.value("RECURRENCE-ID").is_some();
        if is_cancelled(event) || (is_replacement && recurring.is_some_and(|series| series.is_cancelled)) {
            return Ok(());
        }
        let name = event.unescaped_text("SUMMARY");
        let (first, last) = value::first_and_last_day(event)?;
        if self.is_observance(event) {
            days.list_day_in_warning("observances are not days off, and are left out", &name, first);
            return Ok(());
        }
        // Outlook writes a lunar recurrence this way.
        if event.value("X-MICROSOFT-RRULE").is_some() {
            return Err("X-MICROSOFT-RRULE is not supported: export the calendar as CSV".to_owned());
        }
        if !recurrence::repeats(event) || is_replacement {
            return days.add_periods([(first, last)], &name);
        }
        // This call adds no day to `days`: it only records warnings there, and counts the days that it examines.
        let starts = recurrence::occurrence_start_days(event, first, self.this_year, days)?;
        let remaining = starts
            .into_iter()
            .filter(|start| recurring.is_none_or(|series| !series.replaced_occurrences.contains(start)));
        days.add_periods(remaining.map(|start| (start, start.saturating_add(last.duration_since(first)))), &name)
    }

    /// Returns whether Google marks an event as an observance. The word alone may describe a company's own anniversary,
    /// so it counts only in a holiday calendar.
    fn is_observance(&self, event: &Event<'_>) -> bool {
        let description = event.unescaped_text("DESCRIPTION");
        let (kind, rest) = description.split_once('\n').unwrap_or((&description, ""));
        // In other languages too, the second line gives the path to the setting that hides observances.
        let has_settings_path =
            self.is_from_google && !rest.trim().contains('\n') && rest.contains("Google") && rest.contains(" > ");
        has_settings_path
            || GOOGLE_DESCRIPTIONS.iter().any(|[_, observance, hint]| {
                rest.trim_start().starts_with(hint) || (self.is_holiday_feed && kind.trim() == *observance)
            })
    }
}

/// Removes each event that has a later revision: the same UID and RECURRENCE-ID, and a higher SEQUENCE.
fn latest_revisions<'a>(mut events: Vec<Event<'a>>) -> Vec<Event<'a>> {
    let identity = |event: &Event<'a>| {
        let uid = event.value("UID").filter(|uid| !uid.is_empty())?;
        Some((uid, event.value("RECURRENCE-ID").map(|id| value::parse_occurrence_day("RECURRENCE-ID", id))))
    };
    let sequence = |event: &Event<'a>| event.unescaped_text("SEQUENCE").parse::<u64>().unwrap_or(0);
    let mut highest = BTreeMap::new();
    for event in &events {
        let highest_so_far = highest.entry(identity(event)).or_insert(0);
        *highest_so_far = sequence(event).max(*highest_so_far);
    }
    events.retain(|event| identity(event).is_none() || sequence(event) == highest[&identity(event)]);
    events
}

/// Returns the recurring events by their UID.
fn recurring_events<'a>(events: &[Event<'a>]) -> Result<BTreeMap<&'a str, RecurringEvent>, String> {
    let mut by_uid = BTreeMap::new();
    for event in events.iter().filter(|event| recurrence::repeats(event) && event.value("RECURRENCE-ID").is_none()) {
        let state = RecurringEvent { is_cancelled: is_cancelled(event), replaced_occurrences: BTreeSet::new() };
        by_uid.extend(event.value("UID").map(|uid| (uid, state)));
    }
    for event in events {
        let series = event.value("UID").and_then(|uid| by_uid.get_mut(uid)).filter(|series| !series.is_cancelled);
        let Some((series, id)) = series.zip(event.properties_named("RECURRENCE-ID").next()) else { continue };
        if id.parameters.to_ascii_uppercase().contains("RANGE=") {
            return Err(event
                .error_with_location("RANGE in RECURRENCE-ID is not supported: end the event, and begin a new one"));
        }
        series.replaced_occurrences.insert(
            value::parse_occurrence_day("RECURRENCE-ID", id.value)
                .map_err(|error| event.error_with_location(&error))?,
        );
    }
    Ok(by_uid)
}

fn is_cancelled(event: &Event<'_>) -> bool {
    event
        .value("STATUS")
        .is_some_and(|status| ["CANCELLED", "CANCELED"].iter().any(|spelling| status.eq_ignore_ascii_case(spelling)))
}
