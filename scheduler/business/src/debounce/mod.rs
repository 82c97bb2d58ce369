//! Debounce: calls with the same id become one trigger.
//!
//! A *round* begins with a call that schedules a trigger. Each further call replaces that trigger, which is due when no
//! call has come for the *quiet time*, and at the latest at the round's *deadline*, `max_wait` after its first call.
//! The round ends when the trigger fires or is cancelled, and at its deadline even in a paused topic. One timer for
//! each id removes the id's row after the last round.
//!
//! From feature level 3 on, rounds run in order. While the previous trigger has not ended, the new one is *parked* with
//! a due time far ahead, and takes further calls. The timer watches the previous trigger, and then unparks the new one.
//! A previous trigger that waits for a retry is aborted instead, because the new payload supersedes it.
//!
//! ```text
//! calls     x   x    x                   x
//! round 1   |--------|--- quiet ---> fires and runs ........... ends
//! round 2                                |------- parked --------> fires
//! ```
//!
//! A separate row has the round and the last 32 request ids. The trigger cannot hold them, for two reasons. A retry
//! must be recognized after its round has fired. And a trigger remembers only a few request ids, and rejects ids older
//! than one that it has forgotten, which would fail valid calls of a busy debounce id. The row stays for a minute after
//! `max_wait`, so that a retry does not start another round.

mod record;
mod timer;

pub use record::{Command, CommandKind, DebounceCall, DebounceRow, RememberedCall, Round};
pub use timer::trigger_awaited_by_timer;

use scheduler::command::{Schedule, When};
use scheduler::domain::DomainError;
use scheduler::read;
use scheduler::record::StoredReceipt;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_2;

use crate::base::apply_rules::ApplyRule;
use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::refusal::Refusal;
use crate::base::{keys, stored, tag_id};

/// The prefix of the trigger ids of rounds.
pub const TRIGGER_ID_PREFIX: &str = "bosingak.debounce.";
/// The shortest quiet time.
pub const QUIET_MS_MIN: u64 = 100;
/// The longest quiet time.
pub const QUIET_MS_MAX: u64 = 3_600_000;
/// The longest duration of a round.
pub const WAIT_MS_MAX: u64 = 86_400_000;

/// How far ahead a parked trigger is due: ten years, so that it cannot fire by itself even after a long outage.
const PARKED_DELAY_MS: u64 = 3_650 * 86_400_000;
/// The number of request ids that a row remembers.
const REQUEST_IDS_MAX: usize = 32;

/// The business of debounced calls.
#[derive(Clone, Copy, Debug)]
pub struct DebounceBusiness;

impl Business for DebounceBusiness {
    const ID_IN_LOG: u32 = 7;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = Round;

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Round>, DomainError> {
        match command.kind {
            Some(CommandKind::Call(call)) => apply_call(cx, &command.id, *call),
            Some(CommandKind::TimerFired(())) => {
                timer::handle_fired(cx, &command.id).map(|()| CommandOutcome::applied(Round::default()))
            }
            None => Err(DomainError::Halt("a debounce command of a kind this build does not know".to_owned())),
        }
    }

    fn prefetch_keys(command: &Command, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        prefetch_key(keys::debounce(namespace, &command.id));
    }
}

/// Returns the trigger id of a round. The braces put the trigger into the partition of the row.
pub fn trigger_id(id: &str, round: u64) -> String {
    format!("{TRIGGER_ID_PREFIX}{{{id}}}.{round}")
}

/// Returns how many triggers a call at `now` would create: one if it starts a round, and the timer of a new id.
pub fn count_new_triggers(
    rows: &dyn Read,
    namespace: &str,
    id: &str,
    call: &DebounceCall,
    now: Timestamp,
) -> Result<u64, StoreError> {
    let Some(row) = stored::read::<DebounceRow>(rows, "debounce", &keys::debounce(namespace, id))? else {
        return Ok(2);
    };
    if row.recent_calls.iter().any(|remembered| remembered.request_id == call.request_id) {
        return Ok(0);
    }
    let trigger = read::get_trigger(rows, namespace, &trigger_id(id, row.round.number))?;
    let starts_round =
        row.round.is_over(now) || trigger.is_none_or(|trigger| trigger.state != TriggerStatus::Scheduled);
    Ok(starts_round.into())
}

fn apply_call(cx: &mut Context, id: &str, call: DebounceCall) -> Result<CommandOutcome<Round>, DomainError> {
    check_call(cx, id, &call)?;
    let key = keys::debounce(cx.namespace(), id);
    let mut row: DebounceRow = cx.get("debounce", &key)?.unwrap_or_default();
    if let Some(original) = row.recent_calls.iter().find(|remembered| remembered.request_id == call.request_id) {
        return Ok(CommandOutcome::replayed(original.round.clone()));
    }
    row.round = match join_round(cx, id, &call, &row.round)? {
        Some(round) => round,
        None => start_round(cx, id, &call, &row.round)?,
    };
    if !call.request_id.is_empty() {
        if row.recent_calls.len() >= REQUEST_IDS_MAX {
            row.recent_calls.remove(0);
        }
        row.recent_calls.push(RememberedCall { request_id: call.request_id, round: row.round.clone() });
    }
    timer::ensure_scheduled(cx, id, &mut row)?;
    cx.put(&key, &row)?;
    Ok(CommandOutcome::applied(row.round))
}

