//! PostponeRetry: lets a retry that has fired wait again, so that a successor can replace it.
//!
//! A RESTART or a debounce round aborts only a retry that has not fired, because apply cannot know whether an executor
//! holds one that has. The leader knows that, and proposes this command just before the successor's. If the successor
//! is then rejected or lost, the old job only runs a few seconds later.

use crate::command::PostponeRetry;
use crate::machine::{ApplyContext, CommandError};
use crate::record::Stage;
use crate::reply::Reply;
use crate::time::Delay;

/// The time in which the successor's command must follow.
const POSTPONEMENT: Delay = Delay::from_secs(5);

impl ApplyContext<'_, '_> {
    pub(crate) fn postpone_retry(&mut self, command: &PostponeRetry) -> Result<Reply, CommandError> {
        let lookup = self.partition.require_trigger(&command.namespace, &command.id)?;
        let mut record = lookup.record;
        let is_withheld_row = record.position.generation.number() == command.generation
            && record.position.due.as_millis() == command.due_ms;
        if !is_withheld_row || record.stage != Stage::Retry || self.partition.waits_for_retry(&record) {
            return Ok(Reply::Done);
        }

        let (id, mut trigger) = self.partition.read_id_and_trigger(&record)?;
        let due = self.partition.now.after(POSTPONEMENT);
        let row_due = match &mut trigger.links {
            Some(links) => self.linker().record_retry(&command.namespace, &id, links, due)?,
            None => due,
        };
        self.partition.remove_trigger_row(record.lane, record.position);
        record.position.due = row_due;
        self.partition.insert_trigger_row(record.lane, record.position, &id, &trigger);
        self.partition.put_id_record(lookup.id_hash, &record);
        self.partition.notify_trigger_watchers(record.lane, &id);
        Ok(Reply::Done)
    }
}
