//! Counts a shop terminal's failed attempts to redeem a code, locks the terminal after too many, and alerts the
//! operators.
//!
//! Every attempt is counted before its code is looked up, and removed if the code is valid. So parallel guesses cannot
//! exceed the limit.

use business::{CommandOutcome, Context, Refusal};
use bytes::Bytes;
use prost::Message;
use scheduler::command::{Label, Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp};

use super::record::{AttemptDecision, AttemptDecisionKind, CountedAttempt, Terminal};
use super::terminal::{get_or_reject, save};
use crate::base::triggers;
use crate::notification::{Channel, Notice, NotificationKind};

/// The delay of the alert about a lock. A code that is still being looked up may turn out to be valid, which lifts the
/// lock and cancels the alert.
const ALERT_AFTER: Delay = Delay::from_secs(15);

/// Counts an attempt before its code is looked up.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CountAttempt {
    #[prost(string, tag = "1")]
    pub shop: String,
    #[prost(string, tag = "2")]
    pub terminal: String,
    /// The keyed hash of the secret that the terminal presented.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret_hash: Bytes,
    /// The keyed hash of the code.
    #[prost(bytes = "bytes", tag = "4")]
    pub code_hash: Bytes,
    /// The request id: 16 bytes, or empty. A duplicate with the same code is not counted twice.
    #[prost(bytes = "bytes", tag = "5")]
    pub request_id: Bytes,
}

/// Removes a counted attempt that was not a failure: the code matched a gift, or the caller never learned the result.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForgetAttempt {
    #[prost(string, tag = "1")]
    pub shop: String,
    #[prost(string, tag = "2")]
    pub terminal: String,
    /// The number that [`CountAttempt`] returned in [`AttemptDecision::attempt_number`].
    #[prost(uint64, tag = "3")]
    pub attempt_number: u64,
}

/// Removes all counted attempts of a terminal.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnlockTerminal {
    #[prost(string, tag = "1")]
    pub shop: String,
    #[prost(string, tag = "2")]
    pub terminal: String,
}

/// Returns the decision and the updated terminal. The terminal is `None` for a duplicate request.
pub(crate) fn count_attempt(
    cx: &mut Context,
    command: CountAttempt,
) -> Result<CommandOutcome<(AttemptDecision, Option<Terminal>)>, DomainError> {
    if command.code_hash.is_empty() || command.code_hash.len() > 64 {
        return Err(Refusal::invalid("code", "a hash of 1..64 bytes").into());
    }
    if !matches!(command.request_id.len(), 0 | 16) {
        return Err(Refusal::invalid("request_id", "16 bytes").into());
    }
    let mut terminal = match get_or_reject(cx, &command.shop, &command.terminal) {
        Ok(terminal) if terminal.revoked_at == 0 => terminal,
        // Do not reveal whether the shop or the terminal is unknown.
        Ok(_) | Err(DomainError::Refused(_)) => return Err(Refusal::terminal_not_authenticated().into()),
        Err(halt) => return Err(halt),
    };
    let now = cx.now();
    terminal.drop_expired_attempts(now);
    let is_authenticated = terminal.is_authenticated_by(&command.secret_hash);
    let original = terminal.counted_attempts.iter().find(|attempt| {
        is_authenticated
            && !command.request_id.is_empty()
            && attempt.request_id == command.request_id
            && attempt.code_hash == command.code_hash
    });
    if let Some(original) = original {
        let decision = AttemptDecision {
            kind: AttemptDecisionKind::MayLookUpCode.into(),
            attempt_number: original.number,
            locks_terminal: false,
        };
        return Ok(CommandOutcome::replayed((decision, None)));
    }
    if let Some(locked_until) = terminal.locked_until(now) {
        return Err(Refusal::terminal_locked(locked_until, now).into());
    }
    let number = cx.generation().number();
    let code_hash = if is_authenticated { command.code_hash } else { Bytes::new() };
    terminal.counted_attempts.push(CountedAttempt {
        number,
        at: now.as_millis(),
        request_id: command.request_id,
        code_hash,
    });
    let locked_until = terminal.locked_until(now);
    if let Some(locked_until) = locked_until {
        terminal.alert_trigger_id = schedule_lock_alert(cx, &terminal, locked_until)?;
    }
    save(cx, &terminal)?;
    let kind = if is_authenticated { AttemptDecisionKind::MayLookUpCode } else { AttemptDecisionKind::WrongSecret };
    let decision =
        AttemptDecision { kind: kind.into(), attempt_number: number, locks_terminal: locked_until.is_some() };
    Ok(CommandOutcome::applied((decision, Some(terminal.without_secrets()))))
}

pub(crate) fn forget_attempt(
    cx: &mut Context,
    command: ForgetAttempt,
) -> Result<CommandOutcome<Terminal>, DomainError> {
    let mut terminal = get_or_reject(cx, &command.shop, &command.terminal)?;
    let count_before = terminal.counted_attempts.len();
    terminal.counted_attempts.retain(|attempt| attempt.number != command.attempt_number);
    let replayed = terminal.counted_attempts.len() == count_before;
    if !replayed {
        cancel_alert(cx, &mut terminal)?;
        save(cx, &terminal)?;
    }
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(terminal.without_secrets()) })
}

pub(crate) fn unlock(cx: &mut Context, command: UnlockTerminal) -> Result<CommandOutcome<Terminal>, DomainError> {
    let mut terminal = get_or_reject(cx, &command.shop, &command.terminal)?;
    let replayed = terminal.counted_attempts.is_empty();
    if !replayed {
        terminal.counted_attempts.clear();
        cancel_alert(cx, &mut terminal)?;
        save(cx, &terminal)?;
    }
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(terminal.without_secrets()) })
}

/// Cancels the alert of a terminal that is no longer locked, unless it has fired.
fn cancel_alert(cx: &mut Context, terminal: &mut Terminal) -> Result<(), DomainError> {
    triggers::cancel_and_clear_id(cx, &mut terminal.alert_trigger_id)
}

/// Schedules the alert about a locked terminal, and returns the id of its trigger.
fn schedule_lock_alert(cx: &mut Context, terminal: &Terminal, locked_until: Timestamp) -> Result<String, DomainError> {
    let notice = Notice {
        news: NotificationKind::TerminalLocked.into(),
        channels: vec![Channel::Operator.into()],
        shop: terminal.shop.clone(),
        terminal: terminal.id.clone(),
        until: locked_until.as_millis(),
        ..Notice::default()
    };
    let id = triggers::shop_alert_id(&terminal.shop, cx.generation().number());
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: id.clone(),
        topic: Channel::Operator.notification_topic().to_owned(),
        when: Some(When::At(cx.now().after(ALERT_AFTER).as_millis())),
        shard_key: terminal.shop.clone(),
        payload: notice.encode_to_vec().into(),
        labels: vec![Label { key: "shop".to_owned(), value: terminal.shop.clone() }],
        priority: Class::Low as u32,
        // Eight attempts, with a backoff from one second to ten minutes.
        retry: Some(triggers::retry_policy(8, 1_000, 600_000)),
        ..Schedule::default()
    })?;
    Ok(id)
}
