//! Prunes the fire records between triggers that stay unfinished for a long time.
//!
//! Every entry that advances the watermark writes a fire record: its time and log index, from which readers learn which
//! entry fired a trigger. The sweep deletes only the records before the oldest trigger row. One stuck trigger would
//! therefore keep all later records. But a trigger needs only the first record at or after its due time:
//!
//! ```text
//! triggers due at     10                  42
//! fire records        10   20   30   40   50   60
//! deleted                  20   30   40
//! ```
//!
//! Each pass deletes a bounded number of such gaps, and the next pass continues from there.

use std::collections::BTreeSet;

use crate::keys;
use crate::lane::{Class, LaneId};
use crate::record::corrupt_row_error;
use crate::store::{StoreError, first_row};
use crate::time::{Delay, Timestamp};

use super::PartitionWriter;
use super::sweep::first_due_time_from;

/// Maximum number of iterations per pass. Each costs at most three seeks and a range delete.
const ITERATIONS_PER_PASS_MAX: usize = 256;

/// Pruning starts at this age. Most triggers end sooner, and the sweep then removes their records with one range
/// delete.
const PRUNE_AGE_MIN: Delay = Delay::from_secs(60);

/// Runs one pass from the first record at or after `from`, which it keeps. Returns where the next pass starts, or
/// [`Timestamp::MIN`] if it has reached the current time.
pub(super) fn prune_fire_records_between_triggers(
    partition: &mut PartitionWriter<'_, '_>,
    from: Timestamp,
) -> Result<Timestamp, StoreError> {
    if partition.now.saturating_since(from) < PRUNE_AGE_MIN {
        return Ok(Timestamp::MIN);
    }
    let mut last_kept_record = first_fire_time_from(partition, from)?;
    // For each lane, the first due time that the records kept so far do not cover.
    let mut next_dues: BTreeSet<(Timestamp, LaneId)> = BTreeSet::new();
    for lane in partition
        .topics
        .iter()
        .flat_map(|topic| [Class::High, Class::Normal, Class::Low].map(|class| topic.lane(class)))
        .filter(|lane| partition.cache.may_have_row_due_before(*lane, partition.now))
    {
        next_dues
            .extend(first_due_time_from(partition, lane, last_kept_record.next_millisecond())?.map(|due| (due, lane)));
    }
    for _ in 0..ITERATIONS_PER_PASS_MAX {
        let earliest = next_dues.pop_first().filter(|(due, _)| *due < partition.now);
        let due = earliest.map_or(partition.now, |(due, _)| due);
        if due > last_kept_record {
            if first_fire_time_from(partition, last_kept_record.next_millisecond())? < due {
                partition
                    .buffered_store
                    .delete_range(&keys::fire_record(last_kept_record.next_millisecond()), &keys::fire_record(due));
            }
            last_kept_record = first_fire_time_from(partition, due)?;
        }
        let Some((_, lane)) = earliest else { return Ok(Timestamp::MIN) };
        next_dues
            .extend(first_due_time_from(partition, lane, last_kept_record.next_millisecond())?.map(|due| (due, lane)));
    }
    Ok(last_kept_record)
}

/// Returns the time of the first fire record at or after `time`. A record for the current time always exists.
fn first_fire_time_from(partition: &PartitionWriter<'_, '_>, time: Timestamp) -> Result<Timestamp, StoreError> {
    // "fired" is the name of a fire record in the error for a damaged row.
    let read_time = |key: &[u8], _: &[u8]| keys::fire_record_time(key).ok_or_else(|| corrupt_row_error("fired"));
    Ok(first_row(partition.buffered_store, &keys::fire_record(time), &[keys::FIRE_RECORD + 1], read_time)?
        .unwrap_or(partition.now))
}
