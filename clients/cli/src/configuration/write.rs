//! Carries out a plan.
//!
//! An object that someone has changed since the plan is left out, and the rest continues. Otherwise the new series
//! would keep the old calendars until a person resolves the conflict. Any other failure stops the run.

use std::pin::pin;

use client::{Client, Reason};
use futures::{StreamExt, stream};
use proto::series::v1::{GetSeriesRequest, PutSeriesRequest};

use super::CONCURRENT_CALLS;
use super::plan::{Action, Call, ObjectKind, Plan, Step};
use super::progress::Progress;
use crate::common::Context;
use crate::common::failure::{EXIT_CONFLICT, EXIT_PARTIAL_OR_UNHEALTHY, Failure};

pub async fn make_changes(context: &Context, plan: &Plan) -> Result<(), Failure> {
    let mut changes: Vec<&Step> = plan.steps.iter().filter(|step| step.has_calls()).collect();
    // A changed calendar can start a run at once. It comes last, so that it never does so for a rule that is replaced.
    changes.sort_by_key(|step| step.kind == ObjectKind::Calendar && step.action == Action::Change);
    let mut progress = Progress::new(context.out.format, "applying changes", changes.len());
    let mut conflicts = Vec::new();
    let stage = |step: &Step| (step.kind, step.action == Action::Delete);
    for independent_steps in changes.chunk_by(|a, b| stage(a) == stage(b)) {
        // Nothing is deleted before its replacement exists.
        if independent_steps[0].action == Action::Delete && !conflicts.is_empty() {
            continue;
        }
        let results = stream::iter(independent_steps).map(async |step| (step, carry_out(&context.client, step).await));
        let mut results = pin!(results.buffer_unordered(CONCURRENT_CALLS));
        while let Some((step, result)) = results.next().await {
            match result {
                Ok(()) => progress.advance(),
                Err(error) if error.reason() == Some(&Reason::VersionMismatch) => conflicts.push(step.subject()),
                Err(error) => return Err(describe_stop(error, step, progress.done(), &changes)),
            }
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }
    let made = format!("{} of {} changes were made", progress.done(), changes.len());
    let failure = Failure::error(format!("someone else changed {} after the plan was made", conflicts.join(", ")));
    Err(failure.with_note(&made).with_exit_code(EXIT_CONFLICT).with_hint_if_missing("--dry-run, to see a new plan"))
}

fn describe_stop(error: client::Error, failed: &Step, made_count: usize, changes: &[&Step]) -> Failure {
    let failure = Failure::from(error).with_prefix(&failed.subject());
    if made_count == 0 {
        return failure;
    }
    let mut note = format!("at least {made_count} of {} changes were made: run the command again", changes.len());
    if changes.last().is_some_and(|last| last.kind == ObjectKind::Calendar) {
        note += ". Until then, the series may use the old days of their calendars";
    }
    failure.with_note(&note).with_exit_code(EXIT_PARTIAL_OR_UNHEALTHY)
}

async fn carry_out(client: &Client, step: &Step) -> Result<(), client::Error> {
    for call in step.calls.iter().cloned() {
        match call {
            Call::UpdateNamespace(request) => client.send(request).await.map(drop),
            Call::UpdateTopic(request) => client.send(request).await.map(drop),
            Call::SetTopicTarget(request) => client.send(request).await.map(drop),
            Call::PutCalendar(request) => client.send(request).await.map(drop),
            Call::UpdateCalendar(request) => client.send(request).await.map(drop),
            Call::PutSeries { request, keeps_payload: false } => client.send(*request).await.map(drop),
            Call::PutSeries { request, keeps_payload: true } => put_with_stored_payload(client, *request).await,
            Call::DeleteSeries(request) => client.send(request).await.map(drop),
        }?;
    }
    Ok(())
}

/// The request's expected version rejects it if the payload has changed since the plan.
async fn put_with_stored_payload(client: &Client, mut request: PutSeriesRequest) -> Result<(), client::Error> {
    let series = request.series.get_or_insert_default();
    let stored = client.send(GetSeriesRequest { id: series.id.clone(), ..Default::default() }).await?;
    let stored = stored.series.unwrap_or_default().trigger.unwrap_or_default();
    let trigger = series.trigger.get_or_insert_default();
    trigger.payload = stored.payload;
    // The server rejects a payload that was left out of a response.
    trigger.unreadable = stored.unreadable;
    client.send(request).await.map(drop)
}
