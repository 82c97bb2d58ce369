//! Checks topics, their name index, namespaces, and the marks of lanes. The last argument of each `report` is the
//! consequence of the damage.

use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::record::{LaneMarks, Namespace, Topic, decode_highest_deleted_topic_version, decode_topic_id};
use crate::store::StoreError;

use super::{Verifier, describe};

impl Verifier<'_> {
    /// Checks the settings of namespaces, and that each topic's pause flag matches them.
    pub(super) fn check_namespaces(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::NAMESPACE_SETTINGS, |verifier, key, value| {
            match Namespace::from_value(value) {
                Ok(settings) if keys::namespace_settings(&settings.namespace) == key => {}
                Ok(_) => verifier.report(
                    key,
                    "the row contains the settings of another namespace",
                    describe::IMPACT_REPLICA_DIVERGES,
                ),
                Err(error) => verifier.report_unreadable(key, error),
            }
            Ok(())
        })?;
        for topic in self.topics_by_number.clone().into_iter().flatten() {
            let paused = crate::read::namespace_whose_pause_applies(self.store, &topic.namespace, &topic.name);
            if paused.is_ok_and(|paused| paused.is_some() != topic.namespace_paused) {
                self.report(
                    &keys::topic(topic.id),
                    "the pause flag does not match the pause of the namespace",
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
        }
        Ok(())
    }

    pub(super) fn check_topics(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::TOPIC, |verifier, key, value| {
            let expected = verifier.topics_by_number.len() as u32;
            let max = crate::machine::topic_numbers_max(verifier.meta.feature_level);
            let Some(number) = describe::parse_topic_number(key).filter(|number| *number < max) else {
                verifier.report(
                    key,
                    "the key is malformed, or the topic number is too large",
                    describe::IMPACT_REPLICA_HALTS,
                );
                return Ok(());
            };
            if number != expected {
                verifier.report(
                    key,
                    format!("the topic numbers have a gap: topic number {expected} is missing"),
                    describe::IMPACT_REPLICA_HALTS,
                );
            }
            // The gap was reported. Later topics are still checked under their own numbers, so `None` stands for a
            // missing or unreadable topic.
            verifier.topics_by_number.resize_with((number as usize).max(verifier.topics_by_number.len()), || None);
            match Topic::decode(TopicId(number), value) {
                Ok(topic) => verifier.topics_by_number.push(Some(topic)),
                Err(error) => {
                    verifier.topics_by_number.push(None);
                    verifier.report_unreadable(key, error);
                }
            }
            Ok(())
        })?;
        self.summary.topics = self.topics_by_number.iter().flatten().count() as u64;
        self.check_topic_names()
    }

    /// Checks that deleted topics have only ended triggers, and that none has a version above the stored highest
    /// version of deleted topics.
    pub(super) fn check_deleted_topics(&mut self) -> Result<(), StoreError> {
        let mut highest_version = 0;
        self.for_each_row(keys::DELETED_TOPIC_VERSION, |verifier, key, value| {
            match decode_highest_deleted_topic_version(value) {
                Ok(version) if key == keys::highest_deleted_topic_version() => highest_version = version,
                Ok(_) => verifier.report(key, "has a key longer than one byte", describe::IMPACT_ROW_UNREACHABLE),
                Err(error) => verifier.report_unreadable(key, error),
            }
            Ok(())
        })?;
        for topic in self.topics_by_number.clone().into_iter().flatten().filter(|topic| topic.deleted) {
            let key = keys::topic(topic.id);
            let unfinished = crate::read::unfinished_count(self.store, topic.id)?;
            if unfinished > 0 {
                self.report(
                    &key,
                    format!("is deleted, but {unfinished} triggers have not ended"),
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
            if topic.settings_version > highest_version {
                let message = format!(
                    "is deleted with version {}, above the stored highest, {highest_version}",
                    topic.settings_version
                );
                self.report(&key, message, describe::IMPACT_REPLICA_DIVERGES);
            }
        }
        Ok(())
    }

    fn check_topic_names(&mut self) -> Result<(), StoreError> {
        let mut valid_names = 0;
        self.for_each_row(keys::TOPIC_ID_BY_NAME, |verifier, key, value| {
            match decode_topic_id(value) {
                Ok(number) => {
                    let topic = verifier.topics_by_number.get(number.0 as usize).and_then(Option::as_ref);
                    let has_this_name =
                        topic.is_some_and(|topic| keys::topic_number_by_name(&topic.namespace, &topic.name) == key);
                    if has_this_name {
                        valid_names += 1;
                    } else {
                        verifier.report(
                            key,
                            format!("refers to topic number {}, which is missing or has another name", number.0),
                            describe::IMPACT_REPLICA_DIVERGES,
                        );
                    }
                }
                Err(error) => verifier.report_unreadable(key, error),
            }
            Ok(())
        })?;
        if valid_names == self.summary.topics {
            return Ok(());
        }
        for topic in self.topics_by_number.clone().into_iter().flatten() {
            let key = keys::topic_number_by_name(&topic.namespace, &topic.name);
            if self.store.get(&key)?.is_none() {
                self.report(
                    &key,
                    format!("is missing, although topic number {} has this name", topic.id.0),
                    describe::IMPACT_REPLICA_DIVERGES,
                );
            }
        }
        Ok(())
    }

    pub(super) fn check_lanes(&mut self) -> Result<(), StoreError> {
        self.for_each_row(keys::LANE_MARKS, |verifier, key, value| {
            // The key is one byte for the table and four for the lane.
            let Some(lane) = verifier.known_lane_or_report(key).filter(|_| key.len() == 5) else { return Ok(()) };
            match LaneMarks::decode(value) {
                Ok(marks) if marks.encode() == value => {
                    if let Some(Some(topic)) = verifier.topics_by_number.get_mut(lane.topic().0 as usize) {
                        topic.lane_marks[lane.class() as usize] = marks;
                    }
                }
                Ok(_) => verifier.report(
                    key,
                    format!("the value has an invalid length of {} bytes", value.len()),
                    describe::IMPACT_REPLICA_HALTS,
                ),
                Err(error) => verifier.report_unreadable(key, error),
            }
            Ok(())
        })?;
        for topic in self.topics_by_number.clone().into_iter().flatten() {
            for class in Class::ALL {
                self.check_lane_marks(&topic, class);
            }
        }
        Ok(())
    }

    /// Checks the invariants of a lane's marks, whether or not they are stored.
    fn check_lane_marks(&mut self, topic: &Topic, class: Class) {
        let lane = LaneId::new(topic.id, class);
        let key = keys::lane_marks(lane);
        // Every trigger before the retention floor is past its retention. Findings call it the "forgotten mark".
        let LaneMarks { floor, retention_floor, released } = topic.lane_marks[class as usize];
        let watermark = Position::last_possible_at(self.watermark());
        if floor > watermark {
            let message =
                format!("the floor at {} is after the watermark of {}", describe::position(floor), watermark.due);
            self.report(&key, message, describe::IMPACT_TRIGGER_LOST);
        }
        if retention_floor > floor {
            let forgotten = describe::position(retention_floor);
            let floor = describe::position(floor);
            let message = format!("the forgotten mark at {forgotten} is beyond the floor at {floor}");
            self.report(&key, message, describe::IMPACT_TRIGGER_LOST);
        }
        if !class.is_deliverable() && floor > Position::MIN {
            self.report(&key, "a dead or blocked lane must not have a floor", describe::IMPACT_TRIGGER_LOST);
        }
        // The retry, dead and blocked classes sort after those of first attempts.
        if class >= Class::Retry && retention_floor > Position::MIN {
            self.report(&key, "only a first-attempt lane may have a forgotten mark", describe::IMPACT_REPLICA_DIVERGES);
        }
        if released.is_some_and(|released| released > watermark) {
            let message = format!("the released mark is after the watermark of {}", watermark.due);
            self.report(&key, message, describe::IMPACT_REPLICA_DIVERGES);
        }

        let is_paused_or_rate_limited = class.is_deliverable() && topic.is_paused_or_rate_limited();
        // Feature level 4 added lanes. If the topic was paused or rate-limited before that level, such a lane gets its
        // released mark only with its first row.
        let is_unused = || {
            crate::read::unfinished_and_completed_counts(self.store, lane).is_ok_and(|(unfinished, _)| unfinished == 0)
        };
        if is_paused_or_rate_limited != released.is_some()
            && !(is_paused_or_rate_limited && class.is_priority_retry_or_blocked() && is_unused())
        {
            let message = match is_paused_or_rate_limited {
                true => "the released mark is missing, although the topic is paused or rate-limited",
                false => "the released mark is set, although the lane is neither paused nor rate-limited",
            };
            self.report(&key, message, describe::IMPACT_REPLICA_DIVERGES);
        }
    }
}
