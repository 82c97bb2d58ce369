//! Finds the blocked triggers of a partition that have waited longest.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use scheduler::lane::TopicId;
use scheduler::read;
use scheduler::time::{Delay, Timestamp};

use super::{Partition, Replica};
use crate::error::Error;

/// How often the scans start from the beginning again. In rare cases a trigger becomes blocked with a due time before
/// its topic's cursor, for example when it yields its concurrency slot in a paused topic. Only such a rescan finds it.
const RESCAN_EVERY: Duration = Duration::from_secs(600);

/// The time of the last reset, and the due time at which the next scan of each topic's blocked lane starts. Without
/// these cursors, every scan would pass the tombstones of all triggers that were unblocked.
#[derive(Default)]
pub(super) struct ScanCursors(Mutex<Option<(Instant, BTreeMap<TopicId, Timestamp>)>>);

impl ScanCursors {
    fn with_cursors<T>(&self, work: impl FnOnce(&mut BTreeMap<TopicId, Timestamp>) -> T) -> T {
        let mut cursors = self.0.lock();
        cursors.take_if(|(since, _)| since.elapsed() > RESCAN_EVERY);
        work(&mut cursors.get_or_insert_with(|| (Instant::now(), BTreeMap::new())).1)
    }
}

impl Replica {
    /// Returns the id of the blocked trigger of a topic that is furthest past its due time, and by how much. It scans
    /// rows, so call it only for a topic whose counter shows blocked triggers.
    pub fn most_overdue_blocked_trigger(&self, topic: TopicId) -> Result<Option<(Delay, String)>, Error> {
        let partition: &Partition = self;
        let now = self.current_time_for_estimates();
        let scan_cursors = &partition.0.blocked_scan_cursors;
        // A topic without a cursor is scanned from the beginning.
        let scan_from = scan_cursors.with_cursors(|cursors| cursors.get(&topic).copied()).unwrap_or(Timestamp::MIN);
        let (first, watermark) = self.read_local(|rows| {
            Ok((read::first_blocked(rows, topic, scan_from, now)?, read::meta(rows)?.watermark()))
        })?;
        // New triggers are not due before the watermark.
        let next_cursor = first.as_ref().map_or(now, |(due, _)| *due).min(watermark);
        scan_cursors.with_cursors(|cursors| cursors.insert(topic, next_cursor));
        Ok(first.map(|(due, id)| (now.saturating_since(due), id)))
    }
}
