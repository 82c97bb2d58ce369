//! Cancel: ends a trigger that has not fired.

use crate::command::Cancel;
use crate::machine::idempotency::RequestKind;
use crate::machine::links::first_attempt_lane_of;
use crate::machine::{ApplyContext, CommandError, PartitionWriter};
use crate::record::{EndedTriggerDetails, IdRecord};
use crate::reply::{Receipt, Reply, TriggerStatus};

use super::target::{Precheck, require_unfired};

impl ApplyContext<'_, '_> {
    /// Cancels a trigger that has not fired. A due trigger in a paused or rate-limited lane has not fired until it is
    /// released.
    pub(crate) fn cancel(&mut self, command: Cancel) -> Result<Reply, CommandError> {
        let Cancel { namespace, id, expected_generation, request_id } = command;
        let lookup = match self.find_trigger_or_replay(
            &namespace,
            &id,
            expected_generation,
            &request_id,
            RequestKind::Cancel,
        )? {
            Precheck::Proceed(lookup) => require_unfired(self.partition, lookup)?,
            Precheck::ReplyEarly(original_receipt) => return Ok(Reply::Ended(original_receipt)),
        };
        let mut record = lookup.record;
        let receipt = cancellation_receipt(self.partition, &record);
        // Store the request id, so that a duplicate request gets the same receipt.
        self.deduplication_window.store_reply_for_retries(
            &mut record.extras,
            &request_id,
            RequestKind::Cancel,
            &receipt,
        );
        let first_attempt_lane = first_attempt_lane_of(self.partition, &record)?;
        // The trigger ends by itself, not as part of a run. It leaves a history row, by which lists still find it.
        self.end_individually(
            lookup.id_hash,
            &id,
            record,
            first_attempt_lane,
            &receipt,
            EndedTriggerDetails::default(),
        )?;
        self.partition.notify_trigger_watchers(first_attempt_lane, &id);
        Ok(Reply::Ended(receipt))
    }
}

/// Returns the receipt of a trigger that is cancelled now.
pub(crate) fn cancellation_receipt(partition: &PartitionWriter<'_, '_>, record: &IdRecord) -> Receipt {
    Receipt {
        log_index: partition.log_index,
        generation: record.position.generation,
        due: record.position.due,
        fired: None,
        outcome: TriggerStatus::Cancelled,
        decided_at: partition.now,
        executor: String::new(),
        attempt: 0,
        fencing_token: None,
        delivered_at: None,
    }
}
