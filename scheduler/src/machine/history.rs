//! Keeps the [history](crate::record::history) of triggers when their rows are deleted (docs/adr/0053).

use std::borrow::Cow;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::{HistoryLevel, Label};
use crate::keys;
use crate::lane::{LaneId, Position, TopicId};
use crate::read;
use crate::record::history::{FailedAttempt, HistoryGap, reduce_row};
use crate::record::{
    IdRecord, Stage, Topic, Trigger, corrupt_row_error, decode_id_and_trigger, encode_history_block, encode_trigger,
};
use crate::state::trigger_state;
use crate::store::{StoreError, break_if, try_scan};
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::PartitionWriter;
use super::topics::numbers::rewrite_topic;

/// The size at which a block ends. A read of one trigger's history loads its whole block.
const BLOCK_BYTES: usize = 32 << 10;

/// A trigger's row in a range that the leader has proposed to remove.
pub(super) struct RemovalCandidate {
    pub position: Position,
    /// The end of its retention, if it was completed in a run.
    visible_until: Option<Timestamp>,
    kept_row: Option<Vec<u8>>,
}

impl RemovalCandidate {
    pub fn is_completed(&self) -> bool {
        self.visible_until.is_some()
    }
}

fn topic_level(partition: &PartitionWriter<'_, '_>, lane: LaneId) -> Result<HistoryLevel, StoreError> {
    Ok(if partition.has(ApplyRule::KeepHistory) {
        partition.topic_of(lane)?.settings.history()
    } else {
        HistoryLevel::None
    })
}

pub(super) fn is_kept(partition: &PartitionWriter<'_, '_>, lane: LaneId, id: &str) -> Result<bool, StoreError> {
    Ok(topic_level(partition, lane)?.for_trigger(id) != HistoryLevel::None)
}

/// Lists a failure from before the topic kept history. Call it before the trigger's `attempt_history` is lost.
pub(super) fn list_earlier_failure(
    partition: &PartitionWriter<'_, '_>,
    id: &str,
    record: &IdRecord,
    trigger: &mut Trigger,
) -> Result<(), StoreError> {
    if trigger.failures.is_empty()
        && is_kept(partition, record.lane, id)?
        && let Some(failure) = FailedAttempt::inferred_from(trigger, record.stage == Stage::Dead)
    {
        failure.append_to(&mut trigger.failures, partition.feature_level);
    }
    Ok(())
}

/// Returns the kept row of a trigger that is about to end individually. It is empty if there is nothing to keep.
pub(super) fn kept_row(partition: &PartitionWriter<'_, '_>, id: &str, record: &IdRecord) -> Result<Bytes, StoreError> {
    let level = topic_level(partition, record.lane)?.for_trigger(id);
    if level == HistoryLevel::None || (level == HistoryLevel::Labels && record.extras.has_no_labels_or_failures) {
        return Ok(Bytes::new());
    }
    let mut row = trigger_state::read_encoded_row(partition.buffered_store, record.lane, record.position)?;
    if matches!(record.stage, Stage::Retry | Stage::Dead) {
        let (_, mut trigger) = decode_id_and_trigger(&row)?;
        list_earlier_failure(partition, id, record, &mut trigger)?;
        row = encode_trigger(id, &trigger).into();
    }
    Ok(reduce_row(&row, level)?.unwrap_or_default().into_owned().into())
}

/// Reads the rows of a lane with `from <= position < to`. Returns `None` if there are more than `max`.
pub(super) fn read_removal_candidates(
    partition: &PartitionWriter<'_, '_>,
    lane: LaneId,
    from: Position,
    to: Position,
    max: usize,
) -> Result<Option<Vec<RemovalCandidate>>, StoreError> {
    let level = topic_level(partition, lane)?;
    let mut rows = Vec::new();
    try_scan(partition.buffered_store, &keys::trigger(lane, from), &keys::trigger(lane, to), |key, row| {
        let position = keys::position_of(key).ok_or_else(|| corrupt_row_error("trigger"))?;
        let kept_row = reduce_row(row, level)?.map(Cow::into_owned);
        rows.push(RemovalCandidate { position, visible_until: None, kept_row });
        Ok(break_if(rows.len() > max))
    })?;
    if rows.len() > max {
        return Ok(None);
    }
    let positions: Vec<_> = rows.iter().map(|row| row.position).collect();
    read::visit_completed_in_runs(partition.buffered_store, lane, &positions, |index, run| {
        rows[index].visible_until = Some(run.visible_until);
    })?;
    Ok(Some(rows))
}

