//! Converts wanted calendars to the form in which they would be stored.

use std::collections::BTreeSet;

use business::calendar::{self, CALENDARS_MAX, Calendar, KOREAN_HOLIDAYS_ID};
use node::validate::Violations;
use proto::series::v1;

use crate::series::days_off;
use crate::series::named_calendars::{is_public_holiday, parse_date, parse_days};

/// Returns false for a deleted calendar, and for a built-in one without corrections.
pub(super) fn is_configured(calendar: &Calendar) -> bool {
    let has_corrections = !calendar.days.is_empty() || !calendar.removed_built_in_days.is_empty();
    !calendar.is_deleted && (calendar.id != KOREAN_HOLIDAYS_ID || has_corrections)
}

pub(super) fn to_proto(calendar: Calendar) -> v1::CalendarSettings {
    let days = calendar.days.into_iter().map(|(date, name)| v1::CalendarDay { date, name, built_in: false });
    v1::CalendarSettings { id: calendar.id, days: days.collect(), removed: calendar.removed_built_in_days }
}

/// Validates the calendars of the request's field `field`. `stored` has those of the namespace.
pub(super) fn normalize_all(
    v: &mut Violations,
    field: &str,
    wanted: &[v1::CalendarSettings],
    stored: &[Calendar],
) -> Vec<Calendar> {
    let stored_ids = stored.iter().filter(|calendar| !calendar.is_deleted).map(|calendar| &calendar.id);
    let ids: BTreeSet<_> = stored_ids.chain(wanted.iter().map(|calendar| &calendar.id)).collect();
    let count = ids.into_iter().filter(|id| *id != KOREAN_HOLIDAYS_ID).count();
    v.require(count <= CALENDARS_MAX, field, || {
        format!("expected at most {CALENDARS_MAX} calendars, including those that the namespace has, got {count}")
    });
    let mut calendars = Vec::new();
    for (index, calendar) in wanted.iter().enumerate() {
        let stored = stored.iter().find(|stored| stored.id == calendar.id).cloned().unwrap_or_default();
        calendars.push(normalize(v, &format!("{field}[{index}]"), calendar, stored));
    }
    calendars
}

fn normalize(v: &mut Violations, field: &str, wanted: &v1::CalendarSettings, stored: Calendar) -> Calendar {
    days_off::check_calendar_id(v, &format!("{field}.id"), &wanted.id);
    let days_field = format!("{field}.days");
    let days = parse_days(v, &days_field, &wanted.days);
    let mut calendar = Calendar { id: wanted.id.clone(), days, ..Calendar::default() };
    if wanted.id == KOREAN_HOLIDAYS_ID {
        calendar.removed_built_in_days = parse_removed_holidays(v, field, wanted, &calendar, &stored);
        keep_names_of_built_in_calendar(&mut calendar, stored);
    } else {
        v.require(wanted.removed.is_empty(), &format!("{field}.removed"), || {
            format!("expected only for {KOREAN_HOLIDAYS_ID}: leave these dates out of days")
        });
    }
    if let Some(expected) = calendar::expected_size_if_too_large(&calendar) {
        v.push(&days_field, format!("expected {expected}"));
    }
    calendar
}

fn parse_removed_holidays(
    v: &mut Violations,
    calendar_field: &str,
    wanted: &v1::CalendarSettings,
    added: &Calendar,
    stored: &Calendar,
) -> Vec<String> {
    let mut removed = BTreeSet::new();
    for (index, text) in wanted.removed.iter().enumerate() {
        let field = format!("{calendar_field}.removed[{index}]");
        let Some(date) = parse_date(v, &field, text) else { continue };
        // An earlier release may have listed a holiday that this one does not.
        let is_holiday = is_public_holiday(&date) || stored.removed_built_in_days.contains(&date);
        v.require(is_holiday, &field, || format!("expected a public holiday, got {date}"));
        v.require(!added.days.contains_key(&date), &field, || format!("expected {date} in either days or removed"));
        removed.insert(date);
    }
    removed.into_iter().collect()
}

/// UpdateCalendar can clear a name only by removing its day, which could start a run before the day is added again. So
/// the days that remain off keep their names. A public holiday without a name of its own is not stored.
fn keep_names_of_built_in_calendar(calendar: &mut Calendar, stored: Calendar) {
    calendar.days.retain(|date, name| !name.is_empty() || !is_public_holiday(date));
    for (date, stored_name) in stored.days {
        let is_holiday = is_public_holiday(&date) && !calendar.removed_built_in_days.contains(&date);
        if calendar.days.get(&date).map_or(is_holiday, String::is_empty) {
            calendar.days.insert(date, stored_name);
        }
    }
}
