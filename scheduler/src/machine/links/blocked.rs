//! Moves a trigger between the blocked lane and the lane of its first attempt. Its generation stays the same.
//!
//! An unblocked row moves to its due time or the next millisecond, whichever is later. Only that position is certainly
//! after everything that has fired, been released or been paused (ADR 0003).
//!
//! A blocked retry stays in its retry lane, so that lists, counts and alerts still find it there. Its row lies at
//! [`BLOCKED_RETRY_DUE`].

use prost::Message;

use crate::keys::{self, IdHash};
use crate::lane::{Class, LaneId, Position};
use crate::machine::PartitionWriter;
use crate::machine::writer::{IdRecordWithState, remember_first_generation_and_due};
use crate::record::links::{BLOCKED_RETRY_DUE, TriggerLinks, is_blocked};
use crate::record::{IdRecord, Stage, Trigger, corrupt_row_error, encode_trigger};
use crate::store::StoreError;
use crate::time::Timestamp;

use super::Linker;

/// A blocked trigger with its rows. Its links are taken out of `trigger`.
pub(super) struct BlockedTrigger {
    pub hash: IdHash,
    pub id: String,
    pub record: IdRecord,
    pub trigger: Trigger,
    pub links: Box<TriggerLinks>,
}

impl BlockedTrigger {
    /// Returns the size of its row.
    pub fn row_bytes(&self) -> usize {
        self.trigger.encoded_len() + self.links.encoded_len()
    }
}

impl Linker<'_, '_, '_> {
    /// Stores a blocked trigger whose links have changed, and unblocks it if no obstacle is left.
    pub(super) fn store_and_unblock_if_ready(
        &mut self,
        namespace: &str,
        blocked: BlockedTrigger,
    ) -> Result<(), StoreError> {
        if !blocked.links.waits_for_dependencies_or_children()
            && self.try_take_concurrency_slot(namespace, &blocked.id, &blocked.links)?
        {
            self.follow_ups.record_unblocking(namespace, &blocked);
            return unblock(self.partition, blocked);
        }
        let BlockedTrigger { id, record, trigger, links, .. } = blocked;
        let row = encode_trigger(&id, &Trigger { links: Some(links), ..trigger });
        self.partition.buffered_store.put(&keys::trigger(record.lane, record.position), row);
        self.partition.notify_trigger_watchers(record.lane, &id);
        Ok(())
    }
}

/// Returns the trigger with this id, if it is blocked. `first_generation` is the generation at its creation, which
/// distinguishes it from a later trigger that reuses the id.
pub(super) fn load_blocked(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
    first_generation: u64,
) -> Result<Option<BlockedTrigger>, StoreError> {
    let hash = IdHash::of(namespace, id);
    let record = IdRecord::load(partition.buffered_store, hash)?;
    let Some(record) = record.filter(|record| is_blocked(record.lane, record.position)) else { return Ok(None) };
    let (id, mut trigger) = partition.read_id_and_trigger(&record)?;
    let links = trigger.links.take().ok_or_else(|| corrupt_row_error("trigger"))?;
    Ok((links.first_generation == first_generation).then_some(BlockedTrigger { hash, id, record, trigger, links }))
}

/// Moves a trigger to the lane of its next attempt, due in the next millisecond at the earliest.
///
/// The trigger keeps its old generation. In the current millisecond, it could therefore sort before the lane's marks or
/// before rows that have fired, and be missed.
pub(super) fn unblock(partition: &mut PartitionWriter<'_, '_>, blocked: BlockedTrigger) -> Result<(), StoreError> {
    let BlockedTrigger { hash, id, record, trigger, links } = blocked;
    if let Some(retry_due) = links.retry_due() {
        let class = record.lane.class();
        let due = retry_due.max(partition.now.next_millisecond());
        move_row(partition, hash, &id, record, &Trigger { links: Some(links), ..trigger }, class, due);
        return Ok(());
    }
    let class = links.first_attempt_class()?;
    let original_due = record.position.due;
    let due = original_due.max(partition.now.next_millisecond());
    let trigger = Trigger { links: Some(links), blocked_ms: due.saturating_since(original_due).as_millis(), ..trigger };
    move_row(partition, hash, &id, record, &trigger, class, due);
    Ok(())
}

/// Blocks a trigger whose next attempt has not fired. A first attempt moves to the blocked lane, at the due time that
/// it had before links delayed it.
pub(super) fn block(partition: &mut PartitionWriter<'_, '_>, lookup: IdRecordWithState) -> Result<(), StoreError> {
    let (id, trigger) = partition.read_id_and_trigger(&lookup.record)?;
    if lookup.record.stage == Stage::Retry {
        let class = lookup.record.lane.class();
        move_row(partition, lookup.id_hash, &id, lookup.record, &trigger, class, BLOCKED_RETRY_DUE);
        return Ok(());
    }
    let original_due =
        Timestamp::from_millis(lookup.record.position.due.as_millis().saturating_sub(trigger.blocked_ms));
    move_row(
        partition,
        lookup.id_hash,
        &id,
        lookup.record,
        &Trigger { blocked_ms: 0, ..trigger },
        Class::Blocked,
        original_due,
    );
    Ok(())
}

fn move_row(
    partition: &mut PartitionWriter<'_, '_>,
    hash: IdHash,
    id: &str,
    mut record: IdRecord,
    row: &Trigger,
    new_class: Class,
    due: Timestamp,
) {
    let old_position = record.position;
    if due != old_position.due {
        // A duplicate of the request that created the trigger must still get the original due time.
        remember_first_generation_and_due(&mut record, old_position.due);
    }
    partition.remove_trigger_row(record.lane, old_position);
    record.stage = match new_class {
        Class::Blocked => Stage::Blocked,
        class if class.is_retry() => Stage::Retry,
        _ => Stage::Live,
    };
    record.lane = LaneId::new(record.lane.topic(), new_class);
    record.position = Position { due, ..old_position };
    partition.insert_trigger_row(record.lane, record.position, id, row);
    partition.put_id_record(hash, &record);
    partition.notify_trigger_watchers(record.lane, id);
}
