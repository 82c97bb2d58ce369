//! Ends a trigger individually: with a history row of its own, instead of in a run (one row for many successes).

use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::machine::ApplyContext;
use crate::machine::campaigns::CampaignCounterKind;
use crate::machine::history::kept_row;
use crate::record::{EndedTriggerDetails, IdRecord, Stage, StoredReceipt, encode_ended_details};
use crate::reply::Receipt;
use crate::state::trigger_state;
use crate::store::StoreError;

impl ApplyContext<'_, '_> {
    /// Removes a trigger's row, stores its receipt and history, and updates its links and the counts of its campaign.
    pub(crate) fn end_individually(
        &mut self,
        hash: IdHash,
        id: &str,
        mut record: IdRecord,
        first_attempt_lane: LaneId,
        receipt: &Receipt,
        mut history: EndedTriggerDetails,
    ) -> Result<(), StoreError> {
        history.kept_row = kept_row(self.partition, id, &record)?;
        self.linker().update_links_on_end(id, &record, receipt.outcome, &mut history)?;
        // Moves the trigger from its campaign's current counter to the counter of its outcome.
        self.campaign_changes.move_stored_between_counts(
            self.partition,
            &record,
            Some(CampaignCounterKind::after_outcome(receipt.outcome)),
        )?;
        self.partition.remove_trigger_row(record.lane, record.position);
        let position = Position { due: receipt.due, generation: receipt.generation };
        let mut visible_until = trigger_state::visible_until(
            self.partition.now,
            self.partition.topic_of(first_attempt_lane)?.settings.retention_ms,
        );
        // An expiry row tells the sweep when to delete an ended trigger. An earlier trigger with this id may still have
        // one, whose key must not be reused.
        if record.extras.is_id_reused {
            visible_until = self.partition.unused_expiry_time(visible_until, hash)?;
        }
        record.stage = Stage::Ended;
        record.lane = first_attempt_lane;
        record.position = position;
        record.visible_until = visible_until;
        record.extras.final_receipt = Some(StoredReceipt::from(receipt));
        self.partition.put_id_record(hash, &record);
        self.partition.put_history_and_expiry(
            hash,
            encode_ended_details(id, &history),
            first_attempt_lane,
            position,
            visible_until,
        );
        Ok(())
    }
}
