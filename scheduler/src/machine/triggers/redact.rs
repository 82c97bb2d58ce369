//! Lets a business command remove personal data from the row of a trigger, without changing its state or generation.

use bytes::Bytes;

use crate::keys::{self, IdHash};
use crate::machine::PartitionWriter;
use crate::record::{IdRecord, Trigger, decode_id_and_trigger, encode_trigger};
use crate::store::{Read, StoreError};
use crate::upgrade::ApplyRule;

/// Returns the payload of a trigger that still has a row. A trigger that was completed in a run (one row for many
/// successes) keeps its own row until the floor rises.
pub(crate) fn stored_payload(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
) -> Result<Option<Bytes>, StoreError> {
    Ok(stored_row(partition, namespace, id)?.map(|(_, trigger)| trigger.payload))
}

/// Replaces the payload of a trigger that still has a row, and clears its last error. Returns whether the row has
/// changed.
pub(crate) fn redact(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
    payload: Bytes,
) -> Result<bool, StoreError> {
    let Some((key, old_trigger)) = stored_row(partition, namespace, id)? else { return Ok(false) };
    let mut trigger = Trigger { payload, ..old_trigger.clone() };
    if let Some(history) = &mut trigger.attempt_history {
        history.error.clear();
    }
    if trigger == old_trigger {
        return Ok(false);
    }
    partition.buffered_store.put(&key, encode_trigger(id, &trigger));
    Ok(true)
}

/// Returns the key and the content of a trigger's row, if it still has one.
fn stored_row(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    id: &str,
) -> Result<Option<(Vec<u8>, Trigger)>, StoreError> {
    let hash = IdHash::of(namespace, id);
    let record = if partition.has(ApplyRule::RedactPastRetention) {
        // Compaction drops only the id rows of triggers below the floor, so all replicas find the same trigger rows.
        IdRecord::load(partition.buffered_store, hash)?
    } else {
        partition.look_up_id(hash)?.map(|lookup| lookup.record)
    };
    let Some(record) = record else { return Ok(None) };
    let key = keys::trigger(record.lane, record.position).to_vec();
    let Some(value) = partition.buffered_store.get(&key)? else { return Ok(None) };
    Ok(Some((key, decode_id_and_trigger(&value)?.1)))
}
