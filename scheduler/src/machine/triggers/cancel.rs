//! Cancel, and the checks shared by all commands that change an unfired trigger.

use bytes::Bytes;

use crate::command::Cancel;
use crate::planted::{self, Bug};
use crate::record::{History, IdRecord};
use crate::reply::{Outcome, Receipt, Refusal, Reply};
use crate::state::trigger_state::TriggerState;

use crate::machine::context::Found;
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, Stop};

impl ApplyContext<'_, '_> {
    /// Cancels a trigger that has not fired. A due trigger in a paused or rate-limited lane has not fired until it is
    /// released.
    pub(crate) fn cancel(&mut self, command: Cancel) -> Result<Reply, Stop> {
        let found = match self.unfired(
            &command.namespace,
            &command.id,
            command.expected_generation,
            &command.request,
            RequestKind::Cancel,
        )? {
            Ok(found) => found,
            Err(answered) => return Ok(Reply::Ended(answered)),
        };
        let mut record = found.record;
        let receipt = self.cancellation(&record);
        self.remember(&mut record.tail, &command.request, RequestKind::Cancel, &receipt);
        let lane = self.unfired_lane(&record)?;
        self.end(found.hash, &command.id, record, lane, &receipt, History::default())?;
        self.changed(&command.namespace, &command.id);
        Ok(Reply::Ended(receipt))
    }

    /// Returns the receipt of a trigger that is cancelled now.
    pub(crate) fn cancellation(&self, record: &IdRecord) -> Receipt {
        Receipt {
            log_index: self.index,
            generation: record.position.generation,
            due: record.position.due,
            fired: None,
            outcome: Outcome::Cancelled,
            decided: self.now,
            executor: String::new(),
            attempt: 0,
            token: None,
        }
    }

    /// Finds a trigger that has not fired. For a duplicate request, returns the original receipt as the inner `Err`.
    pub(crate) fn unfired(
        &self,
        namespace: &str,
        id: &str,
        expected_generation: u64,
        request: &Bytes,
        kind: RequestKind,
    ) -> Result<Result<Found, Receipt>, Stop> {
        self.check_request(request)?;
        let found = self.find(namespace, id)?;
        if let Some(answered) = self.recall(&found.record, request, kind)? {
            return Ok(Err(answered));
        }
        expect(&found.record, expected_generation)?;
        self.waiting(found).map(Ok)
    }

    /// Returns the trigger, or a rejection if it has fired or ended.
    pub(crate) fn waiting(&self, found: Found) -> Result<Found, Stop> {
        match found.state {
            TriggerState::Scheduled => Ok(found),
            TriggerState::Fired(_) if planted::is(Bug::CancelsFired) => Ok(found),
            TriggerState::Fired(_) | TriggerState::Retrying => Err(Refusal::AlreadyFired(self.receipt(&found)?).into()),
            TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended => {
                Err(Refusal::AlreadyEnded(self.receipt(&found)?).into())
            }
        }
    }
}

/// Rejects the command if the caller expects another generation. 0 matches any.
pub(crate) fn expect(record: &IdRecord, expected: u64) -> Result<(), Refusal> {
    let found = record.position.generation.number();
    if expected == 0 || expected == found { Ok(()) } else { Err(Refusal::VersionMismatch { expected, found }) }
}
