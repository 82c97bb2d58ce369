//! The in-memory state of one group in the shared log: its *marks* (vote and log positions), the location of each entry
//! in the segment files, and a cache of the newest entries. An entry is *live* until it is purged or truncated.

use std::collections::{BTreeMap, VecDeque};

use openraft::EntryPayload;

use super::marks::GroupMarks;
use super::segment::RecordLocation;
use super::{Entry, LogId};

/// Live entries of a group in one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SegmentUsage {
    pub entries: u64,
    /// Total size of their records.
    pub bytes: u64,
}

/// The locations of a group's live entries, by index. Each takes twelve bytes.
#[derive(Debug, Default)]
pub struct EntryLocations {
    first_index: u64,
    by_index: VecDeque<RecordLocation>,
    usage_by_segment: BTreeMap<u32, SegmentUsage>,
}

impl EntryLocations {
    /// Creates the entries `first..next`, all without a location.
    pub fn unwritten(first: u64, next: u64) -> EntryLocations {
        let count = usize::try_from(next.saturating_sub(first)).unwrap_or(usize::MAX);
        EntryLocations {
            first_index: first,
            by_index: std::iter::repeat_n(RecordLocation::UNWRITTEN, count).collect(),
            usage_by_segment: BTreeMap::new(),
        }
    }

    /// Returns the index after the last entry.
    pub fn next_index(&self) -> u64 {
        self.first_index + self.by_index.len() as u64
    }

    /// Returns the location of entry `index`, or `None` if there is no such entry.
    pub fn get(&self, index: u64) -> Option<RecordLocation> {
        self.by_index.get(usize::try_from(index.checked_sub(self.first_index)?).ok()?).copied()
    }

    /// Appends an entry at `location`. The first entry may have any index.
    pub fn push(&mut self, index: u64, location: RecordLocation) {
        if self.by_index.is_empty() {
            self.first_index = index;
        }
        assert_eq!(index, self.next_index(), "entries are consecutive");
        self.by_index.push_back(location);
        self.add_segment_usage(location);
    }

    /// Moves entry `index` to `location`.
    pub fn set(&mut self, index: u64, location: RecordLocation) {
        let Some(position) = index.checked_sub(self.first_index).and_then(|position| usize::try_from(position).ok())
        else {
            return;
        };
        let Some(stored) = self.by_index.get_mut(position) else { return };
        let old = std::mem::replace(stored, location);
        self.subtract_segment_usage(old);
        self.add_segment_usage(location);
    }

    /// Keeps only the entries `first..next`.
    pub fn retain_range(&mut self, first: u64, next: u64) {
        while self.first_index < first {
            let Some(location) = self.by_index.pop_front() else { break };
            self.first_index += 1;
            self.subtract_segment_usage(location);
        }
        while self.next_index() > next {
            let Some(location) = self.by_index.pop_back() else { break };
            self.subtract_segment_usage(location);
        }
        if self.by_index.is_empty() {
            self.first_index = first;
        }
    }

    /// Returns the count and size of live entries per segment.
    pub fn usage_by_segment(&self) -> &BTreeMap<u32, SegmentUsage> {
        &self.usage_by_segment
    }

    /// Returns the index and location of each live entry in the segment with the sequence number `seq`.
    pub fn in_segment(&self, seq: u32) -> Vec<(u64, RecordLocation)> {
        let count = self.usage_by_segment.get(&seq).map_or(0, |usage| usage.entries);
        let all = (self.first_index..).zip(self.by_index.iter().copied());
        all.filter(|(_, location)| location.segment_seq == seq)
            .take(usize::try_from(count).unwrap_or(usize::MAX))
            .collect()
    }

    fn add_segment_usage(&mut self, location: RecordLocation) {
        if location != RecordLocation::UNWRITTEN {
            let usage = self.usage_by_segment.entry(location.segment_seq).or_default();
            usage.entries += 1;
            usage.bytes += u64::from(location.bytes);
        }
    }

    fn subtract_segment_usage(&mut self, location: RecordLocation) {
        if location != RecordLocation::UNWRITTEN
            && let Some(usage) = self.usage_by_segment.get_mut(&location.segment_seq)
        {
            usage.entries -= 1;
            usage.bytes -= u64::from(location.bytes);
            if usage.entries == 0 {
                self.usage_by_segment.remove(&location.segment_seq);
            }
        }
    }
}

/// The state of a group that readers see. It includes changes that are still queued for the disk.
#[derive(Debug, Default)]
pub struct GroupState {
    pub marks: GroupMarks,
    pub locations: EntryLocations,
    /// The newest entries, up to the last one.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    /// One past the last entry known to be durable.
    first_non_durable_index: u64,
}

impl GroupState {
    /// Creates the state after recovery: every entry is durable and the cache is empty.
    pub fn recovered(marks: GroupMarks, locations: EntryLocations) -> GroupState {
        let first_non_durable_index = locations.next_index();
        GroupState { marks, locations, first_non_durable_index, ..GroupState::default() }
    }

    /// Appends entries, which the caller has checked with [`GroupMarks::append`].
    pub fn append(&mut self, marks: GroupMarks, entries: impl Iterator<Item = Entry>) {
        self.marks = marks;
        for entry in entries {
            self.locations.push(entry.log_id.index, RecordLocation::UNWRITTEN);
            self.cache_bytes += entry_bytes(&entry);
            self.cache.push_back(entry);
        }
    }

