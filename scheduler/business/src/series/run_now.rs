//! A manual run of a series. It follows the overlap policy and leaves the schedule as it is.
//!
//! Here, a *run* is an extra occurrence ([`Date`]). The *overlap policy* decides what happens to it while the previous
//! work has not ended: for example, it is skipped, or *buffered* to start afterwards. Unlike a date of the rule, it
//! does not replace work that waits, or a second request would make a dead letter of the first.

use bytes::Bytes;
use scheduler::command::Schedule;
use scheduler::domain::DomainError;

use super::command::{Answer, RunNow};
use super::record::{Date, ManualRun, ManualRunResult, OverlapPolicy, Series, State};
use super::work::MANUAL_NAME_PREFIX;
use super::{consecutive_skips, manage, previous_work, save, timer, work_schedule_command};
use crate::base::business::CommandOutcome;
use crate::base::context::Context;

/// The number of request ids that a series remembers.
const REQUEST_IDS_MAX: usize = 8;

pub(super) fn run_now(cx: &mut Context, id: &str, command: RunNow) -> Result<CommandOutcome<Answer>, DomainError> {
    let mut series = manage::require_series(cx, id)?;
    if let Some(original) = series.manual_runs.iter().find(|run| run.request_id == command.request_id) {
        return Ok(CommandOutcome::replayed(Answer { series: None, manual_run: Some(original.clone()) }));
    }
    let result = start_or_buffer(cx, &mut series)?;
    let request_id = Bytes::copy_from_slice(&command.request_id);
    let run = ManualRun {
        request_id,
        result: result.into(),
        started_or_blocking_work_id: series.latest_work_trigger_id.clone(),
    };
    if !run.request_id.is_empty() {
        if series.manual_runs.len() >= REQUEST_IDS_MAX {
            series.manual_runs.remove(0);
        }
        series.manual_runs.push(run.clone());
    }
    save(cx, &series)?;
    Ok(CommandOutcome::applied(Answer { series: None, manual_run: Some(run) }))
}

fn start_or_buffer(cx: &mut Context, series: &mut Series) -> Result<ManualRunResult, DomainError> {
    let name = format!("{MANUAL_NAME_PREFIX}{}", cx.generation().number());
    let date = Date { local_time: name, due_ms: cx.now().as_millis(), ..Date::default() };
    if series.settings.overlap() == OverlapPolicy::Allow || previous_work::has_ended(cx, series)? {
        // A caller waits for this run, so it must not expire quietly.
        let work = Schedule { is_dead_letter_when_late: true, ..work_schedule_command(cx.namespace(), series, &date) };
        consecutive_skips::record_new_run(cx, series, work.id.clone())?;
        cx.schedule_with_caller_limits(work)?;
        return Ok(ManualRunResult::Started);
    }
    // Only the timer of an active series starts buffered work.
    if series.settings.overlap() != OverlapPolicy::BufferOne || series.state() != State::Active {
        return Ok(ManualRunResult::Skipped);
    }
    // An occurrence that is buffered already serves this request too.
    if series.date_awaiting_previous_work.is_none() {
        series.date_awaiting_previous_work = Some(date);
        // A new revision invalidates the dates that the leader has calculated from the old one.
        series.dates_revision += 1;
        timer::replace_for_next_date(cx, series)?;
    }
    Ok(ManualRunResult::Buffered)
}
