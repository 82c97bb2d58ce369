//! Debounce: calls with the same id become one trigger.
//!
//! A *round* begins with a call that schedules a trigger. Each further call replaces that trigger. The round ends when the trigger fires or
//! is cancelled, and at its deadline even in a paused topic. One timer for each id removes the row after the last round.

mod record;

pub use record::{Call, Command, Debounce, Kind, Remembered, Round};

use prost::Message;
use scheduler::command::{Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::read;
use scheduler::record::StoredReceipt;
use scheduler::reply::Outcome;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::business::{Answered, Business, Own};
use crate::context::Context;
use crate::refusal::Refusal;
use crate::{keys, stored, triggers};

/// What the ids of the triggers of rounds begin with.
pub const PREFIX: &str = "bosingak.debounce.";
/// Longest id in characters.
pub const ID_CHARS_MAX: usize = 64;
/// Shortest quiet time.
pub const QUIET_MS_MIN: u64 = 100;
/// Longest quiet time.
pub const QUIET_MS_MAX: u64 = 3_600_000;
/// Longest round.
pub const WAIT_MS_MAX: u64 = 86_400_000;

/// How long a row outlives the deadline of its round, so that a late repeat starts no second round.
const KEPT_MS: u64 = 60_000;
/// Request ids that a row remembers.
const REMEMBERED_MAX: usize = 32;

/// The business.
#[derive(Clone, Copy, Debug)]
pub struct Debounces;

impl Business for Debounces {
    const NUMBER: u32 = 7;
    const LEVEL: u32 = 2;
    type Command = Command;
    type Answer = Round;

    fn apply(cx: &mut Context<'_, '_, '_, '_>, command: Command) -> Result<Answered<Round>, DomainError> {
        match command.kind {
            Some(Kind::Call(asked)) => call(cx, &command.id, *asked),
            Some(Kind::Remove(())) => remove(cx, &command.id).map(|()| Answered::now(Round::default())),
            None => Err(DomainError::Halt("a debounce command of a kind this build does not know".to_owned())),
        }
    }

    fn reads(command: &Command, namespace: &str, call: &mut dyn FnMut(Vec<u8>)) {
        call(keys::debounce(namespace, &command.id));
    }
}

/// The id of the trigger of a round. The braces put it into the partition of the row.
pub fn trigger_id(id: &str, round: u64) -> String {
    format!("{PREFIX}{{{id}}}.{round}")
}

/// Whether calls can have this id.
pub fn is_id(id: &str) -> bool {
    (1..=ID_CHARS_MAX).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether a call at `now` would create a trigger: it is no repeat, and no round is open.
///
/// # Errors
///
/// The rows cannot be read.
pub fn starts_round(
    rows: &dyn Read,
    namespace: &str,
    id: &str,
    call: &Call,
    now: Timestamp,
) -> Result<bool, StoreError> {
    let Some(row) = stored::read::<Debounce>(rows, "debounce", &keys::debounce(namespace, id))? else {
        return Ok(true);
    };
    if row.requests.iter().any(|remembered| remembered.request == call.request) {
        return Ok(false);
    }
    let trigger = read::get(rows, namespace, &trigger_id(id, row.round.number))?;
    Ok(now.as_millis() >= row.round.deadline || trigger.is_none_or(|trigger| trigger.state != Outcome::Scheduled))
}

fn call(cx: &mut Context<'_, '_, '_, '_>, id: &str, call: Call) -> Result<Answered<Round>, DomainError> {
    check(id, &call)?;
    let key = keys::debounce(cx.namespace(), id);
    let mut row: Debounce = cx.get("debounce", &key)?.unwrap_or_default();
    if let Some(first) = row.requests.iter().find(|remembered| remembered.request == call.request) {
        return Ok(Answered::again(first.round.clone()));
    }
    row.round = match join(cx, id, &call, &row.round)? {
        Some(round) => round,
        None => start(cx, id, &call)?,
    };
    if !call.request.is_empty() {
        if row.requests.len() >= REMEMBERED_MAX {
            row.requests.remove(0);
        }
        row.requests.push(Remembered { request: call.request, round: row.round.clone() });
    }
    // A timer that is overdue may have become a dead letter.
    if row.timer_due <= cx.now().as_millis() {
        set_timer(cx, id, &mut row)?;
    }
    cx.put(&key, &row)?;
    Ok(Answered::now(row.round))
}

fn check(id: &str, call: &Call) -> Result<(), Refusal> {
    let require = |holds, field, expected| if holds { Ok(()) } else { Err(Refusal::invalid(field, expected)) };
    require(is_id(id), "id", "1..64 characters of [A-Za-z0-9._-]")?;
    require((QUIET_MS_MIN..=QUIET_MS_MAX).contains(&call.quiet_ms), "quiet", "100 ms..1 h")?;
    require((call.quiet_ms..=WAIT_MS_MAX).contains(&call.max_wait_ms), "max_wait", "quiet..24 h")?;
    require(matches!(call.request.len(), 0 | 16), "request_id", "16 bytes")
}

/// Adds the call to a round. `None`: that round is over.
fn join(cx: &mut Context<'_, '_, '_, '_>, id: &str, call: &Call, round: &Round) -> Result<Option<Round>, DomainError> {
    if cx.now().as_millis() >= round.deadline {
        return Ok(None);
    }
    let receipt = cx.replace_for_caller(trigger(cx, id, call, round))?;
    let calls = round.calls.saturating_add(1);
    Ok(receipt.map(|receipt| Round { calls, receipt: StoredReceipt::from(&receipt), ..*round }))
}

fn start(cx: &mut Context<'_, '_, '_, '_>, id: &str, call: &Call) -> Result<Round, DomainError> {
    let deadline = cx.now().as_millis() + call.max_wait_ms;
    let round = Round { number: cx.generation().number(), deadline, calls: 1, ..Round::default() };
    let receipt = cx.schedule_for_caller(trigger(cx, id, call, &round))?;
    Ok(Round { receipt: StoredReceipt::from(&receipt), ..round })
}

/// The trigger of a round, after this call.
fn trigger(cx: &Context<'_, '_, '_, '_>, id: &str, call: &Call, round: &Round) -> Schedule {
    Schedule {
        namespace: cx.namespace().to_owned(),
        id: trigger_id(id, round.number),
        when: Some(When::At(round.deadline.min(cx.now().as_millis() + call.quiet_ms))),
        ..call.trigger.clone()
    }
}

/// Removes the row, or looks again later if further rounds have begun since the timer was set.
fn remove(cx: &mut Context<'_, '_, '_, '_>, id: &str) -> Result<(), DomainError> {
    let (key, now) = (keys::debounce(cx.namespace(), id), cx.now().as_millis());
    match cx.get::<Debounce>("debounce", &key)? {
        Some(row) if row.round.deadline + KEPT_MS <= now => cx.delete(&key),
        Some(mut row) if row.timer_due <= now => {
            set_timer(cx, id, &mut row)?;
            cx.put(&key, &row)
        }
        // A newer timer sees to it.
        Some(_) | None => Ok(()),
    }
}

fn set_timer(cx: &mut Context<'_, '_, '_, '_>, id: &str, row: &mut Debounce) -> Result<(), DomainError> {
    row.timer_due = row.round.deadline + KEPT_MS;
    let own = Own::of::<Debounces>(&Command { id: id.to_owned(), kind: Some(Kind::Remove(())) });
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: format!("bosingak.debounce-timer.{{{id}}}.{}", cx.generation().number()),
        topic: triggers::INTERNAL.to_owned(),
        when: Some(When::At(row.timer_due)),
        payload: crate::Command { kind: Some(crate::Kind::Own(own)) }.encode_to_vec().into(),
        priority: Class::Normal as u32,
        retry: Some(triggers::retry(100, 1_000, 60_000)),
        ..Schedule::default()
    })
}
