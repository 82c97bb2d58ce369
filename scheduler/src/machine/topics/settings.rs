//! Settings of topics and namespaces: limits, pause and resume.
//!
//! A topic is **held back** while it is paused or rate-limited. Its lanes then have a released mark, after which
//! nothing fires. Settings are ordered by their version, and pauses and resumes by their stamp.

use crate::command::{SetNamespace, SetPause, SetTopic};
use crate::keys;
use crate::lane::{Class, LaneId, Position, TopicId};
use crate::machine::lanes::record_firing_of_held_back;
use crate::machine::{CommandError, PartitionWriter, check, history, invalid};
use crate::read;
use crate::record::{EVERY_NAMESPACE, LaneMarks, Namespace, Topic, default_retry_policy};
use crate::reply::{Effect, Refusal, Reply};
use crate::upgrade::ApplyRule;

use super::limits::TopicCreationLimits;
use super::numbers::{find_or_create_topic, rewrite_topic};
use super::share;

/// Creates or replaces the settings of a topic.
///
/// A pause or a rate limit stops firing at this point of the log. In each lane, later triggers stay scheduled until
/// they are released. When both are removed, all held-back triggers that are due fire with this entry.
pub(crate) fn set_topic(partition: &mut PartitionWriter<'_, '_>, command: SetTopic) -> Result<Reply, CommandError> {
    check::namespace(&command.namespace)?;
    check::topic_name(&command.topic)?;
    let mut settings = command.settings.ok_or(Refusal::Invalid { field: "settings", expected: "present" })?;
    if !partition.has(ApplyRule::PauseReasonAndLatenessTarget) {
        // The first release does not know these fields, and stores the row without them.
        settings.pause = None;
        settings.lateness_target_ms = 0;
    }
    if !partition.has(ApplyRule::MaxRunTime) {
        settings.max_run_ms = 0;
    }
    if !partition.has(ApplyRule::StampedPauses) {
        settings.pause_stamp = 0;
    }
    if !partition.has(ApplyRule::KeepHistory) {
        settings.history = 0;
    }
    if !partition.has(ApplyRule::TopicDeadlineAndRetryOrigin) {
        settings.deadline_ms = 0;
        settings.retry_origin = None;
    }
    check::topic_settings(&settings)?;
    if command.version == 0 {
        return Err(invalid("version", "counted from 1"));
    }
    // An outdated version must not create a deleted topic again.
    let stored_version =
        partition.topics.find(&command.namespace, &command.topic).map_or(0, |topic| topic.settings_version);
    if command.version < stored_version {
        return Err(Refusal::StaleTopicVersion { given: command.version, found: stored_version }.into());
    }
    if command.version == stored_version {
        return Ok(Reply::Done);
    }

    let id = find_or_create_for_settings(partition, &command.namespace, &command.topic)?;
    history::record_outgoing_settings(partition, &command.namespace, &command.topic)?;

    partition.topics.change(id, |topic| {
        if ApplyRule::LimitShares.applies_at(partition.feature_level) {
            share::adapt_to_settings(topic, &settings, partition.now);
        }
        if ApplyRule::RememberFormerLeases.applies_at(partition.feature_level) {
            topic.former_lease_durations.record_if_shortened(topic.settings.lease_ms, settings.lease_ms, partition.now);
        }
        // A stored pause or resume that is newer than the one in the new settings stays in force.
        SetPause::from_topic_settings(&topic.namespace, &topic.name, &topic.settings).apply_if_newer(&mut settings);
        topic.settings = settings;
        topic.settings_version = command.version;
    });
    store_topic_and_update_marks(partition, id, partition.position_if_due_now());
    Ok(Reply::Done)
}

/// Gives the default retry policy of the level in force to the topics that were never configured, or are deleted. A
/// configured topic keeps its policy, because one that was chosen looks like one that was copied from the default.
pub(crate) fn update_default_retry_policies(partition: &mut PartitionWriter<'_, '_>) {
    let has_default = |topic: &&Topic| topic.settings_version == 0 || topic.deleted;
    let topics: Vec<Topic> = partition.topics.iter().filter(has_default).cloned().collect();
    for mut topic in topics {
        topic.settings.retry = Some(default_retry_policy(partition.feature_level));
        rewrite_topic(partition, topic);
    }
}

/// Replaces the settings of a namespace.
pub(crate) fn set_namespace(
    partition: &mut PartitionWriter<'_, '_>,
    command: SetNamespace,
) -> Result<Reply, CommandError> {
    let SetNamespace { namespace, version, pause, settings, pause_stamp } = command;
    let stored = load_namespace(partition, &namespace)?;
    if version <= stored.version {
        return Ok(Reply::Done);
    }
    let pause_stamp = if !partition.has(ApplyRule::StampedPauses) { 0 } else { pause_stamp };
    let mut row = Namespace { namespace, version, pause, settings, pause_stamp };
    row.apply_pause_if_newer(&stored.to_pause_command());
    store_namespace(partition, row)
}

