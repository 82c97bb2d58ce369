//! RetryNow: ends the backoff or the snooze of a trigger.

use crate::command::RetryNow;
use crate::lane::{Generation, LaneId, Position};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::TriggerState;
use crate::time::{Delay, Timestamp};
use crate::upgrade::LEVEL_0_4;

use super::cancel::expect;
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, Stop};

impl ApplyContext<'_, '_> {
    /// Makes the next attempt due now, unless it is due already. The generation stays.
    pub(crate) fn retry_now(&mut self, command: RetryNow) -> Result<Reply, Stop> {
        self.check_request(&command.request)?;
        let found = self.find(&command.namespace, &command.id)?;
        if let Some(first) = self.recall(&found.record, &command.request, RequestKind::RetryNow)? {
            return Ok(Reply::Moved(first));
        }
        expect(&found.record, command.expected_generation)?;
        let receipt = self.receipt(&found)?;
        match found.state {
            TriggerState::Retrying => {}
            TriggerState::Scheduled | TriggerState::Fired(_) => return Err(Refusal::NotRetrying(receipt).into()),
            TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended => {
                return Err(Refusal::AlreadyEnded(receipt).into());
            }
        }
        let mut record = found.record;
        let due = self.earliest_retry(record.lane, record.position.generation);
        if record.position.due > due {
            let (id, trigger) = self.row(&record)?;
            self.remove_row(record.lane, record.position);
            record.position.due = due;
            self.insert_row(record.lane, record.position, &id, &trigger);
            self.changed(&command.namespace, &id);
        }
        self.remember(&mut record.tail, &command.request, RequestKind::RetryNow, &receipt);
        self.put_id(found.hash, &record);
        Ok(Reply::Moved(receipt))
    }

    /// Returns the earliest due time of a row in a retry lane.
    ///
    /// With its old generation, a row that is due in this millisecond could lie before the lane's floor. A leader never
    /// raises it that far, so the row is delivered even on a virtual clock that stands still.
    pub(crate) fn earliest_retry(&self, lane: LaneId, generation: Generation) -> Timestamp {
        let is_above_floor = Position { due: self.now, generation } >= self.topics.lane(lane).floor;
        if is_above_floor && self.level >= LEVEL_0_4 { self.now } else { self.now.after(Delay::from_millis(1)) }
    }
}
