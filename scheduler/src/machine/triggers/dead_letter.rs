//! Requeue and Drop: an operator's two ways to resolve a dead letter.

use crate::command::{Drop, Requeue, When};
use crate::lane::{Class, LaneId};
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::idempotency::RequestKind;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError, PartitionWriter, history, invalid};
use crate::record::{AttemptHistory, EndedTriggerDetails, Trigger, corrupt_row_error};
use crate::reply::{Receipt, Refusal, Reply, TriggerStatus};
use crate::state::trigger_state::{self, TriggerState};
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::schedule::{ResolvedDue, resolve_due};
use super::target::Precheck;

/// A dead letter and the contents of its row.
struct DeadLetter {
    lookup: IdRecordWithState,
    id: String,
    trigger: Trigger,
    attempt_history: AttemptHistory,
    /// The lane of its first attempt.
    first_attempt_lane: LaneId,
}

impl ApplyContext<'_, '_> {
    /// Requeues a dead letter as a new generation that is due now, with its attempt count reset. As for any change of a
    /// due time, the reply is `Moved`.
    pub(crate) fn requeue(&mut self, command: Requeue) -> Result<Reply, CommandError> {
        let Requeue { namespace, id, expected_generation, request_id, keeps_deadline } = command;
        let letter = match self.find_trigger_or_replay(
            &namespace,
            &id,
            expected_generation,
            &request_id,
            RequestKind::Requeue,
        )? {
            Precheck::Proceed(lookup) => load_dead_letter(self.partition, lookup)?,
            Precheck::ReplyEarly(original_receipt) => return Ok(Reply::Moved(original_receipt)),
        };
        let due = if keeps_deadline && self.partition.has(ApplyRule::Deadlines) {
            due_within_deadline(self.partition, &letter)?
        } else {
            resolve_due(self.partition.now, When::After(0))?
        };
        let DeadLetter { lookup, id, mut trigger, first_attempt_lane: lane, .. } = letter;
        history::list_earlier_failure(self.partition, &id, &lookup.record, &mut trigger)?;
        if self.partition.has(ApplyRule::KeepAttemptTimes)
            && let Some(failure) = trigger.failures.last_mut().filter(|failure| failure.is_dead_lettered)
        {
            failure.requeued_ms.get_or_insert(self.partition.now.as_millis());
        }
        // The new due time is not the local date and time that the caller may once have requested.
        trigger.local_time = None;
        trigger.inherited_failures = None;
        // The work is the same, so its deliveries must have the same idempotency key as before. The field keeps the
        // generation for that key, and is 0 until the first requeue.
        if self.partition.has(ApplyRule::RequeueKeepsIdempotencyKey) && trigger.idempotency_generation == 0 {
            trigger.idempotency_generation = lookup.record.position.generation.number();
        }
        if let Some(links) = &mut trigger.links {
            self.linker().update_links_for_requeue(lane, links)?;
        }
        self.campaign_changes.move_between_counts(
            self.partition.cache,
            lane,
            &trigger,
            Some(CampaignCounterKind::Dead),
            CampaignCounterKind::Waiting,
        );
        self.partition.remove_trigger_row(lookup.record.lane, lookup.record.position);
        let receipt = self.write_new_generation(
            lookup.id_hash,
            &id,
            lookup.record,
            trigger,
            lane,
            due,
            &request_id,
            RequestKind::Requeue,
        )?;
        self.partition.notify_trigger_watchers(lane, &id);
        Ok(Reply::Moved(receipt))
    }

    /// Removes a dead letter from the list of dead letters, and keeps it for its retention. Its outcome stays
    /// dead-lettered, because a trigger that has fired is never reported as cancelled.
    pub(crate) fn drop_dead_letter(&mut self, command: Drop) -> Result<Reply, CommandError> {
        let Drop { namespace, id, expected_generation, request_id } = command;
        let letter =
            match self.find_trigger_or_replay(&namespace, &id, expected_generation, &request_id, RequestKind::Drop)? {
                Precheck::Proceed(lookup) => load_dead_letter(self.partition, lookup)?,
                Precheck::ReplyEarly(original_receipt) => return Ok(Reply::Ended(original_receipt)),
            };
        let DeadLetter { lookup, id, attempt_history: progress, first_attempt_lane: lane, .. } = letter;
        let mut record = lookup.record;
        let failure_receipt =
            trigger_state::failed_attempt_receipt(record.position, &progress, TriggerStatus::DeadLettered);
        let receipt = Receipt {
            log_index: self.partition.log_index,
            decided_at: self.partition.now,
            delivered_at: None,
            ..failure_receipt
        };
        // Stores the request id in the id row, so that a duplicate request gets the same receipt.
        self.deduplication_window.store_reply_for_retries(&mut record.extras, &request_id, RequestKind::Drop, &receipt);
        // "Individually" means outside a run. The trigger's row is removed, and its receipt is kept without further
        // details.
        self.end_individually(lookup.id_hash, &id, record, lane, &receipt, EndedTriggerDetails::default())?;
        self.partition.notify_trigger_watchers(lane, &id);
        Ok(Reply::Ended(receipt))
    }
}

/// Returns the due time of a requeue that does not move the deadline, or rejects the requeue if that has passed.
fn due_within_deadline(partition: &PartitionWriter<'_, '_>, letter: &DeadLetter) -> Result<ResolvedDue, CommandError> {
    let terms = letter.trigger.deadline_terms(&letter.id, Timestamp::from_millis(letter.attempt_history.first_due_ms));
    let when = match terms.deadline(&partition.topic_of(letter.first_attempt_lane)?.settings) {
        None => When::After(0),
        Some(deadline) if partition.now <= deadline => When::At(terms.requested_due.as_millis()),
        Some(_) => return Err(invalid("generation", "of a dead letter whose deadline has not passed")),
    };
    Ok(resolve_due(partition.now, when)?)
}

/// Reads the row of a dead letter. Rejects the command if the trigger is in another state.
fn load_dead_letter(
    partition: &PartitionWriter<'_, '_>,
    lookup: IdRecordWithState,
) -> Result<DeadLetter, CommandError> {
    if !matches!(lookup.state, TriggerState::Dead) {
        return Err(Refusal::NotDeadLettered(partition.receipt_of_current_state(&lookup)?).into());
    }
    let (id, trigger) = partition.read_id_and_trigger(&lookup.record)?;
    let attempt_history = trigger_state::require_attempt_history(&trigger)?.clone();
    let class =
        Class::from_priority(attempt_history.first_attempt_class_number).ok_or_else(|| corrupt_row_error("trigger"))?;
    let lane = LaneId::new(lookup.record.lane.topic(), class);
    Ok(DeadLetter { lookup, id, trigger, attempt_history, first_attempt_lane: lane })
}
