//! Keeps the counts of campaigns. Commands only collect their changes, and the entry writes each campaign's row once.
//!
//! A trigger is counted if its row has [`in_campaign`](Trigger::in_campaign), so those of earlier feature levels never
//! are. Completions read no trigger rows otherwise, so a counter for each topic tells whether it has such triggers.

use std::ops::ControlFlow;
use std::rc::Rc;

use crate::keys;
use crate::lane::{LaneId, Position, TopicId};
use crate::read::sparse;
use crate::record::campaign::Campaign;
use crate::record::{IdRecord, Stage, Trigger, corrupt, decode_campaign};
use crate::reply::Outcome;
use crate::state::trigger_state;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};
use crate::upgrade::LEVEL_0_4;

use super::ApplyContext;

/// One of the counts of a [`Campaign`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Count {
    Waiting,
    Dead,
    Completed,
    Dropped,
    Cancelled,
}

impl Count {
    /// Returns the count of the triggers that have ended with this outcome.
    pub fn ended(outcome: Outcome) -> Count {
        match outcome {
            Outcome::Completed => Count::Completed,
            Outcome::DeadLettered => Count::Dropped,
            _ => Count::Cancelled,
        }
    }

    fn of(self, campaign: &mut Campaign) -> &mut u64 {
        match self {
            Count::Waiting => &mut campaign.waiting,
            Count::Dead => &mut campaign.dead,
            Count::Completed => &mut campaign.completed,
            Count::Dropped => &mut campaign.dropped,
            Count::Cancelled => &mut campaign.cancelled,
        }
    }
}

/// The move of one trigger between counts. `None` means outside the campaign.
pub(super) struct Recount {
    campaign: (TopicId, Rc<str>),
    from: Option<Count>,
    to: Option<Count>,
}

impl ApplyContext<'_, '_> {
    /// Moves a trigger between the counts of its campaign, if it has one.
    #[inline]
    pub(super) fn recount(&mut self, lane: LaneId, trigger: &Trigger, from: Option<Count>, to: Count) {
        if let Some(name) = trigger.campaign() {
            self.recount_in(lane.topic(), name, from, Some(to));
        }
    }

    /// Like [`recount`](Self::recount), for a trigger whose row is about to be removed. In a topic without campaigns, it
    /// reads nothing.
    #[inline]
    pub(super) fn recount_stored(&mut self, record: &IdRecord, to: Option<Count>) -> Result<(), StoreError> {
        if self.cache.without_campaigns(record.lane.topic()) {
            return Ok(());
        }
        let row = self.overlay.get(&keys::due(record.lane, record.position))?.ok_or_else(|| corrupt("trigger"))?;
        if let Some(name) = decode_campaign(&row)? {
            let from = if record.stage == Stage::Dead { Count::Dead } else { Count::Waiting };
            self.recount_in(record.lane.topic(), name, Some(from), to);
        }
        Ok(())
    }

    /// Counts the successes of a run. The positions must be in order.
    pub(super) fn recount_run(
        &mut self,
        lane: LaneId,
        positions: impl Iterator<Item = Position>,
    ) -> Result<(), StoreError> {
        let ranges: Vec<_> = positions.map(|at| (keys::due(lane, at), keys::due(lane, at.next()))).collect();
        sparse::visit(self.overlay, &ranges, |_, _, row| {
            if let Some(name) = decode_campaign(row)? {
                push(&mut self.recounts, lane.topic(), name, Some(Count::Waiting), Some(Count::Completed));
            }
            Ok(())
        })
    }

    pub(super) fn recount_in(&mut self, topic: TopicId, name: &str, from: Option<Count>, to: Option<Count>) {
        self.cache.record_campaigns(topic);
        push(&mut self.recounts, topic, name, from, to);
    }

    /// Writes the rows of the campaigns that this entry has changed.
    pub(super) fn store_campaigns(&mut self) -> Result<(), StoreError> {
        let mut recounts = std::mem::take(&mut self.recounts);
        // The sort is stable, so a trigger enters a count before it leaves it.
        recounts.sort_by(|one, other| one.campaign.cmp(&other.campaign));
        recounts.chunk_by(|one, next| one.campaign == next.campaign).try_for_each(|own| self.store_campaign(own))
    }

    fn store_campaign(&mut self, recounts: &[Recount]) -> Result<(), StoreError> {
        let (id, name) = &recounts[0].campaign;
        let topic = self.topics.topic(*id).ok_or_else(|| corrupt("topic"))?;
        let key = keys::campaign(&topic.namespace, &topic.name, name);
        let stored = self.overlay.get(&key)?.map(|value| Campaign::from_value(&value)).transpose()?;
        if let Some(until) = stored.and_then(|stored| stored.visible_until) {
            self.overlay.delete(&keys::campaign_ended(Timestamp::from_millis(until), &key));
        }
        let new = Campaign { created: self.now.as_millis(), ..Campaign::default() };
        let mut campaign = stored.filter(|stored| stored.is_visible(self.now)).unwrap_or(new);
        let before = campaign.unfinished();
        for recount in recounts {
            for (count, change) in [(recount.from, -1), (recount.to, 1)] {
                if let Some(count) = count.map(|count| count.of(&mut campaign)) {
                    *count = count.saturating_add_signed(change);
                }
            }
        }
        if campaign.unfinished() != before {
            self.overlay.add(&keys::in_campaigns(*id), campaign.unfinished().wrapping_sub(before) as i64);
        }
        if campaign.is_empty() {
            self.overlay.delete(&key);
            return Ok(());
        }
        campaign.visible_until = None;
        if campaign.unfinished() == 0 {
            let until = trigger_state::visible_until(self.now, topic.settings.retention_ms);
            campaign.visible_until = Some(until.as_millis());
            self.overlay.put(&keys::campaign_ended(until, &key), Vec::new());
        }
        self.overlay.put(&key, campaign.to_value());
        Ok(())
    }

    /// Deletes up to `max` campaigns that are past their retention. Returns whether none is left.
    pub(super) fn sweep_campaigns(&mut self, max: usize) -> Result<bool, StoreError> {
        let mut passed = Vec::new();
        if self.level >= LEVEL_0_4 {
            let end = keys::campaign_ended(self.now.after(Delay::from_millis(1)), &[]);
            self.overlay.scan(&[keys::CAMPAIGN_ENDED], &end, &mut |key, _| {
                passed.push(key.to_vec());
                if passed.len() == max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        for key in &passed {
            let (_, campaign) = keys::campaign_ended_fields(key).ok_or_else(|| corrupt("expiry of a campaign"))?;
            self.overlay.delete(campaign);
            self.overlay.delete(key);
        }
        Ok(passed.len() < max)
    }
}

/// Appends a recount. Neighbours usually have the same campaign, and then share its name.
fn push(recounts: &mut Vec<Recount>, topic: TopicId, name: &str, from: Option<Count>, to: Option<Count>) {
    let last = recounts.last().map(|last| &last.campaign.1).filter(|last| ***last == *name);
    let campaign = (topic, last.map_or_else(|| name.into(), Rc::clone));
    recounts.push(Recount { campaign, from, to });
}
