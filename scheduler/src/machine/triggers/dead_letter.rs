//! Requeue and Drop: an operator's two ways to resolve a dead letter.

use crate::command::{Drop, Requeue};
use crate::lane::{Class, LaneId};
use crate::machine::campaigns::CampaignCount;
use crate::machine::idempotency::RequestKind;
use crate::machine::writer::IdLookup;
use crate::machine::{ApplyContext, CommandError, PartitionWriter};
use crate::record::{History, Progress, Trigger, corrupt};
use crate::reply::{Outcome, Receipt, Refusal, Reply};
use crate::state::trigger_state::{self, TriggerState};
use crate::upgrade::LEVEL_0_3;

use super::schedule::ResolvedDue;
use super::target::Precheck;

/// A dead letter and the contents of its row.
struct DeadLetter {
    lookup: IdLookup,
    id: String,
    trigger: Trigger,
    progress: Progress,
    /// The lane of its first attempt.
    lane: LaneId,
}

impl ApplyContext<'_, '_> {
    /// Requeues a dead letter as a new generation that is due now, with its attempt count reset.
    pub(crate) fn requeue(&mut self, command: Requeue) -> Result<Reply, CommandError> {
        let Requeue { namespace, id, expected_generation, request } = command;
        let letter = match self.find_target(&namespace, &id, expected_generation, &request, RequestKind::Requeue)? {
            Precheck::Proceed(lookup) => load_dead_letter(self.partition, lookup)?,
            Precheck::Answer(first_receipt) => return Ok(Reply::Moved(first_receipt)),
        };
        let DeadLetter { lookup, id, mut trigger, lane, .. } = letter;
        trigger.local = None;
        // The work is the same, so receivers must see the same idempotency key as before. The field is 0 until the
        // first requeue.
        if self.partition.level >= LEVEL_0_3 && trigger.key_generation == 0 {
            trigger.key_generation = lookup.record.position.generation.number();
        }
        if let Some(links) = &mut trigger.links {
            self.linker().record_requeue(lane, links)?;
        }
        self.campaigns.move_trigger(
            self.partition.cache,
            lane,
            &trigger,
            Some(CampaignCount::Dead),
            CampaignCount::Waiting,
        );
        self.partition.remove_row(lookup.record.lane, lookup.record.position);
        let due = ResolvedDue { time: self.partition.now, requested_plus_one: 0 };
        let receipt = self.write_new_generation(
            lookup.hash,
            &id,
            lookup.record,
            trigger,
            lane,
            due,
            &request,
            RequestKind::Requeue,
        )?;
        self.partition.notify_watchers(&namespace, &id);
        Ok(Reply::Moved(receipt))
    }

    /// Removes a dead letter from the list of dead letters, and keeps it for its retention. Its outcome stays
    /// dead-lettered, because a trigger that has fired is never reported as cancelled.
    pub(crate) fn drop_dead_letter(&mut self, command: Drop) -> Result<Reply, CommandError> {
        let Drop { namespace, id, expected_generation, request } = command;
        let letter = match self.find_target(&namespace, &id, expected_generation, &request, RequestKind::Drop)? {
            Precheck::Proceed(lookup) => load_dead_letter(self.partition, lookup)?,
            Precheck::Answer(first_receipt) => return Ok(Reply::Ended(first_receipt)),
        };
        let DeadLetter { lookup, id, progress, lane, .. } = letter;
        let mut record = lookup.record;
        let failure_receipt = trigger_state::progress_receipt(record.position, &progress, Outcome::DeadLettered);
        let receipt = Receipt { log_index: self.partition.index, decided: self.partition.now, ..failure_receipt };
        self.requests.remember(&mut record.extras, &request, RequestKind::Drop, &receipt);
        self.end_individually(lookup.hash, &id, record, lane, &receipt, History::default())?;
        self.partition.notify_watchers(&namespace, &id);
        Ok(Reply::Ended(receipt))
    }
}

/// Reads the row of a dead letter. Rejects the command if the trigger is in another state.
fn load_dead_letter(partition: &PartitionWriter<'_, '_>, lookup: IdLookup) -> Result<DeadLetter, CommandError> {
    if !matches!(lookup.state, TriggerState::Dead) {
        return Err(Refusal::NotDeadLettered(partition.receipt(&lookup)?).into());
    }
    let (id, trigger) = partition.read_trigger(&lookup.record)?;
    let progress = trigger_state::progress(&trigger)?.clone();
    let class = Class::from_priority(progress.class).ok_or_else(|| corrupt("trigger"))?;
    let lane = LaneId::new(lookup.record.lane.topic(), class);
    Ok(DeadLetter { lookup, id, trigger, progress, lane })
}
