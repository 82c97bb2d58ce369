//! Builds the leader's commands from a series, its calendar and the current time. Nothing here reads rows or a clock.

use domain::series::{Date, Missed, Move, NOT_RUN_MAX, NotRun, Occur, Put, Series, Settings, State, Why};
use scheduler::machine::HORIZON;

use super::calendar::Calendar;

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
    let next = calendar.dates(now, horizon(now)).next().map(|found| found.date);
    Put { settings, expected_version, since: now, next, traceparent: String::new() }
}

/// Returns the command that completes the timer of a series.
pub fn occur(series: &Series, calendar: &Calendar, now: u64) -> Occur {
    let mut occur = Occur { timer: series.timer.clone(), revision: series.revision, ..Occur::default() };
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
        let is_outdated = || dates.clone().take_while(|later| later.at <= now).any(|later| runs(series, &later));
        let is_dropped = is_missed && (policy == Missed::Never || (policy == Missed::Latest && is_outdated()));
        match left_out(series, &date).or(is_dropped.then_some(Why::Missed)) {
            Some(why) => {
                *occur.passed.of(why) += 1;
                occur.not_run.push(NotRun { date, why: why.into() });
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
    Some(Move { timer: series.timer.clone(), revision: series.revision, next })
}

/// Returns the dates that a series has not handled yet, in order.
pub(super) fn upcoming(series: &Series, calendar: &Calendar, now: u64) -> impl Iterator<Item = Date> + Clone {
    let dates = calendar.dates(series.done_until, horizon(now)).map(|found| found.date);
    series.carried.clone().into_iter().chain(dates.filter(|date| date.name != series.last_date))
}

/// Returns whether a date is neither excluded nor rejected because of a clock change.
pub(super) fn runs(series: &Series, date: &Date) -> bool {
    left_out(series, date).is_none()
}

fn left_out(series: &Series, date: &Date) -> Option<Why> {
    match series.excluded.iter().any(|excluded| excluded.name == date.name) {
        true => Some(Why::Excluded),
        false => date.is_rejected.then_some(Why::ClockChange),
    }
}
