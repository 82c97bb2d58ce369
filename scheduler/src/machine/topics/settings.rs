//! Settings of topics and namespaces: limits, pause and resume.

use crate::command::{SetNamespace, SetPause, SetTopic};
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::read;
use crate::record::{EVERY_NAMESPACE, Lane, Namespace};
use crate::reply::{Effect, Refusal, Reply};
use crate::upgrade::{LEVEL_0_2, LEVEL_0_3, LEVEL_0_4};

use super::share;
use crate::machine::{ApplyContext, Stop, check};

impl ApplyContext<'_, '_> {
    /// Creates or replaces the settings of a topic.
    ///
    /// A pause or a rate limit stops firing at this point of the log. In each lane, later triggers stay scheduled until
    /// they are released. When both are removed, all held-back triggers that are due fire with this entry.
    pub(crate) fn set_topic(&mut self, command: SetTopic) -> Result<Reply, Stop> {
        check::namespace(&command.namespace)?;
        check::topic_name(&command.topic)?;
        let mut settings = command.settings.ok_or(Refusal::Invalid { field: "settings", expected: "present" })?;
        if self.level < LEVEL_0_2 {
            // The first release does not know these fields, and stores the row without them.
            (settings.pause, settings.target_ms) = (None, 0);
        }
        if self.level < LEVEL_0_3 {
            settings.max_run_ms = 0;
        }
        if self.level < LEVEL_0_4 {
            settings.pause_stamp = 0;
        }
        check::settings(&settings)?;
        if command.version == 0 {
            return Err(Refusal::Invalid { field: "version", expected: "counted from 1" }.into());
        }
        // An outdated version must not create a deleted topic again.
        let found = self.topics.find(&command.namespace, &command.topic).map_or(0, |topic| topic.version);
        if command.version < found {
            return Err(Refusal::StaleTopicVersion { given: command.version, found }.into());
        }
        if command.version == found {
            return Ok(Reply::Done);
        }

        let id = self.topic_for_settings(&command.namespace, &command.topic)?;
        let (level, now) = (self.level, self.now);
        self.topics.change(id, |topic| {
            if level >= LEVEL_0_3 {
                share::adapt(topic, &settings, now);
            }
            if level >= LEVEL_0_4 {
                topic.former_leases.record(topic.settings.lease_ms, settings.lease_ms, now);
            }
            SetPause::of_topic(&topic.namespace, &topic.name, &topic.settings).update_topic(&mut settings);
            topic.settings = settings;
            topic.version = command.version;
        });
        self.store_topic(id, self.here());
        Ok(Reply::Done)
    }

    /// Replaces the settings of a namespace.
    pub(crate) fn set_namespace(&mut self, command: SetNamespace) -> Result<Reply, Stop> {
        let SetNamespace { namespace, version, pause, settings, pause_stamp } = command;
        let stored = self.namespace_named(&namespace)?;
        if version <= stored.version {
            return Ok(Reply::Done);
        }
        let pause_stamp = if self.level < LEVEL_0_4 { 0 } else { pause_stamp };
        let mut row = Namespace { namespace, version, pause, settings, pause_stamp };
        row.update_pause(&stored.stamped_pause());
        self.store_namespace(row)
    }

    /// Pauses or resumes a topic or a namespace, unless it has a newer pause or resume.
    pub(crate) fn set_pause(&mut self, command: &SetPause) -> Result<Reply, Stop> {
        if command.topic.is_empty() {
            let mut row = self.namespace_named(&command.namespace)?;
            return if row.update_pause(command) { self.store_namespace(row) } else { Ok(Reply::Done) };
        }
        check::namespace(&command.namespace)?;
        check::topic_name(&command.topic)?;
        let found = self.topics.find(&command.namespace, &command.topic);
        if command.stamp > found.map_or(0, |topic| topic.settings.pause_stamp) {
            let id = self.topic_for_settings(&command.namespace, &command.topic)?;
            self.topics.change(id, |topic| {
                command.update_topic(&mut topic.settings);
            });
            self.store_topic(id, self.here());
        }
        Ok(Reply::Done)
    }

    /// Returns the topic that gets settings or a pause. Every partition must store them, also one that is full. So from
    /// feature level 4 on the wider limits apply, and the leader of partition 0 checks the others for a new topic.
    fn topic_for_settings(&mut self, namespace: &str, name: &str) -> Result<TopicId, Stop> {
        self.topic_named(namespace, name, self.level >= LEVEL_0_4)
    }

    fn namespace_named(&self, name: &str) -> Result<Namespace, Stop> {
        if name != EVERY_NAMESPACE {
            check::namespace(name)?;
        }
        Ok(read::namespace(self.overlay, name)?)
    }

    /// Writes a changed namespace, and pauses or resumes its topics.
    fn store_namespace(&mut self, row: Namespace) -> Result<Reply, Stop> {
        self.overlay.put(&keys::namespace(&row.namespace), row.to_value());
        self.effect(Effect::NamespaceChanged(Box::new(row)));
        let mut changed = Vec::new();
        for topic in self.topics.iter() {
            let paused = read::paused_namespace(self.overlay, &topic.namespace, &topic.name)?.is_some();
            if paused != topic.namespace_paused {
                changed.push((topic.id, paused));
            }
        }
        for (id, paused) in changed {
            self.topics.change(id, |topic| topic.namespace_paused = paused);
            self.store_topic(id, self.here());
        }
        Ok(Reply::Done)
    }

    /// Holds back a lane that did not exist when its topic was paused or rate-limited. Call it before inserting a row.
    pub(crate) fn hold_with_topic(&mut self, lane: LaneId) -> Result<(), Stop> {
        let marks = self.topics.lane(lane);
        if lane.class().needs_level_0_4() && marks.released.is_none() && self.topic_of(lane)?.is_held() {
            self.set_lane(lane, Lane { released: Some(self.here()), ..marks });
        }
        Ok(())
    }

    /// Writes a changed topic, and starts or stops holding back its lanes at `here`.
    pub(crate) fn store_topic(&mut self, id: TopicId, here: Position) {
        let Some(topic) = self.topics.topic(id) else { return };
        let held = topic.is_held();
        self.overlay.put(&keys::topic(id), topic.encode());
        let has_all_lanes = self.level >= LEVEL_0_4;
        for class in Class::DELIVERED.into_iter().filter(|class| has_all_lanes || !class.needs_level_0_4()) {
            let lane = LaneId::new(id, class);
            let marks = self.topics.lane(lane);
            let released = match marks.released {
                None if held => Some(here),
                Some(released) if !held => {
                    self.fire_held(lane, released, here);
                    None
                }
                unchanged => unchanged,
            };
            self.set_lane(lane, Lane { released, ..marks });
        }
    }
}
