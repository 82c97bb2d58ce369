//! Builds the leader's commands from a series, its calendar and the current time. Nothing here reads rows or a clock.
//!
//! A [`Date`] has a name, such as `2027-02-14T09:00`, and a timestamp, `due_ms`. A *clock change* is a change of the
//! time zone's offset, as for daylight saving time.
//!
//! Commands carry the *revision* of the series, which grows with every change that invalidates calculated dates, and
//! the number of changes of the namespace's calendars. So an outdated command can be recognized.

use business::series::{
    AdvanceSeries, Date, MISSED_AFTER_MS, MissedDatePolicy, MoveNextDate, NOT_RUN_LIST_MAX, NotRunDate, NotRunReason,
    PutSeries, SKIPS_BEFORE_WARNING, Series, Settings, State,
};
use scheduler::machine::SCHEDULING_HORIZON;

use super::calendar::{Occurrence, RuleWithDaysOff};

/// The maximum number of missed dates that run in a row under the policy that runs them all, [`MissedDatePolicy::All`].
/// Of the rest, only the newest runs.
const CATCH_UP_RUNS_MAX: u32 = 1_000;
/// The maximum number of dates that one command skips. The next command continues from there.
const SKIPPED_DATES_MAX: usize = 1_000;
/// The number of missed dates of one outage that become dead letters. They are the newest.
const DEAD_LETTERS_PER_OUTAGE_MAX: usize = 32;
/// The maximum number of them in one command, which may schedule seven triggers. The next command continues from there.
const DEAD_LETTERS_PER_COMMAND_MAX: usize = 4;

/// Returns the latest timestamp that is searched for dates.
pub(super) fn date_search_horizon(now: u64) -> u64 {
    now.saturating_add(SCHEDULING_HORIZON.as_millis())
}

/// Returns the command that creates or changes a series with these settings. `calendar` must be that of their rule.
/// [`add_rule_change`](super::edit::add_rule_change) completes it for a stored series.
pub fn put_command(settings: Settings, expected_version: u64, calendar: &RuleWithDaysOff, now: u64) -> PutSeries {
    // `true`: the series starts now, so a day off cannot move a date to an earlier time than that.
    let next = calendar.walk_dates(now, date_search_horizon(now), true).next().map(|occurrence| occurrence.date);
    PutSeries {
        settings,
        expected_version,
        effective_since: now,
        first_date: next,
        calendar_change_count: calendar.calendar_change_count(),
        ..PutSeries::default()
    }
}

/// Returns the command that completes the timer of a series. It has the due dates that are skipped, at most one date to
/// run, and the next date.
pub fn advance_command(series: &Series, calendar: &RuleWithDaysOff, now: u64) -> AdvanceSeries {
    let mut advance = AdvanceSeries {
        timer_id: series.timer_id.clone(),
        dates_revision: series.dates_revision,
        calendar_change_count: calendar.calendar_change_count(),
        is_daily_or_rarer: !calendar.is_frequent(),
        ..AdvanceSeries::default()
    };
    let policy = match series.settings.missed() {
        MissedDatePolicy::All if series.catch_up_runs_in_a_row >= CATCH_UP_RUNS_MAX => MissedDatePolicy::Latest,
        policy => policy,
    };
    let mut dates = all_unhandled_dates(series, calendar, now);
    advance.next_date = dates.next();
    while advance.date_to_run.is_none()
        && advance.newest_not_run_dates.len() < SKIPPED_DATES_MAX
        && advance.dates_to_dead_letter.len() < DEAD_LETTERS_PER_COMMAND_MAX
        && let Some(date) = advance.next_date.take_if(|date| date.due_ms <= now)
    {
        let is_missed = now - date.due_ms > MISSED_AFTER_MS;
        let newer_due_dates =
            || dates.clone().take_while(|later| later.due_ms <= now).filter(|later| will_run(series, calendar, later));
        let has_newer_due_date = || newer_due_dates().next().is_some();
        // The policy names the missed dates that still run: none, only the latest, or all.
        let is_dropped = is_missed
            && (policy == MissedDatePolicy::Never || (policy == MissedDatePolicy::Latest && has_newer_due_date()));
        match skip_reason(exclusions(series), calendar, &date).or(is_dropped.then_some(NotRunReason::Missed)) {
            Some(reason) => {
                if reason == NotRunReason::Missed
                    && advance.is_daily_or_rarer
                    && date.due_ms > series.resumed_at
                    && is_among_newest_dropped(newer_due_dates(), policy, now)
                {
                    advance.dates_to_dead_letter.push(date.clone());
                }
                *advance.not_run_counts.counter_mut(reason) += 1;
                advance.newest_not_run_dates.push(NotRunDate { date, why: reason.into() });
            }
            None => {
                advance.date_to_run = Some(date);
                advance.is_catch_up = is_missed && policy == MissedDatePolicy::All;
                if series.settings.missed() == MissedDatePolicy::All {
                    advance.due_date_count =
                        1 + newer_due_dates().take(SKIPS_BEFORE_WARNING as usize - 1).count() as u32;
                }
            }
        }
        advance.next_date = dates.next();
    }
    advance.newest_not_run_dates.drain(..advance.newest_not_run_dates.len().saturating_sub(NOT_RUN_LIST_MAX));
    advance
}

