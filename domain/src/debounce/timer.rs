//! The timer of a debounce id. It unparks a round when the previous one has ended, and removes the row at the end.

use scheduler::command::{Reschedule, Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::record::StoredReceipt;

use super::{Command, Debounce, Debounces, Kind, Round, is_pending, supersede, trigger_id};
use crate::base::business::Own;
use crate::base::context::Context;
use crate::base::{keys, triggers};

/// How long a row outlives the deadline of its round, so that a late retry of a call starts no second round.
const KEPT_MS: u64 = 60_000;

/// Sets a timer after a call, unless the present one is early enough.
pub(super) fn ensure(cx: &mut Context, id: &str, row: &mut Debounce) -> Result<(), DomainError> {
    let now = cx.now().as_millis();
    let is_too_late = row.round.waits_for != 0 && (now + 1..row.timer_due).contains(&row.round.wanted_due);
    // A timer that is overdue may have become a dead letter.
    if row.timer_due <= now || is_too_late { set(cx, id, row) } else { Ok(()) }
}

/// Applies a timer that has fired.
pub(super) fn fired(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let (key, now) = (keys::debounce(cx.namespace(), id), cx.now().as_millis());
    let Some(mut row) = cx.get::<Debounce>("debounce", &key)? else { return Ok(()) };
    if row.round.deadline + KEPT_MS <= now && !is_needed(cx, id, &row.round)? {
        return cx.delete(&key);
    }
    // Otherwise a newer timer is responsible.
    if row.timer_due <= now {
        unpark(cx, id, &mut row.round)?;
        set(cx, id, &mut row)?;
        cx.put(&key, &row)?;
    }
    Ok(())
}

/// Returns whether a later round would have to wait for this one, or drop its dead letter.
fn is_needed(cx: &Context, id: &str, round: &Round) -> Result<bool, DomainError> {
    Ok(cx.has_level_0_3()
        && (round.waits_for != 0
            || is_pending(cx, id, round.number)?
            || cx.is_dead_letter(&trigger_id(id, round.number))?))
}

/// Gives a parked trigger its real due time, if the previous one has ended.
fn unpark(cx: &mut Context, id: &str, round: &mut Round) -> Result<(), DomainError> {
    if round.waits_for == 0 || is_pending(cx, id, round.waits_for)? {
        return Ok(());
    }
    if is_pending(cx, id, round.number)? {
        let (namespace, when) = (cx.namespace().to_owned(), Some(When::At(round.wanted_due)));
        let moved =
            cx.reschedule(Reschedule { namespace, id: trigger_id(id, round.number), when, ..Default::default() })?;
        if let Ok(receipt) = moved {
            round.receipt = StoredReceipt::from(&receipt);
        }
        supersede(cx, id, round.waits_for)?;
    } else {
        // The parked trigger was cancelled, so the previous round is the newest again.
        round.number = round.waits_for;
    }
    (round.waits_for, round.wanted_due) = (0, 0);
    Ok(())
}

/// Returns when to look at a round next: the longer it has taken, the less often.
fn next_check(cx: &Context, round: &Round) -> u64 {
    let (now, removal) = (cx.now().as_millis(), round.deadline + KEPT_MS);
    match round.waits_for {
        0 if removal > now || !cx.has_level_0_3() => removal,
        0 => now + ((now - removal) / 2).clamp(KEPT_MS, 86_400_000),
        _ if round.wanted_due > now => round.wanted_due,
        _ => now + ((now - round.wanted_due) / 10).clamp(250, 30_000),
    }
}

fn set(cx: &mut Context, id: &str, row: &mut Debounce) -> Result<(), DomainError> {
    row.timer_due = next_check(cx, &row.round);
    let own = Own::of::<Debounces>(&Command { id: id.to_owned(), kind: Some(Kind::Remove(())) });
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: format!("bosingak.debounce-timer.{{{id}}}.{}", cx.generation().number()),
        topic: triggers::INTERNAL.to_owned(),
        when: Some(When::At(row.timer_due)),
        payload: own.to_log_command().into(),
        priority: Class::Normal as u32,
        retry: Some(triggers::retry(100, 1_000, 60_000)),
        ..Schedule::default()
    })
}
