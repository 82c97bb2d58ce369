//! The timer of a debounce id, which is an internal trigger. It unparks a round when the previous one has ended, and
//! finally removes the id's row.
//!
//! A *round* is the calls that are merged into one trigger. While the previous round's trigger runs, that of the new
//! round is *parked*: its due time is set far ahead. `awaited_round` is then the previous round's number, and otherwise
//! 0.

use scheduler::command::{Reschedule, Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::read;
use scheduler::record::StoredReceipt;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};

use super::{
    Command, CommandKind, DebounceBusiness, DebounceRow, Round, end_previous_round, holds_up_next_round,
    may_round_still_run, trigger_id,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::business::BusinessCommand;
use crate::base::context::Context;
use crate::base::{keys, stored, triggers};

/// How long a row outlives the deadline (the latest possible end) of its round, so that a late retry of a call starts
/// no second round.
const ROW_RETENTION_MS: u64 = 60_000;
const TIMER_ID_PREFIX: &str = "bosingak.debounce-timer.";

/// Returns the id of the trigger for which a parked round waits, if `timer_id` is a timer of that round.
pub fn trigger_awaited_by_timer(
    rows: &dyn Read,
    namespace: &str,
    timer_id: &str,
) -> Result<Option<String>, StoreError> {
    let Some(id) = debounce_id_of_timer(timer_id) else { return Ok(None) };
    let row = stored::read::<DebounceRow>(rows, "debounce", &keys::debounce(namespace, id))?;
    let Some(DebounceRow { round, .. }) = row.filter(|row| row.round.awaited_round != 0) else { return Ok(None) };
    let trigger = read::get_trigger(rows, namespace, &trigger_id(id, round.number))?;
    let is_still_parked = trigger.is_some_and(|trigger| trigger.state == TriggerStatus::Scheduled);
    Ok(is_still_parked.then(|| trigger_id(id, round.awaited_round)))
}

fn debounce_id_of_timer(timer_id: &str) -> Option<&str> {
    let (id, _) = timer_id.strip_prefix(TIMER_ID_PREFIX)?.strip_prefix('{')?.rsplit_once("}.")?;
    Some(id)
}

/// Sets a timer after a call, unless the existing one is early enough.
pub(super) fn ensure_scheduled(cx: &mut Context, id: &str, row: &mut DebounceRow) -> Result<(), DomainError> {
    let now = cx.now().as_millis();
    let would_unpark_late =
        row.round.awaited_round != 0 && (now + 1..row.timer_due).contains(&row.round.due_when_unparked);
    // A timer that is overdue may have become a dead letter.
    if row.timer_due <= now || would_unpark_late { schedule(cx, id, row) } else { Ok(()) }
}

/// Applies a timer that has fired.
pub(super) fn handle_fired(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    let key = keys::debounce(cx.namespace(), id);
    let now = cx.now().as_millis();
    let Some(mut row) = cx.get::<DebounceRow>("debounce", &key)? else { return Ok(()) };
    if row.round.deadline + ROW_RETENTION_MS <= now && !must_keep_row(cx, id, &row.round)? {
        return cx.delete(&key);
    }
    // If `timer_due` is still ahead, a newer timer has replaced the one that fired.
    if row.timer_due <= now {
        unpark(cx, id, &mut row.round)?;
        schedule(cx, id, &mut row)?;
        cx.put(&key, &row)?;
    }
    Ok(())
}

/// Returns whether a later round would have to wait for this one, or drop its dead letter.
fn must_keep_row(cx: &Context, id: &str, round: &Round) -> Result<bool, DomainError> {
    Ok(cx.has(ApplyRule::DebounceAwaitsPreviousRound)
        && (round.awaited_round != 0
            || may_round_still_run(cx, id, round.number)?
            || cx.is_dead_letter(&trigger_id(id, round.number))?))
}

/// Gives a parked trigger its real due time, if the previous one has ended or waits for a retry.
fn unpark(cx: &mut Context, id: &str, round: &mut Round) -> Result<(), DomainError> {
    if round.awaited_round == 0 {
        return Ok(());
    }
    let is_still_parked = may_round_still_run(cx, id, round.number)?;
    // A cancelled round aborts nothing.
    let must_wait = if is_still_parked {
        holds_up_next_round(cx, id, round.awaited_round)?
    } else {
        may_round_still_run(cx, id, round.awaited_round)?
    };
    if must_wait {
        return Ok(());
    }
    if is_still_parked {
        let move_result = cx.reschedule_trigger(Reschedule {
            namespace: cx.namespace().to_owned(),
            id: trigger_id(id, round.number),
            when: Some(When::At(round.due_when_unparked)),
            ..Default::default()
        })?;
        if let Ok(receipt) = move_result {
            round.trigger_receipt = StoredReceipt::from(&receipt);
        }
        end_previous_round(cx, id, round.awaited_round, round.number)?;
    } else {
        // The parked trigger was cancelled, so the previous round is the newest again.
        round.number = round.awaited_round;
    }
    round.awaited_round = 0;
    round.due_when_unparked = 0;
    Ok(())
}

/// Returns when to look at a round next: the longer it has taken, the less often.
fn next_check_at(cx: &Context, round: &Round) -> u64 {
    let now = cx.now().as_millis();
    let remove_at = round.deadline + ROW_RETENTION_MS;
    // A round that is not parked (`awaited_round` is 0) is checked to remove its row, and a parked one to unpark it.
    match round.awaited_round {
        0 if remove_at > now || !cx.has(ApplyRule::DebounceAwaitsPreviousRound) => remove_at,
        0 => now + ((now - remove_at) / 2).clamp(ROW_RETENTION_MS, 86_400_000),
        _ if round.due_when_unparked > now => round.due_when_unparked,
        _ => now + ((now - round.due_when_unparked) / 10).clamp(250, 30_000),
    }
}

fn schedule(cx: &mut Context, id: &str, row: &mut DebounceRow) -> Result<(), DomainError> {
    row.timer_due = next_check_at(cx, &row.round);
    let command = BusinessCommand::wrap::<DebounceBusiness>(&Command {
        id: id.to_owned(),
        kind: Some(CommandKind::TimerFired(())),
    });
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: format!("{TIMER_ID_PREFIX}{{{id}}}.{}", cx.generation().number()),
        topic: triggers::INTERNAL_TOPIC.to_owned(),
        when: Some(When::At(row.timer_due)),
        payload: command.encode_as_log_command().into(),
        priority: Class::Normal as u32,
        // 100 attempts, with a backoff from 1 s to 60 s.
        retry: Some(triggers::retry_policy(100, 1_000, 60_000)),
        ..Schedule::default()
    })
}
