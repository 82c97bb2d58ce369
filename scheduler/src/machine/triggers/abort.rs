//! Abort: stops a trigger in any state before its end.

use crate::command::Abort;
use crate::planted::{self, Bug};
use crate::record::History;
use crate::reply::{Effect, Outcome, Receipt, Refusal, Reply};
use crate::state::trigger_state::TriggerState;

use super::cancel::expect;
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, Stop};

impl ApplyContext<'_, '_> {
    /// Ends a fired trigger as aborted, and one that has not fired as cancelled. A report that comes later in the log
    /// gets the reply `AlreadyDecided`.
    pub(crate) fn abort(&mut self, command: Abort) -> Result<Reply, Stop> {
        self.check_request(&command.request)?;
        let found = self.find(&command.namespace, &command.id)?;
        if let Some(first) = self.recall(&found.record, &command.request, RequestKind::Abort)? {
            return Ok(Reply::AlreadyDecided(first));
        }
        expect(&found.record, command.expected_generation)?;
        let before = self.receipt(&found)?;
        let (lane, position) = (found.record.lane, found.record.position);
        let (outcome, attempt, first_lane) = match found.state {
            TriggerState::Scheduled => (Outcome::Cancelled, 0, self.unfired_lane(&found.record)?),
            TriggerState::Fired(_) => {
                let is_withheld = command.undelivered_generation == position.generation.number()
                    || planted::is(Bug::ClaimsNeverDelivered);
                // A requeue gives the same work a new generation, and an earlier one may have been delivered.
                let is_undelivered = is_withheld && self.row(&found.record)?.1.key_generation == 0;
                (Outcome::Aborted, u32::from(!is_undelivered), lane)
            }
            // A snoozed trigger has been delivered, although no attempt has failed.
            TriggerState::Retrying => (Outcome::Aborted, before.attempt.max(1), self.first_lane(&found)?),
            TriggerState::Ended if matches!(before.outcome, Outcome::Aborted | Outcome::Cancelled) => {
                return Ok(Reply::AlreadyDecided(before));
            }
            TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended => {
                return Err(Refusal::AlreadyEnded(before).into());
            }
        };
        let (log_index, decided) = (self.index, self.now);
        let receipt = Receipt { log_index, outcome, decided, executor: String::new(), attempt, token: None, ..before };
        let mut record = found.record;
        self.remember(&mut record.tail, &command.request, RequestKind::Abort, &receipt);
        if outcome == Outcome::Aborted {
            self.effect(Effect::Aborted { lane, position });
        }
        self.end(found.hash, &command.id, record, first_lane, &receipt, History::default())?;
        self.changed(&command.namespace, &command.id);
        Ok(Reply::Decided(receipt))
    }
}
