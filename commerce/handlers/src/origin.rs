//! Keeps the built-in handlers from acting on triggers that a caller scheduled.
//!
//! A payload proves nothing: any caller can write the bytes of a refund. The trigger's id does, because the server lets
//! no caller choose an id that begins with `bosingak.`.

use std::time::Duration;

use executor_runtime::{Delivery, Outcome};

/// The id prefixes of the businesses' triggers. `bosingak.series.` and `bosingak.debounce.` are missing on purpose:
/// the server generates those ids, but a caller chooses the topic and the payload. The brace opens the id's `{tag}`.
const BUSINESS_ID_PREFIXES: [&str; 4] = ["bosingak.gift.{", "bosingak.order.{", "bosingak.sale.{", "bosingak.shop.{"];

const SNOOZE_MIN: Duration = Duration::from_secs(1);
/// A trigger can be snoozed (postponed without using an attempt) 1,000 times, which then lasts three days.
const SNOOZE_MAX: Duration = Duration::from_secs(300);

/// Accepts a trigger that the server created for a business. Snoozes any other trigger, so that it keeps its attempts
/// and goes to the topic's next executor, which may be the one that it is meant for.
pub(super) fn snooze_unless_business_trigger(delivery: &Delivery) -> Result<(), Outcome> {
    if BUSINESS_ID_PREFIXES.iter().any(|prefix| delivery.id().starts_with(prefix)) {
        return Ok(());
    }
    let topic = delivery.topic();
    // Warn only on the first delivery, not after each snooze.
    if delivery.is_first() {
        tracing::warn!(topic, id = delivery.id(), "ignored a trigger that a caller scheduled on a built-in topic");
    }
    let time_since_fired = delivery.fired().elapsed().unwrap_or_default();
    Err(delivery.snooze(
        (time_since_fired / 10).clamp(SNOOZE_MIN, SNOOZE_MAX),
        format!("the built-in executor of {topic} ignores triggers that callers schedule: use another topic"),
    ))
}
