//! Puts, pauses, resumes, excludes dates from and deletes a series, and moves its next date.

use scheduler::domain::DomainError;

use super::command::{Answer, Exclude, Move, Put, Resume};
use super::record::{Date, Rule, Series, State, Why};
use super::{get, is_outdated, occurrence, skipping, store, timer};
use crate::base::business::Answered;
use crate::base::context::Context;
use crate::base::refusal::{Detail, Refusal};
use crate::base::{keys, tag};

/// The most future dates that can be excluded.
const EXCLUDED_MAX: usize = 64;

type Applied = Result<Answered<Answer>, DomainError>;

/// Validates the id of a series.
pub fn check_id(field: &str, id: &str) -> Result<(), Refusal> {
    if tag::is_valid(id) { Ok(()) } else { Err(Refusal::invalid(field, tag::EXPECTED)) }
}

pub(super) fn put(cx: &mut Context, id: &str, put: Put) -> Applied {
    if !cx.has_level_0_3() && !tag::is_plain(id) {
        return Err(Refusal::invalid("series.id", "1 to 64 characters of [A-Za-z0-9._-]").into());
    }
    check_id("series.id", id)?;
    let mut series = get(cx, cx.namespace(), id)?.unwrap_or_else(|| Series { id: id.to_owned(), ..Series::default() });
    let is_new = series.version == 0;
    // Check this before the version: it may be a duplicate of the request that raised the version.
    if !is_new && series.settings == put.settings {
        return unchanged(series);
    }
    if put.expected_version != 0 && put.expected_version != series.version {
        return Err(Refusal::version(series.version).into());
    }
    if is_new || series.settings.rule != put.settings.rule {
        let field = format!("series.{}", put.settings.rule.field());
        let next = put.next.ok_or_else(|| Refusal::invalid(field, "a rule with a date in the next ten years"))?;
        let keeps_dates = cx.has_level_0_3() && has_same_dates(&series.settings.rule, &put.settings.rule);
        // The leader calculated `next` without knowing which dates are handled.
        let is_usable = !keeps_dates && !is_outdated(cx, &put.settings.rule, put.calendar_changes)?;
        begin_rule(cx, &mut series, put.since, is_usable.then_some(next), keeps_dates)?;
    }
    series.settings = put.settings;
    series.traceparent = put.traceparent;
    series.version += 1;
    changed(cx, series)
}

/// Returns whether two rules differ at most in their days off.
fn has_same_dates(old: &Rule, new: &Rule) -> bool {
    *new == Rule { days_off: new.days_off.clone(), ..old.clone() }
}

/// Switches to a new rule. `next` is its first date after `since`; without it, the leader calculates that at once.
/// With `keeps_dates`, a handled date stays handled, even if the new days off move it into the future.
fn begin_rule(
    cx: &mut Context,
    series: &mut Series,
    since: u64,
    next: Option<Date>,
    keeps_dates: bool,
) -> Result<(), DomainError> {
    let now = cx.now().as_millis();
    if series.state() == State::Active && series.carried.is_none() {
        series.carried = series.next.take().filter(|date| date.at <= now);
    }
    // The old rule may have advanced since the leader calculated the dates. What it has run must not run again.
    series.done_until = series.done_until.max(since).max(series.carried.as_ref().map_or(0, |date| date.at));
    series.next = next.filter(|next| next.at > series.done_until);
    if !keeps_dates {
        series.last_date.clear();
    } else if let Some(carried) = &series.carried {
        series.last_date.clone_from(&carried.name);
    }
    series.caught_up = 0;
    if series.state() == State::Paused {
        return Ok(());
    }
    series.set_state(State::Active);
    series.ended_at = 0;
    timer::replace(cx, series)
}

pub(super) fn pause(cx: &mut Context, id: &str) -> Applied {
    let mut series = not_ended(cx, id, "PAUSED")?;
    if series.state() == State::Paused {
        return unchanged(series);
    }
    timer::remove(cx, &mut series)?;
    skipping::reset(cx, &mut series)?;
    series.set_state(State::Paused);
    changed(cx, series)
}

