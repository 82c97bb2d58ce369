//! The timer of a series: the one trigger that keeps it going. It is called `bosingak.timer.{SERIES}.NUMBER`.

use scheduler::command::{Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;

use super::record::Series;
use super::{TIMER_TOPIC, get, store};
use crate::context::Context;
use crate::triggers;

const PREFIX: &str = "bosingak.timer.{";
/// How long after a timer was given up the next one is due.
const AGAIN_AFTER_MS: u64 = 60_000;

/// The id of the series whose timer this is; `None`: it is another trigger.
pub fn series_of_timer(id: &str) -> Option<&str> {
    Some(id.strip_prefix(PREFIX)?.split_once("}.")?.0)
}

/// Gives a series a timer. The one before has ended.
pub(super) fn set(cx: &mut Context<'_, '_, '_, '_>, series: &mut Series, due: u64) -> Result<(), DomainError> {
    series.timer = format!("{PREFIX}{}}}.{}", series.id, cx.generation().number());
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: series.timer.clone(),
        topic: TIMER_TOPIC.to_owned(),
        when: Some(When::At(due.max(cx.now().as_millis()))),
        priority: Class::Normal as u32,
        retry: Some(triggers::retry(10, 1_000, 10_000)),
        ..Schedule::default()
    })
}

/// Replaces the timer by one for the next date, or by one for now if the leader has more to look at.
pub(super) fn replace(cx: &mut Context<'_, '_, '_, '_>, series: &mut Series) -> Result<(), DomainError> {
    remove(cx, series)?;
    let is_settled = series.carried.is_none() && series.waiting.is_none();
    let due = series.next.as_ref().filter(|_| is_settled).map_or(0, |next| next.at);
    set(cx, series, due)
}

/// Takes the timer away. One that has fired cannot be cancelled, but its completion then does nothing.
pub(super) fn remove(cx: &mut Context<'_, '_, '_, '_>, series: &mut Series) -> Result<(), DomainError> {
    triggers::drop_quietly(cx, &std::mem::take(&mut series.timer))
}

/// A trigger has become a dead letter. If it is the timer of a series, that gets another.
pub(crate) fn dead_lettered(cx: &mut Context<'_, '_, '_, '_>, timer: &str) -> Result<(), DomainError> {
    let Some(id) = series_of_timer(timer) else { return Ok(()) };
    let Some(mut series) = get(cx, cx.namespace(), id)?.filter(|series| series.timer == timer) else { return Ok(()) };
    set(cx, &mut series, cx.now().as_millis() + AGAIN_AFTER_MS)?;
    store(cx, &series)
}