    /// Drops the entries outside the index range in `marks`, after a truncation or purge has narrowed it.
    pub fn drop_removed_entries(&mut self) {
        let first = self.marks.first_index;
        let next = self.marks.next_index();
        self.locations.retain_range(first, next);
        while self.cache.front().is_some_and(|entry| entry.log_id.index < first) {
            self.evict_front();
        }
        while self.cache.back().is_some_and(|entry| entry.log_id.index >= next) {
            let entry = self.cache.pop_back().expect("looked at");
            self.cache_bytes -= entry_bytes(&entry);
        }
        self.first_non_durable_index = self.first_non_durable_index.min(next);
    }

    /// Records that entry `id` is durable at `location`.
    ///
    /// Does nothing if another entry replaced it during the write. That entry gets its own record.
    pub fn record_written(&mut self, id: LogId, location: RecordLocation) {
        if self.cached_entry(id.index).is_some_and(|entry| entry.log_id == id) {
            self.locations.set(id.index, location);
            self.first_non_durable_index = self.first_non_durable_index.max(id.index + 1);
        }
    }

    /// Returns the first cached index. All later entries are cached too.
    pub fn first_cached_index(&self) -> u64 {
        self.cache.front().map_or(self.marks.next_index(), |entry| entry.log_id.index)
    }

    /// Returns the entry if it is cached.
    pub fn cached_entry(&self, index: u64) -> Option<&Entry> {
        self.cache.get(usize::try_from(index.checked_sub(self.first_cached_index())?).ok()?)
    }

    pub fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Evicts durable entries, oldest first, until `bytes` are freed. Returns the bytes freed.
    ///
    /// Uncommitted entries stay unless `even_uncommitted` is set, because the state machine and the followers are about
    /// to read them.
    pub fn evict_from_cache(&mut self, bytes: usize, even_uncommitted: bool) -> usize {
        let first_uncommitted_index = self.marks.committed.map_or(0, |id| id.index + 1);
        let limit = if even_uncommitted {
            self.first_non_durable_index
        } else {
            self.first_non_durable_index.min(first_uncommitted_index)
        };
        let before = self.cache_bytes;
        while before - self.cache_bytes < bytes && self.cache.front().is_some_and(|entry| entry.log_id.index < limit) {
            self.evict_front();
        }
        before - self.cache_bytes
    }

    /// Panics unless the marks, the locations, the usage of segments and the cache agree. These are the first four
    /// [invariants](super#invariants) of the log.
    pub fn check_invariants(&self) {
        let live = self.marks.first_index..self.marks.next_index();
        assert_eq!(self.locations.first_index..self.locations.next_index(), live, "indexes with a location");

        let mut recounted = EntryLocations::default();
        for (index, location) in live.clone().zip(&self.locations.by_index) {
            assert!(
                *location != RecordLocation::UNWRITTEN || self.cached_entry(index).is_some(),
                "entry {index} is unreadable"
            );
            recounted.add_segment_usage(*location);
        }
        assert_eq!(self.locations.usage_by_segment, recounted.usage_by_segment, "usage of segments");

        let cached = self.cache.iter().map(|entry| entry.log_id.index);
        assert!(cached.eq(self.first_cached_index().max(live.start)..live.end), "the cache is not the end of {live:?}");
        assert_eq!(self.cache_bytes, self.cache.iter().map(entry_bytes).sum::<usize>(), "size of the cache");
    }

    fn evict_front(&mut self) {
        if let Some(entry) = self.cache.pop_front() {
            self.cache_bytes -= entry_bytes(&entry);
        }
    }
}

/// Estimates the size of an entry in memory. Its size on disk exceeds this by at most a few bytes per member.
pub fn entry_bytes(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Membership(members) => {
            members.nodes().map(|(_, member)| 64 + member.client_endpoint.len() + member.peer_endpoint.len()).sum()
        }
    };
    payload + 96
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::types::log_id;

    /// Returns a group with the cached entries 1 to 3, of which only the first is written.
    fn three_entries() -> GroupState {
        let mut state = GroupState::default();
        let marks = GroupMarks { first_index: 1, last_log_id: Some(log_id(1, 3)), ..GroupMarks::default() };
        state.append(marks, (1..=3).map(|index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank }));
        state.record_written(log_id(1, 1), RecordLocation { segment_seq: 1, offset: 100, bytes: 30 });
        state
    }

    #[test]
    fn the_check_finds_each_broken_invariant() {
        three_entries().check_invariants();
        let assert_found = |expected: &str, damage: fn(&mut GroupState)| {
            let mut state = three_entries();
            damage(&mut state);
            let panic = catch_unwind(AssertUnwindSafe(|| state.check_invariants())).expect_err(expected);
            let message = panic.downcast_ref::<String>().expect("a formatted message");
            assert!(message.contains(expected), "{message}");
        };
        assert_found("indexes with a location", |state| state.marks.first_index = 2);
        assert_found("usage of segments", |state| state.locations.usage_by_segment.clear());
        assert_found("not the end of 1..4", |state| state.cache.swap(1, 2));
        assert_found("size of the cache", |state| state.cache_bytes += 1);
        assert_found("entry 2 is unreadable", |state| state.cache.clear());
    }
}
