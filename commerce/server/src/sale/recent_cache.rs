//! A short-lived cache for results that need a scan and that thousands of callers request at once. One caller reads the
//! rows, and the others share its result.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The minimum lifetime of a cached result.
const LIFETIME_MIN: Duration = Duration::from_millis(200);
/// A result also lives this many times as long as it took to read, so that reading uses at most a tenth of a core.
const LIFETIME_PER_READ_TIME: u32 = 9;
/// The maximum lifetime of a cached result. A read from another node may have waited for an election.
const LIFETIME_MAX: Duration = Duration::from_secs(2);
/// The number of cached results above which the cache is cleared.
const ENTRIES_MAX: usize = 512;

/// A cached result and its expiry.
type CacheEntry<V> = Arc<tokio::sync::Mutex<Option<(V, Instant)>>>;

/// A cache of recent results.
#[derive(Debug, Default)]
pub(super) struct RecentCache<V>(Mutex<HashMap<String, CacheEntry<V>>>);

impl<V: Clone> RecentCache<V> {
    /// Returns the cached result for a key, or calls `read`. Errors are not cached.
    pub async fn get_or_read<E, F>(&self, key_parts: &[&str], read: impl FnOnce() -> F) -> Result<V, E>
    where
        F: Future<Output = Result<V, E>>,
    {
        let entry = self.entry(key_parts.join(" "));
        let mut cached = entry.lock().await;
        let started = Instant::now();
        if let Some((value, _)) = cached.as_ref().filter(|(_, until)| started < *until) {
            return Ok(value.clone());
        }
        // The future is boxed because it is large and rarely needed.
        let value = Box::pin(read()).await;
        // Remove the key after an error, so that requests for missing records do not evict valid results.
        let value = value.inspect_err(|_| drop(self.0.lock().remove(&key_parts.join(" "))))?;
        *cached = Some((
            value.clone(),
            Instant::now() + (started.elapsed() * LIFETIME_PER_READ_TIME).clamp(LIFETIME_MIN, LIFETIME_MAX),
        ));
        Ok(value)
    }

    fn entry(&self, key: String) -> CacheEntry<V> {
        let mut entries = self.0.lock();
        if entries.len() > ENTRIES_MAX {
            entries.clear();
        }
        entries.entry(key).or_default().clone()
    }
}
