//! The status of a series as callers see it, and the conversion of its occurrences to protobuf messages.

use business::series::{self, Date, NotRunReason, Series, State};
use proto::series::v1;

use super::calendar::{Occurrence, RuleWithDaysOff};
use super::days_off::MOVED_INTO_PAST_NOTE_SUFFIX;
use super::plan;
use crate::convert::timestamp_field_from_ms;

/// The number of upcoming occurrences in a status.
const UPCOMING_COUNT: usize = 3;

/// Returns the status of a series. `rule` is `None` if this node cannot calculate its dates.
pub(super) fn series_status(series: &Series, rule: Option<&RuleWithDaysOff>, now: u64) -> v1::SeriesStatus {
    let state = match series.state() {
        State::Active => v1::SeriesState::Active,
        State::Paused => v1::SeriesState::Paused,
        State::Ended => v1::SeriesState::Ended,
    };
    // A date is `missed` if an outage kept it from running, an `overlap` if earlier work was still running, and
    // `refused` if its work could not be scheduled.
    let series::DateCountsByResult { ran, missed, overlap, excluded, clock_change, refused, day_off } = series.counts;
    let future_exclusions = series.excluded_dates.iter().filter(|date| date.due_ms > series.handled_until);
    let mut status = v1::SeriesStatus {
        version: series.version,
        state: state.into(),
        waiting: series.date_awaiting_previous_work.clone().map(|date| date_to_proto(date, None)),
        last_trigger_id: series.latest_work_trigger_id.clone(),
        counts: Some(v1::SeriesCounts { ran, missed, overlap, excluded, clock_change, refused, day_off }),
        not_run: series
            .recent_not_run_dates
            .iter()
            .map(|skipped| date_to_proto(skipped.date.clone(), Some(skipped.why())))
            .collect(),
        excluded: future_exclusions.map(|date| date.local_time.clone()).collect(),
        skipped_in_a_row: series.skipped_in_a_row,
        replaced_in_a_row: series.replaced_in_a_row,
        description: rule.map(RuleWithDaysOff::describe).unwrap_or_default(),
        warnings: rule.map(|calendar| calendar.warnings(now)).unwrap_or_default(),
        ..v1::SeriesStatus::default()
    };
    if series.state() == State::Active {
        add_upcoming(&mut status, series, rule, now);
    }
    status
}

fn add_upcoming(status: &mut v1::SeriesStatus, series: &Series, rule: Option<&RuleWithDaysOff>, now: u64) {
    // After a change of the rule, a due date of a previous rule may still come first.
    let stored = series.dates_of_previous_rules.first().filter(|date| date.due_ms <= now).or(series.next_date.as_ref());
    let Some(rule) = rule else {
        let runs = |date: &&Date| {
            !date.is_rejected_for_clock_change && !date.is_day_off && !status.excluded.contains(&date.local_time)
        };
        status.next = stored.filter(runs).map(|date| date_to_proto(date.clone(), None));
        return;
    };
    let upcoming = plan::next_runs(series, rule, now, UPCOMING_COUNT);
    // The timer was set for the stored date. With days off, that date lags briefly behind a change of a holiday
    // calendar, so the calculated date is used.
    let stored = stored.filter(|date| series.settings.rule.days_off.is_none() && plan::will_run(series, rule, date));
    status.next =
        stored.or(upcoming.first().map(|occurrence| &occurrence.date)).map(|date| date_to_proto(date.clone(), None));
    status.upcoming =
        upcoming.into_iter().map(|occurrence| occurrence_proto_with_note(rule, occurrence, None)).collect();
    if series.settings.rule.days_off.is_none() {
        return;
    }
    let first = plan::all_unhandled_dates(series, rule, now).next();
    if let Some(date) = first.as_ref().filter(|date| date.day_off_note.ends_with(MOVED_INTO_PAST_NOTE_SUFFIX)) {
        status.warnings.push(format!("{} does not run: {}", date.local_time, date.day_off_note));
    }
    if first.is_some() && status.upcoming.is_empty() {
        status.warnings.push("no occurrence in the next ten years runs".to_owned());
    }
}

/// Converts an occurrence to its message, with the effects of days off and of clock changes in its note.
pub(super) fn occurrence_proto_with_note(
    rule: &RuleWithDaysOff,
    occurrence: Occurrence,
    reason: Option<NotRunReason>,
) -> v1::Occurrence {
    let mut notes = vec![occurrence.date.day_off_note.clone(), rule.clock_change_note(&occurrence)];
    notes.retain(|note| !note.is_empty());
    v1::Occurrence { note: notes.join("; "), ..date_to_proto(occurrence.date, reason) }
}

/// Converts a date to its message. `reason` is set if it does not run.
fn date_to_proto(date: Date, reason: Option<NotRunReason>) -> v1::Occurrence {
    let not_run = match reason {
        None => v1::NotRunReason::Unspecified,
        Some(NotRunReason::Missed) => v1::NotRunReason::Missed,
        Some(NotRunReason::Overlap) => v1::NotRunReason::Overlap,
        Some(NotRunReason::Excluded) => v1::NotRunReason::Excluded,
        Some(NotRunReason::ClockChange) => v1::NotRunReason::ClockChange,
        Some(NotRunReason::Refused) => v1::NotRunReason::Refused,
        Some(NotRunReason::DayOff) => v1::NotRunReason::DayOff,
    };
    let due = timestamp_field_from_ms(date.due_ms);
    v1::Occurrence { local_time: date.local_time, due, not_run: not_run.into(), note: date.day_off_note }
}
