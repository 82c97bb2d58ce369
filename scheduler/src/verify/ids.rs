//! Checks each id row, and checks by counting that the rows it refers to exist.

use super::{Check, References, describe};
use crate::keys::{self, IdHash};
use crate::lane::{LaneId, Position};
use crate::machine::idempotency::REMEMBERED_MAX;
use crate::record::{IdRecord, Run, Stage, StoredReceipt, trigger_id};
use crate::reply::Outcome;
use crate::store::StoreError;

/// The row that an id row refers to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    /// A trigger row. If the feature level allows Clear, it may be an item of a run instead.
    Row,
    /// An item of a run, whose trigger row is deleted.
    Item,
    /// The expiry and history rows of an ended trigger.
    End,
    /// Nothing, because the trigger is past its retention.
    Nothing,
}

impl Check<'_> {
    pub(super) fn ids(&mut self) -> Result<(), StoreError> {
        let mut counted = References::default();
        self.table(keys::ID, |check, key, value| {
            check.summary.ids += 1;
            let record = match IdRecord::decode(value) {
                Ok(record) if key.len() == 17 => record,
                Ok(_) => {
                    check.report(key, "has a malformed key", describe::UNREACHABLE);
                    return Ok(());
                }
                Err(error) => {
                    check.unreadable(key, error);
                    return Ok(());
                }
            };
            if check.topic(record.lane).is_none() {
                check.report(
                    key,
                    format!("refers to a lane of an unknown topic: {}", describe::lane(record.lane, &check.topics)),
                    describe::HALTS,
                );
                return Ok(());
            }
            check.id_fields(key, &record);
            match check.target(&record) {
                Target::Row => counted.rows += 1,
                Target::Item => counted.items += 1,
                Target::End => counted.ended += 1,
                Target::Nothing => {}
            }
            Ok(())
        })?;
        // The earlier scans counted each referenced row that exists, so equal counts mean that none is missing.
        if counted == self.references { Ok(()) } else { self.report_dangling_ids() }
    }

    fn target(&self, record: &IdRecord) -> Target {
        let marks = self.marks(record.lane);
        match record.stage {
            Stage::Retry | Stage::Dead | Stage::Blocked => Target::Row,
            Stage::Ended => Target::End,
            Stage::Live if record.position >= marks.floor => Target::Row,
            Stage::Live if record.position >= marks.forgotten => Target::Item,
            Stage::Live => Target::Nothing,
        }
    }

    fn id_fields(&mut self, key: &[u8], record: &IdRecord) {
        let (watermark, applied) = (self.watermark(), self.meta.applied);
        if record.created > watermark || record.position.generation.index() > applied {
            let at = describe::position(record.position);
            self.report(
                key,
                format!("is newer than the last applied entry: {at}, created at {}", record.created),
                describe::DIVERGES,
            );
        }
        let tail = &record.tail;
        if tail.requests.len() > REMEMBERED_MAX {
            let wrong = format!("stores {} requests, but the limit is {REMEMBERED_MAX}", tail.requests.len());
            self.report(key, wrong, describe::DIVERGES);
        }
        let answers = tail.requests.iter().map(|remembered| remembered.receipt.as_ref());
        let readable = |receipt: Option<&StoredReceipt>| receipt.is_some_and(|receipt| receipt.receipt().is_ok());
        if !answers.into_iter().all(readable) {
            self.unreadable(key, "a stored reply is invalid");
        }
        if record.stage == Stage::Ended {
            match tail.ended.as_ref().map(StoredReceipt::receipt) {
                Some(Ok(receipt)) => {
                    let end = Position { due: receipt.due, generation: receipt.generation };
                    if end != record.position || receipt.decided > watermark || receipt.log_index > applied {
                        self.report(
                            key,
                            format!(
                                "has a receipt that does not match its position or the last applied entry: {}",
                                describe::position(end)
                            ),
                            describe::DIVERGES,
                        );
                    }
                    if receipt.outcome == Outcome::Completed {
                        self.tally(record.lane).completed_individually += 1;
                    }
                }
                _ => self.unreadable(key, "its final receipt is missing or invalid"),
            }
        }
    }

    /// Reports the ids that refer to missing rows.
    fn report_dangling_ids(&mut self) -> Result<(), StoreError> {
        self.table(keys::ID, |check, key, value| {
            check.summary.rows -= 1;
            let Ok(record) = IdRecord::decode(value) else { return Ok(()) };
            let (Ok(hash), true) = (<[u8; 16]>::try_from(&key[1..]), check.topic(record.lane).is_some()) else {
                return Ok(());
            };
            let (lane, position) = (record.lane, record.position);
            let at = format!("{}, {}", describe::lane(lane, &check.topics), describe::position(position));
            match check.target(&record) {
                Target::Row => {
                    let row = check.store.get(&keys::due(lane, position))?;
                    let id = row.as_ref().map(|row| check.hash_of(lane, row));
                    let cleared = record.stage == Stage::Live && check.may_be_cleared();
                    if id.is_none() && cleared && check.is_in_a_run(lane, position, IdHash(hash))? {
                        return Ok(());
                    }
                    if id.is_none() {
                        check.report(key, format!("refers to a missing trigger: {at}"), describe::LOST);
                    } else if id.flatten().is_some_and(|other| other.0 != hash) {
                        check.report(key, format!("refers to the trigger of another id: {at}"), describe::LOST);
                    }
                }
                Target::Item => {
                    if !check.is_in_a_run(lane, position, IdHash(hash))? {
                        check.report(
                            key,
                            format!("refers to a trigger before the floor that no run has completed: {at}"),
                            describe::LOST,
                        );
                    }
                }
                Target::End => {
                    let end = check.store.get(&keys::ended(record.visible_until, IdHash(hash)))?;
                    let history = keys::history(lane, position);
                    if end.as_deref() != Some(&history[..]) || check.store.get(&history)?.is_none() {
                        let wrong = format!("has ended, but its history row or expiry row is missing or wrong: {at}");
                        check.report(key, wrong, describe::MISLISTED);
                    }
                }
                Target::Nothing => {}
            }
            Ok(())
        })
    }

    fn hash_of(&self, lane: LaneId, row: &[u8]) -> Option<IdHash> {
        let topic = self.topic(lane)?;
        trigger_id(row).ok().map(|id| IdHash::of(&topic.namespace, id))
    }

    pub(super) fn is_in_a_run(&self, lane: LaneId, position: Position, hash: IdHash) -> Result<bool, StoreError> {
        let Some(topic) = self.topic(lane) else { return Ok(false) };
        let (index, place) = (position.generation.index(), position.generation.place());
        let (from, to) = (keys::run(lane, position.due, index, 0), keys::run(lane, position.due, index, u64::MAX));
        let mut found = false;
        self.store.scan(&from, &to, &mut |_, value| {
            if let Ok(run) = Run::decode(value)
                && let Some((group, item)) = run.find(place)
            {
                found = IdHash::of(&topic.namespace, &group.ids[item]) == hash;
            }
            std::ops::ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}
