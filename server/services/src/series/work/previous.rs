//! Finds out whether a worker holds the previous job of a series, and replaces a job that only waits.
//!
//! | the waiting job | gives way to |
//! |---|---|
//! | is in a former topic | every occurrence and manual run |
//! | belongs to a series that runs all missed occurrences | nothing |
//! | belongs to a daily or rarer series | every occurrence |
//! | waits for a retry, or is past its deadline | every occurrence |
//! | otherwise | nothing, because replacements would never reach the front of a long queue |

use business::series::{
    AdvanceSeries, Command, CommandKind, MissedDatePolicy, ReplaceWork, Replacement, SKIPS_BEFORE_WARNING, Series,
    SeriesBusiness,
};
use node::error::Error;
use node::leadership::dispatch::DispatchEvent;
use node::partition::{Replica, commands};
use scheduler::dispatcher::{Holding, TriggerGeneration};
use scheduler::read::{self, TriggerView};
use scheduler::reply::TriggerStatus;
use scheduler::upgrade::LEVEL_0_8;

/// The state of the previous job after [`replace_if_waiting`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::series) enum PreviousJob {
    /// Apply can tell the two apart.
    EndedOrHeld,
    /// No worker holds it, and it stays.
    Waiting,
    /// The state is about to change, or a new leader does not know it yet.
    Unknown,
}

/// Returns whether the dates of this command depend on the state of the previous job.
pub fn depends_on_previous_job(series: &Series, advance: &AdvanceSeries) -> bool {
    let has_date_to_start = advance.date_to_run.is_some() || series.date_awaiting_previous_work.is_some();
    has_date_to_start && !series.starts_every_date_at_once()
}

/// Returns how the due or buffered date replaces a job that no worker holds, or `None` if the job stays.
pub fn replacement_by_date(
    series: &Series,
    advance: &AdvanceSeries,
    job: &TriggerView,
    now: u64,
) -> Option<Replacement> {
    if let Some(replacement) = replacement_in_former_topic(series, job, now) {
        return Some(replacement);
    }
    let has_buffered_occurrence = series.date_awaiting_previous_work.as_ref().is_some_and(|date| !date.is_manual());
    let has_occurrence = advance.date_to_run.is_some() || has_buffered_occurrence;
    if !has_occurrence || series.settings.missed() == MissedDatePolicy::All || is_postponed(job, now) {
        return None;
    }
    if advance.is_daily_or_rarer {
        return Some(Replacement::DeadLetter);
    }
    let is_past_deadline = job.deadline.is_some_and(|deadline| deadline.as_millis() < now);
    (job.state == TriggerStatus::Retrying || is_past_deadline).then_some(Replacement::Abort)
}

/// Returns the replacement of a job that waits in a topic which its series no longer has.
pub(super) fn replacement_in_former_topic(series: &Series, job: &TriggerView, now: u64) -> Option<Replacement> {
    (job.topic != series.settings.template.topic && !is_postponed(job, now)).then_some(Replacement::FormerTopic)
}

/// Returns whether a caller has moved the job into the future.
fn is_postponed(job: &TriggerView, now: u64) -> bool {
    job.due.as_millis() > now
}

/// Ends the previous job of a series if no worker holds it, and if `choose_replacement` returns a way to do that.
pub(in crate::series) async fn replace_if_waiting(
    replica: &Replica,
    namespace: &str,
    series: &Series,
    choose_replacement: impl FnOnce(&TriggerView) -> Option<Replacement>,
) -> Result<PreviousJob, Error> {
    if replica.feature_level_for_writes() < LEVEL_0_8 {
        return Ok(PreviousJob::EndedOrHeld);
    }
    let Some(job) = read_unfinished_job(replica, namespace, series)? else { return Ok(PreviousJob::EndedOrHeld) };
    let trigger = TriggerGeneration { namespace: namespace.to_owned(), id: job.id.clone(), generation: job.generation };
    let dispatcher = replica.wait_for_dispatcher().await?;
    let ask = |reply| DispatchEvent::Holding(trigger.clone(), reply);
    let fired_position = match dispatcher.send_and_await_reply(replica.number(), ask).await {
        Some(Holding::Held) => return Ok(PreviousJob::EndedOrHeld),
        Some(Holding::Unknown) | None => return Ok(PreviousJob::Unknown),
        Some(Holding::AwaitsExecutor(row)) => Some(row.position),
        Some(Holding::NotDeliverable) => None,
    };
    let Some(replacement) = choose_replacement(&job) else { return Ok(PreviousJob::Waiting) };

    let replace = ReplaceWork {
        work_id: job.id,
        dates_revision: series.dates_revision,
        replacement: replacement.into(),
        withheld_due_ms: fired_position.map_or(0, |position| position.due.as_millis()),
        withheld_generation: fired_position.map_or(0, |position| position.generation.number()),
    };
    let command = Command { series: series.id.clone(), kind: Some(CommandKind::ReplaceWork(replace)) };
    let business_command = commands::encode_business_command::<SeriesBusiness>(&command);
    let propose = |reply| DispatchEvent::ReplaceUnlessHeld { trigger, business_command, reply };
    dispatcher.send_and_await_reply(replica.number(), propose).await;
    // The dispatcher or apply may have declined, so only the rows show the result.
    if read_unfinished_job(replica, namespace, series)?.is_some() {
        return Ok(PreviousJob::Unknown);
    }
    if replacement == Replacement::Abort && series.replaced_in_a_row >= SKIPS_BEFORE_WARNING - 1 {
        raise_alert(namespace, &series.id);
    }
    Ok(PreviousJob::EndedOrHeld)
}

fn read_unfinished_job(replica: &Replica, namespace: &str, series: &Series) -> Result<Option<TriggerView>, Error> {
    if series.latest_work_trigger_id.is_empty() {
        return Ok(None);
    }
    let job = replica.read_few_rows_local(|rows| read::get_trigger(rows, namespace, &series.latest_work_trigger_id))?;
    Ok(job.filter(|job| matches!(job.state, TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying)))
}

/// Raises the node's alert. The jobs of a frequent series are aborted too early to be reported as failing, and leave no
/// dead letters.
fn raise_alert(namespace: &str, id: &str) {
    let text = format!(
        "the jobs of series {id} keep being replaced before they succeed: bosingak -n {namespace} series get {id}"
    );
    // Thousands of series can share one broken handler, so they share one kind of alert.
    node::alerts::raise(&format!("replaced jobs of series in {namespace}"), &text);
}