pub(super) fn resume(cx: &mut Context, id: &str, resume: Resume) -> Applied {
    let mut series = not_ended(cx, id, "ACTIVE")?;
    if series.state() == State::Active {
        return unchanged(series);
    }
    if !resume.catch_up {
        for (date, why) in [(series.waiting.take(), Why::Overlap), (series.carried.take(), Why::Missed)] {
            date.map_or(Ok(()), |date| occurrence::record_not_run(cx, &mut series, date, why))?;
        }
        series.done_until = series.done_until.max(cx.now().as_millis());
    }
    series.set_state(State::Active);
    // The timer is due at once, and the leader calculates the next date.
    (series.next, series.waiting_since, series.caught_up) = (None, 0, 0);
    timer::replace(cx, &mut series)?;
    changed(cx, series)
}

pub(super) fn exclude(cx: &mut Context, id: &str, Exclude { date, undo }: Exclude) -> Applied {
    let mut series = existing(cx, id)?;
    let now = cx.now().as_millis();
    match (series.excluded.iter().position(|one| one.name == date.name), undo) {
        (Some(_), false) | (None, true) => return unchanged(series),
        (Some(index), true) => drop(series.excluded.remove(index)),
        (None, false) if date.at <= now => {
            return Err(Refusal::invalid("local_time", format!("a future occurrence, got {}", date.name)).into());
        }
        (None, false) if series.excluded.iter().filter(|one| one.at > now).count() >= EXCLUDED_MAX => {
            let expected = format!("at most {EXCLUDED_MAX} excluded occurrences in a series");
            return Err(Refusal::invalid("local_time", expected).into());
        }
        (None, false) => {
            let index = series.excluded.partition_point(|one| one.at <= date.at);
            series.excluded.insert(index, date);
            // Past exclusions are kept for a while, so limit their number too.
            if series.excluded.len() > 2 * EXCLUDED_MAX {
                series.excluded.remove(0);
            }
        }
    }
    changed(cx, series)
}

pub(super) fn delete(cx: &mut Context, id: &str) -> Applied {
    let Some(mut series) = get(cx, cx.namespace(), id)? else { return Ok(Answered::again(Answer::default())) };
    timer::remove(cx, &mut series)?;
    skipping::reset(cx, &mut series)?;
    cx.delete(&keys::series(cx.namespace(), id))?;
    Ok(Answered::now(Answer::default()))
}

pub(super) fn move_next(cx: &mut Context, id: &str, moved: Move) -> Applied {
    let as_read = |series: &Series| {
        series.state() == State::Active && series.timer == moved.timer && series.revision == moved.revision
    };
    let Some(mut series) = get(cx, cx.namespace(), id)?.filter(as_read) else {
        return Ok(Answered::again(Answer::default()));
    };
    if is_outdated(cx, &series.settings.rule, moved.calendar_changes)? {
        return Ok(Answered::again(Answer::default()));
    }
    series.next = Some(moved.next);
    timer::replace(cx, &mut series)?;
    changed(cx, series).map(|_| Answered::now(Answer::default()))
}

pub(super) fn existing(cx: &Context, id: &str) -> Result<Series, DomainError> {
    get(cx, cx.namespace(), id)?.ok_or_else(|| Refusal::not_found("series").into())
}

fn not_ended(cx: &Context, id: &str, wanted: &str) -> Result<Series, DomainError> {
    let series = existing(cx, id)?;
    if series.state() == State::Ended {
        let details = [Detail::text("state", "ENDED"), Detail::text("wanted", wanted)];
        return Err(Refusal::named("WRONG_STATE", "the series has ended: put it with a new rule", details).into());
    }
    Ok(series)
}

fn changed(cx: &mut Context, mut series: Series) -> Applied {
    series.revision += 1;
    store(cx, &series)?;
    Ok(Answered::now(Answer { series: Some(series), run: None }))
}

fn unchanged(series: Series) -> Applied {
    Ok(Answered::again(Answer { series: Some(series), run: None }))
}
