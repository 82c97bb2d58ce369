//! Debounce: calls with the same id become one trigger.
//!
//! A *round* begins with a call that schedules a trigger. Each further call replaces that trigger. The round ends when
//! the trigger fires or is cancelled, and at its deadline even in a paused topic. One timer for each id removes the row
//! after the last round.
//!
//! From feature level 3 on, rounds run in order. While the previous trigger has not ended, the new one is *parked* with
//! a due time far ahead, and takes further calls. The timer watches the previous trigger, and then unparks the new one.

mod record;
mod timer;

pub use record::{Call, Command, Debounce, Kind, Remembered, Round};

use scheduler::command::{Schedule, When};
use scheduler::domain::DomainError;
use scheduler::read;
use scheduler::record::StoredReceipt;
use scheduler::reply::Outcome;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::base::business::{Answered, Business};
use crate::base::context::Context;
use crate::base::refusal::Refusal;
use crate::base::{keys, stored, tag};

/// The prefix of the trigger ids of rounds.
pub const PREFIX: &str = "bosingak.debounce.";
/// The shortest quiet time.
pub const QUIET_MS_MIN: u64 = 100;
/// The longest quiet time.
pub const QUIET_MS_MAX: u64 = 3_600_000;
/// The longest duration of a round.
pub const WAIT_MS_MAX: u64 = 86_400_000;

/// How far ahead a parked trigger is due. No outage is long enough to let it fire beside the previous one.
const PARKED_MS: u64 = 3_650 * 86_400_000;
/// The number of request ids that a row remembers.
const REMEMBERED_MAX: usize = 32;

/// The business of debounced calls.
#[derive(Clone, Copy, Debug)]
pub struct Debounces;

impl Business for Debounces {
    const NUMBER: u32 = 7;
    const LEVEL: u32 = 2;
    type Command = Command;
    type Answer = Round;

    fn apply(cx: &mut Context, command: Command) -> Result<Answered<Round>, DomainError> {
        match command.kind {
            Some(Kind::Call(asked)) => call(cx, &command.id, *asked),
            Some(Kind::Remove(())) => timer::fired(cx, &command.id).map(|()| Answered::now(Round::default())),
            None => Err(DomainError::Halt("a debounce command of a kind this build does not know".to_owned())),
        }
    }

    fn reads(command: &Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        call(keys::debounce(namespace, &command.id));
    }
}

/// Returns the trigger id of a round. The braces put the trigger into the partition of the row.
pub fn trigger_id(id: &str, round: u64) -> String {
    format!("{PREFIX}{{{id}}}.{round}")
}

/// Returns how many triggers a call at `now` would create: one if it starts a round, and the timer of a new id.
pub fn new_triggers(
    rows: &dyn Read,
    namespace: &str,
    id: &str,
    call: &Call,
    now: Timestamp,
) -> Result<u64, StoreError> {
    let Some(row) = stored::read::<Debounce>(rows, "debounce", &keys::debounce(namespace, id))? else {
        return Ok(2);
    };
    if row.requests.iter().any(|remembered| remembered.request == call.request) {
        return Ok(0);
    }
    let trigger = read::get(rows, namespace, &trigger_id(id, row.round.number))?;
    Ok((row.round.is_over(now) || trigger.is_none_or(|trigger| trigger.state != Outcome::Scheduled)).into())
}

fn call(cx: &mut Context, id: &str, call: Call) -> Result<Answered<Round>, DomainError> {
    check(cx, id, &call)?;
    let key = keys::debounce(cx.namespace(), id);
    let mut row: Debounce = cx.get("debounce", &key)?.unwrap_or_default();
    if let Some(first) = row.requests.iter().find(|remembered| remembered.request == call.request) {
        return Ok(Answered::again(first.round.clone()));
    }
    row.round = match join(cx, id, &call, &row.round)? {
        Some(round) => round,
        None => start(cx, id, &call, &row.round)?,
    };
    if !call.request.is_empty() {
        if row.requests.len() >= REMEMBERED_MAX {
            row.requests.remove(0);
        }
        row.requests.push(Remembered { request: call.request, round: row.round.clone() });
    }
    timer::ensure(cx, id, &mut row)?;
    cx.put(&key, &row)?;
    Ok(Answered::now(row.round))
}

