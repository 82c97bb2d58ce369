//! Finds the trigger that a command names, and checks that the command may change it.

use bytes::Bytes;

use crate::injected_bugs::{self, Bug};
use crate::machine::idempotency::RequestKind;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError, PartitionWriter};
use crate::record::IdRecord;
use crate::reply::{Receipt, Refusal};
use crate::state::trigger_state::TriggerState;

/// The result of the checks before a command changes anything.
pub(crate) enum Precheck<T, A> {
    Proceed(T),
    /// The command is a duplicate or is outdated. It gets this answer, and changes nothing.
    ReplyEarly(A),
}

impl ApplyContext<'_, '_> {
    /// Finds the trigger of a request, and checks its generation. Answers a duplicate with its original receipt.
    pub(crate) fn find_trigger_or_replay(
        &self,
        namespace: &str,
        id: &str,
        expected_generation: u64,
        request_id: &Bytes,
        kind: RequestKind,
    ) -> Result<Precheck<IdRecordWithState, Receipt>, CommandError> {
        self.deduplication_window.reject_malformed_or_too_old(request_id)?;
        let lookup = self.partition.require_trigger(namespace, id)?;
        if let Some(original_receipt) =
            self.deduplication_window.receipt_if_duplicate(&lookup.record, request_id, kind)?
        {
            return Ok(Precheck::ReplyEarly(original_receipt));
        }
        require_generation(&lookup.record, expected_generation)?;
        Ok(Precheck::Proceed(lookup))
    }
}

/// Returns the trigger, or a rejection if it has fired or ended.
pub(crate) fn require_unfired(
    partition: &PartitionWriter<'_, '_>,
    lookup: IdRecordWithState,
) -> Result<IdRecordWithState, CommandError> {
    match lookup.state {
        TriggerState::Scheduled => Ok(lookup),
        TriggerState::Fired(_) if injected_bugs::is_enabled(Bug::CancelsFired) => Ok(lookup),
        TriggerState::Fired(_) | TriggerState::Retrying => {
            Err(Refusal::AlreadyFired(partition.receipt_of_current_state(&lookup)?).into())
        }
        TriggerState::CompletedInRun(_) | TriggerState::Dead | TriggerState::EndedIndividually => {
            Err(Refusal::AlreadyEnded(partition.receipt_of_current_state(&lookup)?).into())
        }
    }
}

/// Rejects the command if the caller expects another generation. 0 matches any.
pub(crate) fn require_generation(record: &IdRecord, expected: u64) -> Result<(), Refusal> {
    let actual = record.position.generation.number();
    if expected == 0 || expected == actual { Ok(()) } else { Err(Refusal::VersionMismatch { expected, found: actual }) }
}
