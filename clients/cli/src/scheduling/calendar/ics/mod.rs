//! Reads the days of the all-day events in an iCalendar file (RFC 5545).

mod recurrence;
mod syntax;
#[cfg(test)]
mod tests;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use jiff::civil::Date;

use super::days::Days;
use syntax::Event;

pub const FILE_MIB_MAX: u64 = 4;
/// The descriptions in Google's holiday calendars, in English and Korean: of a day off, of an observance, and the
/// second line of the latter.
const GOOGLE: [[&str; 3]; 2] =
    [["Public holiday", "Observance", "To hide observances"], ["공휴일", "기념일", "기념일을 숨기려면"]];

/// Returns whether a file begins like an iCalendar file.
pub fn is_calendar(bytes: &[u8]) -> bool {
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii_start();
    text.get(..15).is_some_and(|start| start.eq_ignore_ascii_case(b"BEGIN:VCALENDAR"))
}

/// Returns the days of all events, except cancelled ones and observances. An event with a time of day is an error.
pub fn read(bytes: &[u8], this_year: i16) -> Result<Days, String> {
    if bytes.len() as u64 > FILE_MIB_MAX << 20 {
        return Err(format!("expected at most {FILE_MIB_MAX} MiB"));
    }
    let (text, mut days) = (syntax::unfold(bytes)?, Days::default());
    let events = latest_revisions(syntax::events(&text, &mut days.warnings)?);
    let is_holiday = |event: &Event<'_>| GOOGLE.iter().any(|[holiday, ..]| event.value("DESCRIPTION") == Some(holiday));
    let (is_holiday_feed, is_from_google) = (events.iter().any(is_holiday), text.contains("PRODID:-//Google"));
    let file = File { recurring: recurring(&events)?, is_holiday_feed, is_from_google, this_year };
    for event in &events {
        file.add(event, &mut days).map_err(|error| event.named(&error))?;
    }
    Ok(days)
}

/// The properties of the whole file that are needed to read one event.
struct File<'a> {
    /// By UID.
    recurring: BTreeMap<&'a str, Recurring>,
    is_holiday_feed: bool,
    is_from_google: bool,
    this_year: i16,
}

/// The state of a recurring event.
struct Recurring {
    is_cancelled: bool,
    /// The occurrences that other events with the same UID move or cancel.
    replaced: BTreeSet<Date>,
}

impl File<'_> {
    fn add(&self, event: &Event<'_>, days: &mut Days) -> Result<(), String> {
        let recurring = event.value("UID").and_then(|uid| self.recurring.get(uid));
        let is_replacement = event.value("RECURRENCE-ID").is_some();
        if is_cancelled(event) || (is_replacement && recurring.is_some_and(|whole| whole.is_cancelled)) {
            return Ok(());
        }
        let (name, (first, last)) = (event.text("SUMMARY"), value::period(event)?);
        if self.is_observance(event) {
            days.warn("observances are not days off, and are left out", &name, first);
            return Ok(());
        }
        // Outlook writes a lunar recurrence this way.
        if event.value("X-MICROSOFT-RRULE").is_some() {
            return Err("X-MICROSOFT-RRULE is not supported: export the calendar as CSV".to_owned());
        }
        if !recurrence::repeats(event) || is_replacement {
            return days.add([(first, last)], &name);
        }
        let starts = recurrence::starts(event, first, self.this_year, days)?;
        let kept = starts.into_iter().filter(|start| recurring.is_none_or(|whole| !whole.replaced.contains(start)));
        days.add(kept.map(|start| (start, start.saturating_add(last.duration_since(first)))), &name)
    }

    /// Returns whether Google marks an event as an observance. The word alone may describe a company's own anniversary,
    /// so it counts only in a holiday calendar.
    fn is_observance(&self, event: &Event<'_>) -> bool {
        let description = event.text("DESCRIPTION");
        let (kind, rest) = description.split_once('\n').unwrap_or((&description, ""));
        // In other languages too, the second line gives the path to the setting that hides observances.
        let has_path =
            self.is_from_google && !rest.trim().contains('\n') && rest.contains("Google") && rest.contains(" > ");
        has_path
            || GOOGLE.iter().any(|[_, observance, hint]| {
                rest.trim_start().starts_with(hint) || (self.is_holiday_feed && kind.trim() == *observance)
            })
    }
}

/// Removes each event that has a revision with a higher SEQUENCE.
fn latest_revisions<'a>(mut events: Vec<Event<'a>>) -> Vec<Event<'a>> {
    let identity = |event: &Event<'a>| {
        let uid = event.value("UID").filter(|uid| !uid.is_empty())?;
        Some((uid, event.value("RECURRENCE-ID").map(|id| value::occurrence("RECURRENCE-ID", id))))
    };
    let sequence = |event: &Event<'a>| event.text("SEQUENCE").parse::<u64>().unwrap_or(0);
    let mut highest = BTreeMap::new();
    for event in &events {
        let known = highest.entry(identity(event)).or_insert(0);
        *known = sequence(event).max(*known);
    }
    events.retain(|event| identity(event).is_none() || sequence(event) == highest[&identity(event)]);
    events
}

/// Returns the recurring events by their UID.
fn recurring<'a>(events: &[Event<'a>]) -> Result<BTreeMap<&'a str, Recurring>, String> {
    let mut found = BTreeMap::new();
    for event in events.iter().filter(|event| recurrence::repeats(event) && event.value("RECURRENCE-ID").is_none()) {
        let state = Recurring { is_cancelled: is_cancelled(event), replaced: BTreeSet::new() };
        found.extend(event.value("UID").map(|uid| (uid, state)));
    }
    for event in events {
        let whole = event.value("UID").and_then(|uid| found.get_mut(uid)).filter(|whole| !whole.is_cancelled);
        let Some((whole, id)) = whole.zip(event.all("RECURRENCE-ID").next()) else { continue };
        if id.parameters.to_ascii_uppercase().contains("RANGE=") {
            return Err(event.named("RANGE in RECURRENCE-ID is not supported: end the event, and begin a new one"));
        }
        whole.replaced.insert(value::occurrence("RECURRENCE-ID", id.value).map_err(|error| event.named(&error))?);
    }
    Ok(found)
}

fn is_cancelled(event: &Event<'_>) -> bool {
    event
        .value("STATUS")
        .is_some_and(|status| ["CANCELLED", "CANCELED"].iter().any(|it| status.eq_ignore_ascii_case(it)))
}