fn check(cx: &Context, id: &str, call: &Call) -> Result<(), Refusal> {
    let require = |holds, field, expected| if holds { Ok(()) } else { Err(Refusal::invalid(field, expected)) };
    match cx.has_level_0_3() {
        true => require(tag::is_valid(id), "id", tag::EXPECTED)?,
        false => require(tag::is_plain(id), "id", "1..64 characters of [A-Za-z0-9._-]")?,
    }
    require((QUIET_MS_MIN..=QUIET_MS_MAX).contains(&call.quiet_ms), "quiet", "100 ms..1 h")?;
    require((call.quiet_ms..=WAIT_MS_MAX).contains(&call.max_wait_ms), "max_wait", "quiet..24 h")?;
    require(matches!(call.request.len(), 0 | 16), "request_id", "16 bytes")
}

impl Round {
    /// Returns whether the round takes no more calls. A parked round takes them past its deadline.
    fn is_over(&self, now: Timestamp) -> bool {
        self.waits_for == 0 && now.as_millis() >= self.deadline
    }

    /// Returns when its trigger is due, unless the previous round is still running then.
    pub fn due(&self) -> Timestamp {
        Timestamp::from_millis(if self.waits_for == 0 { self.receipt.due } else { self.wanted_due })
    }
}

/// Adds the call to a round. Returns `None` if that round is over.
fn join(cx: &mut Context, id: &str, call: &Call, round: &Round) -> Result<Option<Round>, DomainError> {
    if round.is_over(cx.now()) {
        return Ok(None);
    }
    let mut joined = Round { calls: round.calls.saturating_add(1), ..round.clone() };
    let schedule = plan(cx, id, call, &mut joined)?;
    let Some(receipt) = cx.replace_for_caller(schedule)? else { return Ok(None) };
    supersede(cx, id, round.waits_for)?;
    Ok(Some(Round { receipt: StoredReceipt::from(&receipt), ..joined }))
}

fn start(cx: &mut Context, id: &str, call: &Call, last: &Round) -> Result<Round, DomainError> {
    let previous = match last.waits_for {
        _ if !cx.has_level_0_3() => 0,
        0 => last.number,
        // The last round was cancelled while it was parked.
        earlier => earlier,
    };
    let (number, deadline) = (cx.generation().number(), cx.now().as_millis() + call.max_wait_ms);
    let mut round = Round { number, deadline, calls: 1, waits_for: previous, ..Round::default() };
    let schedule = plan(cx, id, call, &mut round)?;
    let receipt = cx.schedule_for_caller(schedule)?;
    supersede(cx, id, previous)?;
    Ok(Round { receipt: StoredReceipt::from(&receipt), ..round })
}

/// Returns the trigger of a round after this call, and notes in the round whether it is parked.
fn plan(cx: &Context, id: &str, call: &Call, round: &mut Round) -> Result<Schedule, DomainError> {
    let now = cx.now().as_millis();
    let mut due = round.deadline.min(now + call.quiet_ms);
    if is_pending(cx, id, round.waits_for)? {
        (round.wanted_due, due) = (due, now + PARKED_MS);
    } else {
        (round.waits_for, round.wanted_due) = (0, 0);
    }
    Ok(Schedule {
        namespace: cx.namespace().to_owned(),
        id: trigger_id(id, round.number),
        when: Some(When::At(due)),
        ..call.trigger.clone()
    })
}

/// Returns whether the trigger of a round may still run. 0 is no round.
fn is_pending(cx: &Context, id: &str, round: u64) -> Result<bool, DomainError> {
    Ok(round != 0 && cx.has_ended(&trigger_id(id, round))? == Some(false))
}

/// Drops the dead letter of an earlier round, because a requeue would apply its payload after a newer one.
fn supersede(cx: &mut Context, id: &str, round: u64) -> Result<(), DomainError> {
    if round == 0 { Ok(()) } else { cx.drop_dead_letter(&trigger_id(id, round)) }
}
