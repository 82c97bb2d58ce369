//! Checks the counts of campaigns against their triggers. Ended triggers have no labels, so only the unfinished ones
//! can be counted: the dead letters, and the *waiting* triggers, which are all others, fired or not.
//!
//! Each problem is reported with its consequence, a constant from `describe`.

use std::collections::BTreeMap;

use crate::keys;
use crate::lane::{Class, LaneId};
use crate::record::Trigger;
use crate::record::campaign::Campaign;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{Verifier, describe};

/// The counts `[waiting triggers, dead letters]` of each campaign, by the key of its row.
pub(super) type UnfinishedByCampaign = BTreeMap<Vec<u8>, [u64; 2]>;

impl Verifier<'_> {
    /// Counts a trigger that has not ended.
    pub(super) fn count_in_campaign(&mut self, key: &[u8], lane: LaneId, trigger: &Trigger) {
        let Some(topic) = self.topic_of_lane(lane).filter(|_| trigger.is_counted_in_campaign) else { return };
        let Some(name) = trigger.campaign() else {
            return self.report(
                key,
                "is counted in a campaign, but no label names one",
                describe::IMPACT_REPLICA_HALTS,
            );
        };
        let campaign_key = keys::campaign(&topic.namespace, &topic.name, name);
        self.unfinished_by_campaign.entry(campaign_key).or_default()[usize::from(lane.class() == Class::Dead)] += 1;
        self.lane_tally_mut(lane).unfinished_campaign_triggers += 1;
    }

    pub(super) fn check_campaigns(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::CAMPAIGN, Self::check_campaign)?;
        for key in std::mem::take(&mut self.unfinished_by_campaign).into_keys() {
            self.report(
                &key,
                "is missing, although the campaign has unfinished triggers",
                describe::IMPACT_CAMPAIGN_WRONG,
            );
        }
        self.for_each_row(keys::CAMPAIGN_EXPIRY, |verifier, key, _| {
            let Some((until, campaign_key)) = keys::campaign_expiry_fields(key) else {
                return verifier.report_malformed_key_and_continue(key);
            };
            let row = verifier.store.get(campaign_key)?.and_then(|value| Campaign::from_value(&value).ok());
            if row.and_then(|row| row.visible_until) != Some(until.as_millis()) {
                verifier.report(key, "belongs to no campaign that ends at that time", describe::IMPACT_CAMPAIGN_WRONG);
            }
            Ok(())
        })?;
        self.check_topic_counters(
            keys::UNFINISHED_CAMPAIGN_TRIGGERS_COUNT,
            keys::unfinished_campaign_triggers_counter,
            |tally| tally.unfinished_campaign_triggers,
            "are in campaigns",
            describe::IMPACT_REPLICA_DIVERGES,
        )
    }

    fn check_campaign(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let [waiting, dead] = self.unfinished_by_campaign.remove(key).unwrap_or_default();
        let Some(row) = keys::campaign_fields(key).and(Campaign::from_value(value).ok()) else {
            self.report_unreadable(key, "its key or its value is malformed");
            return Ok(());
        };
        if (row.waiting, row.dead) != (waiting, dead) {
            let message = format!(
                "counts {} waiting triggers and {} dead letters, but there are {waiting} and {dead}",
                row.waiting, row.dead
            );
            self.report(key, message, describe::IMPACT_CAMPAIGN_WRONG);
        }
        let expiry = row.visible_until.map(|until| keys::campaign_expiry(Timestamp::from_millis(until), key));
        match (row.waiting_or_dead(), expiry) {
            (1.., None) => {}
            (1.., Some(_)) => {
                self.report(key, "expires, although it has unfinished triggers", describe::IMPACT_CAMPAIGN_WRONG)
            }
            (0, Some(expiry)) if self.store.get(&expiry)?.is_some() => {}
            (0, _) => self.report(key, "has ended, but has no expiry", describe::IMPACT_CAMPAIGN_WRONG),
        }
        Ok(())
    }
}
