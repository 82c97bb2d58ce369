//! The latest work of a series, as the next date finds it: ended, held by an executor, or waiting.
//!
//! Only the leader knows whether an executor holds it. If waiting work must give way, the leader sends [`ReplaceWork`]
//! before it advances the series.

use scheduler::domain::DomainError;

use super::command::{AdvanceSeries, ReplaceWork, Replacement};
use super::record::{MissedDatePolicy, NotRunReason, OverlapPolicy, Series, State};
use super::work::{MANUAL_NAME_PREFIX, parse_work_id};
use super::{consecutive_skips, get, occurrence, save};
use crate::base::context::Context;

/// The reason that the history of replaced work shows.
const REPLACED: &str = "missed: replaced by a later occurrence";

/// The state of the latest work of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PreviousWork {
    /// It has ended or is a dead letter, or there is none.
    Ended,
    /// An executor may hold it.
    Held,
    /// It waits for an executor or a retry, or in a paused topic.
    Waiting,
}

impl PreviousWork {
    /// Reads the state. The leader's finding counts only for the work that it was made about.
    pub fn read(cx: &Context, series: &Series, advance: &AdvanceSeries) -> Result<PreviousWork, DomainError> {
        if has_ended(cx, series)? {
            Ok(PreviousWork::Ended)
        } else if advance.waiting_work_id == series.latest_work_trigger_id {
            Ok(PreviousWork::Waiting)
        } else {
            Ok(PreviousWork::Held)
        }
    }

    /// Returns whether further work may start.
    pub fn allows_start(self, series: &Series) -> bool {
        match self {
            PreviousWork::Ended => true,
            PreviousWork::Held => series.settings.overlap() == OverlapPolicy::Allow,
            PreviousWork::Waiting => series.starts_every_date_at_once(),
        }
    }
}

impl Series {
    /// Returns whether its policies let no date depend on earlier work.
    pub fn starts_every_date_at_once(&self) -> bool {
        self.settings.overlap() == OverlapPolicy::Allow && self.settings.missed() == MissedDatePolicy::All
    }
}

/// Returns whether the latest work has ended or is a dead letter, or there is none.
pub(super) fn has_ended(cx: &Context, series: &Series) -> Result<bool, DomainError> {
    let id = &series.latest_work_trigger_id;
    // `None` means that the trigger is no longer stored, so it has ended too.
    Ok(id.is_empty() || cx.has_trigger_ended_or_is_dead(id)? != Some(false))
}

/// Ends the latest work, and counts its date as missed.
pub(super) fn replace(cx: &mut Context, id: &str, command: ReplaceWork) -> Result<(), DomainError> {
    let work_id = command.work_id.as_str();
    let Some(mut series) = get(cx, cx.namespace(), id)? else { return Ok(()) };
    if series.dates_revision != command.dates_revision
        || series.latest_work_trigger_id != work_id
        || has_ended(cx, &series)?
    {
        return Ok(());
    }
    // If the work has fired since the leader looked, an executor may have received it.
    if let Some(position) = cx.deliverable_position(work_id)?
        && (position.due.as_millis(), position.generation.number())
            != (command.withheld_due_ms, command.withheld_generation)
    {
        return Ok(());
    }

    match command.replacement() {
        Replacement::Abort => cx.abort_replaced_trigger(work_id, REPLACED)?,
        Replacement::DeadLetter => cx.move_to_dead_letters(work_id, REPLACED)?,
        Replacement::FormerTopic => cx.move_to_dead_letters(work_id, "missed: its series has another topic now")?,
    }
    let is_manual = parse_work_id(work_id).is_some_and(|(_, name)| name.starts_with(MANUAL_NAME_PREFIX));
    if !is_manual {
        series.counts.ran = series.counts.ran.saturating_sub(1);
        occurrence::count_not_run(cx, &mut series, NotRunReason::Missed, 1)?;
    }
    consecutive_skips::count_replacement(cx, &mut series)?;
    save(cx, &series)
}

/// Reacts to the end of a series' work: a date that waits for it starts without delay, and a success ends the warning
/// about replacements.
pub fn handle_changed_work(cx: &mut Context, work_id: &str) -> Result<(), DomainError> {
    let Some((id, _)) = parse_work_id(work_id) else { return Ok(()) };
    let Some(mut series) = get(cx, cx.namespace(), id)? else { return Ok(()) };

    let has_waiting_date = series.state() == State::Active && series.overlap_wait_started_at > 0;
    if has_waiting_date && series.latest_work_trigger_id == work_id && has_ended(cx, &series)? {
        cx.make_due_now_if_possible(&series.timer_id)?;
    }
    if series.replaced_in_a_row > 0 && cx.time_to_completion(work_id)?.is_some() {
        consecutive_skips::record_success(cx, &mut series)?;
        save(cx, &series)?;
    }
    Ok(())
}
