//! Checks the rows of triggers that ended individually, and not in a run. Each has a **history row** in
//! `INDIVIDUALLY_ENDED_INDEX`, by which lists find it, and an **expiry row**, by which the sweep finds the history row
//! to delete it after the retention. Its **id row** maps its id to its stage and position.

use crate::keys::{self, IdHash};
use crate::lane::Position;
use crate::record::{IdRecord, Stage, decode_ended_details, decode_trigger_id};
use crate::store::StoreError;

use super::{Verifier, describe};

impl Verifier<'_> {
    pub(super) fn check_ended_triggers(&mut self) -> Result<(), StoreError> {
        let mut referenced_count = 0;
        self.for_each_row(keys::ENDED_TRIGGER_EXPIRY, |verifier, key, history_key| {
            verifier.check_expiry(key, history_key, &mut referenced_count)
        })?;
        let rows = self.check_history()?;
        if rows > referenced_count { self.report_history_without_expiry() } else { Ok(()) }
    }

    /// Checks one expiry row, and adds one to `referenced_count` if its history row exists.
    fn check_expiry(&mut self, key: &[u8], history_key: &[u8], referenced_count: &mut u64) -> Result<(), StoreError> {
        self.summary.ended_individually += 1;
        // The key has the table's byte, 8 bytes for the end of the retention, and 16 for the hash of the id.
        let Some((visible_until, hash)) = keys::decode_expiry_key(key).filter(|_| key.len() == 25) else {
            return self.report_malformed_key_and_continue(key);
        };
        let location = keys::lane_of(history_key).zip(keys::position_of(history_key));
        let Some((lane, position)) = location.filter(|_| history_key.first() == Some(&keys::INDIVIDUALLY_ENDED_INDEX))
        else {
            self.report(key, "does not contain the key of a history row", describe::IMPACT_LISTS_WRONG);
            return Ok(());
        };
        match self.store.get(history_key)?.map(|value| decode_trigger_id(&value).map(str::to_owned)) {
            Some(Ok(id)) => {
                *referenced_count += 1;
                let topic = self.topic_of_lane(lane);
                if topic.is_some_and(|topic| IdHash::of(&topic.namespace, &id) != hash) {
                    self.report(
                        key,
                        format!("refers to the history of a different id, {id:?}"),
                        describe::IMPACT_LISTS_WRONG,
                    );
                }
            }
            // The scan of the history reports this row.
            Some(Err(_)) => *referenced_count += 1,
            None => {
                let row = describe::row(history_key, &self.topics_by_number);
                self.report(key, format!("refers to a missing row: {row}"), describe::IMPACT_LISTS_WRONG);
            }
        }
        // If a trigger was completed in a run and its id was then scheduled again (restarted), the id row belongs to
        // the new trigger, so it cannot match. The sweep may delete the run a few milliseconds before this row; the
        // position is then below the `retention_floor` mark, before which every trigger is past its retention.
        if self.was_id_scheduled_again(lane, position)?
            && (position < self.lane_marks(lane).retention_floor || self.was_completed_in_run(lane, position, hash)?)
            && !self.id_ended_at(hash, position)?
        {
            return Ok(());
        }
        let Some(Ok(record)) = self.store.get(&keys::id_record(hash))?.map(|value| IdRecord::decode(&value)) else {
            if visible_until > self.watermark() {
                self.report(
                    key,
                    "belongs to an id whose row is missing or unreadable",
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
            return Ok(());
        };
        let is_same_trigger = record.stage == Stage::Ended
            && record.visible_until == visible_until
            && (record.lane, record.position) == (lane, position);
        if is_same_trigger {
            // The verifier compares this count with the number of id rows that need an expiry row.
            self.rows_with_matching_id_row.expiry_rows += 1;
        } else if visible_until > self.watermark() {
            let id_position = describe::position(record.position);
            self.report(
                key,
                format!("does not match its id row, which has the stage {:?} at {id_position}", record.stage),
                describe::IMPACT_REPLICA_DIVERGES,
            );
        }
        Ok(())
    }

    /// Returns whether an id's row records that its trigger ended individually at this position.
    fn id_ended_at(&self, hash: IdHash, position: Position) -> Result<bool, StoreError> {
        let location = self.store.get(&keys::id_record(hash))?.and_then(|value| IdRecord::decode_location(&value).ok());
        Ok(location.is_some_and(|(stage, _, id_position)| stage == Stage::Ended && id_position == position))
    }

    /// Checks the history rows, and returns their number.
    fn check_history(&mut self) -> Result<u64, StoreError> {
        let mut rows = 0;
        self.for_each_row(keys::INDIVIDUALLY_ENDED_INDEX, |verifier, key, value| {
            rows += 1;
            let Some(lane) = verifier.known_lane_or_report(key) else { return Ok(()) };
            if keys::position_of(key).is_none() {
                verifier.report(key, "has a malformed key", describe::IMPACT_REPLICA_HALTS);
            }
            if !lane.class().is_first_attempt() {
                verifier.report(key, "is not in a first-attempt lane", describe::IMPACT_LISTS_WRONG);
            }
            if let Err(error) = decode_ended_details(&bytes::Bytes::copy_from_slice(value)) {
                verifier.report_unreadable(key, error);
            }
            Ok(())
        })?;
        Ok(rows)
    }

    /// Reports the history rows that no expiry row refers to, as far as they can be identified.
    fn report_history_without_expiry(&mut self) -> Result<(), StoreError> {
        let mut has_reported = false;
        let mut first_candidate = None;
        self.for_each_row(keys::INDIVIDUALLY_ENDED_INDEX, |verifier, key, value| {
            // The first scan of this table has already counted the row.
            verifier.summary.rows -= 1;
            let (Some(lane), Some(position), Ok(id)) =
                (keys::lane_of(key), keys::position_of(key), decode_trigger_id(value))
            else {
                return Ok(());
            };
            let Some(topic) = verifier.topic_of_lane(lane) else { return Ok(()) };
            let hash = IdHash::of(&topic.namespace, id);
            let record = verifier.store.get(&keys::id_record(hash))?.and_then(|value| IdRecord::decode(&value).ok());
            let record =
                record.filter(|record| (record.stage, record.lane, record.position) == (Stage::Ended, lane, position));
            let Some(record) = record else {
                first_candidate.get_or_insert_with(|| key.to_vec());
                return Ok(());
            };
            let expiry = verifier.store.get(&keys::ended_trigger_expiry(record.visible_until, hash))?;
            if expiry.as_deref() != Some(key) {
                verifier.report(key, format!("has no expiry row (id {id:?})"), describe::IMPACT_LISTS_WRONG);
                has_reported = true;
            }
            Ok(())
        })?;
        // If ids were reused, the exact row cannot be identified, so report the first candidate.
        if let Some(key) = first_candidate.filter(|_| !has_reported) {
            self.report(
                &key,
                "this or another history row has neither an expiry row nor an id row",
                describe::IMPACT_LISTS_WRONG,
            );
        }
        Ok(())
    }
}