/// Returns whether a dropped date is one of the newest [`DEAD_LETTERS_PER_OUTAGE_MAX`].
fn is_among_newest_dropped(newer_due_dates: impl Iterator<Item = Date>, policy: MissedDatePolicy, now: u64) -> bool {
    let newer_dates = newer_due_dates.take(DEAD_LETTERS_PER_OUTAGE_MAX + 1);
    let newer_dropped_count = match policy {
        MissedDatePolicy::Never => newer_dates.filter(|date| now - date.due_ms > MISSED_AFTER_MS).count(),
        // The newest date runs.
        MissedDatePolicy::Latest | MissedDatePolicy::All => newer_dates.skip(1).count(),
    };
    newer_dropped_count < DEAD_LETTERS_PER_OUTAGE_MAX
}

/// Returns the command that moves the timer of a series, if this calendar's next date differs from the stored one.
pub fn move_next_date_command(series: &Series, calendar: &RuleWithDaysOff, now: u64) -> Option<MoveNextDate> {
    // Without a next date, or with a due one of a previous rule, the timer will soon recalculate the dates anyway.
    let has_due_date = series.dates_of_previous_rules.first().is_some_and(|date| date.due_ms <= now);
    let stored = series.next_date.as_ref().filter(|_| series.state() == State::Active && !has_due_date)?;
    let next = all_unhandled_dates(series, calendar, now).next().filter(|next| next != stored)?;
    Some(MoveNextDate {
        timer_id: series.timer_id.clone(),
        dates_revision: series.dates_revision,
        next,
        calendar_change_count: calendar.calendar_change_count(),
    })
}

/// Returns the dates that a series has not handled yet, in order.
pub fn all_unhandled_dates(
    series: &Series,
    calendar: &RuleWithDaysOff,
    now: u64,
) -> impl Iterator<Item = Date> + Clone {
    let mut previous_dates = series.dates_of_previous_rules.iter().peekable();
    let mut rule_dates =
        unhandled_rule_dates(series, calendar, series.handled_until, now).map(|occurrence| occurrence.date).peekable();
    std::iter::from_fn(move || {
        let rule_due_ms = rule_dates.peek().map_or(u64::MAX, |date| date.due_ms);
        previous_dates.next_if(|date| date.due_ms <= rule_due_ms).cloned().or_else(|| rule_dates.next())
    })
}

/// Returns the next `count` occurrences that will run.
pub(super) fn next_runs(series: &Series, calendar: &RuleWithDaysOff, now: u64, count: usize) -> Vec<Occurrence> {
    let mut occurrences = Vec::new();
    let mut dates = unhandled_rule_dates(series, calendar, series.handled_until, now);
    while occurrences.len() < count
        && let Some(next) = dates.next()
    {
        if series.excluded_dates.iter().any(|day| calendar.is_on_or_moved_from(&next.date, &day.local_time)) {
            // A day can have 86,400 dates, so continue after it.
            let (_, last) = calendar.first_and_last_ms(calendar.day_of(next.date.due_ms));
            dates = unhandled_rule_dates(series, calendar, last.max(next.date.due_ms), now);
        } else if will_run(series, calendar, &next.date) {
            occurrences.push(next);
        }
    }

    let previous_dates = series.dates_of_previous_rules.iter().filter(|date| will_run(series, calendar, date));
    occurrences.extend(previous_dates.map(|date| Occurrence { date: date.clone(), clock_change: None }));
    occurrences.sort_by_key(|occurrence| occurrence.date.due_ms);
    occurrences.truncate(count);
    occurrences
}

fn unhandled_rule_dates(
    series: &Series,
    calendar: &RuleWithDaysOff,
    after: u64,
    now: u64,
) -> impl Iterator<Item = Occurrence> + Clone {
    // A change of the days off can move a handled date to a later day, where it must not run again. It keeps its name,
    // which sorts before that of the last handled date. Names sort in the order of the dates, except within a day that
    // has a clock change.
    let was_handled_before_move = move |date: &Date| {
        date.local_time < series.last_handled_date_name
            && (calendar.day_of(date.due_ms) != calendar.day_of(series.handled_until)
                || calendar.nearby_clock_change_size_ms(date.due_ms) == 0)
    };
    // `true`: the series can run nothing up to `after`, so a day off cannot move a date there.
    let dates = calendar.walk_dates(after, date_search_horizon(now), true);
    let first_day = calendar.day_named_by(&series.first_day_of_rule);
    dates.filter(move |Occurrence { date, .. }| {
        let is_before_first_day =
            !series.first_day_of_rule.is_empty() && calendar.day_named_by(&date.local_time) < first_day;
        !is_before_first_day && date.local_time != series.last_handled_date_name && !was_handled_before_move(date)
    })
}

/// Returns whether a date is not excluded, not on a day off, and not rejected because of a clock change.
pub(super) fn will_run(series: &Series, calendar: &RuleWithDaysOff, date: &Date) -> bool {
    skip_reason(exclusions(series), calendar, date).is_none()
}

/// Returns why a date does not run. `excluded` has the names of the excluded dates and days.
pub(super) fn skip_reason<'a>(
    mut excluded: impl Iterator<Item = &'a String>,
    calendar: &RuleWithDaysOff,
    date: &Date,
) -> Option<NotRunReason> {
    if excluded.any(|name| *name == date.local_time || calendar.is_on_or_moved_from(date, name)) {
        return Some(NotRunReason::Excluded);
    }
    date.is_day_off
        .then_some(NotRunReason::DayOff)
        .or(date.is_rejected_for_clock_change.then_some(NotRunReason::ClockChange))
}

fn exclusions(series: &Series) -> impl Iterator<Item = &String> {
    series.excluded_dates.iter().map(|date| &date.local_time)
}
