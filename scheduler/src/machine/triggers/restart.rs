//! Restart: frees an id whose trigger has ended, so that a new trigger can take it before the retention is over. A
//! dead letter is dropped first, and a trigger that waits for a retry is aborted.

use crate::keys;
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::writer::IdRecordWithState;
use crate::machine::{ApplyContext, CommandError};
use crate::record::{EndedTriggerDetails, IdRecord, corrupt_row_error, encode_ended_details};
use crate::reply::TriggerStatus;
use crate::state::trigger_state::{self, TriggerState};
use crate::time::Timestamp;

impl ApplyContext<'_, '_> {
    /// Removes the old trigger of an id from reads and lists. Returns the id's row, which keeps its request ids.
    pub(crate) fn free_id_for_restart(
        &mut self,
        id: &str,
        lookup: IdRecordWithState,
    ) -> Result<IdRecord, CommandError> {
        let IdRecordWithState { id_hash: hash, mut record, state } = lookup;
        let lane = record.lane;
        let position = record.position;
        match state {
            TriggerState::Dead => self.end_without_history(id, &record, TriggerStatus::DeadLettered)?,
            TriggerState::Retrying => self.end_without_history(id, &record, TriggerStatus::Aborted)?,
            // A trigger that ended outside a run has a history row in `individually_ended_index`, by which lists find
            // it. An expiry row schedules the deletion of that row.
            TriggerState::EndedIndividually => {
                self.partition.buffered_store.delete(&keys::individually_ended_index(lane, position));
                self.partition.buffered_store.delete(&keys::ended_trigger_expiry(record.visible_until, hash));
            }
            // The success is stored in a run, a row that it shares with other triggers and that stays as it is. A
            // history row at the same position hides this success for as long as the run is visible.
            TriggerState::CompletedInRun(_) => {
                let (_, run) = trigger_state::find_run(self.partition.buffered_store, lane, position)?
                    .ok_or_else(|| corrupt_row_error("run"))?;
                // Expiry rows are keyed by time and id, so each restart of an id needs a time of its own.
                let until = self.partition.unused_expiry_time(run.visible_until, hash)?;
                self.partition.put_history_and_expiry(
                    hash,
                    encode_ended_details(id, &EndedTriggerDetails::default()),
                    lane,
                    position,
                    until,
                );
            }
            TriggerState::Scheduled | TriggerState::Fired(_) => {
                return Err(CommandError::Halt(format!("{id} was restarted before its end")));
            }
        }
        record.visible_until = Timestamp::MIN;
        record.extras.final_receipt = None;
        record.extras.is_id_reused = true;
        Ok(record)
    }

    /// Removes a trigger's row, and updates its links and the counts of its campaign.
    fn end_without_history(&mut self, id: &str, record: &IdRecord, outcome: TriggerStatus) -> Result<(), CommandError> {
        self.linker().update_links_on_end(id, record, outcome, &mut EndedTriggerDetails::default())?;
        let counter = CampaignCounterKind::after_outcome(outcome);
        self.campaign_changes.move_stored_between_counts(self.partition, record, Some(counter))?;
        self.partition.remove_trigger_row(record.lane, record.position);
        Ok(())
    }
}
