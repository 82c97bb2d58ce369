//! Requeue and Drop: an operator's two ways to resolve a dead letter.

use bytes::Bytes;

use crate::command::{Drop, Requeue};
use crate::lane::{Class, LaneId};
use crate::record::{History, Progress, Trigger, corrupt};
use crate::reply::{Outcome, Receipt, Refusal, Reply};
use crate::state::trigger_state::{self, TriggerState};
use crate::upgrade::LEVEL_0_3;

use super::cancel::expect;
use super::schedule::Due;
use crate::machine::campaigns::Count;
use crate::machine::context::Found;
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, Stop};

/// A dead letter and the contents of its row.
struct DeadLetter {
    found: Found,
    id: String,
    trigger: Trigger,
    progress: Progress,
    /// The lane of its first attempt.
    lane: LaneId,
}

impl ApplyContext<'_, '_> {
    /// Requeues a dead letter as a new generation that is due now, with its attempt count reset.
    pub(crate) fn requeue(&mut self, command: Requeue) -> Result<Reply, Stop> {
        let letter = match self.dead_letter(
            &command.namespace,
            &command.id,
            command.expected_generation,
            &command.request,
            RequestKind::Requeue,
        )? {
            Ok(letter) => letter,
            Err(answered) => return Ok(Reply::Moved(answered)),
        };
        let DeadLetter { found, id, mut trigger, lane, .. } = letter;
        trigger.local = None;
        if self.level >= LEVEL_0_3 && trigger.key_generation == 0 {
            trigger.key_generation = found.record.position.generation.number();
        }
        if let Some(links) = &mut trigger.links {
            self.requeue_links(lane, links)?;
        }
        self.recount(lane, &trigger, Some(Count::Dead), Count::Waiting);
        self.remove_row(found.record.lane, found.record.position);
        let due = Due { due: self.now, requested_plus_one: 0 };
        let receipt = self.new_version(
            found.hash,
            &id,
            found.record,
            trigger,
            lane,
            due,
            &command.request,
            RequestKind::Requeue,
        )?;
        self.changed(&command.namespace, &id);
        Ok(Reply::Moved(receipt))
    }

    /// Removes a dead letter from the list of dead letters, and keeps it for its retention. Its outcome stays
    /// dead-lettered, because a trigger that has fired is never reported as cancelled.
    pub(crate) fn drop_dead(&mut self, command: Drop) -> Result<Reply, Stop> {
        let letter = match self.dead_letter(
            &command.namespace,
            &command.id,
            command.expected_generation,
            &command.request,
            RequestKind::Drop,
        )? {
            Ok(letter) => letter,
            Err(answered) => return Ok(Reply::Ended(answered)),
        };
        let DeadLetter { found, id, progress, lane, .. } = letter;
        let mut record = found.record;
        let died = trigger_state::progress_receipt(record.position, &progress, Outcome::DeadLettered);
        let receipt = Receipt { log_index: self.index, decided: self.now, ..died };
        self.remember(&mut record.tail, &command.request, RequestKind::Drop, &receipt);
        self.end(found.hash, &id, record, lane, &receipt, History::default())?;
        self.changed(&command.namespace, &id);
        Ok(Reply::Ended(receipt))
    }

    fn dead_letter(
        &self,
        namespace: &str,
        id: &str,
        expected_generation: u64,
        request: &Bytes,
        kind: RequestKind,
    ) -> Result<Result<DeadLetter, Receipt>, Stop> {
        self.check_request(request)?;
        let found = self.find(namespace, id)?;
        if let Some(answered) = self.recall(&found.record, request, kind)? {
            return Ok(Err(answered));
        }
        expect(&found.record, expected_generation)?;
        if !matches!(found.state, TriggerState::Dead) {
            return Err(Refusal::NotDeadLettered(self.receipt(&found)?).into());
        }
        let (id, trigger) = self.row(&found.record)?;
        let progress = trigger_state::progress(&trigger)?.clone();
        let class = Class::first_attempt(progress.class).ok_or_else(|| corrupt("trigger"))?;
        let lane = LaneId::new(found.record.lane.topic(), class);
        Ok(Ok(DeadLetter { found, id, trigger, progress, lane }))
    }
}