fn check_call(cx: &Context, id: &str, call: &DebounceCall) -> Result<(), Refusal> {
    let require = |is_valid, field, expected| if is_valid { Ok(()) } else { Err(Refusal::invalid(field, expected)) };
    // The id becomes the `{tag}` in the ids of its triggers, so it must be a valid tag.
    match cx.has(ApplyRule::PrintableTagIds) {
        true => require(tag_id::is_valid(id), "id", tag_id::EXPECTED_FORMAT)?,
        false => require(tag_id::is_valid_before_level_3(id), "id", "1..64 characters of [A-Za-z0-9._-]")?,
    }
    require((QUIET_MS_MIN..=QUIET_MS_MAX).contains(&call.quiet_ms), "quiet", "100 ms..1 h")?;
    require((call.quiet_ms..=WAIT_MS_MAX).contains(&call.max_wait_ms), "max_wait", "quiet..24 h")?;
    require(matches!(call.request_id.len(), 0 | 16), "request_id", "16 bytes")
}

impl Round {
    /// Returns whether the round takes no more calls. A parked round, whose `awaited_round` is not 0, takes them past
    /// its deadline.
    fn is_over(&self, now: Timestamp) -> bool {
        self.awaited_round == 0 && now.as_millis() >= self.deadline
    }

    /// Returns when its trigger is due, unless the previous round is still running then.
    pub fn due(&self) -> Timestamp {
        Timestamp::from_millis(if self.awaited_round == 0 {
            self.trigger_receipt.due_ms
        } else {
            self.due_when_unparked
        })
    }
}

/// Adds the call to a round. Returns `None` if that round is over.
fn join_round(cx: &mut Context, id: &str, call: &DebounceCall, round: &Round) -> Result<Option<Round>, DomainError> {
    if round.is_over(cx.now()) {
        return Ok(None);
    }
    let mut joined_round = Round { call_count: round.call_count.saturating_add(1), ..round.clone() };
    let schedule = plan_trigger(cx, id, call, &mut joined_round)?;
    // `None`: the round's trigger has already fired or ended.
    let Some(receipt) = cx.replace_unfired_in_caller_topic(schedule)? else { return Ok(None) };
    end_previous_round(cx, id, round.awaited_round, round.number)?;
    Ok(Some(Round { trigger_receipt: StoredReceipt::from(&receipt), ..joined_round }))
}

fn start_round(cx: &mut Context, id: &str, call: &DebounceCall, last_round: &Round) -> Result<Round, DomainError> {
    let awaited_round = match last_round.awaited_round {
        _ if !cx.has(ApplyRule::DebounceAwaitsPreviousRound) => 0,
        0 => last_round.number,
        // The last round was cancelled while it was parked.
        earlier => earlier,
    };
    let mut round = Round {
        // The generation of this command is unique in the partition. So round numbers are not consecutive.
        number: cx.generation().number(),
        deadline: cx.now().as_millis() + call.max_wait_ms,
        call_count: 1,
        awaited_round,
        ..Round::default()
    };
    let schedule = plan_trigger(cx, id, call, &mut round)?;
    let receipt = cx.schedule_with_caller_limits(schedule)?;
    end_previous_round(cx, id, awaited_round, round.number)?;
    Ok(Round { trigger_receipt: StoredReceipt::from(&receipt), ..round })
}

/// Returns the trigger of a round after this call, and notes in the round whether it is parked.
fn plan_trigger(cx: &Context, id: &str, call: &DebounceCall, round: &mut Round) -> Result<Schedule, DomainError> {
    let now = cx.now().as_millis();
    let mut due = round.deadline.min(now + call.quiet_ms);
    if holds_up_next_round(cx, id, round.awaited_round)? {
        round.due_when_unparked = due;
        due = now + PARKED_DELAY_MS;
    } else {
        round.awaited_round = 0;
        round.due_when_unparked = 0;
    }
    Ok(Schedule {
        namespace: cx.namespace().to_owned(),
        id: trigger_id(id, round.number),
        when: Some(When::At(due)),
        ..call.trigger.clone()
    })
}

/// Returns whether the trigger of a round exists, and has neither ended nor become a dead letter. The number 0 means no
/// round.
fn may_round_still_run(cx: &Context, id: &str, round_number: u64) -> Result<bool, DomainError> {
    Ok(round_number != 0 && cx.has_trigger_ended_or_is_dead(&trigger_id(id, round_number))? == Some(false))
}

/// Returns whether the next round must wait for this one.
fn holds_up_next_round(cx: &Context, id: &str, round_number: u64) -> Result<bool, DomainError> {
    Ok(may_round_still_run(cx, id, round_number)? && !gives_way(cx, &trigger_id(id, round_number))?)
}

/// Returns whether a round's trigger waits for a retry, which could hold up the newer payload for a day.
fn gives_way(cx: &Context, trigger_id: &str) -> Result<bool, DomainError> {
    Ok(cx.has(ApplyRule::DebounceAbortsWaitingRetry) && cx.waits_for_retry(trigger_id)?)
}

/// Aborts the trigger of the previous round if it gives way. Drops it if it is a dead letter, because a requeue would
/// apply its payload after a newer one.
fn end_previous_round(cx: &mut Context, id: &str, previous_number: u64, next_number: u64) -> Result<(), DomainError> {
    if previous_number == 0 {
        return Ok(());
    }
    let previous_id = trigger_id(id, previous_number);
    if !gives_way(cx, &previous_id)? {
        return cx.drop_dead_letter(&previous_id);
    }
    cx.pass_failures_on(&previous_id, &trigger_id(id, next_number))?;
    cx.abort_replaced_trigger(&previous_id, "replaced by a later round")
}
