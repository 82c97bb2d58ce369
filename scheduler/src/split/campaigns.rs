//! Divides the counts of campaigns among the children, which are the partitions that replace the one that is split.
//!
//! Unfinished triggers are counted again for each child. Ended triggers cannot be, because they no longer have the
//! label that names their campaign. Their counts all go to the child whose part of the campaign is likely to end last,
//! and is thus retained longest.

use std::collections::BTreeMap;

use crate::keys;
use crate::record::campaign::Campaign;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{FIRST_CHILD, Split};

/// A child's unfinished triggers of one campaign.
#[derive(Clone, Copy, Default)]
struct CampaignPart {
    /// The number of triggers that have not ended, fired or not, excluding dead letters.
    waiting: u64,
    dead: u64,
    last_due: Timestamp,
}

/// The parts of the unfinished campaigns, by key and child.
#[derive(Default)]
pub(super) struct CampaignDivider(BTreeMap<Vec<u8>, BTreeMap<usize, CampaignPart>>);

impl CampaignDivider {
    /// Adds a trigger to a child's part if `delta` is 1, or removes it if `delta` is -1.
    pub fn count_trigger(&mut self, campaign_key: Vec<u8>, child: usize, is_dead: bool, due: Timestamp, delta: i64) {
        let part = self.0.entry(campaign_key).or_default().entry(child).or_default();
        let count = if is_dead { &mut part.dead } else { &mut part.waiting };
        *count = count.saturating_add_signed(delta);
        part.last_due = part.last_due.max(due);
    }

    /// Writes the rows. Call it after all triggers are counted.
    pub fn divide(&mut self, split: &mut Split<'_>) -> Result<(), StoreError> {
        split.for_each_row(keys::CAMPAIGN, |split, key, value| {
            let parent_counts = Campaign::from_value(value)?;
            let mut parts = self.0.remove(key).unwrap_or_default();
            parts.retain(|_, part| part.waiting + part.dead > 0);
            let last_ending_child =
                parts.iter().max_by_key(|(_, part)| (part.dead > 0, part.last_due)).map(|(child, _)| *child);
            let Some(last_ending_child) = last_ending_child else { return split.put(FIRST_CHILD, key, value) };
            parts.into_iter().try_for_each(|(child, CampaignPart { waiting, dead, .. })| {
                let ended_counts = if child == last_ending_child {
                    parent_counts
                } else {
                    Campaign { created_ms: parent_counts.created_ms, ..Campaign::default() }
                };
                split.put(child, key, &Campaign { waiting, dead, ..ended_counts }.to_value())
            })
        })
    }
}
