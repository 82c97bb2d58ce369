//! Switches a series to a new rule, and keeps track of the dates that its previous rules have left behind.
//!
//! The leader decides which of those dates stay, and on which day the new rule begins, because that takes a calendar.
//! Apply only checks that the series is still as the leader read it.

use super::command::{Handover, PutSeries, RuleChange};
use super::record::{Date, Rule, Series, State};

/// Returns whether two rules differ at most in their days off.
pub fn differ_only_in_days_off(old: &Rule, new: &Rule) -> bool {
    *new == Rule { days_off: new.days_off.clone(), ..old.clone() }
}

/// Returns whether the series has changed, or has handled a date, since the leader calculated `change`.
pub(super) fn is_outdated(change: &RuleChange, series: &Series) -> bool {
    let has_advanced = |handover: &Handover| {
        handover.read_handled_until != series.handled_until
            || handover.read_previous_date_count != series.dates_of_previous_rules.len() as u64
    };
    change.dates_revision != series.dates_revision || change.handover.as_ref().is_some_and(has_advanced)
}

/// Replaces the dates of a series with those of the rule in `put`. With `keeps_dates`, a handled date stays handled,
/// even if new days off move it into the future.
pub fn switch_dates(series: &mut Series, put: &PutSeries, keeps_dates: bool, now: u64) {
    let change = put.rule_change.clone().unwrap_or_default();
    series.first_day_of_rule = change.first_day;
    series.before_edits = change.before_edits.map(Box::new);
    series.catch_up_runs_in_a_row = 0;
    let Some(handover) = change.handover else { return switch_at_once(series, put, keeps_dates, now) };

    series.dates_of_previous_rules = handover.dates;
    series.last_date_name_of_previous_rules = handover.last_date_name;
    series.excluded_dates = handover.excluded_dates;
    series.last_handled_date_name.clear();
    series.next_date = None;
    // A first day already keeps the rule's past dates from running. `handled_until` then stays, so that a new day off
    // which moves the first date into the past does not cancel it.
    if series.first_day_of_rule.is_empty() {
        series.handled_until = series.handled_until.max(put.effective_since);
    }
}

/// Begins the new rule now. Of the old rule, only the oldest due date stays.
fn switch_at_once(series: &mut Series, put: &PutSeries, keeps_dates: bool, now: u64) {
    series.dates_of_previous_rules.retain(|date| date.due_ms <= now);
    if series.state() == State::Active && series.dates_of_previous_rules.is_empty() {
        series.dates_of_previous_rules.extend(series.next_date.take().filter(|date| date.due_ms <= now));
    }
    let newest_due_date = series.dates_of_previous_rules.last();

    // The old rule may have advanced since the leader calculated the dates. What it has run must not run again.
    series.handled_until =
        series.handled_until.max(put.effective_since).max(newest_due_date.map_or(0, |date| date.due_ms));
    series.next_date = put.first_date.clone().filter(|first| first.due_ms > series.handled_until);
    if !keeps_dates {
        series.last_handled_date_name.clear();
    } else if let Some(date) = newest_due_date {
        series.last_handled_date_name.clone_from(&date.local_time);
    }
    series.last_date_name_of_previous_rules.clear();
}

/// Ignores all dates up to `now`, as the end of a pause does.
pub fn ignore_dates_until(series: &mut Series, now: u64) {
    series.before_edits = None;
    remove_due_until(series, now);
    series.handled_until = series.handled_until.max(now);
}

/// Removes the dates of previous rules up to a handled date. Returns whether that date was one of them.
pub(super) fn remove_handled(series: &mut Series, date: &Date) -> bool {
    let index = series.dates_of_previous_rules.iter().position(|previous| previous == date);
    match index {
        Some(index) => remove_oldest(series, index + 1),
        None => remove_due_until(series, date.due_ms),
    }
    index.is_some()
}

fn remove_due_until(series: &mut Series, until: u64) {
    let count = series.dates_of_previous_rules.partition_point(|date| date.due_ms <= until);
    remove_oldest(series, count);
}

fn remove_oldest(series: &mut Series, count: usize) {
    // Only a rule with a first day can have a period, and so needs the name.
    let needs_last_name = !series.first_day_of_rule.is_empty();
    for date in series.dates_of_previous_rules.drain(..count) {
        if needs_last_name && date.local_time > series.last_date_name_of_previous_rules {
            series.last_date_name_of_previous_rules = date.local_time;
        }
    }
}