/// Pauses or resumes a topic or a namespace, unless it has a newer pause or resume.
pub(crate) fn set_pause(partition: &mut PartitionWriter<'_, '_>, command: &SetPause) -> Result<Reply, CommandError> {
    if command.topic.is_empty() {
        let mut row = load_namespace(partition, &command.namespace)?;
        return if row.apply_pause_if_newer(command) { store_namespace(partition, row) } else { Ok(Reply::Done) };
    }
    check::namespace(&command.namespace)?;
    check::topic_name(&command.topic)?;
    let stored_topic = partition.topics.find(&command.namespace, &command.topic);
    if command.stamp > stored_topic.map_or(0, |topic| topic.settings.pause_stamp) {
        let id = find_or_create_for_settings(partition, &command.namespace, &command.topic)?;
        partition.topics.change(id, |topic| {
            command.apply_if_newer(&mut topic.settings);
        });
        store_topic_and_update_marks(partition, id, partition.position_if_due_now());
    }
    Ok(Reply::Done)
}

/// Finds or creates the topic that gets settings or a pause.
///
/// Every partition must store them, even one that has reached the normal limits. So the relaxed limits apply here, and
/// the leader of partition 0 checks the normal ones for a new topic.
fn find_or_create_for_settings(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    name: &str,
) -> Result<TopicId, CommandError> {
    let limits = if partition.has(ApplyRule::RelaxedTopicLimitForSettings) {
        TopicCreationLimits::Relaxed
    } else {
        TopicCreationLimits::Normal
    };
    find_or_create_topic(partition, namespace, name, limits)
}

fn load_namespace(partition: &PartitionWriter<'_, '_>, name: &str) -> Result<Namespace, CommandError> {
    if name != EVERY_NAMESPACE {
        check::namespace(name)?;
    }
    Ok(read::namespace(partition.buffered_store, name)?)
}

/// Writes a changed namespace, and pauses or resumes its topics.
fn store_namespace(partition: &mut PartitionWriter<'_, '_>, row: Namespace) -> Result<Reply, CommandError> {
    partition.buffered_store.put(&keys::namespace_settings(&row.namespace), row.to_value());
    partition.push_effect(Effect::NamespaceChanged(Box::new(row)));
    let mut changed_topics = Vec::new();
    for topic in partition.topics.iter() {
        let paused =
            read::namespace_whose_pause_applies(partition.buffered_store, &topic.namespace, &topic.name)?.is_some();
        if paused != topic.namespace_paused {
            changed_topics.push((topic.id, paused));
        }
    }
    for (id, paused) in changed_topics {
        partition.topics.change(id, |topic| topic.namespace_paused = paused);
        store_topic_and_update_marks(partition, id, partition.position_if_due_now());
    }
    Ok(Reply::Done)
}

/// Holds back a lane that did not exist when its topic was paused or rate-limited, because its class was added with
/// feature level 4. Call it before inserting a row.
pub(crate) fn init_released_mark_if_needed(
    partition: &mut PartitionWriter<'_, '_>,
    lane: LaneId,
) -> Result<(), CommandError> {
    let marks = partition.topics.lane_marks(lane);
    if lane.class().is_priority_retry_or_blocked()
        && marks.released.is_none()
        && partition.topic_of(lane)?.is_paused_or_rate_limited()
    {
        partition.set_lane_marks(lane, LaneMarks { released: Some(partition.position_if_due_now()), ..marks });
    }
    Ok(())
}

/// Writes a changed topic, and starts or stops holding back its lanes at `position`. With the writer's
/// `position_if_due_now`, that is just after every trigger that has been due so far.
pub(crate) fn store_topic_and_update_marks(partition: &mut PartitionWriter<'_, '_>, id: TopicId, position: Position) {
    let Some(topic) = partition.topics.topic(id) else { return };
    let is_held_back = topic.is_paused_or_rate_limited();
    partition.buffered_store.put(&keys::topic(id), topic.encode());
    let has_all_lanes = partition.has(ApplyRule::RetryLanesByPriority);
    for class in Class::DELIVERABLE.into_iter().filter(|class| has_all_lanes || !class.is_priority_retry_or_blocked()) {
        let lane = LaneId::new(id, class);
        let marks = partition.topics.lane_marks(lane);
        let released = match marks.released {
            None if is_held_back => Some(position),
            Some(released) if !is_held_back => {
                record_firing_of_held_back(partition, lane, released, position);
                None
            }
            unchanged => unchanged,
        };
        partition.set_lane_marks(lane, LaneMarks { released, ..marks });
    }
}
