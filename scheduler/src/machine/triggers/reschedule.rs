//! Reschedule and RunNow: create a new generation of a trigger that has not fired.

use bytes::Bytes;

use crate::command::{Reschedule, RunNow, When};
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::machine::idempotency::RequestKind;
use crate::machine::links::{first_attempt_lane_of, has_kept_strict_slot, set_queue_due_if_future, shift_queue_due};
use crate::machine::writer::remember_first_generation_and_due;
use crate::machine::{ApplyContext, CommandError, check};
use crate::record::{IdRecord, Stage, Trigger};
use crate::reply::{Receipt, Reply};
use crate::state::trigger_state::scheduled_receipt;

use super::schedule::{ResolvedDue, resolve_due};
use super::target::{Precheck, require_unfired};

impl ApplyContext<'_, '_> {
    /// Changes the due time of a trigger that has not fired.
    pub(crate) fn reschedule(&mut self, command: Reschedule) -> Result<Reply, CommandError> {
        let when = check::when(command.when)?;
        check::local_time(command.local_time.as_ref())?;
        self.reschedule_unfired(command, when, RequestKind::Reschedule)
    }

    /// Makes an unfired trigger due now. It fires with this entry, unless its lane is paused or rate-limited.
    pub(crate) fn run_now(&mut self, command: RunNow) -> Result<Reply, CommandError> {
        let RunNow { namespace, id, expected_generation, request_id } = command;
        let command = Reschedule { namespace, id, expected_generation, request_id, ..Reschedule::default() };
        self.reschedule_unfired(command, When::After(0), RequestKind::RunNow)
    }

    fn reschedule_unfired(
        &mut self,
        command: Reschedule,
        when: When,
        kind: RequestKind,
    ) -> Result<Reply, CommandError> {
        let Reschedule {
            ref namespace, ref id, expected_generation, ref request_id, local_time, is_bulk_shift, ..
        } = command;
        let lookup = match self.find_trigger_or_replay(namespace, id, expected_generation, request_id, kind)? {
            Precheck::Proceed(lookup) => require_unfired(self.partition, lookup)?,
            Precheck::ReplyEarly(original_receipt) => return Ok(Reply::Moved(original_receipt)),
        };
        let due = resolve_due(self.partition.now, when)?;
        let mut record = lookup.record;
        let (id, mut trigger) = self.partition.read_id_and_trigger(&record)?;
        let lane = first_attempt_lane_of(self.partition, &record)?;
        let position = record.position;
        remember_first_generation_and_due(&mut record, position.due);
        trigger.local_time = local_time;
        if let Some(links) = &mut trigger.links {
            let keeps_slot = has_kept_strict_slot(self.partition, namespace, links)?;
            self.linker().leave_concurrency_key_and_count(&record, links)?;
            // The triggers of a concurrency key queue by their *queue due* time. A bulk shift moves that time even into
            // the past, whereas any other change moves it only to a time in the future.
            if is_bulk_shift && let When::At(new_due_ms) = when {
                // The due time without the delay that waiting for links has added.
                let old_due_ms = position.due.as_millis().saturating_sub(trigger.blocked_ms);
                shift_queue_due(self.partition, links, old_due_ms, new_due_ms);
            } else {
                set_queue_due_if_future(self.partition.now, links, due.time);
            }
            if keeps_slot {
                self.linker().retake_strict_slot(namespace, &id, links, due.time)?;
            }
        }
        self.partition.remove_trigger_row(record.lane, position);
        let receipt = self.write_new_generation(lookup.id_hash, &id, record, trigger, lane, due, request_id, kind)?;
        self.partition.notify_trigger_watchers(lane, &id);
        Ok(Reply::Moved(receipt))
    }

    /// Writes a new generation of a trigger. The caller must have removed the old row.
    #[expect(clippy::too_many_arguments, reason = "everything a version consists of")]
    pub(crate) fn write_new_generation(
        &mut self,
        id_hash: IdHash,
        id: &str,
        mut record: IdRecord,
        mut trigger: Trigger,
        lane: LaneId,
        due: ResolvedDue,
        request_id: &Bytes,
        kind: RequestKind,
    ) -> Result<Receipt, CommandError> {
        let position = Position { due: due.time, generation: self.partition.command_generation() };
        // These times are stored plus one, so that 0 can mean none. The requested due time is kept only if it was in
        // the past.
        trigger.requested_due_plus_one = due.requested_due_plus_one;
        trigger.changed_at_plus_one = self.partition.now.as_millis() + 1;
        trigger.attempt_history = None;
        trigger.blocked_ms = 0;
        let receipt = scheduled_receipt(position, &trigger);
        self.deduplication_window.store_reply_for_retries(&mut record.extras, request_id, kind, &receipt);
        // `Live` is the stage of a trigger in a first-attempt lane.
        record.stage = Stage::Live;
        record.lane = lane;
        record.position = position;
        self.linker().insert_or_block(id, &mut record, &mut trigger)?;
        self.partition.put_id_record(id_hash, &record);
        Ok(receipt)
    }
}
