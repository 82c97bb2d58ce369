//! The steps for series: those in the file, those that a changed calendar affects, and the owner's others.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use futures::{StreamExt, stream};
use proto::series::v1::{
    CalendarSettings, DeleteSeriesRequest, PreviewSeriesChangeRequest, PreviewSeriesChangeResponse, PutSeriesRequest,
    Series, SeriesState,
};

use super::renames::{self, NewSeries};
use super::{Scope, violations_in_file};
use crate::common::Context;
use crate::common::failure::{EXIT_CONFLICT, Failure};
use crate::configuration::difference::{self, Difference};
use crate::configuration::file::{ConfigurationFile, WantedSeries};
use crate::configuration::plan::{Action, Call, ObjectKind, RunEffects, Step};
use crate::configuration::progress::Progress;
use crate::configuration::source::violation;
use crate::configuration::{CONCURRENT_CALLS, fields, ownership, stored_series};

pub async fn steps(
    context: &Context,
    file: &ConfigurationFile,
    scope: Scope,
    changed_calendars: &[CalendarSettings],
) -> Result<Vec<Step>, Failure> {
    let needs_unlisted = file.owner.is_some() || !file.series.is_empty() || !changed_calendars.is_empty();
    let stored = if needs_unlisted { stored_series::list_by_id(context).await? } else { BTreeMap::new() };
    let listed_ids: BTreeSet<&String> = file.series.iter().map(|wanted| &wanted.series.id).collect();
    let unlisted: Vec<&Series> = stored.values().filter(|series| !listed_ids.contains(&series.id)).collect();
    let is_owned = |series: &Series| file.owner.is_some() && ownership::owner(series) == file.owner.as_ref();
    let owned_unlisted: Vec<&Series> = unlisted.iter().copied().filter(|series| is_owned(series)).collect();
    let kept = unlisted.iter().copied().filter(|series| !(scope.prunes && is_owned(series)));
    let uses_changed_calendar =
        |series: &&Series| changed_calendars.iter().any(|calendar| series.calendars.contains(&calendar.id));

    // The listed series come first, so that an index is also the position in the file.
    let mut subjects: Vec<_> = file.series.iter().map(|wanted| (&wanted.series, Some(wanted))).collect();
    subjects.extend(kept.filter(uses_changed_calendar).map(|series| (series, None)));
    let mut progress = Progress::new(context.out.format, "comparing series", subjects.len());
    let previews = stream::iter(&subjects)
        .map(|(series, wanted)| context.client.send(preview_request(series, *wanted, changed_calendars)));
    let mut previews = pin!(previews.buffered(CONCURRENT_CALLS).enumerate());

    let mut steps = Vec::new();
    let mut violations = Vec::new();
    let mut conflicts = Vec::new();
    let mut unrequested_deletions = Vec::new();
    let mut created = Vec::new();
    while let Some((index, preview)) = previews.next().await {
        progress.advance();
        let path = format!("series[{index}]");
        let preview = match preview {
            Ok(preview) => preview,
            Err(error) => {
                violations.extend(violations_in_file(error, |field| path_in_file(&path, field))?);
                continue;
            }
        };
        let (series, wanted) = subjects[index];
        let step = series_step(&series.id, wanted, &preview);
        if let Some(stored) = preview.stored.as_ref().filter(|_| wanted.is_some()) {
            stored_series::check_payload_readable(stored)?;
            if let Some(owner) = ownership::describe_displaced_owner(stored, series).filter(|_| step.is_change()) {
                conflicts.push(violation(&path, format!("{} belongs to {owner}", stored.id)));
            }
        }
        // A mistyped year must not delete a series.
        if step.action == Action::Delete && !scope.prunes {
            let conflict = format!("the last date of its rule has passed, but {} still runs", series.id);
            unrequested_deletions.push(violation(&path, conflict));
        }
        if let Some(wanted) = wanted.filter(|_| step.action == Action::Create) {
            let first_run_s = preview.run_changes.iter().find_map(|change| Some(change.after.as_ref()?.due?.seconds));
            created.push(NewSeries { path, wanted, normalized: preview.wanted.unwrap_or_default(), first_run_s });
        }
        steps.push(step);
    }
    if !violations.is_empty() {
        return Err(file.source.invalid(&violations));
    }
    if !conflicts.is_empty() && !scope.adopts {
        let hint = "another id, or --adopt once the other owner no longer declares it";
        return Err(file.source.invalid(&conflicts).with_exit_code(EXIT_CONFLICT).with_hint_if_missing(hint));
    }
    if !unrequested_deletions.is_empty() {
        let hint = "correct the date, or end the series with --prune or `bosingak series delete`";
        let failure = file.source.invalid(&unrequested_deletions);
        return Err(failure.with_exit_code(EXIT_CONFLICT).with_hint_if_missing(hint));
    }
    check_renames(file, &unlisted, &created, scope)?;

    steps.retain(|step| step.action != Action::Keep || !step.runs.is_empty() || !step.warnings.is_empty());
    for series in owned_unlisted {
        if scope.prunes {
            steps.push(deletion_step(series));
        } else if !stored_series::has_state(series, SeriesState::Ended) {
            steps.push(unlisted_step(series));
        }
    }
    // Deletions come last, so that a replacement exists first.
    steps.sort_by_key(|step| step.action == Action::Delete);
    Ok(steps)
}

