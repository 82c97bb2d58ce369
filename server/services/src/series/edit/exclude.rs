//! ExcludeOccurrence: makes a series skip one occurrence or a whole day, or undoes that. This module finds the
//! occurrence or the day that the caller names.
//!
//! A `Date` is an occurrence: a name such as `2027-02-14T09:00`, and its timestamp. An occurrence on a day off, such as
//! a holiday, may be *moved* to another day.

use business::series::{CommandKind, Date, Exclude, Series};
use jiff::civil;
use node::error::Error;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::series::calendar::RuleWithDaysOff;
use crate::series::times::{self, SECOND_PASS_SUFFIX, TimeInput};
use crate::series::{SeriesHandler, manage, plan};

impl LeaderHandler<v1::ExcludeOccurrenceRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ExcludeOccurrenceRequest,
    ) -> Result<v1::ExcludeOccurrenceResponse, Error> {
        // Apply returns no series if that was changed after it was read. Look for the date again then.
        loop {
            let series = manage::read_series(leader, &message.id).await?;
            let rule = self.load_rule_with_days_off(leader.replica, leader.namespace, &series.settings.rule)?;
            let date = find_exclusion(&series, &rule, &message.local_time, message.undo)?;
            let local_time = date.local_time.clone();
            // Only the name and the timestamp are stored, so that exclusions stay small.
            let date = Date { is_day_off: false, day_off_note: String::new(), ..date };
            let exclude = CommandKind::Exclude(Exclude { date, undo: message.undo, series_version: series.version });
            // `replayed` is true if there was nothing to change.
            let (series, replayed) = self.change_series(leader, message.id.clone(), exclude).await?;
            if series.is_some() {
                return Ok(v1::ExcludeOccurrenceResponse { series, local_time, replayed });
            }
        }
    }
}

/// Returns the date or the whole day that `text` names.
fn find_exclusion(series: &Series, rule: &RuleWithDaysOff, text: &str, undo: bool) -> Result<Date, Error> {
    let Some(day) = times::parse_day(text) else {
        let other_dates = [series.excluded_dates.as_slice(), series.dates_of_previous_rules.as_slice()].concat();
        return find_named_date(&other_dates, rule, text);
    };
    // After an edit, the day's only run can be one of a previous rule.
    if !rule.is_frequent()
        && let Some(date) = find_date_of_previous_rules(series, rule, &day.to_string())
        && series.excluded_dates.iter().all(|excluded| excluded.local_time != day.to_string())
    {
        return Ok(date);
    }
    if means_midnight(series, rule, day, undo) {
        return find_named_date(&series.excluded_dates, rule, text);
    }
    day_exclusion(series, rule, day, undo)
}

/// Returns the date that a previous rule has left behind with this name, or on this day.
pub(super) fn find_date_of_previous_rules(series: &Series, rule: &RuleWithDaysOff, name: &str) -> Option<Date> {
    let mut dates = series.dates_of_previous_rules.iter();
    dates.find(|date| date.local_time == name || rule.is_on_or_moved_from(date, name)).cloned()
}

/// Returns whether a day without a time means its occurrence at 00:00, as in release 0.2.0, and not the whole day. It
/// does if that is the day's only occurrence, or is the exclusion to undo.
fn means_midnight(series: &Series, rule: &RuleWithDaysOff, day: civil::Date, undo: bool) -> bool {
    let (first, last) = rule.first_and_last_ms(day);
    let is_only_occurrence = rule
        .occurrences_after(first.saturating_sub(1), last)
        .take(2)
        .map(|occurrence| occurrence.date.due_ms)
        .eq([first]);
    let is_undone = undo && series.excluded_dates.iter().any(|date| date.due_ms == first);
    (is_only_occurrence || is_undone) && series.excluded_dates.iter().all(|date| date.local_time != day.to_string())
}

/// Returns the exclusion of a whole day: a `Date` whose name has no time. A day without occurrences is rejected,
/// because it is probably a mistake.
fn day_exclusion(series: &Series, rule: &RuleWithDaysOff, day: civil::Date, undo: bool) -> Result<Date, Error> {
    let name = day.to_string();
    let (_, last) = rule.first_and_last_ms(day);
    let has_occurrence = first_date_of_day(rule, day).is_some();
    if has_occurrence || undo || series.excluded_dates.iter().any(|date| date.local_time == name) {
        // The day can be excluded until its occurrences have run, which may be on another day.
        return Ok(Date {
            local_time: name,
            due_ms: rule.first_and_last_ms(rule.run_day_after_move(day)).1,
            ..Date::default()
        });
    }
    Err(not_an_occurrence(rule, last, &name))
}

/// Returns the first date that is on a day, or was moved away from it.
pub(super) fn first_date_of_day(rule: &RuleWithDaysOff, day: civil::Date) -> Option<Date> {
    [day, rule.run_day_after_move(day)].into_iter().find_map(|runs_on| {
        let (first, last) = rule.first_and_last_ms(runs_on);
        let date = rule.occurrences_after(first.saturating_sub(1), last).next()?.date;
        rule.is_on_or_moved_from(&date, &day.to_string()).then_some(date)
    })
}

/// Returns the date that `text` names: a date of the rule, or one of `other_dates`, which earlier rules had.
pub(super) fn find_named_date(other_dates: &[Date], rule: &RuleWithDaysOff, text: &str) -> Result<Date, Error> {
    // When the clocks go back, an hour repeats. The suffix selects the second of two equal local times.
    let without_second_pass_suffix = text.trim_end().strip_suffix(SECOND_PASS_SUFFIX);
    let requested = times::parse_time("local_time", without_second_pass_suffix.unwrap_or(text))?;
    let at = rule.resolve_time(requested);
    let (name, moved_at) = match requested {
        TimeInput::Local(local) => {
            let moved = rule.run_day_after_move(local.date()).to_datetime(local.time());
            (
                times::format_local_time(local, without_second_pass_suffix.is_some()),
                rule.resolve_time(TimeInput::Local(moved)),
            )
        }
        TimeInput::UnixMillis(_) => (String::new(), at),
    };
    let is_requested_date =
        |date: &Date| date.local_time == name || (date.due_ms == at && (name.is_empty() || rule.names_dates_in_utc()));
    let dates_near = |at: u64| {
        // The timestamp of a local time may be on either side of a clock change.
        let margin_ms = rule.nearby_clock_change_size_ms(at) + 1;
        rule.occurrences_after(at.saturating_sub(margin_ms), at + margin_ms).map(|occurrence| occurrence.date)
    };
    let occurrence =
        dates_near(at).chain(dates_near(moved_at)).chain(other_dates.iter().cloned()).find(is_requested_date);
    // A moved occurrence is also known by the local time at which it runs. It has a note on the day off that moved it.
    let moved_here = || dates_near(at).find(|date| date.due_ms == at && !date.day_off_note.is_empty());
    occurrence.or_else(moved_here).ok_or_else(|| not_an_occurrence(rule, at, text))
}

fn not_an_occurrence(rule: &RuleWithDaysOff, at: u64, text: &str) -> Error {
    let next = rule.occurrences_after(at.saturating_sub(1), plan::date_search_horizon(at)).next();
    let hint = next.map_or_else(String::new, |next| format!("; the next one is {}", next.date.local_time));
    let text = input::text::truncate_to_code_points(text, 64);
    Error::invalid("local_time", format!("expected an occurrence of the series, got {text:?}{hint}"))
}
