//! Checks the expiry and history rows of triggers that ended individually.

use super::{Check, describe};
use crate::keys::{self, IdHash};
use crate::lane::Position;
use crate::record::{IdRecord, Stage, decode_history, trigger_id};
use crate::store::StoreError;

impl Check<'_> {
    pub(super) fn ended(&mut self) -> Result<(), StoreError> {
        let mut listed = 0;
        self.table(keys::ENDED, |check, key, history| {
            check.summary.ended += 1;
            let Some((visible_until, hash)) = keys::ended_fields(key).filter(|_| key.len() == 25) else {
                check.report(key, "has a malformed key", describe::HALTS);
                return Ok(());
            };
            let place = keys::lane_of(history).zip(keys::position_of(history));
            let Some((lane, position)) = place.filter(|_| history.first() == Some(&keys::HISTORY)) else {
                check.report(key, "does not contain the key of a history row", describe::MISLISTED);
                return Ok(());
            };
            match check.store.get(history)?.map(|value| trigger_id(&value).map(str::to_owned)) {
                Some(Ok(id)) => {
                    listed += 1;
                    let topic = check.topic(lane);
                    if topic.is_some_and(|topic| IdHash::of(&topic.namespace, &id) != hash) {
                        check.report(
                            key,
                            format!("refers to the history of a different id, {id:?}"),
                            describe::MISLISTED,
                        );
                    }
                }
                // The scan of the history reports this row.
                Some(Err(_)) => listed += 1,
                None => {
                    let row = describe::of(history, &check.topics);
                    check.report(key, format!("refers to a missing row: {row}"), describe::MISLISTED);
                }
            }
            // This history row hides a run item of a restarted id. The run may be swept a few milliseconds earlier.
            if check.is_retired(lane, position)?
                && (position < check.marks(lane).forgotten || check.is_in_a_run(lane, position, hash)?)
                && !check.names_end(hash, position)?
            {
                return Ok(());
            }
            let Some(Ok(record)) = check.store.get(&keys::id(hash))?.map(|value| IdRecord::decode(&value)) else {
                if visible_until > check.watermark() {
                    check.report(key, "belongs to an id whose row is missing or unreadable", describe::DIVERGES);
                }
                return Ok(());
            };
            let same = record.stage == Stage::Ended
                && record.visible_until == visible_until
                && (record.lane, record.position) == (lane, position);
            if same {
                check.references.ended += 1;
            } else if visible_until > check.watermark() {
                let at = describe::position(record.position);
                check.report(
                    key,
                    format!("does not match its id row, which has the stage {:?} at {at}", record.stage),
                    describe::DIVERGES,
                );
            }
            Ok(())
        })?;
        let rows = self.history()?;
        if rows > listed { self.unlisted() } else { Ok(()) }
    }

    /// Returns whether an id's row records that its trigger ended individually at this position.
    fn names_end(&self, hash: IdHash, position: Position) -> Result<bool, StoreError> {
        let place = self.store.get(&keys::id(hash))?.and_then(|value| IdRecord::decode_place(&value).ok());
        Ok(place.is_some_and(|(stage, _, at)| stage == Stage::Ended && at == position))
    }

    fn history(&mut self) -> Result<u64, StoreError> {
        let mut rows = 0;
        self.table(keys::HISTORY, |check, key, value| {
            rows += 1;
            let Some(lane) = check.lane_in(key) else { return Ok(()) };
            if keys::position_of(key).is_none() {
                check.report(key, "has a malformed key", describe::HALTS);
            }
            if !lane.class().is_first_attempt() {
                check.report(key, "is not in a first-attempt lane", describe::MISLISTED);
            }
            if let Err(error) = decode_history(&bytes::Bytes::copy_from_slice(value)) {
                check.unreadable(key, error);
            }
            Ok(())
        })?;
        Ok(rows)
    }

    /// Reports the history rows that no expiry row refers to, as far as they can be identified.
    fn unlisted(&mut self) -> Result<(), StoreError> {
        let mut reported = false;
        let mut suspect = None;
        self.table(keys::HISTORY, |check, key, value| {
            check.summary.rows -= 1;
            let (Some(lane), Some(position), Ok(id)) = (keys::lane_of(key), keys::position_of(key), trigger_id(value))
            else {
                return Ok(());
            };
            let Some(topic) = check.topic(lane) else { return Ok(()) };
            let hash = IdHash::of(&topic.namespace, id);
            let record = check.store.get(&keys::id(hash))?.and_then(|value| IdRecord::decode(&value).ok());
            let record =
                record.filter(|record| (record.stage, record.lane, record.position) == (Stage::Ended, lane, position));
            let Some(record) = record else {
                suspect.get_or_insert_with(|| key.to_vec());
                return Ok(());
            };
            let end = check.store.get(&keys::ended(record.visible_until, hash))?;
            if end.as_deref() != Some(key) {
                check.report(key, format!("has no expiry row (id {id:?})"), describe::MISLISTED);
                reported = true;
            }
            Ok(())
        })?;
        // If ids were reused, the exact row cannot be identified, so report the first candidate.
        if let Some(key) = suspect.filter(|_| !reported) {
            self.report(
                &key,
                "this or another history row has neither an expiry row nor an id row",
                describe::MISLISTED,
            );
        }
        Ok(())
    }
}
