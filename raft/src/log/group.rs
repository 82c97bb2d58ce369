//! The in-memory state of one group: its marks, the location of each entry, and a cache of the newest entries.

use std::collections::{BTreeMap, VecDeque};

use openraft::EntryPayload;

use super::marks::Marks;
use super::segment::Location;
use super::{Entry, LogId};

/// Live entries of a group in one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pin {
    pub entries: u64,
    /// Total size of their records.
    pub bytes: u64,
}

/// The locations of a group's live entries, by index. Each takes twelve bytes.
#[derive(Debug, Default)]
pub struct Locations {
    first: u64,
    places: VecDeque<Location>,
    pins: BTreeMap<u32, Pin>,
}

impl Locations {
    /// Creates the entries `first..next`, all without a location.
    pub fn unknown(first: u64, next: u64) -> Locations {
        let count = usize::try_from(next.saturating_sub(first)).unwrap_or(usize::MAX);
        Locations { first, places: std::iter::repeat_n(Location::NOWHERE, count).collect(), pins: BTreeMap::new() }
    }

    /// Returns the index after the last entry.
    pub fn next(&self) -> u64 {
        self.first + self.places.len() as u64
    }

    /// Returns the location of entry `index`, or `None` if there is no such entry.
    pub fn get(&self, index: u64) -> Option<Location> {
        self.places.get(usize::try_from(index.checked_sub(self.first)?).ok()?).copied()
    }

    /// Appends an entry at `location`. The first entry may have any index.
    pub fn push(&mut self, index: u64, location: Location) {
        if self.places.is_empty() {
            self.first = index;
        }
        assert_eq!(index, self.next(), "entries are consecutive");
        self.places.push_back(location);
        self.pin(location);
    }

    /// Moves entry `index` to `location`.
    pub fn set(&mut self, index: u64, location: Location) {
        let Some(at) = index.checked_sub(self.first).and_then(|at| usize::try_from(at).ok()) else { return };
        let Some(place) = self.places.get_mut(at) else { return };
        let old = std::mem::replace(place, location);
        self.unpin(old);
        self.pin(location);
    }

    /// Keeps only the entries `first..next`.
    pub fn trim(&mut self, first: u64, next: u64) {
        while self.first < first {
            let Some(place) = self.places.pop_front() else { break };
            self.first += 1;
            self.unpin(place);
        }
        while self.next() > next {
            let Some(place) = self.places.pop_back() else { break };
            self.unpin(place);
        }
        if self.places.is_empty() {
            self.first = first;
        }
    }

    /// Returns the count and size of live entries per segment.
    pub fn pins(&self) -> &BTreeMap<u32, Pin> {
        &self.pins
    }

    /// Returns the live entries in segment `seq`.
    pub fn in_segment(&self, seq: u32) -> Vec<(u64, Location)> {
        let wanted = self.pins.get(&seq).map_or(0, |pin| pin.entries);
        let all = (self.first..).zip(self.places.iter().copied());
        all.filter(|(_, place)| place.seq == seq).take(usize::try_from(wanted).unwrap_or(usize::MAX)).collect()
    }

    fn pin(&mut self, place: Location) {
        if place != Location::NOWHERE {
            let pin = self.pins.entry(place.seq).or_default();
            pin.entries += 1;
            pin.bytes += u64::from(place.bytes);
        }
    }

    fn unpin(&mut self, place: Location) {
        if place != Location::NOWHERE
            && let Some(pin) = self.pins.get_mut(&place.seq)
        {
            pin.entries -= 1;
            pin.bytes -= u64::from(place.bytes);
            if pin.entries == 0 {
                self.pins.remove(&place.seq);
            }
        }
    }
}

/// The state of a group that readers see. It includes changes that are still queued for the disk.
#[derive(Debug, Default)]
pub struct State {
    pub marks: Marks,
    pub places: Locations,
    /// The newest entries, up to the last one.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    /// One past the last entry known to be durable.
    durable_next: u64,
}

impl State {
    /// Creates the state after recovery: every entry is durable and the cache is empty.
    pub fn recovered(marks: Marks, places: Locations) -> State {
        let durable_next = places.next();
        State { marks, places, durable_next, ..State::default() }
    }

    /// Appends entries, which the caller has checked with [`Marks::append`].
    pub fn append(&mut self, marks: Marks, entries: impl Iterator<Item = Entry>) {
        self.marks = marks;
        for entry in entries {
            self.places.push(entry.log_id.index, Location::NOWHERE);
            self.cache_bytes += entry_bytes(&entry);
            self.cache.push_back(entry);
        }
    }

    /// Drops the entries that a truncation or purge has removed from the marks.
    pub fn trim(&mut self) {
        let (first, next) = (self.marks.first, self.marks.next());
        self.places.trim(first, next);
        while self.cache.front().is_some_and(|e| e.log_id.index < first) {
            self.evict_front();
        }
        while self.cache.back().is_some_and(|e| e.log_id.index >= next) {
            let entry = self.cache.pop_back().expect("looked at");
            self.cache_bytes -= entry_bytes(&entry);
        }
        self.durable_next = self.durable_next.min(next);
    }

    /// Records that entry `id` is durable at `location`.
    ///
    /// Does nothing if another entry replaced it during the write. That entry gets its own record.
    pub fn written(&mut self, id: LogId, location: Location) {
        if self.cached(id.index).is_some_and(|entry| entry.log_id == id) {
            self.places.set(id.index, location);
            self.durable_next = self.durable_next.max(id.index + 1);
        }
    }

    /// Returns the first cached index. All later entries are cached too.
    pub fn cache_first(&self) -> u64 {
        self.cache.front().map_or(self.marks.next(), |e| e.log_id.index)
    }

    /// Returns the entry if it is cached.
    pub fn cached(&self, index: u64) -> Option<&Entry> {
        self.cache.get(usize::try_from(index.checked_sub(self.cache_first())?).ok()?)
    }

    pub fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// Evicts durable entries, oldest first, until `bytes` are freed. Returns the bytes freed.
    ///
    /// Uncommitted entries stay unless `even_uncommitted` is set, because the state machine and the followers are about
    /// to read them.
    pub fn evict(&mut self, bytes: usize, even_uncommitted: bool) -> usize {
        let committed_next = self.marks.committed.map_or(0, |id| id.index + 1);
        let limit = if even_uncommitted { self.durable_next } else { self.durable_next.min(committed_next) };
        let before = self.cache_bytes;
        while before - self.cache_bytes < bytes && self.cache.front().is_some_and(|e| e.log_id.index < limit) {
            self.evict_front();
        }
        before - self.cache_bytes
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
            members.nodes().map(|(_, m)| 64 + m.endpoint.len() + m.peer_endpoint.len()).sum()
        }
    };
    payload + 96
}