/// Stores the kept rows of consecutive completed triggers in blocks.
pub(super) fn write_blocks(
    partition: &mut PartitionWriter<'_, '_>,
    lane: LaneId,
    rows: &[RemovalCandidate],
) -> Result<(), StoreError> {
    let now = partition.now;
    let retained = rows.iter().filter_map(|row| {
        Some((row.position, row.kept_row.as_deref()?, row.visible_until.filter(|until| *until > now)?))
    });
    let retained: Vec<_> = retained.collect();
    let (Some(&(first, ..)), Some(&(last, ..))) = (retained.first(), retained.last()) else { return Ok(()) };

    // Rows between these may have been removed earlier, behind a slow attempt. No new block may span their blocks.
    let mut existing_ends = Vec::new();
    try_scan(
        partition.buffered_store,
        &keys::history_block(lane, first),
        &keys::history_block(lane, last),
        |key, _| {
            existing_ends.extend(keys::position_of(key));
            Ok(ControlFlow::Continue(()))
        },
    )?;
    let blocks_before = |position| existing_ends.partition_point(|end| *end < position);

    let mut block = Vec::new();
    let mut block_visible_until = now;
    let mut block_bytes = 0;
    for (index, &(position, kept_row, visible_until)) in retained.iter().enumerate() {
        block.push((position, kept_row));
        block_visible_until = block_visible_until.max(visible_until);
        block_bytes += kept_row.len();
        let can_continue =
            retained.get(index + 1).is_some_and(|&(next, ..)| blocks_before(next) == blocks_before(position));
        if !can_continue || block_bytes >= BLOCK_BYTES {
            let key = keys::history_block(lane, position);
            partition.buffered_store.put(&key, encode_history_block(block_visible_until, &block));
            partition.buffered_store.put(&keys::history_block_expiry(block_visible_until, &key), Vec::new());
            block.clear();
            block_visible_until = now;
            block_bytes = 0;
        }
    }
    Ok(())
}

/// Returns when the last of the triggers expires that have ended in a topic so far.
fn retention_end_ms(topic: &Topic, now: Timestamp) -> u64 {
    let under_present_settings = trigger_state::visible_until(now, topic.settings.retention_ms);
    under_present_settings.as_millis().max(topic.former_retention_end_ms)
}

/// Records that the triggers that have ended in a topic so far have no history, so that searches can report it.
pub(super) fn record_gap(partition: &mut PartitionWriter<'_, '_>, id: TopicId) -> Result<(), StoreError> {
    let Some(topic) = partition.topics.topic(id) else { return Ok(()) };
    if read::has_ended_rows(partition.buffered_store, id)? {
        let earlier_gap = topic.history_gap.unwrap_or_default();
        let gap = HistoryGap {
            ended_before_ms: partition.now.next_millisecond().as_millis(),
            visible_until_ms: retention_end_ms(topic, partition.now).max(earlier_gap.visible_until_ms),
        };
        let topic = Topic { history_gap: Some(gap), ..topic.clone() };
        rewrite_topic(partition, topic);
    }
    Ok(())
}

/// Records what a topic's present settings mean for its ended triggers: how long they stay, and whether they lack
/// history. Call it before the settings change.
pub(super) fn record_outgoing_settings(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    name: &str,
) -> Result<(), StoreError> {
    let Some(topic) = partition.topics.find(namespace, name) else { return Ok(()) };
    let id = topic.id;
    let history = topic.settings.history();
    if partition.has(ApplyRule::RememberFormerRetention) && read::has_ended_rows(partition.buffered_store, id)? {
        let topic = Topic { former_retention_end_ms: retention_end_ms(topic, partition.now), ..topic.clone() };
        rewrite_topic(partition, topic);
    }
    if history == HistoryLevel::None {
        record_gap(partition, id)?;
    }
    Ok(())
}

/// Records the label keys of a new trigger of a business, so that a search by those keys can report its topic.
pub(super) fn record_business_labels(
    partition: &mut PartitionWriter<'_, '_>,
    lane: LaneId,
    id: &str,
    labels: &[Label],
) -> Result<(), StoreError> {
    if !partition.has(ApplyRule::KeepHistory) || HistoryLevel::Labels.for_trigger(id) != HistoryLevel::None {
        return Ok(());
    }
    for label in labels {
        let topic = partition.topic_of(lane)?;
        if !topic.business_label_keys.contains(&label.key) {
            let mut topic = topic.clone();
            topic.business_label_keys.push(label.key.clone());
            rewrite_topic(partition, topic);
        }
    }
    Ok(())
}
