//! Creates or replaces (*puts*), pauses, resumes and deletes a series, excludes dates from it, and moves its next date.
//!
//! The leader calculates dates before it proposes, so a command checks that they still apply. A series' `version`
//! counts the changes of its settings, and its `dates_revision` every change that invalidates calculated dates.

use scheduler::domain::DomainError;

use super::command::{Answer, Exclude, MoveNextDate, PutSeries, Resume};
use super::record::{NotRunReason, Series, State};
use super::{consecutive_skips, get, have_calendars_changed, occurrence, previous_rules, save, timer};
use crate::base::apply_rules::ApplyRule;
use crate::base::business::CommandOutcome;
use crate::base::context::Context;
use crate::base::refusal::{Detail, Refusal};
use crate::base::{keys, tag_id};

/// The most future dates that can be excluded.
const EXCLUDED_MAX: usize = 64;

type CommandResult = Result<CommandOutcome<Answer>, DomainError>;

/// Validates the id of a series, which becomes the `{tag}` in the ids of its triggers.
pub fn check_id(field: &str, id: &str) -> Result<(), Refusal> {
    if tag_id::is_valid(id) { Ok(()) } else { Err(Refusal::invalid(field, tag_id::EXPECTED_FORMAT)) }
}

pub(super) fn put(cx: &mut Context, id: &str, mut put: PutSeries) -> CommandResult {
    if !cx.has(ApplyRule::PrintableTagIds) && !tag_id::is_valid_before_level_3(id) {
        return Err(Refusal::invalid("series.id", "1 to 64 characters of [A-Za-z0-9._-]").into());
    }
    check_id("series.id", id)?;
    let mut series = get(cx, cx.namespace(), id)?.unwrap_or_else(|| Series { id: id.to_owned(), ..Series::default() });
    let is_new = series.version == 0;
    // Check this before `expected_version`: the request may be a duplicate of the one that raised the version.
    if !is_new && series.settings == put.settings {
        return answer_unchanged(series);
    }
    let must_be_new = put.only_if_new && cx.has(ApplyRule::ConditionalSeriesChanges);
    let has_other_version = put.expected_version != 0 && put.expected_version != series.version;
    if has_other_version || (must_be_new && !is_new) {
        return Err(Refusal::version_mismatch(series.version).into());
    }
    if is_new && put.paused_if_new && cx.has(ApplyRule::CreateSeriesPaused) {
        series.set_state(State::Paused);
    }
    if !cx.has(ApplyRule::EditsKeepPeriods) {
        put.rule_change = None;
    }
    if is_new || series.settings.rule != put.settings.rule {
        if put.rule_change.as_ref().is_some_and(|change| previous_rules::is_outdated(change, &series)) {
            return answer_outdated();
        }
        switch_to_new_rule(cx, &mut series, &put)?;
    }
    series.settings = put.settings;
    series.traceparent = put.traceparent;
    series.version += 1;
    save_and_answer(cx, series)
}

/// Switches the dates and the timer to the rule in `put`.
fn switch_to_new_rule(cx: &mut Context, series: &mut Series, put: &PutSeries) -> Result<(), DomainError> {
    let rule = &put.settings.rule;
    if put.first_date.is_none() {
        let field = format!("series.{}", rule.schedule_field_name());
        return Err(Refusal::invalid(field, "a rule with a date in the next ten years").into());
    }
    let keeps_dates =
        cx.has(ApplyRule::NewDaysOffKeepDates) && previous_rules::differ_only_in_days_off(&series.settings.rule, rule);
    previous_rules::switch_dates(series, put, keeps_dates, cx.now().as_millis());
    // If only the days off have changed, the first date may be one that was already handled: the leader calculated it
    // without knowing the progress of the series. Without a next date, the leader calculates it at once.
    if keeps_dates || have_calendars_changed(cx, rule, put.calendar_change_count)? {
        series.next_date = None;
    }
    if series.state() == State::Paused {
        return Ok(());
    }
    series.set_state(State::Active);
    series.ended_at = 0;
    timer::replace_for_next_date(cx, series)
}

pub(super) fn pause(cx: &mut Context, id: &str) -> CommandResult {
    let mut series = require_unended_series(cx, id, "PAUSED")?;
    if series.state() == State::Paused {
        return answer_unchanged(series);
    }
    timer::cancel(cx, &mut series)?;
    consecutive_skips::reset_count(cx, &mut series)?;
    series.set_state(State::Paused);
    save_and_answer(cx, series)
}

