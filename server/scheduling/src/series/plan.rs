//! Builds the leader's commands from a series, its calendar and the current time. Nothing here reads rows or a clock.

use domain::series::{Date, Missed, Move, NOT_RUN_MAX, NotRunDate, NotRunReason, Occur, Put, Series, Settings, State};
use scheduler::machine::HORIZON;

use super::calendar::{Calendar, Occurrence};

/// A date counts as missed if it is handled more than this long after its due time.
const MISSED_AFTER_MS: u64 = 60_000;
/// The maximum number of missed dates that run in a row under [`Missed::All`]. Of the rest, only the newest runs.
const CATCH_UP_MAX: u32 = 1_000;
/// The maximum number of dates that one command skips. The next command continues from there.
const PASSED_MAX: usize = 1_000;

/// Returns the latest timestamp that is searched for dates.
pub(super) fn horizon(now: u64) -> u64 {
    now.saturating_add(HORIZON.as_millis())
}

/// Returns the command that gives a series these settings. `calendar` must be that of their rule.
pub fn put(settings: Settings, expected_version: u64, calendar: &Calendar, now: u64) -> Put {
    let next = calendar.walk(now, horizon(now), true).next().map(|found| found.date);
    Put {
        settings,
        expected_version,
        since: now,
        next,
        traceparent: String::new(),
        calendar_changes: calendar.changes(),
    }
}

/// Returns the command that completes the timer of a series.
pub fn occur(series: &Series, calendar: &Calendar, now: u64) -> Occur {
    let mut occur = Occur {
        timer: series.timer.clone(),
        revision: series.revision,
        calendar_changes: calendar.changes(),
        ..Occur::default()
    };
    let policy = match series.settings.missed() {
        Missed::All if series.caught_up >= CATCH_UP_MAX => Missed::Latest,
        policy => policy,
    };
    let mut dates = upcoming(series, calendar, now);
    occur.next = dates.next();
    while occur.run.is_none()
        && occur.not_run.len() < PASSED_MAX
        && let Some(date) = occur.next.take_if(|date| date.at <= now)
    {
        let is_missed = now - date.at > MISSED_AFTER_MS;
        let is_outdated =
            || dates.clone().take_while(|later| later.at <= now).any(|later| runs(series, calendar, &later));
        let is_dropped = is_missed && (policy == Missed::Never || (policy == Missed::Latest && is_outdated()));
        match left_out(exclusions(series), calendar, &date).or(is_dropped.then_some(NotRunReason::Missed)) {
            Some(why) => {
                *occur.passed.of(why) += 1;
                occur.not_run.push(NotRunDate { date, why: why.into() });
            }
            None => (occur.run, occur.catches_up) = (Some(date), is_missed && policy == Missed::All),
        }
        occur.next = dates.next();
    }
    occur.not_run.drain(..occur.not_run.len().saturating_sub(NOT_RUN_MAX));
    occur
}

/// Returns the command that moves the timer of a series, if this calendar's next date differs from the stored one.
pub fn moved(series: &Series, calendar: &Calendar, now: u64) -> Option<Move> {
    // Without a next date, or with a carried one, the timer will soon recalculate the dates anyway.
    let stored = series.next.as_ref().filter(|_| series.state() == State::Active && series.carried.is_none())?;
    let next = upcoming(series, calendar, now).next().filter(|next| next != stored)?;
    Some(Move { timer: series.timer.clone(), revision: series.revision, next, calendar_changes: calendar.changes() })
}

/// Returns the dates that a series has not handled yet, in order.
pub(super) fn upcoming(series: &Series, calendar: &Calendar, now: u64) -> impl Iterator<Item = Date> + Clone {
    series
        .carried
        .clone()
        .into_iter()
        .chain(unhandled(series, calendar, series.done_until, now).map(|found| found.date))
}

/// Returns the next `count` occurrences that will run.
pub(super) fn running(series: &Series, calendar: &Calendar, now: u64, count: usize) -> Vec<Occurrence> {
    let carried = series.carried.clone().filter(|date| runs(series, calendar, date));
    let mut found: Vec<_> = carried.into_iter().map(|date| Occurrence { date, change: None }).collect();
    let mut dates = unhandled(series, calendar, series.done_until, now);
    while found.len() < count
        && let Some(next) = dates.next()
    {
        if series.excluded.iter().any(|day| calendar.is_on(&next.date, &day.name)) {
            // A day can have 86,400 dates, so continue after it.
            let (_, last) = calendar.span(calendar.day_of(next.date.at));
            dates = unhandled(series, calendar, last.max(next.date.at), now);
        } else if runs(series, calendar, &next.date) {
            found.push(next);
        }
    }
    found
}

fn unhandled(series: &Series, calendar: &Calendar, after: u64, now: u64) -> impl Iterator<Item = Occurrence> + Clone {
    // A change of the days off can move handled dates to a later day. Names are in the order of the dates, except
    // within a day that has a clock change.
    let was_moved = move |date: &Date| {
        date.name < series.last_date
            && (calendar.day_of(date.at) != calendar.day_of(series.done_until)
                || calendar.clock_change_ms(date.at) == 0)
    };
    let dates = calendar.walk(after, horizon(now), true);
    dates.filter(move |found| found.date.name != series.last_date && !was_moved(&found.date))
}

/// Returns whether a date is not excluded, not on a day off, and not rejected because of a clock change.
pub(super) fn runs(series: &Series, calendar: &Calendar, date: &Date) -> bool {
    left_out(exclusions(series), calendar, date).is_none()
}

/// Returns why a date does not run. `excluded` has the names of the excluded dates and days.
pub(super) fn left_out<'a>(
    mut excluded: impl Iterator<Item = &'a String>,
    calendar: &Calendar,
    date: &Date,
) -> Option<NotRunReason> {
    if excluded.any(|name| *name == date.name || calendar.is_on(date, name)) {
        return Some(NotRunReason::Excluded);
    }
    date.is_day_off.then_some(NotRunReason::DayOff).or(date.is_rejected.then_some(NotRunReason::ClockChange))
}

fn exclusions(series: &Series) -> impl Iterator<Item = &String> {
    series.excluded.iter().map(|date| &date.name)
}
