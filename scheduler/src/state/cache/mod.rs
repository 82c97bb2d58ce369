//! In-memory summaries that save apply from reading the store: which lanes have no runs or releases, which topics have
//! no links or campaigns, which ids are unused, from where a lane has lost no row, before when it has none, and the
//! latest fire records.
//!
//! A **release** is a row that records which triggers of a paused or rate-limited lane one entry fired.
//!
//! Finding that a key range is empty is the most expensive read in an LSM store, because every file must be checked.
//! Without this cache, a report about one trigger needs three such reads.

mod ids;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{LaneId, Position, TopicId};
use crate::overlay::decode_counter;
use crate::record::corrupt_row_error;
use crate::reply::FiringEntry;
use crate::store::{Read, StoreError, first_row};
use crate::time::Timestamp;

use self::ids::IdFilter;

/// Number of fire records kept in memory. They take 256 KiB, and cover more than a minute of a busy partition.
const FIRE_RECORDS_MAX: usize = 16_384;

/// The cache never contradicts the rows, and anything missing from it is read from the store. So replicas reply
/// identically, whatever their caches hold.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplyCache {
    /// Lanes that may have runs. Other lanes have none.
    lanes_with_runs: BTreeSet<LaneId>,
    /// Lanes that may have releases. Other lanes have none.
    lanes_with_released_ranges: BTreeSet<LaneId>,
    /// Topics that may have triggers with links. Other topics have none.
    topics_with_links: BTreeSet<TopicId>,
    /// Topics that may have unfinished triggers in campaigns. Other topics have none.
    topics_with_campaigns: BTreeSet<TopicId>,
    /// The latest entries that advanced the watermark, in order and without gaps.
    fire_records: VecDeque<FiringEntry>,
    /// For each lane, the first position from which no due row has been removed since the cache was loaded. Raising the
    /// floor does not count.
    fired_rows_intact_from: BTreeMap<LaneId, Position>,
    /// Rows before this position were due when the cache was loaded, so any of them may have been removed.
    removals_tracked_from: Position,
    /// For each lane that the sweep has read, a time before which none of its rows is due.
    no_row_due_before: BTreeMap<LaneId, Timestamp>,
    /// Shows, without a read, that an id is unused.
    pub used_id_filter: IdFilter,
}

impl ApplyCache {
    pub fn load(store: &dyn Read, watermark: Timestamp) -> Result<Self, StoreError> {
        Ok(ApplyCache {
            lanes_with_runs: lanes_with_rows(store, keys::RUN)?,
            lanes_with_released_ranges: lanes_with_rows(store, keys::RELEASED_RANGE)?,
            topics_with_links: topics_with_nonzero_counter(store, keys::LINKED_COUNT)?,
            topics_with_campaigns: topics_with_nonzero_counter(store, keys::UNFINISHED_CAMPAIGN_TRIGGERS_COUNT)?,
            fire_records: VecDeque::new(),
            fired_rows_intact_from: BTreeMap::new(),
            removals_tracked_from: Position::last_possible_at(watermark).next_possible(),
            no_row_due_before: BTreeMap::new(),
            used_id_filter: IdFilter::load(store)?,
        })
    }

    pub fn mark_may_have_runs(&mut self, lane: LaneId) {
        self.lanes_with_runs.insert(lane);
    }

    pub fn mark_may_have_released_ranges(&mut self, lane: LaneId) {
        self.lanes_with_released_ranges.insert(lane);
    }

    pub fn mark_may_have_links(&mut self, topic: TopicId) {
        self.topics_with_links.insert(topic);
    }

    pub fn mark_may_have_campaigns(&mut self, topic: TopicId) {
        self.topics_with_campaigns.insert(topic);
    }

    /// Forgets the topics whose triggers with links, or in campaigns, have all ended. Call it before an entry's
    /// commands, when the counters are complete.
    pub fn prune_link_and_campaign_topics(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        for (topics, tag) in [
            (&mut self.topics_with_links, keys::LINKED_COUNT),
            (&mut self.topics_with_campaigns, keys::UNFINISHED_CAMPAIGN_TRIGGERS_COUNT),
        ] {
            if !topics.is_empty() {
                *topics = topics_with_nonzero_counter(store, tag)?;
            }
        }
        Ok(())
    }

    /// Returns false if the topic certainly has no unfinished triggers in campaigns.
    pub fn may_have_campaigns(&self, topic: TopicId) -> bool {
        self.topics_with_campaigns.contains(&topic)
    }

    /// Returns false if the topic certainly has no triggers with links.
    pub fn may_have_links(&self, topic: TopicId) -> bool {
        self.topics_with_links.contains(&topic)
    }

    /// Records the due time of a lane's first row. Call it before an entry's commands, whose removals can be undone.
    pub fn record_first_due_time(&mut self, lane: LaneId, due: Option<Timestamp>) {
        self.no_row_due_before.insert(lane, due.unwrap_or(Timestamp::MAX));
    }

    pub fn record_inserted_row(&mut self, lane: LaneId, due: Timestamp) {
        if let Some(bound) = self.no_row_due_before.get_mut(&lane) {
            *bound = due.min(*bound);
        }
    }

    /// Returns false if the lane certainly has no row that is due before this time.
    pub fn may_have_row_due_before(&self, lane: LaneId, time: Timestamp) -> bool {
        self.no_row_due_before.get(&lane).is_none_or(|bound| *bound < time)
    }

