//! Checks topics, their name index, namespaces, and the marks of lanes.

use super::{Check, describe};
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::{Lane, Namespace, Topic, decode_deleted_version, decode_topic_number};
use crate::store::StoreError;

impl Check<'_> {
    /// Checks the settings of namespaces, and that each topic's pause flag matches them.
    pub(super) fn namespaces(&mut self) -> Result<(), StoreError> {
        self.table(keys::NAMESPACE, |check, key, value| {
            match Namespace::from_value(value) {
                Ok(found) if keys::namespace(&found.namespace) == key => {}
                Ok(_) => check.report(key, "the row contains the settings of another namespace", describe::DIVERGES),
                Err(error) => check.unreadable(key, error),
            }
            Ok(())
        })?;
        for topic in self.topics.clone().into_iter().flatten() {
            let paused = crate::read::paused_namespace(self.store, &topic.namespace, &topic.name);
            if paused.is_ok_and(|paused| paused.is_some() != topic.namespace_paused) {
                self.report(
                    &keys::topic(topic.id),
                    "the pause flag does not match the pause of the namespace",
                    describe::DIVERGES,
                );
            }
        }
        Ok(())
    }

    pub(super) fn topics(&mut self) -> Result<(), StoreError> {
        self.table(keys::TOPIC, |check, key, value| {
            let expected = check.topics.len() as u32;
            let max = crate::machine::topic_numbers_max(check.meta.feature_level);
            let Some(number) = describe::topic_number(key).filter(|number| *number < max) else {
                check.report(key, "the key is malformed, or the topic number is too large", describe::HALTS);
                return Ok(());
            };
            if number != expected {
                check.report(
                    key,
                    format!("the topic numbers have a gap: topic number {expected} is missing"),
                    describe::HALTS,
                );
            }
            // The gap was reported. Later topics are still checked under their own numbers.
            check.topics.resize_with((number as usize).max(check.topics.len()), || None);
            match Topic::decode(TopicId(number), value) {
                Ok(topic) => check.topics.push(Some(topic)),
                Err(error) => {
                    check.topics.push(None);
                    check.unreadable(key, error);
                }
            }
            Ok(())
        })?;
        self.summary.topics = self.topics.iter().flatten().count() as u64;
        self.names()
    }

    /// Checks that deleted topics have only ended triggers, and that the stored highest version covers theirs.
    pub(super) fn deleted_topics(&mut self) -> Result<(), StoreError> {
        let mut highest = 0;
        self.table(keys::DELETED_VERSION, |check, key, value| {
            match decode_deleted_version(value) {
                Ok(version) if key == keys::deleted_version() => highest = version,
                Ok(_) => check.report(key, "has a key longer than one byte", describe::UNREACHABLE),
                Err(error) => check.unreadable(key, error),
            }
            Ok(())
        })?;
        for topic in self.topics.clone().into_iter().flatten().filter(|topic| topic.deleted) {
            let (key, unfinished) = (keys::topic(topic.id), crate::read::unfinished_count(self.store, topic.id)?);
            if unfinished > 0 {
                self.report(&key, format!("is deleted, but {unfinished} triggers have not ended"), describe::DIVERGES);
            }
            if topic.version > highest {
                let wrong = format!("is deleted with version {}, above the stored highest, {highest}", topic.version);
                self.report(&key, wrong, describe::DIVERGES);
            }
        }
        Ok(())
    }

    fn names(&mut self) -> Result<(), StoreError> {
        let mut names = 0;
        self.table(keys::TOPIC_NAME, |check, key, value| {
            match decode_topic_number(value) {
                Ok(number) => {
                    let topic = check.topics.get(number.0 as usize).and_then(Option::as_ref);
                    let same = topic.is_some_and(|topic| keys::topic_name(&topic.namespace, &topic.name) == key);
                    if same {
                        names += 1;
                    } else {
                        check.report(
                            key,
                            format!("refers to topic number {}, which is missing or has another name", number.0),
                            describe::DIVERGES,
                        );
                    }
                }
                Err(error) => check.unreadable(key, error),
            }
            Ok(())
        })?;
        if names == self.summary.topics {
            return Ok(());
        }
        for topic in self.topics.clone().into_iter().flatten() {
            let key = keys::topic_name(&topic.namespace, &topic.name);
            if self.store.get(&key)?.is_none() {
                self.report(
                    &key,
                    format!("is missing, although topic number {} has this name", topic.id.0),
                    describe::DIVERGES,
                );
            }
        }
        Ok(())
    }

    pub(super) fn lanes(&mut self) -> Result<(), StoreError> {
        self.table(keys::LANE, |check, key, value| {
            let Some(lane) = check.lane_in(key).filter(|_| key.len() == 5) else { return Ok(()) };
            match Lane::decode(value) {
                Ok(marks) if marks.encode() == value => {
                    if let Some(Some(topic)) = check.topics.get_mut(lane.topic().0 as usize) {
                        topic.lanes[lane.class() as usize] = marks;
                    }
                }
                Ok(_) => check.report(
                    key,
                    format!("the value has an invalid length of {} bytes", value.len()),
                    describe::HALTS,
                ),
                Err(error) => check.unreadable(key, error),
            }
            Ok(())
        })?;
        for topic in self.topics.clone().into_iter().flatten() {
            for class in Class::ALL {
                self.lane_marks(&topic, class);
            }
        }
        Ok(())
    }

    /// Checks the invariants of a lane's marks, whether or not they are stored.
    fn lane_marks(&mut self, topic: &Topic, class: Class) {
        let lane = LaneId::new(topic.id, class);
        let key = keys::lane(lane);
        let Lane { floor, forgotten, released } = topic.lanes[class as usize];
        let watermark = Position::end_of(self.watermark());
        if floor > watermark {
            let wrong =
                format!("the floor at {} is after the watermark of {}", describe::position(floor), watermark.due);
            self.report(&key, wrong, describe::LOST);
        }
        if forgotten > floor {
            let (forgotten, floor) = (describe::position(forgotten), describe::position(floor));
            let wrong = format!("the forgotten mark at {forgotten} is beyond the floor at {floor}");
            self.report(&key, wrong, describe::LOST);
        }
        if !class.is_delivered() && floor > Position::MIN {
            self.report(&key, "a dead or blocked lane must not have a floor", describe::LOST);
        }
        if class >= Class::Retry && forgotten > Position::MIN {
            self.report(&key, "only a first-attempt lane may have a forgotten mark", describe::DIVERGES);
        }
        if released.is_some_and(|released| released > watermark) {
            let wrong = format!("the released mark is after the watermark of {}", watermark.due);
            self.report(&key, wrong, describe::DIVERGES);
        }

        let held = class.is_delivered() && topic.is_held();
        // A topic that was held below feature level 4 gets the mark of such a lane with the lane's first row.
        let is_unused = || crate::read::lane_counts(self.store, lane).is_ok_and(|(live, _)| live == 0);
        if held != released.is_some() && !(held && class.needs_level_0_4() && is_unused()) {
            let wrong = match held {
                true => "the released mark is missing, although the topic is paused or rate-limited",
                false => "the released mark is set, although the lane is neither paused nor rate-limited",
            };
            self.report(&key, wrong, describe::DIVERGES);
        }
    }
}
