//! Reschedule and RunNow: create a new generation of a trigger that has not fired.

use bytes::Bytes;

use crate::command::{LocalTime, Reschedule, RunNow, When};
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::record::{IdRecord, Stage, Trigger};
use crate::reply::{Receipt, Reply};
use crate::state::trigger_state::scheduled_receipt;

use super::schedule::Due;
use crate::machine::context::keep_origin;
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, Stop, check};

impl ApplyContext<'_, '_> {
    /// Changes the due time of a trigger that has not fired.
    pub(crate) fn reschedule(&mut self, command: Reschedule) -> Result<Reply, Stop> {
        let when = check::when(command.when)?;
        check::local(command.local.as_ref())?;
        self.move_unfired(
            &command.namespace,
            &command.id,
            command.expected_generation,
            &command.request,
            RequestKind::Reschedule,
            when,
            command.local,
            command.is_shift,
        )
    }

    /// Makes an unfired trigger due now. It fires with this entry, unless its lane is paused or rate-limited.
    pub(crate) fn run_now(&mut self, command: RunNow) -> Result<Reply, Stop> {
        self.move_unfired(
            &command.namespace,
            &command.id,
            command.expected_generation,
            &command.request,
            RequestKind::RunNow,
            When::After(0),
            None,
            false,
        )
    }

    #[expect(clippy::too_many_arguments, reason = "the fields that two commands have in common")]
    fn move_unfired(
        &mut self,
        namespace: &str,
        id: &str,
        expected_generation: u64,
        request: &Bytes,
        kind: RequestKind,
        when: When,
        local: Option<LocalTime>,
        is_shift: bool,
    ) -> Result<Reply, Stop> {
        let found = match self.unfired(namespace, id, expected_generation, request, kind)? {
            Ok(found) => found,
            Err(answered) => return Ok(Reply::Moved(answered)),
        };
        let due = self.resolve(when)?;
        let mut record = found.record;
        let (id, mut trigger) = self.row(&record)?;
        let (lane, position) = (self.unfired_lane(&record)?, record.position);
        keep_origin(&mut record, position.due);
        trigger.local = local;
        if let Some(links) = &mut trigger.links {
            self.withdraw(&record, links)?;
            if is_shift && let When::At(asked) = when {
                let own_due = position.due.as_millis().saturating_sub(trigger.blocked_ms);
                self.shift_place(links, own_due, asked);
            } else {
                self.move_place(links, due.due);
            }
        }
        self.remove_row(record.lane, position);
        let receipt = self.new_version(found.hash, &id, record, trigger, lane, due, request, kind)?;
        self.changed(namespace, &id);
        Ok(Reply::Moved(receipt))
    }

    /// Writes a new generation of a trigger. The caller must have removed the old row.
    #[expect(clippy::too_many_arguments, reason = "everything a version consists of")]
    pub(crate) fn new_version(
        &mut self,
        hash: IdHash,
        id: &str,
        mut record: IdRecord,
        mut trigger: Trigger,
        lane: LaneId,
        due: Due,
        request: &Bytes,
        kind: RequestKind,
    ) -> Result<Receipt, Stop> {
        let position = Position { due: due.due, generation: self.generation() };
        trigger.requested_due_plus_one = due.requested_plus_one;
        trigger.moved_plus_one = self.now.as_millis() + 1;
        trigger.progress = None;
        trigger.blocked_ms = 0;
        let receipt = scheduled_receipt(position, &trigger);
        self.remember(&mut record.tail, request, kind, &receipt);
        record.stage = Stage::Live;
        record.lane = lane;
        record.position = position;
        self.insert_version(id, &mut record, &mut trigger)?;
        self.put_id(hash, &record);
        Ok(receipt)
    }
}
