//! Tracks the series that *keep skipping*: their occurrences are dropped or pile up because their previous *work*, the
//! trigger that executors run, does not end, or that work is replaced again and again. They are listed in a table of
//! their own, so that the warning about them does not have to read every series.

use std::ops::ControlFlow;

use scheduler::domain::DomainError;
use scheduler::read;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};

use super::get;
use super::record::{OverlapPolicy, Series, State};
use crate::base::apply_rules::ApplyRule;
use crate::base::context::Context;
use crate::base::keys;

/// The number of consecutive skipped, waiting or replaced occurrences at which a series is reported.
pub const SKIPS_BEFORE_WARNING: u32 = 3;
/// The number of durations that a series remembers.
const RECENT_RUNS_MAX: usize = 8;
/// A run is stuck when it has lasted this many times as long as usual.
const STUCK_FACTOR: u64 = 3;
/// An election, or a worker's restart, can delay any run this long.
const STUCK_AFTER_MS_MIN: u64 = 10_000;

impl Series {
    /// Returns the duration from which a run counts as stuck, or `None` if no completed run is known.
    pub fn stuck_after_ms(&self) -> Option<u64> {
        let mut durations = self.recent_run_ms.clone();
        durations.sort_unstable();
        // Take the second longest, so that one run that hung and then completed does not hide the next.
        let usual_ms = durations.get(durations.len().saturating_sub(2))?;
        Some(STUCK_AFTER_MS_MIN.max(usual_ms * STUCK_FACTOR))
    }

    /// Returns the number of occurrences that were dropped because of the latest work, or that wait for it.
    pub fn held_up_date_count(&self) -> u32 {
        self.skipped_in_a_row.max(self.waiting_date_count)
    }

    /// Returns whether its work was replaced so often without a success that this is reported.
    pub fn keeps_replacing(&self) -> bool {
        self.replaced_in_a_row >= SKIPS_BEFORE_WARNING
    }

    fn keeps_skipping(&self) -> bool {
        self.held_up_date_count() >= SKIPS_BEFORE_WARNING || self.keeps_replacing()
    }
}

/// Makes `work_id` the latest work, and remembers how long the previous one took.
pub(super) fn record_new_run(cx: &mut Context, series: &mut Series, work_id: String) -> Result<(), DomainError> {
    let previous_id = std::mem::replace(&mut series.latest_work_trigger_id, work_id);
    if cx.has(ApplyRule::RememberRunDurations)
        && series.settings.overlap() != OverlapPolicy::Allow
        && let Some(duration) = cx.time_to_completion(&previous_id)?
    {
        if series.recent_run_ms.len() >= RECENT_RUNS_MAX {
            series.recent_run_ms.remove(0);
        }
        series.recent_run_ms.push(duration.as_millis());
    }
    change_counts(cx, series, |series| {
        series.skipped_in_a_row = 0;
        series.waiting_date_count = 0;
    })
}

/// Counts an occurrence that was dropped because the latest work has not ended.
pub(super) fn count_skip(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    if !cx.has(ApplyRule::CountConsecutiveSkips) {
        return Ok(());
    }
    change_counts(cx, series, |series| series.skipped_in_a_row = series.skipped_in_a_row.saturating_add(1))
}

/// Records how many occurrences wait for the latest work.
pub(super) fn record_waiting_dates(cx: &mut Context, series: &mut Series, count: u32) -> Result<(), DomainError> {
    change_counts(cx, series, |series| series.waiting_date_count = count)
}

pub(super) fn count_replacement(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    change_counts(cx, series, |series| series.replaced_in_a_row = series.replaced_in_a_row.saturating_add(1))
}

pub(super) fn record_success(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    change_counts(cx, series, |series| series.replaced_in_a_row = 0)
}

/// Starts all counts again, after a pause or the removal of the series.
pub(super) fn reset_count(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    change_counts(cx, series, |series| {
        series.skipped_in_a_row = 0;
        series.waiting_date_count = 0;
        series.replaced_in_a_row = 0;
    })
}

/// Applies a change to the counts, and adds the series to the table or removes it if necessary.
fn change_counts(cx: &mut Context, series: &mut Series, change: impl FnOnce(&mut Series)) -> Result<(), DomainError> {
    let was_listed = series.keeps_skipping();
    change(series);
    if series.keeps_skipping() == was_listed {
        return Ok(());
    }
    let key = keys::series_that_keeps_skipping(cx.namespace(), &series.id);
    if was_listed { cx.delete(&key) } else { cx.put_raw(&key, series.id.as_bytes()) }
}

/// Calls `visit` with the namespace of every active series that keeps replacing its work, or that keeps skipping and
/// whose work has still not ended. Leaves out those whose runs usually take that long. If that is not known, the limit
/// is `target_ms` of the namespace and topic.
pub fn for_each_series_that_keeps_skipping(
    rows: &dyn Read,
    now_ms: u64,
    target_ms: impl Fn(&str, &str) -> u64,
    mut visit: impl FnMut(&str),
) -> Result<(), StoreError> {
    let mut series_ids = Vec::new();
    rows.scan(&[keys::SERIES_THAT_KEEPS_SKIPPING], &[keys::SERIES_THAT_KEEPS_SKIPPING + 1], &mut |key, id| {
        series_ids.push((keys::namespace_of(key), String::from_utf8_lossy(id).into_owned()));
        ControlFlow::Continue(())
    })?;
    for (namespace, id) in series_ids {
        let Some(series) = get(rows, &namespace, &id)?.filter(|series| series.state() == State::Active) else {
            continue;
        };
        let start = unfinished_run_start(rows, &namespace, &series.latest_work_trigger_id)?;
        let limit_ms =
            series.stuck_after_ms().unwrap_or_else(|| target_ms(&namespace, &series.settings.template.topic));
        if series.keeps_replacing() || start.is_some_and(|start| now_ms > start + limit_ms) {
            visit(&namespace);
        }
    }
    Ok(())
}

/// Returns the time at which the work of a series was created, unless it has ended or is a dead letter.
pub fn unfinished_run_start(rows: &dyn Read, namespace: &str, work_id: &str) -> Result<Option<u64>, StoreError> {
    Ok(read::get_trigger(rows, namespace, work_id)?
        .filter(|work| matches!(work.state, TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying))
        .map(|work| work.first_scheduled_at.as_millis()))
}
