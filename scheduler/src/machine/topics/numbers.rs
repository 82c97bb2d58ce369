//! Assigns topic numbers. They are limited and shared by all namespaces, so the numbers of empty topics are reused.
//!
//! A topic is created on first use. In partitions and namespaces with many topics, the sweep marks the empty ones as
//! idle, and from feature level 4 on it also deletes them. An idle topic keeps its row until a new topic needs its
//! number.

use crate::keys;
use crate::lane::{Class, Generation, LaneId, Position, TopicId};
use crate::read;
use crate::record::{Lane, Topic, encode_topic_number};
use crate::reply::{Effect, Refusal};
use crate::store::StoreError;
use crate::upgrade::{LEVEL_0_2, LEVEL_0_4};

use super::limits as topic_limits;
use super::limits::TOPICS_MAX;
use crate::machine::{ApplyContext, Stop, TOPICS_PER_NAMESPACE_MAX, topic_numbers_max};

/// Maximum number of idle topics checked for one new topic. Some may be in use again.
const LOOKED_INTO_MAX: usize = 16;

impl ApplyContext<'_, '_> {
    /// Returns the topic with this name, creating it if necessary. With `of_domain`, the limit per namespace does not
    /// apply, because the business domains need only a few topics.
    pub(crate) fn topic_named(&mut self, namespace: &str, name: &str, of_domain: bool) -> Result<TopicId, Stop> {
        let found = self.topics.find(namespace, name);
        if let Some(topic) = found.filter(|topic| !topic.deleted) {
            return Ok(topic.id);
        }
        let id = if self.level >= LEVEL_0_4 {
            topic_limits::check(self.topics, namespace, name, of_domain)?;
            if let Some(deleted) = found {
                let topic = Topic { deleted: false, idle: false, ..deleted.clone() };
                return Ok(self.rewrite_topic(topic));
            }
            self.free_number()?
        } else {
            self.number_below_level_0_4(namespace, of_domain)?
        };
        let (number, corrected) = (self.topics.len() as u32, self.level >= LEVEL_0_2);
        let namespace_paused = corrected && read::paused_namespace(self.overlay, namespace, name)?.is_some();
        let mut settings = crate::record::default_settings();
        if corrected && name == crate::record::SERIES_TOPIC {
            // Every occurrence of a series has a timer, and ended timers are never read.
            settings.retention_ms = 1_000;
        }
        let topic = Topic {
            id,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            settings,
            version: 0,
            idle: false,
            deleted: false,
            namespace_paused,
            share: None,
            former_leases: Default::default(),
            lanes: Default::default(),
        };
        if id.0 < number {
            self.take_number(topic);
        } else {
            self.overlay.put(&keys::topic(id), topic.encode());
            self.overlay.put(&keys::topic_name(namespace, name), encode_topic_number(id));
            self.topics.create(topic);
        }
        if namespace_paused {
            // Pause just before this command, so that the trigger that creates the topic does not fire either.
            let generation = Generation::from_number(self.generation().number() - 1);
            self.store_topic(id, Position { due: self.now, generation });
        }
        Ok(id)
    }

    /// Returns the number of a topic that is deleted and empty, or else an unused one.
    fn free_number(&self) -> Result<TopicId, Refusal> {
        let (number, max) = (self.topics.len() as u32, topic_numbers_max(self.level));
        let has_deleted = self.topics.len() > self.topics.used();
        let find = || self.topics.iter().find(|topic| topic.deleted && topic.idle).map(|topic| topic.id);
        let reusable = has_deleted.then(find).flatten();
        reusable.or((number < max).then_some(TopicId(number))).ok_or(Refusal::TooManyTopics { max })
    }

