//! Moves a trigger between the blocked lane and the lane of its first attempt. Its generation stays the same.

use prost::Message;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::machine::ApplyContext;
use crate::machine::context::{Found, keep_origin};
use crate::record::links::TriggerLinks;
use crate::record::{IdRecord, Stage, Trigger, corrupt, encode_trigger};
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};

/// A blocked trigger with its rows. Its links are taken out of `trigger`.
pub(super) struct Blocked {
    pub hash: IdHash,
    pub id: String,
    pub record: IdRecord,
    pub trigger: Trigger,
    pub links: Box<TriggerLinks>,
}

impl Blocked {
    /// Returns the size of its row.
    pub fn bytes(&self) -> usize {
        self.trigger.encoded_len() + self.links.encoded_len()
    }
}

impl ApplyContext<'_, '_> {
    /// Returns the trigger with this id and first generation, if it is blocked.
    pub(super) fn blocked(&self, namespace: &str, id: &str, first: u64) -> Result<Option<Blocked>, StoreError> {
        let hash = IdHash::of(namespace, id);
        let record = self.overlay.get(&keys::id(hash))?.map(|value| IdRecord::decode(&value)).transpose()?;
        let Some(record) = record.filter(|record| record.stage == Stage::Blocked) else { return Ok(None) };
        let (id, mut trigger) = self.row(&record)?;
        let links = trigger.links.take().ok_or_else(|| corrupt("trigger"))?;
        Ok((links.first_generation == first).then_some(Blocked { hash, id, record, trigger, links }))
    }

    /// Stores a blocked trigger whose links have changed, and unblocks it if no obstacle is left.
    pub(super) fn go_on(&mut self, namespace: &str, blocked: Blocked) -> Result<(), StoreError> {
        if !blocked.links.waits_for_triggers() && self.join_key(namespace, &blocked.id, &blocked.links)? {
            return self.unblock(namespace, blocked);
        }
        let Blocked { id, record, trigger, links, .. } = blocked;
        let row = encode_trigger(&id, &Trigger { links: Some(links), ..trigger });
        self.overlay.put(&keys::due(record.lane, record.position), row);
        self.changed(namespace, &id);
        Ok(())
    }

    /// Moves a trigger to the lane of its first attempt. With its old generation, only a later millisecond is certainly
    /// after every row that has fired there, and after the lane's marks.
    pub(super) fn unblock(&mut self, namespace: &str, blocked: Blocked) -> Result<(), StoreError> {
        let Blocked { hash, id, record, trigger, links } = blocked;
        let (class, own_due) = (links.first_class()?, record.position.due);
        let due = own_due.max(self.now.after(Delay::from_millis(1)));
        let trigger = Trigger { links: Some(links), blocked_ms: due.since(own_due).as_millis(), ..trigger };
        self.move_row(hash, &id, record, &trigger, class, due);
        self.changed(namespace, &id);
        Ok(())
    }

    /// Blocks a trigger that has not fired, at its own due time.
    pub(super) fn block(&mut self, namespace: &str, found: Found) -> Result<(), StoreError> {
        let (id, trigger) = self.row(&found.record)?;
        let own_due = Timestamp::from_millis(found.record.position.due.as_millis().saturating_sub(trigger.blocked_ms));
        self.move_row(found.hash, &id, found.record, &Trigger { blocked_ms: 0, ..trigger }, Class::Blocked, own_due);
        self.changed(namespace, &id);
        Ok(())
    }

    fn move_row(&mut self, hash: IdHash, id: &str, mut record: IdRecord, row: &Trigger, to: Class, due: Timestamp) {
        let before = record.position;
        if due != before.due {
            keep_origin(&mut record, before.due);
        }
        self.remove_row(record.lane, before);
        record.stage = if to == Class::Blocked { Stage::Blocked } else { Stage::Live };
        record.lane = LaneId::new(record.lane.topic(), to);
        record.position = Position { due, ..before };
        self.insert_row(record.lane, record.position, id, row);
        self.put_id(hash, &record);
    }
}
