//! Measures how long the log's writes take. A hung disk reports no error, so this is how a node notices it.

use std::time::{Duration, Instant};

/// A finished write counts as the current latency for as long as it took, but at most for this long.
const REMEMBERED_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct WriteLatency {
    /// When the writer began its present batch.
    pub busy_since: Option<Instant>,
    /// The end and the duration of the latest batch that was synced.
    last_synced_batch: Option<(Instant, Duration)>,
}

impl WriteLatency {
    pub fn record_sync(&mut self) {
        self.last_synced_batch = self.busy_since.map(|began| (Instant::now(), began.elapsed()));
    }

    /// Returns the age of the running write, or the duration of one that has just finished if that is longer.
    pub fn current(&self) -> Duration {
        let running = self.busy_since.map(|began| began.elapsed());
        let recent = self.last_synced_batch.filter(|(ended, took)| ended.elapsed() < REMEMBERED_MAX.min(*took));
        running.max(recent.map(|(_, took)| took)).unwrap_or_default()
    }
}
