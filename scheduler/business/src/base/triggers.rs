//! Tools for the triggers that businesses schedule.

use scheduler::command::RetryPolicy;
use scheduler::domain::DomainError;

use crate::base::context::Context;

/// The topic of pure state changes, which the node runs itself. A payload is the command that completes its trigger.
pub const INTERNAL_TOPIC: &str = "bosingak.internal";

/// Cancels an obsolete trigger. It may have fired or not exist, and `id` may be empty.
pub fn cancel_if_possible(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    if !id.is_empty() {
        cx.cancel_trigger_if_possible(id)?;
    }
    Ok(())
}

/// Cancels the trigger whose id a record stores in `id_field`, if that is still possible, and clears the field.
pub fn cancel_and_clear_id(cx: &mut Context, id_field: &mut String) -> Result<(), DomainError> {
    let id = std::mem::take(id_field);
    cancel_if_possible(cx, &id)
}

/// Returns a retry policy whose pauses double up to a limit, with 20 % jitter.
pub fn retry_policy(max_attempts: u32, initial_backoff_ms: u64, max_backoff_ms: u64) -> RetryPolicy {
    RetryPolicy {
        max_attempts,
        initial_backoff_ms,
        max_backoff_ms,
        multiplier_percent: 200,
        // Stored plus one, so that 0 can mean "not set".
        jitter_percent_plus_one: 21,
    }
}
