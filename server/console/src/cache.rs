//! Short-lived caches, so that work is done only once for all requests that need it at about the same time.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use node::concurrent::spawn;
use node::error::Error;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

const ENTRIES_MAX: usize = 10_000;

pub type CacheKey = [u8; 32];
type Task<T> = Shared<BoxFuture<'static, Result<T, Error>>>;

/// Returns the SHA-256 of a list of values. Each is prefixed with its length, so their boundaries count.
pub fn hash_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> CacheKey {
    let add = |hash: Sha256, part: &[u8]| hash.chain_update(part.len().to_be_bytes()).chain_update(part);
    parts.into_iter().fold(Sha256::new(), add).finalize().into()
}

/// Tasks that are running or have ended, by key. Each is forgotten `keep_for` after its start.
pub struct SingleFlightCache<T> {
    keep_for: Duration,
    tasks: Mutex<HashMap<CacheKey, (Instant, Task<T>)>>,
}

impl<T: Clone + Send + Sync + 'static> SingleFlightCache<T> {
    pub fn new(keep_for: Duration) -> Self {
        SingleFlightCache { keep_for, tasks: Mutex::default() }
    }

    /// Returns the result of the task with this key, and starts `work` if there is none. The work continues when its
    /// request is dropped.
    pub fn get_or_start(&self, key: CacheKey, work: BoxFuture<'static, Result<T, Error>>) -> Task<T> {
        let mut tasks = self.tasks.lock();
        tasks.retain(|_, (began, _)| began.elapsed() < self.keep_for);
        if tasks.len() >= ENTRIES_MAX && !tasks.contains_key(&key) {
            let full = Error::Overloaded { what: "the console's list of requests", retry_after: self.keep_for };
            return std::future::ready(Err(full)).boxed().shared();
        }
        let start = || {
            let result = spawn(work).map(|joined| joined.map_err(|error| Error::Internal(error.to_string()))?);
            (Instant::now(), result.boxed().shared())
        };
        tasks.entry(key).or_insert_with(start).1.clone()
    }

    pub fn remove(&self, key: &CacheKey) {
        self.tasks.lock().remove(key);
    }

    pub fn clear(&self) {
        self.tasks.lock().clear();
    }
}

/// A set that forgets each key after a time, and all keys when it is full.
pub struct ExpiringSet {
    keep_for: Duration,
    inserted_at: Mutex<HashMap<CacheKey, Instant>>,
}

impl ExpiringSet {
    pub fn new(keep_for: Duration) -> Self {
        ExpiringSet { keep_for, inserted_at: Mutex::default() }
    }

    pub fn contains(&self, key: &CacheKey) -> bool {
        self.inserted_at.lock().get(key).is_some_and(|added| added.elapsed() < self.keep_for)
    }

    pub fn insert(&self, key: CacheKey) {
        let mut added = self.inserted_at.lock();
        if added.len() >= ENTRIES_MAX {
            added.clear();
        }
        added.insert(key, Instant::now());
    }
}