    /// Returns an unused number, or at a limit that of an empty topic.
    fn number_below_level_0_4(&self, namespace: &str, of_domain: bool) -> Result<TopicId, Stop> {
        let number = self.topics.len() as u32;
        let corrected = self.level >= LEVEL_0_2;
        let tenant_full = self.topics.len_of(namespace) >= TOPICS_PER_NAMESPACE_MAX as usize && !of_domain;
        match (corrected && tenant_full, number >= TOPICS_MAX) {
            (false, false) => Ok(TopicId(number)),
            (false, true) if !corrected => Err(Refusal::TooManyTopics { max: TOPICS_MAX }.into()),
            (of_tenant, _) => {
                let max = if of_tenant { TOPICS_PER_NAMESPACE_MAX } else { TOPICS_MAX };
                let found = self.empty_topic(of_tenant.then_some(namespace))?;
                Ok(found.ok_or(Refusal::TooManyTopics { max })?)
            }
        }
    }

    /// Writes a topic whose flags have changed, and returns its number.
    fn rewrite_topic(&mut self, topic: Topic) -> TopicId {
        let id = topic.id;
        self.overlay.put(&keys::topic(id), topic.encode());
        self.topics.replace(topic);
        self.effect(Effect::LaneChanged { lane: LaneId::new(id, Class::Normal) });
        id
    }

    /// Updates a topic's idle flag, if topic numbers may become scarce. Returns the number of seeks used.
    pub(crate) fn note_idle(&mut self, id: TopicId) -> Result<usize, StoreError> {
        let Some(topic) = self.topics.topic(id) else { return Ok(0) };
        let half = |max: u32| max as usize / 2;
        let scarce = self.topics.len() >= half(TOPICS_MAX)
            || self.topics.len_of(&topic.namespace) >= half(TOPICS_PER_NAMESPACE_MAX);
        // A topic with explicit settings is kept even if it is empty.
        if self.level < LEVEL_0_2 || !scarce || topic.has_settings() {
            return Ok(0);
        }
        let idle = read::is_topic_empty(self.overlay, id, self.now)?;
        let deleted = topic.deleted || idle && self.level >= LEVEL_0_4;
        if (idle, deleted) != (topic.idle, topic.deleted) {
            let topic = Topic { idle, deleted, ..topic.clone() };
            self.rewrite_topic(topic);
        }
        Ok(3)
    }

    /// Finds an empty topic, in this namespace if one is given.
    fn empty_topic(&self, namespace: Option<&str>) -> Result<Option<TopicId>, StoreError> {
        let of_tenant = |topic: &&Topic| namespace.is_none_or(|namespace| namespace == topic.namespace);
        let idle = self.topics.iter().filter(|topic| topic.idle && !topic.has_settings()).filter(of_tenant);
        for topic in idle.take(LOOKED_INTO_MAX) {
            if read::is_topic_empty(self.overlay, topic.id, self.now)? {
                return Ok(Some(topic.id));
            }
        }
        Ok(None)
    }

    /// Creates a topic with the number of an empty one. Its lanes continue after the old positions. So old id rows that
    /// still refer to these lanes lie before the marks, and are invisible.
    fn take_number(&mut self, mut topic: Topic) {
        let id = topic.id;
        if let Some(old) = self.topics.topic(id) {
            self.overlay.delete(&keys::topic_name(&old.namespace, &old.name));
            topic.lanes = old.lanes;
        }
        self.overlay.put(&keys::topic(id), topic.encode());
        self.overlay.put(&keys::topic_name(&topic.namespace, &topic.name), encode_topic_number(id));
        self.topics.replace(topic);
        let here = self.here();
        for class in Class::ALL {
            let lane = LaneId::new(id, class);
            self.overlay.delete(&keys::live(lane));
            self.overlay.delete(&keys::done(lane));
            if class.is_first_attempt() {
                self.overlay.delete_range(&keys::run_from(lane, Position::MIN), &keys::lane_end(keys::RUN, lane));
                self.set_lane(lane, Lane { floor: here, forgotten: here, released: None });
            } else if self.topics.lane(lane).released.is_some() {
                // The namespace of the old topic is paused.
                self.set_lane(lane, Lane { released: None, ..self.topics.lane(lane) });
            }
        }
    }
}