fn check_renames(
    file: &ConfigurationFile,
    unlisted: &[&Series],
    created: &[NewSeries<'_>],
    scope: Scope,
) -> Result<(), Failure> {
    let mut conflicts = Vec::new();
    for old in unlisted.iter().filter(|series| !stored_series::has_state(series, SeriesState::Ended)) {
        let Some(new) = renames::find_successor(old, created) else { continue };
        let harm = match ownership::owner(old) {
            None => renames::describe_harm_without_owner(old, new),
            owner if owner == file.owner.as_ref() => renames::describe_harm(old, new, scope),
            Some(_) => None,
        };
        conflicts.extend(harm.map(|harm| violation(&new.path, harm)));
    }
    if conflicts.is_empty() {
        return Ok(());
    }
    let hint = "if this is no rename, list the old series too, or first remove it with `bosingak series delete`";
    Err(file.source.invalid(&conflicts).with_exit_code(EXIT_CONFLICT).with_hint_if_missing(hint))
}

/// `series` is the wanted one if the file has it, and otherwise the stored one.
fn preview_request(
    series: &Series,
    wanted: Option<&WantedSeries>,
    changed_calendars: &[CalendarSettings],
) -> PreviewSeriesChangeRequest {
    PreviewSeriesChangeRequest {
        id: series.id.clone(),
        series: wanted.map(|wanted| wanted.series.clone()),
        keep_payload: wanted.is_some_and(|wanted| wanted.keeps_payload),
        calendars: changed_calendars.iter().filter(|changed| series.calendars.contains(&changed.id)).cloned().collect(),
        ..Default::default()
    }
}

/// Translates a field of the preview request. `path` is that of its series.
fn path_in_file(path: &str, field: &str) -> Option<String> {
    match field {
        "keep_payload" => Some(format!("{path}.keepPayload")),
        "id" => Some(format!("{path}.id")),
        _ => field.strip_prefix("series").map(|rest| format!("{path}{rest}")),
    }
}

fn series_step(id: &str, wanted: Option<&WantedSeries>, preview: &PreviewSeriesChangeResponse) -> Step {
    let stored = preview.stored.as_ref();
    if preview.has_no_dates {
        return expired_rule_step(id, stored);
    }
    let starts_paused = wanted.is_some_and(|wanted| wanted.starts_paused);
    let mut step = Step::new(Action::Keep, ObjectKind::Series, id, differences(preview), vec![]);
    step.runs = RunEffects {
        first_changes: preview.run_changes.clone(),
        change_count: preview.run_change_count,
        starts_at_once: preview.starts_at_once.clone(),
        is_paused: stored.map_or(starts_paused, |stored| stored_series::has_state(stored, SeriesState::Paused)),
    };
    if stored.is_some() && step.runs.is_paused && !(step.differences.is_empty() && step.runs.is_empty()) {
        step.warnings.push("it stays paused".to_owned());
    }
    if starts_paused && stored.is_some_and(|stored| stored_series::has_state(stored, SeriesState::Active)) {
        step.warnings.push("it is not paused, and paused = true counts only when a series is created".to_owned());
    }

    let Some(wanted) = wanted.filter(|_| !step.differences.is_empty()) else { return step };
    step.action = if stored.is_some() { Action::Change } else { Action::Create };
    step.warnings.extend(preview.warnings.iter().cloned());
    let request = PutSeriesRequest {
        series: Some(wanted.series.clone()),
        expected_version: stored.map_or(0, stored_series::version),
        only_if_new: stored.is_none(),
        paused_if_new: stored.is_none() && starts_paused,
        ..Default::default()
    };
    step.calls.push(Call::PutSeries { request: Box::new(request), keeps_payload: wanted.keeps_payload });
    if stored.is_none() && starts_paused {
        step.differences.push(Difference { field: "paused".to_owned(), before: None, after: Some(true.into()) });
    }
    step
}

/// Returns the step for a rule whose last date has passed. Had the file been applied in time, the series would have
/// ended. So a stored series that still runs under an earlier rule is deleted, which needs `--prune`.
fn expired_rule_step(id: &str, stored: Option<&Series>) -> Step {
    let step = match stored.filter(|stored| !stored_series::has_state(stored, SeriesState::Ended)) {
        Some(running) => deletion_step(running),
        None => Step::new(Action::Skip, ObjectKind::Series, id, vec![], vec![]),
    };
    Step { warnings: vec!["the last date of its rule in the file has passed".to_owned()], ..step }
}

fn differences(preview: &PreviewSeriesChangeResponse) -> Vec<Difference> {
    let Some(wanted) = &preview.wanted else { return Vec::new() };
    let stored_fields = preview.stored.as_ref().map(fields::of_series).unwrap_or_default();
    let mut differences = difference::between(&stored_fields, &fields::of_series(wanted));
    if preview.payload_changes {
        differences.push(Difference::without_values("trigger.payload", preview.stored.is_none()));
    } else if preview.payload_needs_sealing {
        differences.push(Difference::without_values("encryption of trigger.payload", false));
    }
    differences
}

fn deletion_step(stored: &Series) -> Step {
    let expected_version = stored_series::version(stored);
    let request = DeleteSeriesRequest { id: stored.id.clone(), expected_version, ..Default::default() };
    Step::new(Action::Delete, ObjectKind::Series, &stored.id, vec![], vec![Call::DeleteSeries(request)])
}

fn unlisted_step(stored: &Series) -> Step {
    let warning = "it has the file's owner, and stays: add it to the file, or delete it with --prune";
    let step = Step::new(Action::Unlisted, ObjectKind::Series, &stored.id, vec![], vec![]);
    Step { warnings: vec![warning.to_owned()], ..step }
}