pub(super) fn resume(cx: &mut Context, id: &str, resume: Resume) -> CommandResult {
    let mut series = require_unended_series(cx, id, "ACTIVE")?;
    if series.state() == State::Active {
        return answer_unchanged(series);
    }
    if !resume.catch_up {
        // Without `catch_up`, the dates during the pause are ignored. Also drop the earlier dates that still wait to
        // run.
        if let Some(date) = series.date_awaiting_previous_work.take() {
            occurrence::record_not_run(cx, &mut series, date, NotRunReason::Overlap)?;
        }
        if !cx.has(ApplyRule::EditsKeepPeriods)
            && let Some(date) = series.dates_of_previous_rules.pop()
        {
            occurrence::record_not_run(cx, &mut series, date, NotRunReason::Missed)?;
        }
        previous_rules::ignore_dates_until(&mut series, cx.now().as_millis());
    } else if cx.has(ApplyRule::MissedCoversEveryDelay) {
        series.resumed_at = cx.now().as_millis();
    }
    series.set_state(State::Active);
    // The timer is due at once, and the leader calculates the next date.
    series.next_date = None;
    series.overlap_wait_started_at = 0;
    series.catch_up_runs_in_a_row = 0;
    timer::replace_for_next_date(cx, &mut series)?;
    save_and_answer(cx, series)
}

pub(super) fn exclude(cx: &mut Context, id: &str, Exclude { date, undo, series_version }: Exclude) -> CommandResult {
    let mut series = require_series(cx, id)?;
    // A new rule may no longer have this date.
    if cx.has(ApplyRule::EditsKeepPeriods) && series_version != 0 && series_version != series.version {
        return answer_outdated();
    }
    let now = cx.now().as_millis();
    match (series.excluded_dates.iter().position(|excluded| excluded.local_time == date.local_time), undo) {
        (Some(_), false) | (None, true) => return answer_unchanged(series),
        (Some(index), true) => drop(series.excluded_dates.remove(index)),
        (None, false) if date.due_ms <= now => {
            return Err(Refusal::invalid("local_time", format!("a future occurrence, got {}", date.local_time)).into());
        }
        (None, false)
            if series.excluded_dates.iter().filter(|excluded| excluded.due_ms > now).count() >= EXCLUDED_MAX =>
        {
            let expected = format!("at most {EXCLUDED_MAX} excluded occurrences in a series");
            return Err(Refusal::invalid("local_time", expected).into());
        }
        (None, false) => {
            let index = series.excluded_dates.partition_point(|excluded| excluded.due_ms <= date.due_ms);
            series.excluded_dates.insert(index, date);
            // Past exclusions are kept for a while, so limit their number too.
            if series.excluded_dates.len() > 2 * EXCLUDED_MAX {
                series.excluded_dates.remove(0);
            }
        }
    }
    series.before_edits = None;
    save_and_answer(cx, series)
}

pub(super) fn delete(cx: &mut Context, id: &str, expected_version: Option<u64>) -> CommandResult {
    let Some(mut series) = get(cx, cx.namespace(), id)? else { return Ok(CommandOutcome::replayed(Answer::default())) };
    if expected_version.is_some_and(|expected| expected != series.version) {
        return Err(Refusal::version_mismatch(series.version).into());
    }
    timer::cancel(cx, &mut series)?;
    consecutive_skips::reset_count(cx, &mut series)?;
    cx.delete(&keys::series(cx.namespace(), id))?;
    Ok(CommandOutcome::applied(Answer::default()))
}

pub(super) fn move_next_date(cx: &mut Context, id: &str, command: MoveNextDate) -> CommandResult {
    let is_as_leader_read_it = |series: &Series| {
        series.state() == State::Active
            && series.timer_id == command.timer_id
            && series.dates_revision == command.dates_revision
    };
    let Some(mut series) = get(cx, cx.namespace(), id)?.filter(is_as_leader_read_it) else {
        return Ok(CommandOutcome::replayed(Answer::default()));
    };
    if have_calendars_changed(cx, &series.settings.rule, command.calendar_change_count)? {
        return Ok(CommandOutcome::replayed(Answer::default()));
    }
    series.next_date = Some(command.next);
    timer::replace_for_next_date(cx, &mut series)?;
    save_and_answer(cx, series).map(|_| CommandOutcome::applied(Answer::default()))
}

pub(super) fn require_series(cx: &Context, id: &str) -> Result<Series, DomainError> {
    get(cx, cx.namespace(), id)?.ok_or_else(|| Refusal::not_found("series").into())
}

fn require_unended_series(cx: &Context, id: &str, target_state: &str) -> Result<Series, DomainError> {
    let series = require_series(cx, id)?;
    if series.state() == State::Ended {
        let details = [Detail::text("state", "ENDED"), Detail::text("wanted", target_state)];
        return Err(Refusal::from_public_reason(
            "WRONG_STATE",
            "the series has ended: put it with a new rule",
            details,
        )
        .into());
    }
    Ok(series)
}

fn save_and_answer(cx: &mut Context, mut series: Series) -> CommandResult {
    series.dates_revision += 1;
    save(cx, &series)?;
    Ok(CommandOutcome::applied(Answer { series: Some(series), manual_run: None }))
}

fn answer_unchanged(series: Series) -> CommandResult {
    Ok(CommandOutcome::replayed(Answer { series: Some(series), manual_run: None }))
}

/// Makes the leader calculate its command again.
fn answer_outdated() -> CommandResult {
    Ok(CommandOutcome::replayed(Answer::default()))
}
