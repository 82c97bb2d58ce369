//! Keeps the counts of campaigns. A campaign is the triggers of a topic with the same value in the label `campaign`.
//!
//! One entry often changes many triggers of one campaign. So commands only collect their changes, and the entry writes
//! each campaign's row once, at its end.
//!
//! Only triggers with [`is_counted_in_campaign`](Trigger::is_counted_in_campaign) are counted, which feature levels
//! below 4 never set. Finding the campaign costs a read of the trigger row, which a completion does not otherwise need.
//! A counter for each topic lets topics without campaigns skip that read.

use std::rc::Rc;

use crate::keys;
use crate::lane::{LaneId, Position, TopicId};
use crate::read::sparse;
use crate::record::campaign::Campaign;
use crate::record::{IdRecord, Stage, Trigger, corrupt_row_error, decode_campaign_name};
use crate::reply::TriggerStatus;
use crate::state::cache::ApplyCache;
use crate::state::trigger_state;
use crate::store::{Read, StoreError};
use crate::time::Timestamp;

use super::PartitionWriter;

/// One of the counts of a [`Campaign`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CampaignCounterKind {
    /// Neither ended nor a dead letter.
    Waiting,
    /// A dead letter, which can still be requeued.
    Dead,
    Completed,
    /// A dead letter that has ended without being requeued.
    Dropped,
    Cancelled,
}

impl CampaignCounterKind {
    /// Returns the count to which a trigger belongs after it has ended with this outcome.
    pub fn after_outcome(outcome: TriggerStatus) -> CampaignCounterKind {
        match outcome {
            TriggerStatus::Completed => CampaignCounterKind::Completed,
            TriggerStatus::DeadLettered => CampaignCounterKind::Dropped,
            _ => CampaignCounterKind::Cancelled,
        }
    }

    fn field_in(self, campaign: &mut Campaign) -> &mut u64 {
        match self {
            CampaignCounterKind::Waiting => &mut campaign.waiting,
            CampaignCounterKind::Dead => &mut campaign.dead,
            CampaignCounterKind::Completed => &mut campaign.completed,
            CampaignCounterKind::Dropped => &mut campaign.dropped_dead_letters,
            CampaignCounterKind::Cancelled => &mut campaign.cancelled,
        }
    }
}

/// The move of one trigger between counts. `None` means outside the campaign.
struct CountChange {
    campaign: CampaignId,
    from: Option<CampaignCounterKind>,
    to: Option<CampaignCounterKind>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CampaignId {
    topic: TopicId,
    name: Rc<str>,
}

/// The changes to the counts of campaigns that the current entry has not written yet.
#[derive(Default)]
pub(super) struct CampaignChanges(Vec<CountChange>);

impl CampaignChanges {
    pub fn savepoint(&self) -> usize {
        self.0.len()
    }

    pub fn rollback(&mut self, savepoint: usize) {
        self.0.truncate(savepoint);
    }

    /// Moves a trigger between the counts of its campaign, if it has one. `from` is `None` if it is not counted yet.
    #[inline]
    pub fn move_between_counts(
        &mut self,
        cache: &mut ApplyCache,
        lane: LaneId,
        trigger: &Trigger,
        from: Option<CampaignCounterKind>,
        to: CampaignCounterKind,
    ) {
        if let Some(name) = trigger.campaign() {
            self.move_between_counts_by_name(cache, lane.topic(), name, from, Some(to));
        }
    }

    /// Like [`move_between_counts`](Self::move_between_counts), but reads the campaign from the trigger's row. Call it
    /// before that row is removed. `to` is `None` if the trigger leaves the campaign.
    #[inline]
    pub fn move_stored_between_counts(
        &mut self,
        partition: &mut PartitionWriter<'_, '_>,
        record: &IdRecord,
        to: Option<CampaignCounterKind>,
    ) -> Result<(), StoreError> {
        if !partition.cache.may_have_campaigns(record.lane.topic()) {
            return Ok(());
        }
        let row = trigger_state::read_encoded_row(partition.buffered_store, record.lane, record.position)?;
        if let Some(name) = decode_campaign_name(&row)? {
            let from =
                if record.stage == Stage::Dead { CampaignCounterKind::Dead } else { CampaignCounterKind::Waiting };
            self.move_between_counts_by_name(partition.cache, record.lane.topic(), name, Some(from), to);
        }
        Ok(())
    }

