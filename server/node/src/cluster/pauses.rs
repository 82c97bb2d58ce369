//! The newest pause or resume of each topic and namespace that this node knows of, from any partition.
//! `peers::pause_sync` keeps it up to date.
//!
//! Each pause or resume has a **stamp**, and the higher stamp wins. In a **comparison**, a node asks the other members
//! for their pauses. A node whose process was **frozen** (suspended, or given no CPU time) may have missed a pause, so
//! it compares before its partitions fire again.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use scheduler::command::{SetPause, TopicSettings};
use scheduler::record::Namespace;
use tokio::time::Instant;

use crate::partition::Replica;

/// A node that has not begun a comparison for this long was frozen. One iteration of `pause_sync` takes at most 5 s.
const FROZEN_AFTER: Duration = Duration::from_secs(6);
/// For this long after a freeze, leaders look for missed pauses before each entry.
const CHECK_PERIOD_AFTER_FREEZE: Duration = Duration::from_secs(3);

/// The newest known pauses and resumes. Some partition has stored each of them, so this table is only in memory. Clones
/// share it.
#[derive(Clone, Debug, Default)]
pub struct KnownPauses(Arc<Mutex<PauseTable>>);

#[derive(Debug, Default)]
struct PauseTable {
    /// By namespace and topic. The topic is empty for a whole namespace.
    newest: BTreeMap<(String, String), SetPause>,
    /// When this node last began a comparison.
    comparison_started_at: Option<Instant>,
    /// When it last noticed that it had been frozen.
    freeze_detected_at: Option<Instant>,
    /// The start of the last comparison to which a majority responded.
    compared_with_majority_at: Option<Instant>,
}

impl KnownPauses {
    /// Returns the pauses and resumes that a replica has applied.
    pub(crate) fn from_replica(replica: &Replica) -> KnownPauses {
        let pauses = KnownPauses::default();
        let topics = replica.published_state().topics();
        let stamped = topics.iter().filter(|topic| topic.settings.pause_stamp > 0);
        pauses
            .merge(stamped.map(|topic| SetPause::from_topic_settings(&topic.namespace, &topic.name, &topic.settings)));
        pauses.merge(replica.published_state().namespaces().latest_pauses_and_resumes());
        pauses
    }

    /// Keeps those of `pauses` that are newer than the known ones.
    pub fn merge(&self, pauses: impl IntoIterator<Item = SetPause>) {
        let mut table = self.0.lock();
        for pause in pauses {
            let newest = table.newest.entry((pause.namespace.clone(), pause.topic.clone())).or_default();
            if pause.stamp > newest.stamp {
                *newest = pause;
            }
        }
    }

    /// Returns the stamp of a topic, or of the namespace if `topic` is empty. It is 0 if none is known.
    pub fn newest_stamp(&self, namespace: &str, topic: &str) -> u64 {
        self.get(namespace, topic).map_or(0, |newest| newest.stamp)
    }

    /// Returns whether this pause or resume, or a newer one, is known.
    pub(crate) fn has_same_or_newer(&self, pause: &SetPause) -> bool {
        self.newest_stamp(&pause.namespace, &pause.topic) >= pause.stamp
    }

    /// Writes a newer pause or resume into the settings of a topic.
    pub fn apply_newer_to_topic(&self, namespace: &str, topic: &str, settings: &mut TopicSettings) {
        if let Some(newest) = self.get(namespace, topic) {
            newest.apply_if_newer(settings);
        }
    }

    /// Writes a newer pause or resume into the row of a namespace.
    pub fn apply_newer_to_namespace(&self, row: &mut Namespace) {
        if let Some(newest) = self.get(&row.namespace, "") {
            row.apply_pause_if_newer(&newest);
        }
    }

    pub(crate) fn newest_pauses_and_resumes(&self) -> Vec<SetPause> {
        self.0.lock().newest.values().cloned().collect()
    }

    /// Returns a hash of the stamps, so that nodes can compare their pauses without sending them. Another build may
    /// calculate a different hash, which only costs a longer message.
    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.0.lock().newest.iter().for_each(|(key, newest)| (key, newest.stamp).hash(&mut hasher));
        hasher.finish()
    }

    /// Records that this node begins a comparison, and returns the time.
    pub(crate) fn begin_comparison(&self) -> Instant {
        let mut table = self.0.lock();
        let now = Instant::now();
        table.detect_freeze(now);
        *table.comparison_started_at.insert(now)
    }

    /// Records that a majority has responded to the comparison that began at this time.
    pub(crate) fn record_majority_comparison(&self, started_at: Instant) {
        let mut table = self.0.lock();
        table.compared_with_majority_at = table.compared_with_majority_at.max(Some(started_at));
    }

    pub(crate) fn compared_with_majority_at(&self) -> Option<Instant> {
        self.0.lock().compared_with_majority_at
    }

    /// Returns when this node woke from a freeze, if it just has.
    pub(crate) fn recent_freeze_detected_at(&self) -> Option<Instant> {
        let mut table = self.0.lock();
        let now = Instant::now();
        table.detect_freeze(now);
        table.freeze_detected_at.filter(|at| now - *at < CHECK_PERIOD_AFTER_FREEZE)
    }

    fn get(&self, namespace: &str, topic: &str) -> Option<SetPause> {
        self.0.lock().newest.get(&(namespace.to_owned(), topic.to_owned())).cloned()
    }
}

impl PauseTable {
    fn detect_freeze(&mut self, now: Instant) {
        if self.comparison_started_at.is_some_and(|at| now - at > FROZEN_AFTER) {
            self.comparison_started_at = Some(now);
            self.freeze_detected_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a comparison that was in flight during a freeze, or that failed after it, hides the freeze.
    #[tokio::test(start_paused = true)]
    async fn a_freeze_is_noticed_by_the_first_task_and_for_a_limited_time() {
        let pauses = KnownPauses::default();
        let before = pauses.begin_comparison();
        tokio::time::advance(FROZEN_AFTER).await;
        assert_eq!(pauses.recent_freeze_detected_at(), None);
        tokio::time::advance(FROZEN_AFTER).await;
        pauses.record_majority_comparison(before);
        let after = pauses.begin_comparison();
        assert!(pauses.recent_freeze_detected_at() > pauses.compared_with_majority_at());
        pauses.record_majority_comparison(after);
        assert_eq!(
            (pauses.recent_freeze_detected_at(), pauses.compared_with_majority_at()),
            (Some(after), Some(after))
        );
        tokio::time::advance(CHECK_PERIOD_AFTER_FREEZE).await;
        assert_eq!(pauses.recent_freeze_detected_at(), None);
    }
}
