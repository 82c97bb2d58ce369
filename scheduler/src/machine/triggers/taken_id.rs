//! Rejects a caller's Schedule that would report success without doing what it says, because its id is taken.
//!
//! These rules do not apply to the server's own ids. Debounce changes the topic of a round, and a backfill may repeat an
//! occurrence that has ended.

use crate::command::{IfExists, Schedule, When};
use crate::machine::writer::IdRecordWithState;
use crate::machine::{CommandError, PartitionWriter};
use crate::reply::{Refusal, TriggerStatus};
use crate::state::trigger_state::TriggerState;
use crate::time::{Delay, Timestamp};
use crate::upgrade::ApplyRule;

/// For this long after a trigger's creation, a Schedule of its id may be a retry whose first response was lost.
const RETRY_WINDOW: Delay = Delay::from_secs(60);

/// Rejects a plain Schedule whose caller would wait in vain for the trigger to run.
pub(super) fn reject_if_no_run_follows(
    partition: &PartitionWriter<'_, '_>,
    existing: &IdRecordWithState,
    command: &Schedule,
    when: When,
) -> Result<(), CommandError> {
    let applies = partition.has(ApplyRule::RejectScheduleWithoutRun)
        && command.if_exists() == IfExists::Same
        && is_callers_id(&command.id);
    if !applies || matches!(existing.state, TriggerState::Scheduled) {
        return Ok(());
    }
    let receipt = partition.receipt_of_current_state(existing)?;
    let was_stopped = matches!(receipt.outcome, TriggerStatus::Cancelled | TriggerStatus::Aborted);
    let may_be_retry = partition.now < existing.record.first_scheduled_at.after(RETRY_WINDOW);
    let asks_for_another_run = is_in_future(when, partition.now) && !may_be_retry;
    if !was_stopped && !asks_for_another_run {
        return Ok(());
    }
    let has_ended = existing.state.has_ended_or_is_dead();
    Err(if has_ended { Refusal::IdHasEnded(receipt) } else { Refusal::IdHasFired(receipt) }.into())
}

/// Rejects a KEEP that would take another topic's trigger for its own, and a replacement that would remove a trigger or
/// a dead letter of another topic.
pub(super) fn reject_if_in_other_topic(
    partition: &PartitionWriter<'_, '_>,
    existing: &IdRecordWithState,
    command: &Schedule,
) -> Result<(), CommandError> {
    let applies = partition.has(ApplyRule::IdKeepsTopic) && is_callers_id(&command.id);
    let may_change_topic = existing.state.has_ended() && command.if_exists() != IfExists::Keep;
    if !applies || may_change_topic {
        return Ok(());
    }
    let requested_topic = partition.topics.find(&command.namespace, &command.topic);
    if requested_topic.is_some_and(|topic| topic.id == existing.record.lane.topic()) {
        return Ok(());
    }
    Err(Refusal::IdInOtherTopic(partition.receipt_of_current_state(existing)?).into())
}

fn is_callers_id(id: &str) -> bool {
    !id.starts_with("bosingak.")
}

fn is_in_future(when: When, now: Timestamp) -> bool {
    match when {
        When::At(due_ms) => Timestamp::from_millis(due_ms) > now,
        When::After(delay_ms) => delay_ms > 0,
    }
}
