//! RetryNow: ends a trigger's wait for its next attempt, which is either the backoff after a failure, or a snooze (a
//! postponement by its executor).

use crate::command::RetryNow;
use crate::lane::{Generation, LaneId, Position};
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, CommandError, PartitionWriter};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::TriggerState;
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::target::Precheck;

impl ApplyContext<'_, '_> {
    /// Makes the next attempt due now, unless it is due already. The generation stays. The reply is `Moved` in both
    /// cases.
    pub(crate) fn retry_now(&mut self, command: RetryNow) -> Result<Reply, CommandError> {
        let RetryNow { namespace, id, expected_generation, request_id } = command;
        let lookup = match self.find_trigger_or_replay(
            &namespace,
            &id,
            expected_generation,
            &request_id,
            RequestKind::RetryNow,
        )? {
            Precheck::Proceed(lookup) => lookup,
            Precheck::ReplyEarly(original_receipt) => return Ok(Reply::Moved(original_receipt)),
        };
        let receipt = self.partition.receipt_of_current_state(&lookup)?;
        match lookup.state {
            TriggerState::Retrying => {}
            TriggerState::Scheduled | TriggerState::Fired(_) => return Err(Refusal::NotRetrying(receipt).into()),
            TriggerState::CompletedInRun(_) | TriggerState::Dead | TriggerState::EndedIndividually => {
                return Err(Refusal::AlreadyEnded(receipt).into());
            }
        }
        let mut record = lookup.record;
        let due = earliest_retry_time(self.partition, record.lane, record.position.generation);
        if record.position.due > due {
            let (id, mut trigger) = self.partition.read_id_and_trigger(&record)?;
            let row_due = match &mut trigger.links {
                Some(links) => self.linker().shorten_backoff(&namespace, &id, &record, links, due)?,
                None => due,
            };
            self.partition.remove_trigger_row(record.lane, record.position);
            record.position.due = row_due;
            self.partition.insert_trigger_row(record.lane, record.position, &id, &trigger);
            self.partition.notify_trigger_watchers(record.lane, &id);
        }
        // Store the reply in the id's row, to answer a duplicate of this request.
        self.deduplication_window.store_reply_for_retries(
            &mut record.extras,
            &request_id,
            RequestKind::RetryNow,
            &receipt,
        );
        self.partition.put_id_record(lookup.id_hash, &record);
        Ok(Reply::Moved(receipt))
    }
}

/// Returns the earliest time at which a retry can be due: now, or else the next millisecond.
///
/// A retry keeps its old generation, so in this millisecond it could sort before the lane's floor and be lost. Lower
/// feature levels therefore always use the next millisecond. From level 4 on, that happens only if the floor is in the
/// way, and a leader never raises it that far. So the retry is delivered even on a virtual clock that stands still.
pub(crate) fn earliest_retry_time(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    generation: Generation,
) -> Timestamp {
    let is_above_floor = Position { due: partition.now, generation } >= partition.topics.lane_marks(lane).floor;
    if is_above_floor && partition.has(ApplyRule::RetryInSameMillisecond) {
        partition.now
    } else {
        partition.now.next_millisecond()
    }
}
