//! Tracks the series that keep skipping occurrences because their previous *work*, the trigger that executors run, does
//! not end. They are listed in a table of their own, so that the warning about them does not have to read every series.

use std::ops::ControlFlow;

use scheduler::domain::DomainError;
use scheduler::read;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};

use super::get;
use super::record::{Series, State};
use crate::base::context::Context;
use crate::base::keys;

/// The number of consecutive skipped occurrences at which a series is reported.
pub const SKIPS_BEFORE_WARNING: u32 = 3;

/// Counts an occurrence that the overlap policy has skipped.
pub(super) fn count_skip(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    if !cx.has_feature_level_3() {
        return Ok(());
    }
    series.skipped_in_a_row = series.skipped_in_a_row.saturating_add(1);
    if series.skipped_in_a_row == SKIPS_BEFORE_WARNING {
        cx.put_raw(&keys::series_that_keeps_skipping(cx.namespace(), &series.id), series.id.as_bytes())?;
    }
    Ok(())
}

/// Starts the count again, after an occurrence that was not skipped, a pause or the removal of the series.
pub(super) fn reset_count(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    if std::mem::take(&mut series.skipped_in_a_row) >= SKIPS_BEFORE_WARNING {
        cx.delete(&keys::series_that_keeps_skipping(cx.namespace(), &series.id))?;
    }
    Ok(())
}

/// Calls `visit` with the namespace and the record of every active series that keeps skipping, and whose work has
/// still not ended.
pub fn for_each_series_that_keeps_skipping(
    rows: &dyn Read,
    mut visit: impl FnMut(&str, Series),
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
        let work = read::get_trigger(rows, &namespace, &series.latest_work_trigger_id)?;
        if work.is_some_and(|work| {
            matches!(work.state, TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying)
        }) {
            visit(&namespace, series);
        }
    }
    Ok(())
}
