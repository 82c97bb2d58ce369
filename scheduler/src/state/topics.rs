//! An in-memory copy of the topics and of their lanes' marks, such as the floor, derived only from their rows.
//!
//! A topic's *number* is its [`TopicId`]. A deleted topic stays in the list, with `deleted` set.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::keys;
use crate::lane::{LaneId, TopicId};
use crate::record::{LaneMarks, Topic, corrupt_row_error};
use crate::store::{Read, StoreError, try_scan};

/// The topics of a partition with the marks of their lanes.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    by_number: Vec<Topic>,
    /// By namespace, and then by name.
    ids_by_name: BTreeMap<String, BTreeMap<String, TopicId>>,
    /// The number of topics that are not deleted, for each namespace that has one.
    non_deleted_by_namespace: BTreeMap<String, usize>,
    non_deleted_total: usize,
    undo_log: Vec<UndoStep>,
}

/// A change that a rollback must undo, with the topic as it was before.
#[derive(Clone, Debug)]
enum UndoStep {
    Created,
    Changed(Box<Topic>),
    Replaced(Box<Topic>),
}

impl Topics {
    pub fn load(store: &dyn Read) -> Result<Self, StoreError> {
        let mut topics = Topics::default();
        try_scan(store, &[keys::TOPIC], &[keys::TOPIC + 1], |key, value| {
            let id = TopicId(topics.by_number.len() as u32);
            if key != keys::topic(id) {
                return Err(corrupt_row_error("topic"));
            }
            topics.insert(Topic::decode(id, value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        try_scan(store, &[keys::LANE_MARKS], &[keys::LANE_MARKS + 1], |key, value| {
            let marks = LaneMarks::decode(value)?;
            let lane = keys::lane_of(key).ok_or_else(|| corrupt_row_error("lane"))?;
            let topic = topics.by_number.get_mut(lane.topic().0 as usize).ok_or_else(|| corrupt_row_error("lane"))?;
            topic.lane_marks[lane.class() as usize] = marks;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(topics)
    }

    fn insert(&mut self, topic: Topic) {
        self.add_to_indexes(&topic);
        self.by_number.push(topic);
    }

    fn add_to_indexes(&mut self, topic: &Topic) {
        self.ids_by_name.entry(topic.namespace.clone()).or_default().insert(topic.name.clone(), topic.id);
        if !topic.deleted {
            *self.non_deleted_by_namespace.entry(topic.namespace.clone()).or_default() += 1;
            self.non_deleted_total += 1;
        }
    }

    fn remove_from_indexes(&mut self, topic: &Topic) {
        if let Some(names) = self.ids_by_name.get_mut(&topic.namespace) {
            names.remove(&topic.name);
            if names.is_empty() {
                self.ids_by_name.remove(&topic.namespace);
            }
        }
        if let Some(non_deleted_count) =
            self.non_deleted_by_namespace.get_mut(&topic.namespace).filter(|_| !topic.deleted)
        {
            *non_deleted_count -= 1;
            self.non_deleted_total -= 1;
            if *non_deleted_count == 0 {
                self.non_deleted_by_namespace.remove(&topic.namespace);
            }
        }
    }

    /// Puts a topic in the place of the one that has its number, and returns that one.
    fn swap(&mut self, topic: Topic) -> Topic {
        let old = std::mem::replace(&mut self.by_number[topic.id.0 as usize], topic.clone());
        self.remove_from_indexes(&old);
        self.add_to_indexes(&topic);
        old
    }

    /// Returns the number of topics, including deleted ones. It is also the next unused topic number.
    pub fn len_including_deleted(&self) -> usize {
        self.by_number.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    /// Returns the number of topics that are not deleted.
    pub fn non_deleted_count(&self) -> usize {
        self.non_deleted_total
    }

    /// Returns the number of a namespace's topics that are not deleted.
    pub fn non_deleted_count_in_namespace(&self, namespace: &str) -> usize {
        self.non_deleted_by_namespace.get(namespace).copied().unwrap_or(0)
    }

    /// Returns the number of namespaces with a topic that is not deleted.
    pub fn count_namespaces_with_topics(&self) -> usize {
        self.non_deleted_by_namespace.len()
    }

    /// Returns the number of topics in a namespace, including deleted ones.
    pub fn namespace_len_including_deleted(&self, namespace: &str) -> usize {
        self.ids_by_name.get(namespace).map_or(0, BTreeMap::len)
    }

    /// Returns the topics in order of their numbers.
    pub fn iter(&self) -> impl Iterator<Item = &Topic> {
        self.by_number.iter()
    }

    pub fn topic(&self, topic: TopicId) -> Option<&Topic> {
        self.by_number.get(topic.0 as usize)
    }

    pub fn find(&self, namespace: &str, name: &str) -> Option<&Topic> {
        self.topic(*self.ids_by_name.get(namespace)?.get(name)?)
    }

    /// Returns the marks of a lane, or the initial marks if its topic does not exist.
    pub fn lane_marks(&self, lane: LaneId) -> LaneMarks {
        self.topic(lane.topic()).map_or_else(LaneMarks::default, |topic| topic.lane_marks[lane.class() as usize])
    }

    pub(crate) fn create(&mut self, topic: Topic) {
        self.undo_log.push(UndoStep::Created);
        self.insert(topic);
    }

    /// Replaces the topic that has the same number, which must exist.
    pub(crate) fn replace(&mut self, topic: Topic) {
        let old = self.swap(topic);
        self.undo_log.push(UndoStep::Replaced(Box::new(old)));
    }

    /// Changes a topic, which must exist. A change of its name or of `deleted` needs [`replace`](Self::replace).
    pub(crate) fn change(&mut self, topic: TopicId, change: impl FnOnce(&mut Topic)) {
        let topic = &mut self.by_number[topic.0 as usize];
        self.undo_log.push(UndoStep::Changed(Box::new(topic.clone())));
        change(topic);
    }

    /// Makes all changes final, by discarding the undo log.
    pub(crate) fn commit(&mut self) {
        self.undo_log.clear();
    }

    pub(crate) fn savepoint(&self) -> usize {
        self.undo_log.len()
    }

    pub(crate) fn rollback(&mut self, savepoint: usize) {
        for undo in self.undo_log.split_off(savepoint).into_iter().rev() {
            match undo {
                UndoStep::Created => {
                    if let Some(topic) = self.by_number.pop() {
                        self.remove_from_indexes(&topic);
                    }
                }
                UndoStep::Replaced(topic) => drop(self.swap(*topic)),
                UndoStep::Changed(topic) => {
                    let number = topic.id.0 as usize;
                    self.by_number[number] = *topic;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::Class;
    use crate::memory::MemoryStore;
    use crate::record::default_topic_settings;
    use crate::store::Write;

    fn topic(number: u32, namespace: &str, name: &str) -> Topic {
        let settings = default_topic_settings();
        let lanes = Default::default();
        let namespace = namespace.to_owned();
        let name = name.to_owned();
        Topic {
            id: TopicId(number),
            namespace,
            name,
            settings,
            settings_version: 0,
            empty_at_last_sweep: false,
            deleted: false,
            namespace_paused: false,
            share: None,
            former_lease_durations: Default::default(),
            business_label_keys: Vec::new(),
            history_gap: None,
            former_retention_end_ms: 0,
            lane_marks: lanes,
        }
    }

    #[test]
    fn a_damaged_topic_is_not_reported_as_a_damaged_lane() {
        let topic_after_gap = TopicId(1);
        let keys = [keys::topic(topic_after_gap), keys::lane_marks(LaneId::new(topic_after_gap, Class::Normal))];
        let mut store = MemoryStore::default();
        store.write(keys.map(|key| Write::Put { key: key.into(), value: Vec::new() }).into());
        assert_eq!(Topics::load(&store).unwrap_err().0, corrupt_row_error("topic").0);
    }

    /// Fails if `rollback` keeps a new name, or does not restore the old one.
    #[test]
    fn a_number_that_was_given_away_is_taken_back() {
        let mut topics = Topics::default();
        topics.create(topic(0, "a", "mail"));
        topics.create(topic(1, "a", "push"));
        topics.commit();
        let savepoint = topics.savepoint();
        topics.replace(topic(0, "b", "mail"));
        topics.change(TopicId(0), |topic| topic.settings_version = 7);
        topics.create(topic(2, "a", "mail"));
        topics.replace(Topic { deleted: true, ..topic(1, "a", "push") });
        assert_eq!(
            (
                topics.non_deleted_count(),
                topics.non_deleted_count_in_namespace("a"),
                topics.count_namespaces_with_topics()
            ),
            (2, 1, 2)
        );
        let number = |topics: &Topics, namespace| topics.find(namespace, "mail").map(|topic| topic.id.0);
        assert_eq!(
            (number(&topics, "a"), number(&topics, "b"), topics.namespace_len_including_deleted("a")),
            (Some(2), Some(0), 2)
        );
        topics.rollback(savepoint);
        assert_eq!(
            (number(&topics, "a"), number(&topics, "b"), topics.namespace_len_including_deleted("b")),
            (Some(0), None, 0)
        );
        assert_eq!(
            (topics.len_including_deleted(), topics.topic(TopicId(0)).map(|topic| topic.settings_version)),
            (2, Some(0))
        );
        assert_eq!(
            (
                topics.non_deleted_count(),
                topics.non_deleted_count_in_namespace("a"),
                topics.namespace_len_including_deleted("a"),
                topics.count_namespaces_with_topics()
            ),
            (2, 2, 2, 1)
        );
    }
}
