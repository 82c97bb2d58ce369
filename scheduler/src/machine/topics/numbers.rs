//! Assigns topic numbers ([`TopicId`]). They are limited and shared by all namespaces, so the numbers of empty topics
//! are reused.
//!
//! A topic is created on first use. In partitions and namespaces with many topics, the sweep marks the empty ones as
//! *idle* (the flag `empty_at_last_sweep`), and from feature level 4 on also as deleted. Such a topic keeps its row
//! until a new topic needs its number.

use crate::keys;
use crate::lane::{Class, Generation, LaneId, Position, TopicId};
use crate::machine::{CommandError, PartitionWriter, TOPICS_PER_NAMESPACE_MAX, topic_numbers_max};
use crate::read;
use crate::record::{LaneMarks, Topic, encode_topic_id};
use crate::reply::{Effect, Refusal};
use crate::store::StoreError;
use crate::upgrade::ApplyRule;

use super::limits as topic_limits;
use super::limits::{LEGACY_OR_RELAXED_TOPICS_MAX, TopicCreationLimits};
use super::settings::store_topic_and_update_marks;

/// Maximum number of idle topics checked for one new topic. Some may be in use again.
const IDLE_CANDIDATES_MAX: usize = 16;

/// Returns the number of the topic with this name, creating the topic if necessary.
pub(crate) fn find_or_create_topic(
    partition: &mut PartitionWriter<'_, '_>,
    namespace: &str,
    name: &str,
    limits: TopicCreationLimits,
) -> Result<TopicId, CommandError> {
    let stored_topic = partition.topics.find(namespace, name);
    if let Some(topic) = stored_topic.filter(|topic| !topic.deleted) {
        return Ok(topic.id);
    }
    let id = if partition.has(ApplyRule::TopicReserves) {
        topic_limits::check_room_for_new_topic(partition.topics, namespace, name, limits)?;
        if let Some(deleted) = stored_topic {
            let topic = Topic { deleted: false, empty_at_last_sweep: false, ..deleted.clone() };
            return Ok(rewrite_topic(partition, topic));
        }
        find_free_number(partition)?
    } else {
        find_legacy_number(partition, namespace, limits)?
    };
    let next_unused = partition.topics.len_including_deleted() as u32;
    // The pause may be that of the topic's own namespace, or that of all namespaces.
    let namespace_paused = partition.has(ApplyRule::NamespaceSettings)
        && read::namespace_whose_pause_applies(partition.buffered_store, namespace, name)?.is_some();
    let mut settings = crate::record::default_topic_settings_at(partition.feature_level);
    if partition.has(ApplyRule::ShortSeriesTimerRetention) && name == crate::record::SERIES_TIMER_TOPIC {
        // Every occurrence of a series has a timer, and ended timers are never read.
        settings.retention_ms = 1_000;
    }
    let topic = Topic {
        id,
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        settings,
        settings_version: 0,
        empty_at_last_sweep: false,
        deleted: false,
        namespace_paused,
        share: None,
        former_lease_durations: Default::default(),
        business_label_keys: Vec::new(),
        history_gap: None,
        former_retention_end_ms: 0,
        lane_marks: Default::default(),
    };
    if id.0 < next_unused {
        reuse_number(partition, topic);
    } else {
        partition.buffered_store.put(&keys::topic(id), topic.encode());
        partition.buffered_store.put(&keys::topic_number_by_name(namespace, name), encode_topic_id(id));
        partition.topics.create(topic);
    }
    if namespace_paused {
        // Pause just before this command, so that the trigger that creates the topic does not fire either.
        let generation = Generation::from_number(partition.command_generation().number() - 1);
        store_topic_and_update_marks(partition, id, Position { due: partition.now, generation });
    }
    Ok(id)
}

/// Returns the number of a topic that is deleted and empty, or else an unused one.
fn find_free_number(partition: &PartitionWriter<'_, '_>) -> Result<TopicId, Refusal> {
    let next_unused = partition.topics.len_including_deleted() as u32;
    let max = topic_numbers_max(partition.feature_level);
    let has_deleted = partition.topics.len_including_deleted() > partition.topics.non_deleted_count();
    let find =
        || partition.topics.iter().find(|topic| topic.deleted && topic.empty_at_last_sweep).map(|topic| topic.id);
    let reusable = has_deleted.then(find).flatten();
    reusable.or((next_unused < max).then_some(TopicId(next_unused))).ok_or(Refusal::TooManyTopics { max })
}

