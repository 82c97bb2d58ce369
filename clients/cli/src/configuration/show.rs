//! Prints a plan.

use proto::series::v1::RunChange;
use serde_json::{Value, json};

use super::difference::Difference;
use super::fields::format_value;
use super::plan::{Action, Plan, Step};
use crate::common::failure::Failure;
use crate::common::json;
use crate::common::output::Output;
use crate::common::table::escape_controls;

pub fn print_plan(out: &mut Output, plan: &Plan) -> Result<(), Failure> {
    if out.is_json() {
        let steps = plan.steps.iter().map(step_to_json).collect::<Result<Vec<_>, _>>()?;
        let Plan { cluster, namespace, .. } = plan;
        let count = plan.change_count();
        out.write_json(&json!({ "cluster": cluster, "namespace": namespace, "changeCount": count, "steps": steps }))?;
    } else {
        let title = format!("cluster {}, namespace {}", plan.cluster, plan.namespace);
        let lines = [title].into_iter().chain(plan.steps.iter().flat_map(step_lines)).chain([summary(plan)]);
        lines.into_iter().try_for_each(|line| out.write_line(&escape_controls(&line)))?;
    }
    out.flush()
}

fn step_to_json(step: &Step) -> Result<Value, Failure> {
    Ok(json!({
        "action": step.action.name(),
        "kind": step.kind.name(),
        "name": step.name,
        "differences": step.differences,
        "runChanges": json::to_values(&step.runs.first_changes)?,
        "runChangeCount": step.runs.change_count,
        "startsAtOnce": step.runs.starts_at_once.as_ref().map(json::to_value).transpose()?,
        "warnings": step.warnings,
    }))
}

fn step_lines(step: &Step) -> Vec<String> {
    let mut details: Vec<String> = step.differences.iter().map(describe_difference).collect();
    let condition = if step.runs.is_paused { ", once the series is resumed" } else { "" };
    for change in &step.runs.first_changes {
        let description = describe_run_change(change);
        if change.after.is_some() && change.after == step.runs.starts_at_once {
            details.push(format!("warning: {description}; that time has passed, so the run starts at once"));
        } else {
            details.push(description + condition);
        }
    }
    let unlisted_count = (step.runs.change_count as usize).saturating_sub(step.runs.first_changes.len());
    if unlisted_count > 0 {
        details.push(format!("and at least {unlisted_count} more"));
    }
    details.extend(step.warnings.iter().map(|warning| format!("warning: {warning}")));
    let heading = format!("{} {}", step.action.name(), step.subject());
    [heading].into_iter().chain(details.iter().map(|detail| format!("  {detail}"))).collect()
}

fn describe_difference(Difference { field, before, after }: &Difference) -> String {
    let sign = match (before, after) {
        (None, _) => '+',
        (_, None) => '-',
        _ => '~',
    };
    let values = before.iter().chain(after);
    if values.clone().all(Value::is_null) {
        return format!("{sign} {field}");
    }
    let format = |value: &Value| if value.is_null() { "none".to_owned() } else { format_value(value) };
    format!("{sign} {field}: {}", values.map(format).collect::<Vec<_>>().join(" -> "))
}

fn describe_run_change(RunChange { before, after, note }: &RunChange) -> String {
    let change = match (before, after) {
        (Some(before), Some(after)) if before.time_zone != after.time_zone => {
            format!("{} {} moves to {} {}", before.local_time, before.time_zone, after.local_time, after.time_zone)
        }
        (Some(before), Some(after)) => format!("{} moves to {}", before.local_time, after.local_time),
        (Some(before), None) => format!("{} no longer runs", before.local_time),
        (None, after) => format!("{} will run", after.clone().unwrap_or_default().local_time),
    };
    if note.is_empty() { change } else { format!("{change} ({note})") }
}

fn summary(plan: &Plan) -> String {
    let counts = [Action::Create, Action::Change, Action::Delete]
        .map(|action| format!("{} to {}", plan.count(action), action.name()));
    let mut summary = if plan.change_count() == 0 { "no changes".to_owned() } else { counts.join(", ") };

    // In a long plan, a reader could miss these warnings.
    let starting_count = plan.steps.iter().filter(|step| step.runs.starts_at_once.is_some()).count();
    if starting_count > 0 {
        summary += &format!("; a run of {starting_count} series starts at once");
    }
    let unlisted_count = plan.count(Action::Unlisted);
    if unlisted_count > 0 {
        summary += &format!("; the file lacks {unlisted_count} series of its owner");
    }
    summary
}
