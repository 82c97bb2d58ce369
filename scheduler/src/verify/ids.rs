//! Checks the id rows, which map the hash of a trigger's id to its lane and position. It checks by counting that the
//! rows they refer to exist. The [parent module](super) describes those rows.

use crate::keys::{self, IdHash};
use crate::lane::{LaneId, Position};
use crate::machine::idempotency::REMEMBERED_REQUESTS_MAX;
use crate::record::{IdRecord, Run, Stage, StoredReceipt, decode_trigger_id};
use crate::reply::TriggerStatus;
use crate::store::StoreError;

use super::{ReferenceCounts, Verifier, describe};

/// The row that an id row refers to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IdTarget {
    /// A trigger row. If the command `ClearCompleted` has deleted that row early, while it was above the floor, it is
    /// an item of a run instead.
    TriggerRow,
    /// An item of a run, whose trigger row is deleted.
    RunItem,
    /// The two rows of a trigger that ended outside a run: lists find it by its history row, and the sweep by its
    /// expiry row.
    History,
    /// Nothing, because the trigger is past its retention.
    Nothing,
}

impl Verifier<'_> {
    pub(super) fn check_ids(&mut self) -> Result<(), StoreError> {
        let mut id_references = ReferenceCounts::default();
        self.for_each_row(keys::ID, |verifier, key, value| {
            verifier.summary.id_records += 1;
            let Some(record) = verifier.ok_or_report(key, IdRecord::decode(value)) else { return Ok(()) };
            // A key is the table's tag byte and a hash of 16 bytes.
            if key.len() != 17 {
                verifier.report(key, "has a malformed key", describe::IMPACT_ROW_UNREACHABLE);
                return Ok(());
            }
            if verifier.topic_of_lane(record.lane).is_none() {
                verifier.report(
                    key,
                    format!(
                        "refers to a lane of an unknown topic: {}",
                        describe::lane(record.lane, &verifier.topics_by_number)
                    ),
                    describe::IMPACT_REPLICA_HALTS,
                );
                return Ok(());
            }
            verifier.check_id_fields(key, &record);
            match verifier.target_of(&record) {
                IdTarget::TriggerRow => id_references.trigger_rows += 1,
                IdTarget::RunItem => id_references.run_items += 1,
                IdTarget::History => id_references.expiry_rows += 1,
                IdTarget::Nothing => {}
            }
            Ok(())
        })?;
        // The earlier scans counted each referenced row that exists, so equal counts mean that none is missing.
        if id_references == self.rows_with_matching_id_row { Ok(()) } else { self.report_dangling_ids() }
    }

    fn target_of(&self, record: &IdRecord) -> IdTarget {
        let marks = self.lane_marks(record.lane);
        match record.stage {
            Stage::Retry | Stage::Dead | Stage::Blocked => IdTarget::TriggerRow,
            Stage::Ended => IdTarget::History,
            // `Live` means that the trigger is in a lane of first attempts. A completion in a run does not rewrite the
            // id row, so its stage stays `Live`. Everything before `retention_floor` is past its retention.
            Stage::Live if record.position >= marks.floor => IdTarget::TriggerRow,
            Stage::Live if record.position >= marks.retention_floor => IdTarget::RunItem,
            Stage::Live => IdTarget::Nothing,
        }
    }

    fn check_id_fields(&mut self, key: &[u8], record: &IdRecord) {
        let watermark = self.watermark();
        let applied_index = self.meta.applied_index;
        if record.first_scheduled_at > watermark || record.position.generation.log_index() > applied_index {
            let location = describe::position(record.position);
            self.report(
                key,
                format!("is newer than the last applied entry: {location}, created at {}", record.first_scheduled_at),
                describe::IMPACT_REPLICA_DIVERGES,
            );
        }
        let extras = &record.extras;
        if extras.recent_requests.len() > REMEMBERED_REQUESTS_MAX {
            let message =
                format!("stores {} requests, but the limit is {REMEMBERED_REQUESTS_MAX}", extras.recent_requests.len());
            self.report(key, message, describe::IMPACT_REPLICA_DIVERGES);
        }
        let receipts = extras.recent_requests.iter().map(|remembered| remembered.receipt.as_ref());
        let is_readable = |receipt: Option<&StoredReceipt>| receipt.is_some_and(|receipt| receipt.to_receipt().is_ok());
        if !receipts.into_iter().all(is_readable) {
            self.report_unreadable(key, "a stored reply is invalid");
        }
        if record.stage == Stage::Ended {
            match extras.final_receipt.as_ref().map(StoredReceipt::to_receipt) {
                Some(Ok(receipt)) => {
                    let end = Position { due: receipt.due, generation: receipt.generation };
                    if end != record.position || receipt.decided_at > watermark || receipt.log_index > applied_index {
                        self.report(
                            key,
                            format!(
                                "has a receipt that does not match its position or the last applied entry: {}",
                                describe::position(end)
                            ),
                            describe::IMPACT_REPLICA_DIVERGES,
                        );
                    }
                    if receipt.outcome == TriggerStatus::Completed {
                        self.lane_tally_mut(record.lane).completed_individually += 1;
                    }
                }
                _ => self.report_unreadable(key, "its final receipt is missing or invalid"),
            }
        }
    }

    /// Reports the ids that refer to missing rows.
    fn report_dangling_ids(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::ID, |verifier, key, value| {
            // The first scan of this table has already counted the row.
            verifier.summary.rows -= 1;
            let Ok(record) = IdRecord::decode(value) else { return Ok(()) };
            let (Ok(hash), true) = (<[u8; 16]>::try_from(&key[1..]), verifier.topic_of_lane(record.lane).is_some())
            else {
                return Ok(());
            };
            let lane = record.lane;
            let position = record.position;
            let location =
                format!("{}, {}", describe::lane(lane, &verifier.topics_by_number), describe::position(position));
            match verifier.target_of(&record) {
                IdTarget::TriggerRow => {
                    let row = verifier.store.get(&keys::trigger(lane, position))?;
                    let row_hash = row.as_ref().map(|row| verifier.id_hash_of_row(lane, row));
                    let may_lack_row = record.stage == Stage::Live && verifier.may_lack_completed_rows();
                    if row_hash.is_none()
                        && may_lack_row
                        && verifier.was_completed_in_run(lane, position, IdHash(hash))?
                    {
                        return Ok(());
                    }
                    if row_hash.is_none() {
                        verifier.report(
                            key,
                            format!("refers to a missing trigger: {location}"),
                            describe::IMPACT_TRIGGER_LOST,
                        );
                    } else if row_hash.flatten().is_some_and(|other| other.0 != hash) {
                        verifier.report(
                            key,
                            format!("refers to the trigger of another id: {location}"),
                            describe::IMPACT_TRIGGER_LOST,
                        );
                    }
                }
                IdTarget::RunItem => {
                    if !verifier.was_completed_in_run(lane, position, IdHash(hash))? {
                        verifier.report(
                            key,
                            format!("refers to a trigger before the floor that no run has completed: {location}"),
                            describe::IMPACT_TRIGGER_LOST,
                        );
                    }
                }
                IdTarget::History => {
                    let expiry_row =
                        verifier.store.get(&keys::ended_trigger_expiry(record.visible_until, IdHash(hash)))?;
                    let history = keys::individually_ended_index(lane, position);
                    if expiry_row.as_deref() != Some(&history[..]) || verifier.store.get(&history)?.is_none() {
                        let message =
                            format!("has ended, but its history row or expiry row is missing or wrong: {location}");
                        verifier.report(key, message, describe::IMPACT_LISTS_WRONG);
                    }
                }
                IdTarget::Nothing => {}
            }
            Ok(())
        })
    }

    fn id_hash_of_row(&self, lane: LaneId, row: &[u8]) -> Option<IdHash> {
        let topic = self.topic_of_lane(lane)?;
        decode_trigger_id(row).ok().map(|id| IdHash::of(&topic.namespace, id))
    }

    pub(super) fn was_completed_in_run(
        &self,
        lane: LaneId,
        position: Position,
        hash: IdHash,
    ) -> Result<bool, StoreError> {
        let Some(topic) = self.topic_of_lane(lane) else { return Ok(false) };
        let place_in_entry = position.generation.place_in_entry();
        let (from, to) = keys::run_range(lane, position);
        let mut is_in_run = false;
        self.store.scan(&from, &to, &mut |_, value| {
            // A run groups its items by the log entry that fired them.
            if let Ok(run) = Run::decode(value)
                && let Some((group, item)) = run.find_group_and_index(place_in_entry)
            {
                is_in_run = IdHash::of(&topic.namespace, &group.ids[item]) == hash;
            }
            std::ops::ControlFlow::Continue(())
        })?;
        Ok(is_in_run)
    }
}
