//! Abort: stops a trigger in any state before its end.

use crate::command::Abort;
use crate::injected_bugs::{self, Bug};
use crate::machine::idempotency::RequestKind;
use crate::machine::links::first_attempt_lane_of;
use crate::machine::{ApplyContext, CommandError};
use crate::record::EndedTriggerDetails;
use crate::reply::{Effect, Receipt, Refusal, Reply, TriggerStatus};
use crate::state::trigger_state::TriggerState;

use super::outcome::first_attempt_lane;
use super::target::Precheck;

impl ApplyContext<'_, '_> {
    /// Ends a fired trigger as aborted, and one that has not fired as cancelled. An executor's outcome that comes later
    /// in the log gets the reply `AlreadyDecided`.
    pub(crate) fn abort(&mut self, command: Abort) -> Result<Reply, CommandError> {
        self.abort_with_cause(command, "")
    }

    /// Like [`abort`](Self::abort). The ended trigger shows `cause` as its error.
    pub(crate) fn abort_with_cause(&mut self, command: Abort, cause: &str) -> Result<Reply, CommandError> {
        let Abort { namespace, id, expected_generation, request_id, undelivered_generation } = command;
        let lookup =
            match self.find_trigger_or_replay(&namespace, &id, expected_generation, &request_id, RequestKind::Abort)? {
                Precheck::Proceed(lookup) => lookup,
                Precheck::ReplyEarly(original_receipt) => return Ok(Reply::AlreadyDecided(original_receipt)),
            };
        let old_receipt = self.partition.receipt_of_current_state(&lookup)?;
        let lane = lookup.record.lane;
        let position = lookup.record.position;
        // In the receipt, attempt 0 promises that no executor has received the work.
        let (outcome, attempt, first_lane) = match lookup.state {
            TriggerState::Scheduled => {
                (TriggerStatus::Cancelled, 0, first_attempt_lane_of(self.partition, &lookup.record)?)
            }
            TriggerState::Fired(_) => {
                // The leader names the generation that was never delivered, if any, and keeps it from delivery.
                let is_withheld = undelivered_generation == position.generation.number()
                    || injected_bugs::is_enabled(Bug::ClaimsNeverDelivered);
                // A requeue gives the same work a new generation, and an earlier one may have been delivered.
                // `idempotency_generation` is 0 if the trigger was never requeued.
                let is_undelivered =
                    is_withheld && self.partition.read_id_and_trigger(&lookup.record)?.1.idempotency_generation == 0;
                (TriggerStatus::Aborted, u32::from(!is_undelivered), lane)
            }
            // An executor may have snoozed (postponed) the trigger. It has then been delivered, although no attempt has
            // failed.
            TriggerState::Retrying => {
                (TriggerStatus::Aborted, old_receipt.attempt.max(1), first_attempt_lane(self.partition, &lookup)?)
            }
            TriggerState::EndedIndividually
                if matches!(old_receipt.outcome, TriggerStatus::Aborted | TriggerStatus::Cancelled) =>
            {
                return Ok(Reply::AlreadyDecided(old_receipt));
            }
            TriggerState::CompletedInRun(_) | TriggerState::Dead | TriggerState::EndedIndividually => {
                return Err(Refusal::AlreadyEnded(old_receipt).into());
            }
        };
        let receipt = Receipt {
            log_index: self.partition.log_index,
            outcome,
            decided_at: self.partition.now,
            executor: String::new(),
            attempt,
            fencing_token: None,
            delivered_at: None,
            ..old_receipt
        };
        let mut record = lookup.record;
        self.deduplication_window.store_reply_for_retries(
            &mut record.extras,
            &request_id,
            RequestKind::Abort,
            &receipt,
        );
        if outcome == TriggerStatus::Aborted {
            self.partition.push_effect(Effect::Aborted { lane, position });
        }
        // The trigger ends outside a run, so a row with its details replaces its row.
        let details = EndedTriggerDetails { error: cause.to_owned(), ..EndedTriggerDetails::default() };
        self.end_individually(lookup.id_hash, &id, record, first_lane, &receipt, details)?;
        self.partition.notify_trigger_watchers(lane, &id);
        Ok(Reply::OutcomeDecided(receipt))
    }
}