    /// Records that due rows before this position were removed from the lane.
    pub fn record_removal_before(&mut self, lane: LaneId, before: Position) {
        let from = self.fired_rows_intact_from.entry(lane).or_default();
        *from = before.max(*from);
    }

    /// Returns the position from which every row that has fired in the lane still exists, unless it is below the floor.
    pub fn fired_rows_intact_from(&self, lane: LaneId) -> Position {
        self.fired_rows_intact_from
            .get(&lane)
            .map_or(self.removals_tracked_from, |from| self.removals_tracked_from.max(*from))
    }

    /// Records an entry that advanced the watermark.
    pub fn add_fire_record(&mut self, fired: FiringEntry) {
        if self.fire_records.len() == FIRE_RECORDS_MAX {
            self.fire_records.pop_front();
        }
        self.fire_records.push_back(fired);
    }

    /// Returns false if the lane certainly has no runs.
    pub fn may_have_runs(&self, lane: LaneId) -> bool {
        self.lanes_with_runs.contains(&lane)
    }

    /// Returns false if the lane certainly has no releases.
    pub fn may_have_released_ranges(&self, lane: LaneId) -> bool {
        self.lanes_with_released_ranges.contains(&lane)
    }

    /// Returns the first entry that advanced the watermark to `due` or beyond, if it is cached.
    pub fn fire_record_for(&self, due: Timestamp) -> Option<FiringEntry> {
        // Before the oldest cached entry, an evicted one may have been the first.
        self.fire_records.front().filter(|oldest| oldest.time <= due)?;
        self.fire_records.get(self.fire_records.partition_point(|fired| fired.time < due)).copied()
    }
}

/// Returns the topics whose counter in this table is not zero.
fn topics_with_nonzero_counter(store: &dyn Read, table_tag: u8) -> Result<BTreeSet<TopicId>, StoreError> {
    let mut topics = Vec::new();
    store.scan(&[table_tag], &[table_tag + 1], &mut |key, value| {
        if decode_counter(value) != 0 {
            topics.push(keys::topic_of_counter(key).ok_or_else(|| corrupt_row_error("counter of a topic")));
        }
        ControlFlow::Continue(())
    })?;
    topics.into_iter().collect()
}

/// Returns the lanes that have rows in the table whose keys begin with `table_tag`. It costs one seek per lane.
fn lanes_with_rows(store: &dyn Read, table_tag: u8) -> Result<BTreeSet<LaneId>, StoreError> {
    let mut lanes = BTreeSet::new();
    let mut from = vec![table_tag];
    loop {
        let read_lane = |key: &[u8], _: &[u8]| keys::lane_of(key).ok_or_else(|| corrupt_row_error("lane of a row"));
        let Some(lane) = first_row(store, &from, &[table_tag + 1], read_lane)? else { return Ok(lanes) };
        from = keys::first_key_after_lane(table_tag, lane);
        lanes.insert(lane);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::{Class, TopicId};
    use crate::memory::MemoryStore;
    use crate::store::Write;

    fn fired(time: u64) -> FiringEntry {
        FiringEntry { time: Timestamp::from_millis(time), index: time / 2 }
    }

    #[test]
    fn the_fire_record_is_the_first_entry_at_or_after_or_unknown() {
        let mut cache = ApplyCache::default();
        let at = |cache: &ApplyCache, due| cache.fire_record_for(Timestamp::from_millis(due));
        assert_eq!(at(&cache, 0), None);
        for time in [10, 20, 30] {
            cache.add_fire_record(fired(time));
        }
        // An uncached entry may precede the first cached one.
        assert_eq!(at(&cache, 9), None);
        for (due, time) in [(10, 10), (11, 20), (20, 20), (21, 30), (30, 30)] {
            assert_eq!(at(&cache, due), Some(fired(time)), "{due}");
        }
        assert_eq!(at(&cache, 31), None);
        for time in 0..FIRE_RECORDS_MAX as u64 - 1 {
            cache.add_fire_record(fired(31 + time));
        }
        assert_eq!(cache.fire_records.len(), FIRE_RECORDS_MAX);
        assert_eq!((at(&cache, 29), at(&cache, 30)), (None, Some(fired(30))));
    }

    #[test]
    fn lanes_with_rows_are_found_after_a_start() {
        let lane = |topic, class| LaneId::new(TopicId(topic), class);
        let first = lane(0, Class::Low);
        let second = lane(0, Class::High);
        let third = lane(u32::MAX >> 4, Class::Dead);
        let mut store = MemoryStore::default();
        let put = |key: Vec<u8>| Write::Put { key, value: Vec::new() };
        let run = |lane, index| put(keys::run(lane, Timestamp::from_millis(5), index, index).to_vec());
        store.write(vec![run(first, 1), run(first, 2), run(third, 3)]);
        store.write(vec![put(keys::released_range(second, Position::MIN).to_vec())]);
        let cache = ApplyCache::load(&store, Timestamp::MIN).expect("readable");
        assert_eq!([first, second, third].map(|lane| cache.may_have_runs(lane)), [true, false, true]);
        assert_eq!([first, second, third].map(|lane| cache.may_have_released_ranges(lane)), [false, true, false]);
    }
}
