//! Counts a shop terminal's failed attempts to redeem a code, locks the terminal after too many, and alerts the
//! operators.
//!
//! Every attempt is counted before its code is looked up, and removed if the code is valid. So parallel guesses cannot
//! exceed the limit.

use bytes::Bytes;
use prost::Message;
use scheduler::command::{Label, Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp};

use crate::base::business::CommandOutcome;
use crate::base::context::Context;
use crate::base::refusal::Refusal;
use crate::base::triggers;
use crate::notification::{Channel, Notice, NotificationKind};

use super::record::{CountedAttempt, Terminal, Verdict, VerdictKind};
use super::terminal::{find, save};

/// The delay of the alert. A code that is still being looked up may turn out to be valid.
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
    pub secret: Bytes,
    /// The keyed hash of the code.
    #[prost(bytes = "bytes", tag = "4")]
    pub code: Bytes,
    /// The request id: 16 bytes, or empty. A duplicate with the same code is not counted twice.
    #[prost(bytes = "bytes", tag = "5")]
    pub request: Bytes,
}

/// Removes a counted attempt that was not a failure: the code matched a gift, or the caller never learned the result.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForgetAttempt {
    #[prost(string, tag = "1")]
    pub shop: String,
    #[prost(string, tag = "2")]
    pub terminal: String,
    /// See [`AttemptDecision::attempt_number`].
    #[prost(uint64, tag = "3")]
    pub number: u64,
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
) -> Result<CommandOutcome<(Verdict, Option<Terminal>)>, DomainError> {
    if command.code.is_empty() || command.code.len() > 64 {
        return Err(Refusal::invalid("code", "a hash of 1..64 bytes").into());
    }
    if !matches!(command.request.len(), 0 | 16) {
        return Err(Refusal::invalid("request_id", "16 bytes").into());
    }
    let mut terminal = match find(cx, &command.shop, &command.terminal) {
        Ok(terminal) if terminal.revoked == 0 => terminal,
        // Do not reveal whether the shop or the terminal is unknown.
        Ok(_) | Err(DomainError::Refused(_)) => return Err(Refusal::not_authenticated().into()),
        Err(halt) => return Err(halt),
    };
    let now = cx.now();
    terminal.prune(now);
    let is_authenticated = terminal.is_proven_by(&command.secret);
    let original = terminal.counted.iter().find(|attempt| {
        is_authenticated
            && !command.request.is_empty()
            && attempt.request == command.request
            && attempt.code == command.code
    });
    if let Some(original) = original {
        let verdict = Verdict { kind: VerdictKind::Admitted.into(), number: original.number, locks: false };
        return Ok(CommandOutcome::replayed((verdict, None)));
    }
    if let Some(locked_until) = terminal.locked_until(now) {
        return Err(Refusal::locked(locked_until, now).into());
    }
    let number = cx.generation().number();
    let code = if is_authenticated { command.code } else { Bytes::new() };
    terminal.counted.push(CountedAttempt { number, at: now.as_millis(), request: command.request, code });
    let locked_until = terminal.locked_until(now);
    if let Some(locked_until) = locked_until {
        terminal.alert = alert_operators(cx, &terminal, locked_until)?;
    }
    save(cx, &terminal)?;
    let kind = if is_authenticated { VerdictKind::Admitted } else { VerdictKind::Wrong };
    let verdict = Verdict { kind: kind.into(), number, locks: locked_until.is_some() };
    Ok(CommandOutcome::applied((verdict, Some(terminal.without_secrets()))))
}

pub(crate) fn forget_attempt(
    cx: &mut Context,
    command: ForgetAttempt,
) -> Result<CommandOutcome<Terminal>, DomainError> {
    let mut terminal = find(cx, &command.shop, &command.terminal)?;
    let count_before = terminal.counted.len();
    terminal.counted.retain(|attempt| attempt.number != command.number);
    let replayed = terminal.counted.len() == count_before;
    if !replayed {
        cancel_alert(cx, &mut terminal)?;
        save(cx, &terminal)?;
    }
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(terminal.without_secrets()) })
}

pub(crate) fn unlock(cx: &mut Context, command: UnlockTerminal) -> Result<CommandOutcome<Terminal>, DomainError> {
    let mut terminal = find(cx, &command.shop, &command.terminal)?;
    let replayed = terminal.counted.is_empty();
    if !replayed {
        terminal.counted.clear();
        cancel_alert(cx, &mut terminal)?;
        save(cx, &terminal)?;
    }
    Ok(CommandOutcome { replayed, ..CommandOutcome::applied(terminal.without_secrets()) })
}

/// Cancels the alert of a terminal that is no longer locked, unless it has fired.
fn cancel_alert(cx: &mut Context, terminal: &mut Terminal) -> Result<(), DomainError> {
    triggers::cancel_and_clear(cx, &mut terminal.alert)
}

/// Schedules the alert about a locked terminal, and returns the id of its trigger.
fn alert_operators(cx: &mut Context, terminal: &Terminal, locked_until: Timestamp) -> Result<String, DomainError> {
    let notice = Notice {
        news: NotificationKind::TerminalLocked.into(),
        channels: vec![Channel::Operator.into()],
        shop: terminal.shop.clone(),
        terminal: terminal.id.clone(),
        until: locked_until.as_millis(),
        ..Notice::default()
    };
    let id = triggers::id_of_shop(&terminal.shop, cx.generation().number());
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: id.clone(),
        topic: Channel::Operator.topic().to_owned(),
        when: Some(When::At(cx.now().after(ALERT_AFTER).as_millis())),
        shard_key: terminal.shop.clone(),
        payload: notice.encode_to_vec().into(),
        labels: vec![Label { key: "shop".to_owned(), value: terminal.shop.clone() }],
        priority: Class::Low as u32,
        retry: Some(triggers::retry_policy(8, 1_000, 600_000)),
        ..Schedule::default()
    })?;
    Ok(id)
}
