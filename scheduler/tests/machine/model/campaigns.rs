//! The model's campaigns. It counts their unfinished triggers anew after every entry.

use scheduler::record::campaign::Campaign;

use super::*;

pub fn campaign_of(command: &Schedule) -> Option<String> {
    command.labels.iter().find(|label| label.key == "campaign").map(|label| label.value.clone())
}

impl Model {
    /// Returns the campaign of a trigger that joins it or ends. Its retention begins again.
    pub(super) fn campaign(&mut self, trigger: &Trigger) -> Option<&mut Campaign> {
        let new = Campaign { created_ms: self.now, ..Campaign::default() };
        let campaign = self.campaigns.entry((trigger.topic, trigger.campaign.clone()?)).or_insert(new);
        campaign.visible_until = None;
        Some(campaign)
    }

    pub(super) fn end_in_campaign(&mut self, trigger: &Trigger, outcome: TriggerStatus) {
        let Some(campaign) = self.campaign(trigger) else { return };
        match outcome {
            TriggerStatus::Completed => campaign.completed += 1,
            TriggerStatus::DeadLettered => campaign.dropped_dead_letters += 1,
            _ => campaign.cancelled += 1,
        }
    }

    pub(super) fn count_campaigns(&mut self) {
        for ((topic, name), campaign) in &mut self.campaigns {
            let own = self.ids.values().filter(|it| it.topic == *topic && it.campaign.as_ref() == Some(name));
            let unfinished = own.filter(|it| !matches!(it.state, State::Ended { .. }));
            let (dead, waiting): (Vec<_>, Vec<_>) = unfinished.partition(|it| matches!(it.state, State::Dead { .. }));
            (campaign.waiting, campaign.dead) = (waiting.len() as u64, dead.len() as u64);
            if waiting.is_empty() && dead.is_empty() {
                campaign.visible_until.get_or_insert(self.now + self.topics[*topic].1.settings.retention_ms);
            }
        }
        self.campaigns.retain(|_, it| it.waiting + it.dead + it.completed + it.dropped_dead_letters + it.cancelled > 0);
    }

    /// Returns the campaigns by the names of their topics.
    pub fn named_campaigns(&self) -> BTreeMap<(String, String), Campaign> {
        self.campaigns.iter().map(|((topic, name), it)| ((self.topics[*topic].0.clone(), name.clone()), *it)).collect()
    }
}