    /// Counts the successes of a run as completed. The positions must be in order.
    pub fn count_run_as_completed(
        &mut self,
        store: &dyn Read,
        lane: LaneId,
        positions: impl Iterator<Item = Position>,
    ) -> Result<(), StoreError> {
        sparse::visit_triggers_at_positions(store, lane, positions, |_, _, row| {
            if let Some(name) = decode_campaign_name(row)? {
                self.push(lane.topic(), name, Some(CampaignCounterKind::Waiting), Some(CampaignCounterKind::Completed));
            }
            Ok(())
        })
    }

    /// Moves one trigger between the counts of the campaign with this name.
    pub fn move_between_counts_by_name(
        &mut self,
        cache: &mut ApplyCache,
        topic: TopicId,
        name: &str,
        from: Option<CampaignCounterKind>,
        to: Option<CampaignCounterKind>,
    ) {
        cache.mark_may_have_campaigns(topic);
        self.push(topic, name, from, to);
    }

    fn push(&mut self, topic: TopicId, name: &str, from: Option<CampaignCounterKind>, to: Option<CampaignCounterKind>) {
        // Consecutive changes usually have the same campaign, so they share one allocation of its name.
        let same_name = self.0.last().map(|last| &last.campaign.name).filter(|last| ***last == *name);
        let name = same_name.map_or_else(|| name.into(), Rc::clone);
        self.0.push(CountChange { campaign: CampaignId { topic, name }, from, to });
    }

    /// Writes the rows of the campaigns that this entry has changed.
    pub fn write(mut self, partition: &mut PartitionWriter<'_, '_>) -> Result<(), StoreError> {
        // The sort is stable, so a trigger enters a count before it leaves it.
        self.0.sort_by(|one, other| one.campaign.cmp(&other.campaign));
        self.0
            .chunk_by(|one, next| one.campaign == next.campaign)
            .try_for_each(|changes| store_campaign(partition, changes))
    }
}

/// Applies the changes of one campaign to its row. Its retention begins when its last trigger has ended.
fn store_campaign(partition: &mut PartitionWriter<'_, '_>, changes: &[CountChange]) -> Result<(), StoreError> {
    let CampaignId { topic: topic_id, name } = &changes[0].campaign;
    let topic = partition.topics.topic(*topic_id).ok_or_else(|| corrupt_row_error("topic"))?;
    let key = keys::campaign(&topic.namespace, &topic.name, name);
    let stored = partition.buffered_store.get(&key)?.map(|value| Campaign::from_value(&value)).transpose()?;
    if let Some(until) = stored.and_then(|stored| stored.visible_until) {
        partition.buffered_store.delete(&keys::campaign_expiry(Timestamp::from_millis(until), &key));
    }
    let new_campaign = Campaign { created_ms: partition.now.as_millis(), ..Campaign::default() };
    let mut campaign = stored.filter(|stored| stored.is_within_retention(partition.now)).unwrap_or(new_campaign);
    let unfinished_before = campaign.waiting_or_dead();
    for change in changes {
        for (count, delta) in [(change.from, -1), (change.to, 1)] {
            if let Some(count) = count.map(|count| count.field_in(&mut campaign)) {
                *count = count.saturating_add_signed(delta);
            }
        }
    }
    if campaign.waiting_or_dead() != unfinished_before {
        partition.buffered_store.add_to_counter(
            &keys::unfinished_campaign_triggers_counter(*topic_id),
            campaign.waiting_or_dead().wrapping_sub(unfinished_before) as i64,
        );
    }
    if campaign.is_empty() {
        partition.buffered_store.delete(&key);
        return Ok(());
    }
    campaign.visible_until = None;
    if campaign.waiting_or_dead() == 0 {
        let until = trigger_state::visible_until(partition.now, topic.settings.retention_ms);
        campaign.visible_until = Some(until.as_millis());
        partition.buffered_store.put(&keys::campaign_expiry(until, &key), Vec::new());
    }
    partition.buffered_store.put(&key, campaign.to_value());
    Ok(())
}
