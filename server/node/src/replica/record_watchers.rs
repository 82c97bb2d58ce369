//! Notifies the tasks that wait for a change of a business record in one replica.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use crate::sync::lock;

type Key = (String, String);

/// The watchers of each record.
#[derive(Clone, Debug, Default)]
pub struct Records(Arc<Mutex<HashMap<Key, watch::Sender<u64>>>>);

/// A watcher of one record. Dropping it unregisters it.
#[derive(Debug)]
pub struct Waiting {
    records: Records,
    key: Key,
    changes: watch::Receiver<u64>,
}

impl Records {
    /// Starts watching a record. `id` is the id that the domain reports in its change effects.
    pub fn wait_for(&self, namespace: &str, id: &str) -> Waiting {
        let key = (namespace.to_owned(), id.to_owned());
        let changes = lock(&self.0).entry(key.clone()).or_default().subscribe();
        Waiting { records: self.clone(), key, changes }
    }

    /// Notifies the watchers of a record. The entry at `index` changed it, and must be readable.
    pub fn changed(&self, namespace: &str, id: &str, index: u64) {
        // Most records change without a watcher, so avoid building the key.
        let mut waiting = lock(&self.0);
        if !waiting.is_empty()
            && let Some(told) = waiting.get_mut(&(namespace.to_owned(), id.to_owned()))
        {
            told.send_replace(index);
        }
    }

    /// Notifies the watchers of every record.
    pub(super) fn wake_all(&self) {
        lock(&self.0).values().for_each(|watchers| watchers.send_modify(|_| {}));
    }
}

impl Waiting {
    /// Returns the number of other watchers of the same record.
    pub fn others(&self) -> usize {
        lock(&self.records.0).get(&self.key).map_or(0, |told| told.receiver_count() - 1)
    }

    /// Waits until the record has changed since the previous call, or since the watch started.
    pub async fn changed(&mut self) {
        // The sender exists as long as the record has a watcher.
        let _ = self.changes.changed().await;
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let mut waiting = lock(&self.records.0);
        // The count still includes this watcher.
        if waiting.get(&self.key).is_some_and(|told| told.receiver_count() <= 1) {
            waiting.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_those_who_wait_for_it_are_told_and_nobody_is_kept() {
        let records = Records::default();
        let mut one = records.wait_for("shop", "gift a");
        let mut other = records.wait_for("shop", "gift b");
        records.changed("shop", "gift a", 7);
        assert!(one.changed().now_or_never().is_some());
        assert!(one.changed().now_or_never().is_none() && other.changed().now_or_never().is_none());
        let twin = records.wait_for("shop", "gift a");
        drop(one);
        assert_eq!(lock(&records.0).len(), 2, "the twin still waits");
        drop((twin, other));
        assert!(lock(&records.0).is_empty());
    }
}