/// Chooses a number by the rules below feature level 4: an unused one, or at a limit that of an empty topic. Under
/// these rules, a partition has at most `LEGACY_OR_RELAXED_TOPICS_MAX` topics.
fn find_legacy_number(
    partition: &PartitionWriter<'_, '_>,
    namespace: &str,
    limits: TopicCreationLimits,
) -> Result<TopicId, CommandError> {
    let next_unused = partition.topics.len_including_deleted() as u32;
    let has_limit_and_reuse = partition.has(ApplyRule::TopicLimitAndReuse);
    let is_namespace_full =
        partition.topics.namespace_len_including_deleted(namespace) >= TOPICS_PER_NAMESPACE_MAX as usize;
    if has_limit_and_reuse && is_namespace_full && limits == TopicCreationLimits::Normal {
        return Ok(find_empty_topic(partition, Some(namespace))?
            .ok_or(Refusal::TooManyTopics { max: TOPICS_PER_NAMESPACE_MAX })?);
    }
    if next_unused < LEGACY_OR_RELAXED_TOPICS_MAX {
        return Ok(TopicId(next_unused));
    }
    let reusable = if has_limit_and_reuse { find_empty_topic(partition, None)? } else { None };
    Ok(reusable.ok_or(Refusal::TooManyTopics { max: LEGACY_OR_RELAXED_TOPICS_MAX })?)
}

/// Writes a topic whose flags or history gap have changed, and returns its number.
pub(crate) fn rewrite_topic(partition: &mut PartitionWriter<'_, '_>, topic: Topic) -> TopicId {
    let id = topic.id;
    partition.buffered_store.put(&keys::topic(id), topic.encode());
    partition.topics.replace(topic);
    partition.push_effect(Effect::LaneOrTopicChanged { lane: LaneId::new(id, Class::Normal) });
    id
}

/// Updates a topic's idle flag, if topic numbers may become scarce. Returns its cost for the sweep: the number of seeks
/// in the store.
pub(crate) fn update_idle_and_deleted_flags(
    partition: &mut PartitionWriter<'_, '_>,
    id: TopicId,
) -> Result<usize, StoreError> {
    let Some(topic) = partition.topics.topic(id) else { return Ok(0) };
    let half = |max: u32| max as usize / 2;
    let are_numbers_scarce = partition.topics.len_including_deleted() >= half(LEGACY_OR_RELAXED_TOPICS_MAX)
        || partition.topics.namespace_len_including_deleted(&topic.namespace) >= half(TOPICS_PER_NAMESPACE_MAX);
    // A topic with explicit settings is kept even if it is empty.
    if !partition.has(ApplyRule::TopicLimitAndReuse) || !are_numbers_scarce || topic.has_explicit_settings() {
        return Ok(0);
    }
    let idle = read::is_topic_empty(partition.buffered_store, id, partition.now)?;
    let deleted = topic.deleted || idle && partition.has(ApplyRule::DeleteTopics);
    if (idle, deleted) != (topic.empty_at_last_sweep, topic.deleted) {
        let topic = Topic { empty_at_last_sweep: idle, deleted, ..topic.clone() };
        rewrite_topic(partition, topic);
    }
    // The check has searched the trigger rows, the history and the runs.
    Ok(3)
}

/// Finds an empty topic, in this namespace if one is given.
fn find_empty_topic(
    partition: &PartitionWriter<'_, '_>,
    namespace: Option<&str>,
) -> Result<Option<TopicId>, StoreError> {
    let is_in_namespace = |topic: &&Topic| namespace.is_none_or(|namespace| namespace == topic.namespace);
    let idle = partition
        .topics
        .iter()
        .filter(|topic| topic.empty_at_last_sweep && !topic.has_explicit_settings())
        .filter(is_in_namespace);
    for topic in idle.take(IDLE_CANDIDATES_MAX) {
        if read::is_topic_empty(partition.buffered_store, topic.id, partition.now)? {
            return Ok(Some(topic.id));
        }
    }
    Ok(None)
}

/// Creates a topic with the number of an empty one. The index from trigger ids to positions may still have rows of the
/// old topic. The lanes therefore continue after the old positions, so that those rows point before the lanes' marks,
/// and are invisible.
fn reuse_number(partition: &mut PartitionWriter<'_, '_>, mut topic: Topic) {
    let id = topic.id;
    if let Some(old) = partition.topics.topic(id) {
        partition.buffered_store.delete(&keys::topic_number_by_name(&old.namespace, &old.name));
        topic.lane_marks = old.lane_marks;
    }
    partition.buffered_store.put(&keys::topic(id), topic.encode());
    partition.buffered_store.put(&keys::topic_number_by_name(&topic.namespace, &topic.name), encode_topic_id(id));
    partition.topics.replace(topic);
    let start = partition.position_if_due_now();
    for class in Class::ALL {
        let lane = LaneId::new(id, class);
        partition.buffered_store.delete(&keys::unfinished_counter(lane));
        partition.buffered_store.delete(&keys::completions_counter(lane));
        if partition.has(ApplyRule::Deadlines) {
            partition.buffered_store.delete(&keys::expired_counter(lane));
        }
        if class.is_first_attempt() {
            partition.buffered_store.delete_range(
                &keys::first_run_key_for(lane, Position::MIN),
                &keys::first_key_after_lane(keys::RUN, lane),
            );
            // Every trigger before the mark `retention_floor` counts as past its retention.
            partition.set_lane_marks(lane, LaneMarks { floor: start, retention_floor: start, released: None });
        } else if partition.topics.lane_marks(lane).released.is_some() {
            // The namespace of the old topic is paused.
            partition.set_lane_marks(lane, LaneMarks { released: None, ..partition.topics.lane_marks(lane) });
        }
    }
}
