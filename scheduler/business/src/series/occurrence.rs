//! Advances a series from one occurrence to the next. The leader decides which dates were missed or excluded; apply
//! decides about overlap.
//!
//! A date *overlaps* if it is due while an executor holds the previous work. A *buffered* date is an overlapping one
//! that waits for the end of that work. A *catch-up* is a missed date that must still run; it waits too, and later
//! dates wait for it. A date that is *dropped* never runs. In a daily or rarer series, it leaves a dead letter.

use scheduler::command::Schedule;
use scheduler::domain::DomainError;

use super::command::AdvanceSeries;
use super::previous_work::PreviousWork;
use super::record::{Date, MissedDatePolicy, NotRunDate, NotRunReason, OverlapPolicy, Series, State};
use super::{
    MISSED_AFTER_MS, NOT_RUN_LIST_MAX, consecutive_skips, get, have_calendars_changed, previous_rules, save, timer,
    work_schedule_command,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::context::Context;
use crate::base::keys;

const DAY_MS: u64 = 86_400_000;
/// How long an ended series can still be read.
const ENDED_RETENTION_MS: u64 = 7 * DAY_MS;
/// How long an exclusion is kept after its timestamp. In another zone its local time may come more than a day later.
const EXCLUSION_RETENTION_MS: u64 = 2 * DAY_MS;
/// The longest time from a trigger's due time to its deadline.
const LATENESS_MS_MAX: u64 = 30 * DAY_MS;
/// The length of the day at the start of a date's name, such as `2027-02-14`.
const DAY_CHARS: usize = 10;

/// Applies the dates that the leader calculated. This is never rejected, because the series would be left without a
/// timer.
pub(super) fn apply_advance(cx: &mut Context, id: &str, advance: AdvanceSeries) -> Result<(), DomainError> {
    let Some(mut series) = get(cx, cx.namespace(), id)?.filter(|series| series.timer_id == advance.timer_id) else {
        return Ok(());
    };
    let now = cx.now().as_millis();
    let remove_at = series.ended_at.saturating_add(ENDED_RETENTION_MS);
    let due = match series.state() {
        State::Paused => return Ok(()),
        State::Ended if now >= remove_at => {
            consecutive_skips::reset_count(cx, &mut series)?;
            return cx.delete(&keys::series(cx.namespace(), id));
        }
        State::Ended => remove_at,
        // The dates were calculated from outdated data. A timer that is due at once makes the leader calculate again.
        State::Active if series.dates_revision != advance.dates_revision => now,
        State::Active if have_calendars_changed(cx, &series.settings.rule, advance.calendar_change_count)? => now,
        State::Active => handle_dates(cx, &mut series, advance)?,
    };
    timer::schedule(cx, &mut series, due)?;
    save(cx, &series)
}

/// Handles the dates, and returns when the next timer is due.
fn handle_dates(cx: &mut Context, series: &mut Series, mut dates: AdvanceSeries) -> Result<u64, DomainError> {
    let now = cx.now().as_millis();
    if !cx.has(ApplyRule::MissedCoversEveryDelay) {
        dates.is_daily_or_rarer = false;
        dates.dates_to_dead_letter.clear();
        dates.waiting_work_id.clear();
        dates.due_date_count = 0;
    }
    if series.date_awaiting_previous_work.is_some()
        && PreviousWork::read(cx, series, &dates)?.allows_start(series)
        && let Some(date) = series.date_awaiting_previous_work.take()
    {
        // The overlap policy has asked for this wait, so the date is not missed because of it.
        let waited_ms = now.saturating_sub(date.due_ms);
        start_work(cx, series, &dates, date, waited_ms)?;
    }
    for reason in NotRunReason::ALL {
        count_not_run(cx, series, reason, *dates.not_run_counts.counter_mut(reason))?;
    }
    for not_run in std::mem::take(&mut dates.newest_not_run_dates) {
        mark_handled(series, &not_run.date);
        add_to_not_run_list(series, not_run);
    }
    for date in &dates.dates_to_dead_letter {
        create_dead_letter(cx, series, date, "missed: the cluster reached it too late")?;
    }

    if let Some(date) = dates.date_to_run.take() {
        let previous_work = PreviousWork::read(cx, series, &dates)?;
        let can_start = previous_work.allows_start(series);
        let drops_no_date =
            cx.has(ApplyRule::MissedCoversEveryDelay) && series.settings.missed() == MissedDatePolicy::All;
        if !can_start && (dates.is_catch_up || drops_no_date) {
            series.next_date = Some(date);
            consecutive_skips::record_waiting_dates(cx, series, dates.due_date_count)?;
            return Ok(next_overlap_check_at(series, now));
        }
        mark_handled(series, &date);
        series.catch_up_runs_in_a_row = series.catch_up_runs_in_a_row.saturating_add(dates.is_catch_up.into());
        if can_start {
            start_work(cx, series, &dates, date, 0)?;
        } else {
            buffer_or_drop(cx, series, &dates, date, previous_work)?;
        }
    }
    series.next_date = dates.next_date;
    Ok(clean_up_after_dates(series, now))
}

/// Cleans up after the dates are handled, and returns when the next timer is due.
fn clean_up_after_dates(series: &mut Series, now: u64) -> u64 {
    let next = series.next_date.as_ref().map(|next| next.due_ms);
    let oldest_previous_due_ms = series.dates_of_previous_rules.first().map_or(u64::MAX, |date| date.due_ms);
    let done_until = series.handled_until.min(oldest_previous_due_ms);
    // Keep an exclusion until its date can no longer come. Days off, which exist from feature level 3 on, can postpone
    // a date far beyond its timestamp.
    let has_days_off = series.settings.rule.days_off.is_some();
    let last_day = series.last_handled_date_name.get(..DAY_CHARS);
    let may_move = |date: &Date| has_days_off && date.local_time.get(..DAY_CHARS) >= last_day;
    series
        .excluded_dates
        .retain(|date| date.due_ms.saturating_add(EXCLUSION_RETENTION_MS) > done_until || may_move(date));
    if next.is_none_or(|next| next > now) {
        series.catch_up_runs_in_a_row = 0;
    }
    if series.date_awaiting_previous_work.is_some() {
        return next_overlap_check_at(series, now).min(next.unwrap_or(u64::MAX));
    }
    series.overlap_wait_started_at = 0;
    next.unwrap_or_else(|| {
        series.set_state(State::Ended);
        series.ended_at = now;
        now + ENDED_RETENTION_MS
    })
}

/// Returns when to look at the unfinished work again: the longer it has taken, the less often. Its end makes the timer
/// due at once, so this only notices other changes, such as a failure.
fn next_overlap_check_at(series: &mut Series, now: u64) -> u64 {
    if series.overlap_wait_started_at == 0 {
        series.overlap_wait_started_at = now;
    }
    now + (now.saturating_sub(series.overlap_wait_started_at) / 10).clamp(1_000, 600_000)
}

/// Records that a date is handled and must not be considered again.
fn mark_handled(series: &mut Series, date: &Date) {
    series.before_edits = None;
    // A date of a previous rule is no progress under the current one.
    if !previous_rules::remove_handled(series, date) {
        series.handled_until = series.handled_until.max(date.due_ms);
        series.last_handled_date_name.clone_from(&date.local_time);
    }
}

/// Schedules the work of a date. `buffered_ms` of its delay do not count towards its deadline.
fn start_work(
    cx: &mut Context,
    series: &mut Series,
    dates: &AdvanceSeries,
    date: Date,
    buffered_ms: u64,
) -> Result<(), DomainError> {
    series.overlap_wait_started_at = 0;
    let mut work = work_with_unused_id(cx, series, &date)?;
    if cx.has(ApplyRule::MissedCoversEveryDelay) {
        work.is_dead_letter_when_late = dates.is_daily_or_rarer || date.is_manual();
        if series.settings.missed() == MissedDatePolicy::Never && !date.is_manual() {
            work.dead_letter_lateness_ms = LATENESS_MS_MAX.min(MISSED_AFTER_MS + buffered_ms);
        }
    }
    let id = work.id.clone();
    if !cx.try_schedule_with_caller_limits(work)? {
        return record_not_run(cx, series, date, NotRunReason::Refused);
    }
    series.counts.ran += 1;
    consecutive_skips::record_new_run(cx, series, id)
}

fn work_with_unused_id(cx: &Context, series: &Series, date: &Date) -> Result<Schedule, DomainError> {
    let mut work = work_schedule_command(cx.namespace(), series, date);
    // The work's id contains the local time, which can come a second time after a change of the zone. Any `Some` means
    // that a trigger already has this id, so make the id unique.
    if cx.has_trigger_ended_or_is_dead(&work.id)?.is_some() {
        work.id = format!("{}~{}", work.id, cx.generation().number());
    }
    Ok(work)
}

/// Handles a date that cannot start because of the previous work.
fn buffer_or_drop(
    cx: &mut Context,
    series: &mut Series,
    dates: &AdvanceSeries,
    date: Date,
    previous_work: PreviousWork,
) -> Result<(), DomainError> {
    // A date that is buffered already gives way to a newer one, whatever the work does by now.
    let is_buffered = series.settings.overlap() == OverlapPolicy::BufferOne
        && (previous_work == PreviousWork::Held || series.date_awaiting_previous_work.is_some());
    let dropped_date = if is_buffered {
        series.overlap_wait_started_at = 0;
        series.date_awaiting_previous_work.replace(date)
    } else {
        Some(date)
    };
    let Some(dropped_date) = dropped_date else { return Ok(()) };

    let (reason, error) = if previous_work == PreviousWork::Waiting {
        (NotRunReason::Missed, "missed: the previous job was still waiting")
    } else {
        (NotRunReason::Overlap, "overlap: the previous job was still running")
    };
    if dates.is_daily_or_rarer && !dropped_date.is_manual() {
        create_dead_letter(cx, series, &dropped_date, error)?;
    }
    consecutive_skips::count_skip(cx, series)?;
    record_not_run(cx, series, dropped_date, reason)
}

/// Stores the work of a dropped date as a dead letter, which an operator can requeue.
fn create_dead_letter(cx: &mut Context, series: &Series, date: &Date, error: &str) -> Result<(), DomainError> {
    let mut work = work_with_unused_id(cx, series, date)?;
    work.is_dead_letter_when_late = true;
    if series.settings.missed() == MissedDatePolicy::Never {
        // The deadline keeps a bulk requeue from sending a message that is wrong when it is late.
        work.dead_letter_lateness_ms = MISSED_AFTER_MS;
    }
    let id = work.id.clone();
    if cx.try_schedule_with_caller_limits(work)? {
        cx.move_to_dead_letters(&id, error)?;
    }
    Ok(())
}

/// Records that a date does not run.
pub(super) fn record_not_run(
    cx: &mut Context,
    series: &mut Series,
    date: Date,
    reason: NotRunReason,
) -> Result<(), DomainError> {
    add_to_not_run_list(series, NotRunDate { date, why: reason.into() });
    count_not_run(cx, series, reason, 1)
}

fn add_to_not_run_list(series: &mut Series, not_run: NotRunDate) {
    let index = series.recent_not_run_dates.partition_point(|listed| listed.date.due_ms <= not_run.date.due_ms);
    series.recent_not_run_dates.insert(index, not_run);
    if series.recent_not_run_dates.len() > NOT_RUN_LIST_MAX {
        series.recent_not_run_dates.remove(0);
    }
}

pub(super) fn count_not_run(
    cx: &mut Context,
    series: &mut Series,
    reason: NotRunReason,
    date_count: u64,
) -> Result<(), DomainError> {
    if date_count == 0 {
        return Ok(());
    }
    let count = series.counts.counter_mut(reason);
    *count = count.saturating_add(date_count);
    cx.add_to_counter(&keys::series_not_run_counter(cx.namespace(), reason.name()), date_count.cast_signed())
}
