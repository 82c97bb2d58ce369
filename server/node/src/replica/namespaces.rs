//! A replica's in-memory view of namespaces: their settings, and their pending triggers in this partition.
//!
//! Both are updated from the log, so a leader checks a new trigger without reading a row.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use scheduler::command::{NamespaceSettings, SetPause};
use scheduler::lane::{Class, LaneId, TopicId};
use scheduler::machine::ApplyOutput;
use scheduler::read;
use scheduler::record::{Namespace, Topic};
use scheduler::reply::Effect;
use scheduler::store::{Read, StoreError};

/// The namespaces of one replica, as of the last entry that it applied.
#[derive(Default)]
pub struct NamespaceView {
    /// Most namespaces have no settings.
    settings: Mutex<BTreeMap<String, Arc<NamespaceSettings>>>,
    /// The latest pause or resume of each namespace that has one with a stamp.
    latest_pauses_and_resumes: Mutex<BTreeMap<String, SetPause>>,
    counts: Mutex<TriggerCounts>,
}

#[derive(Default)]
struct TriggerCounts {
    /// False before a replica has been opened, and after it has been removed.
    is_loaded: bool,
    /// Indexed by topic id.
    namespace_by_topic: Vec<String>,
    /// Indexed by topic id. An id is reused only while its count is 0.
    by_topic: Vec<u64>,
    /// Indexed by topic id. Whether the topic has had a trigger, and not only settings or a pause.
    is_topic_used: Vec<bool>,
    /// A cache of sums, cleared on every change.
    by_namespace: BTreeMap<String, u64>,
}

impl NamespaceView {
    /// Returns the settings of a namespace, or `None` if it has neither a quota nor payload encryption.
    pub fn settings(&self, namespace: &str) -> Option<Arc<NamespaceSettings>> {
        self.settings.lock().get(namespace).cloned()
    }

    /// Returns all namespaces that have settings.
    pub fn all_settings(&self) -> BTreeMap<String, Arc<NamespaceSettings>> {
        self.settings.lock().clone()
    }

    /// Returns the latest pause or resume of each namespace, if it has a stamp.
    pub fn latest_pauses_and_resumes(&self) -> Vec<SetPause> {
        self.latest_pauses_and_resumes.lock().values().cloned().collect()
    }

    /// Returns the number of a namespace's triggers that have not ended, without dead letters. Returns `None` if this
    /// node has no replica.
    pub fn pending_trigger_count(&self, namespace: &str) -> Option<u64> {
        let mut counts = self.counts.lock();
        if !counts.is_loaded {
            return None;
        }
        if let Some(sum) = counts.by_namespace.get(namespace) {
            return Some(*sum);
        }
        let in_namespace =
            counts.namespace_by_topic.iter().zip(&counts.by_topic).filter(|(name, _)| *name == namespace);
        let sum = in_namespace.map(|(_, count)| count).sum();
        counts.by_namespace.insert(namespace.to_owned(), sum);
        Some(sum)
    }

    /// Returns whether a topic has had a trigger. A reload forgets the triggers that have ended without completing.
    pub(crate) fn is_topic_used(&self, topic: TopicId) -> bool {
        self.counts.lock().is_topic_used.get(topic.0 as usize) == Some(&true)
    }

    pub(super) fn clear(&self) {
        self.settings.lock().clear();
        self.latest_pauses_and_resumes.lock().clear();
        *self.counts.lock() = TriggerCounts::default();
    }

    /// Reloads the settings and counts from the rows.
    pub(crate) fn load(&self, rows: &dyn Read, topics: &[Topic]) -> Result<(), StoreError> {
        let mut by_topic = vec![0; topics.len()];
        let mut is_topic_used = vec![false; topics.len()];
        for (index, topic) in topics.iter().enumerate() {
            for class in Class::ALL {
                let (unfinished, completed) = read::unfinished_and_completed_counts(rows, topic.lane(class))?;
                is_topic_used[index] |= unfinished + completed > 0;
                if class != Class::Dead {
                    by_topic[index] += unfinished;
                }
            }
        }
        let stored = read::namespaces(rows)?;
        let stamped = stored.iter().filter(|row| row.pause_stamp > 0);
        *self.latest_pauses_and_resumes.lock() =
            stamped.map(|row| (row.namespace.clone(), row.to_pause_command())).collect();
        let stored = stored.into_iter();
        *self.settings.lock() = stored.filter_map(|row| Some((row.namespace, Arc::new(row.settings?)))).collect();
        *self.counts.lock() = TriggerCounts {
            is_loaded: true,
            namespace_by_topic: topics.iter().map(|topic| topic.namespace.clone()).collect(),
            by_topic,
            is_topic_used,
            by_namespace: BTreeMap::new(),
        };
        Ok(())
    }

    /// Adds a topic, which has either the next id or that of a deleted topic.
    pub(super) fn add_topic(&self, topic: &Topic) {
        let mut counts = self.counts.lock();
        if let Some(namespace) = counts.namespace_by_topic.get_mut(topic.id.0 as usize) {
            namespace.clone_from(&topic.namespace);
            counts.is_topic_used[topic.id.0 as usize] = false;
        } else {
            counts.namespace_by_topic.push(topic.namespace.clone());
            counts.by_topic.push(0);
            counts.is_topic_used.push(false);
        }
    }

    /// Updates the view with applied entries, whose new topics must have been added.
    pub fn apply_entries(&self, applied: &[ApplyOutput]) {
        let mut counts = self.counts.lock();
        counts.by_namespace.clear();
        for effect in applied.iter().flat_map(|entry| &entry.effects) {
            match effect {
                Effect::RowInserted { lane, .. } => counts.add(*lane, 1),
                Effect::UnfiredRowRemoved { lane, .. } | Effect::FiredRowEndedOrMoved { lane, .. } => {
                    counts.add(*lane, -1)
                }
                Effect::NamespaceChanged(row) => self.update_from_row(row),
                _ => {}
            }
        }
    }

    fn update_from_row(&self, row: &Namespace) {
        if row.pause_stamp > 0 {
            self.latest_pauses_and_resumes.lock().insert(row.namespace.clone(), row.to_pause_command());
        }
        let mut by_namespace = self.settings.lock();
        match &row.settings {
            Some(settings) => by_namespace.insert(row.namespace.clone(), Arc::new(settings.clone())),
            None => by_namespace.remove(&row.namespace),
        };
    }
}

impl TriggerCounts {
    fn add(&mut self, lane: LaneId, delta: i64) {
        if lane.class() != Class::Dead
            && let Some(count) = self.by_topic.get_mut(lane.topic().0 as usize)
        {
            *count = count.saturating_add_signed(delta);
            self.is_topic_used[lane.topic().0 as usize] = true;
        }
    }
}
