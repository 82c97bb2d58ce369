//! The timer of a series: the one trigger that drives it. Its id is `bosingak.timer.{SERIES}.NUMBER`.

use scheduler::command::{Schedule, When};
use scheduler::domain::DomainError;
use scheduler::lane::Class;

use super::record::Series;
use super::{TIMER_TOPIC, get, save};
use crate::base::context::Context;
use crate::base::triggers;

const PREFIX: &str = "bosingak.timer.{";
/// The delay of the timer that replaces a dead-lettered one.
const REPLACEMENT_DELAY_MS: u64 = 60_000;

/// Returns the id of the series that a timer belongs to, or `None` for any other trigger.
pub fn series_id_of_timer(id: &str) -> Option<&str> {
    Some(id.strip_prefix(PREFIX)?.split_once("}.")?.0)
}

/// Schedules a new timer. The previous one must have ended. A `due` in the past, such as 0, means now.
pub(super) fn schedule(cx: &mut Context, series: &mut Series, due: u64) -> Result<(), DomainError> {
    // The current command's generation makes the id unique.
    series.timer_id = format!("{PREFIX}{}}}.{}", series.id, cx.generation().number());
    cx.schedule(Schedule {
        namespace: cx.namespace().to_owned(),
        id: series.timer_id.clone(),
        topic: TIMER_TOPIC.to_owned(),
        when: Some(When::At(due.max(cx.now().as_millis()))),
        priority: Class::Normal as u32,
        // 10 attempts, with a backoff from 1 s to 10 s.
        retry: Some(triggers::retry_policy(10, 1_000, 10_000)),
        ..Schedule::default()
    })
}

/// Replaces the timer with one for the next occurrence. The new timer is due at once if that occurrence is not
/// calculated yet, or if another one is pending: it waits for the previous work to end, or is left from before the
/// series' rule changed.
pub(super) fn replace_for_next_date(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    cancel(cx, series)?;
    let has_no_pending_date = series.dates_of_previous_rules.is_empty() && series.date_awaiting_previous_work.is_none();
    let due = series.next_date.as_ref().filter(|_| has_no_pending_date).map_or(0, |next| next.due_ms);
    schedule(cx, series, due)
}

/// Cancels the timer. One that has fired cannot be cancelled, but its completion then does nothing.
pub(super) fn cancel(cx: &mut Context, series: &mut Series) -> Result<(), DomainError> {
    triggers::cancel_and_clear_id(cx, &mut series.timer_id)
}

/// Schedules a new timer if the dead letter is the current timer of a series.
pub fn replace_dead_lettered_timer(cx: &mut Context, timer: &str) -> Result<(), DomainError> {
    let Some(id) = series_id_of_timer(timer) else { return Ok(()) };
    let Some(mut series) = get(cx, cx.namespace(), id)?.filter(|series| series.timer_id == timer) else {
        return Ok(());
    };
    schedule(cx, &mut series, cx.now().as_millis() + REPLACEMENT_DELAY_MS)?;
    save(cx, &series)
}
