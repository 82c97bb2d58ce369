//! Reads the [history](crate::record::history) of a trigger, and finds the topics whose history is incomplete.

use bytes::Bytes;

use crate::command::HistoryLevel;
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::history::{FailedAttempt, reduce_row, restore_repeated_errors};
use crate::record::{HistoryBlock, Topic, Trigger, corrupt_row_error, decode_ended_details, decode_id_and_trigger};
use crate::reply::TriggerStatus;
use crate::state::topics::Topics;
use crate::store::{Read, StoreError, first_row};
use crate::time::Timestamp;
use crate::upgrade::ApplyRule;

use super::list::ListQuery;
use super::scan::is_search;
use super::view::{TriggerHistory, TriggerView};
use super::{has_key_between, meta};

/// A topic with ended triggers that a search cannot find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchGap {
    pub topic: String,
    /// `None` if its triggers keep no labels now either.
    pub ended_before: Option<Timestamp>,
}

fn topic_level(topic: &Topic, feature_level: u32) -> HistoryLevel {
    if ApplyRule::KeepHistory.applies_at(feature_level) { topic.settings.history() } else { HistoryLevel::None }
}

/// Adds a trigger's history, as far as the present settings of its topic keep it.
pub fn add_history(store: &dyn Read, view: TriggerView) -> Result<TriggerView, StoreError> {
    HistoryReader::default().add_history(store, view)
}

/// Adds the history of many triggers from one snapshot. Neighbours in a list usually share their topic and their block.
#[derive(Default)]
pub(super) struct HistoryReader {
    last_topic: Option<(Topic, HistoryLevel)>,
    last_block: Option<(LaneId, HistoryBlock)>,
}

impl HistoryReader {
    pub fn add_history(&mut self, store: &dyn Read, view: TriggerView) -> Result<TriggerView, StoreError> {
        let (topic, level) = self.topic_and_level(store, view.topic_id)?;
        let history_gap = topic.history_gap;
        let level = level.for_trigger(&view.id);
        let mut history = if let Some(trigger) = &view.content {
            let failures = failures_before_end(trigger, view.state, level);
            TriggerHistory { level: HistoryLevel::Full, failures, kept_content: None }
        } else if let Some(row) = self.row_of_ended_trigger(store, view.lane, view.position)?
            && let Some(kept_row) = reduce_row(&row, level)?
        {
            let (_, mut trigger) = decode_id_and_trigger(&kept_row.into_owned().into())?;
            let level = if trigger.is_reduced { HistoryLevel::Labels } else { HistoryLevel::Full };
            TriggerHistory { level, failures: std::mem::take(&mut trigger.failures), kept_content: Some(trigger) }
        } else {
            // At the level `Labels`, a trigger without labels and failures needs no kept row.
            let is_in_gap = history_gap.is_some_and(|gap| view.receipt.decided_at.as_millis() < gap.ended_before_ms);
            let level =
                if level == HistoryLevel::None || is_in_gap { HistoryLevel::None } else { HistoryLevel::Labels };
            TriggerHistory { level, failures: Vec::new(), kept_content: None }
        };
        restore_repeated_errors(&mut history.failures);
        Ok(TriggerView { history: Some(Box::new(history)), ..view })
    }

    fn topic_and_level(&mut self, store: &dyn Read, id: TopicId) -> Result<&(Topic, HistoryLevel), StoreError> {
        if let Some(known) = self.last_topic.take().filter(|(topic, _)| topic.id == id) {
            return Ok(self.last_topic.insert(known));
        }
        let topic = Topic::decode(id, &store.get(&keys::topic(id))?.ok_or_else(|| corrupt_row_error("topic"))?)?;
        let level = topic_level(&topic, meta(store)?.feature_level);
        Ok(self.last_topic.insert((topic, level)))
    }

    /// Returns the kept row of an ended trigger, or its own row if that has not been removed yet.
    fn row_of_ended_trigger(
        &mut self,
        store: &dyn Read,
        lane: LaneId,
        position: Position,
    ) -> Result<Option<Bytes>, StoreError> {
        if let Some(row) = self.row_in_last_block(lane, position) {
            return Ok(Some(row));
        }
        if let Some(details) = store.get(&keys::individually_ended_index(lane, position))? {
            return Ok(Some(decode_ended_details(&details)?.kept_row).filter(|row| !row.is_empty()));
        }
        if let Some(row) = store.get(&keys::trigger(lane, position))? {
            return Ok(Some(row));
        }
        let lane_end = keys::first_key_after_lane(keys::HISTORY_BLOCK, lane);
        let block =
            first_row(store, &keys::history_block(lane, position), &lane_end, |_, value| HistoryBlock::decode(value))?;
        self.last_block = block.map(|block| (lane, block));
        Ok(self.row_in_last_block(lane, position))
    }

    fn row_in_last_block(&self, lane: LaneId, position: Position) -> Option<Bytes> {
        let (_, block) = self.last_block.as_ref().filter(|(block_lane, _)| *block_lane == lane)?;
        block.kept_row_at(position).map(Bytes::copy_from_slice)
    }
}

fn failures_before_end(trigger: &Trigger, state: TriggerStatus, level: HistoryLevel) -> Vec<FailedAttempt> {
    if level != HistoryLevel::None && !trigger.failures.is_empty() {
        return trigger.failures.clone();
    }
    Vec::from_iter(FailedAttempt::inferred_from(trigger, state == TriggerStatus::DeadLettered))
}

/// Returns the topics in which a query's labels may miss ended triggers. The server's own timers are left out.
pub fn search_gaps(store: &dyn Read, query: &ListQuery) -> Result<Vec<SearchGap>, StoreError> {
    if !is_search(store, query)? {
        return Ok(Vec::new());
    }
    let meta = meta(store)?;
    let now_ms = query.current_time.max(meta.watermark()).as_millis();
    let is_selected = |topic: &&Topic| {
        topic.namespace == query.namespace
            && query.topic.as_ref().map_or(!topic.name.starts_with("bosingak."), |name| *name == topic.name)
    };
    let mut gaps = Vec::new();
    for topic in Topics::load(store)?.iter().filter(is_selected) {
        let may_match_business = query.labels.iter().all(|label| topic.business_label_keys.contains(&label.key));
        let ended_before = match topic.history_gap {
            _ if may_match_business || topic_level(topic, meta.feature_level) == HistoryLevel::None => None,
            Some(gap) if gap.visible_until_ms > now_ms => Some(Timestamp::from_millis(gap.ended_before_ms)),
            _ => continue,
        };
        if has_ended_rows(store, topic.id)? {
            gaps.push(SearchGap { topic: topic.name.clone(), ended_before });
        }
    }
    Ok(gaps)
}

/// Returns whether a topic has ended triggers that have not been swept.
pub(crate) fn has_ended_rows(store: &dyn Read, topic: TopicId) -> Result<bool, StoreError> {
    let first_lane = LaneId::new(topic, Class::High);
    let has_rows = |from: &[u8], table| {
        has_key_between(store, from, &keys::first_key_after_lane(table, LaneId::new(topic, Class::LAST)))
    };
    Ok(has_rows(&keys::first_run_key_for(first_lane, Position::MIN), keys::RUN)?
        || has_rows(&keys::individually_ended_index(first_lane, Position::MIN), keys::INDIVIDUALLY_ENDED_INDEX)?)
}
