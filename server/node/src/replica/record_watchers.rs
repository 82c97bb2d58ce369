//! Notifies the tasks that wait for a change of a business record or a trigger in one replica.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

/// The namespace and the id.
type RecordKey = (String, String);

/// The watchers of each record. A channel holds the log index of the record's latest change.
#[derive(Clone, Debug, Default)]
pub struct RecordWatchers(Arc<Mutex<HashMap<RecordKey, watch::Sender<u64>>>>);

/// A watcher of one record. Dropping it unregisters it.
#[derive(Debug)]
pub struct RecordWatcher {
    registry: RecordWatchers,
    key: RecordKey,
    changes: watch::Receiver<u64>,
}

impl RecordWatchers {
    /// Starts watching a record. `id` is the id that apply puts into `Effect::NotifyWatchers` when the record changes.
    pub fn watch(&self, namespace: &str, id: &str) -> RecordWatcher {
        let key = (namespace.to_owned(), id.to_owned());
        let changes = self.0.lock().entry(key.clone()).or_default().subscribe();
        RecordWatcher { registry: self.clone(), key, changes }
    }

    /// Notifies the watchers of a record. The log entry at `index` changed it, and its writes must already be readable.
    pub fn notify(&self, namespace: &str, id: &str, index: u64) {
        // Most records change without a watcher, so avoid building the key.
        let mut by_record = self.0.lock();
        if !by_record.is_empty()
            && let Some(watchers) = by_record.get_mut(&(namespace.to_owned(), id.to_owned()))
        {
            watchers.send_replace(index);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Notifies the watchers of every record.
    pub(super) fn wake_all(&self) {
        self.0.lock().values().for_each(|watchers| watchers.send_modify(|_| {}));
    }
}

impl RecordWatcher {
    /// Returns the number of other watchers of the same record.
    pub fn other_watcher_count(&self) -> usize {
        self.registry.0.lock().get(&self.key).map_or(0, |watchers| watchers.receiver_count() - 1)
    }

    /// Waits until the record has changed since the previous call, or since the watch started.
    pub async fn changed(&mut self) {
        // The sender exists as long as the record has a watcher.
        let _ = self.changes.changed().await;
    }
}

impl Drop for RecordWatcher {
    fn drop(&mut self) {
        let mut by_record = self.registry.0.lock();
        // The count still includes this watcher.
        if by_record.get(&self.key).is_some_and(|watchers| watchers.receiver_count() <= 1) {
            by_record.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_the_watchers_of_a_record_are_notified_and_none_leaks() {
        let records = RecordWatchers::default();
        let mut one = records.watch("shop", "gift a");
        let mut other = records.watch("shop", "gift b");
        records.notify("shop", "gift a", 7);
        assert!(one.changed().now_or_never().is_some());
        assert!(one.changed().now_or_never().is_none() && other.changed().now_or_never().is_none());
        let twin = records.watch("shop", "gift a");
        drop(one);
        assert_eq!(records.0.lock().len(), 2, "the twin still waits");
        drop((twin, other));
        assert!(records.0.lock().is_empty());
    }
}
