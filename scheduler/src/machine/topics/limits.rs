//! The limits on the topics and namespaces of a partition.
//!
//! Every replica keeps all topics in memory, and lists, the sweep and the wheel visit each of them. So their total is
//! limited. To keep one namespace from locking out the others, each has a **reserve** of topics that it may create even
//! when that total is reached.

use crate::record::is_built_in_topic;
use crate::reply::Refusal;
use crate::state::topics::Topics;
use crate::upgrade::ApplyRule;

/// Maximum number of topics of one namespace.
pub const TOPICS_PER_NAMESPACE_MAX: u32 = 1_024;

/// The number of topics at which only the reserves of namespaces are left. Since feature level 4.
pub const TOPICS_PER_PARTITION_SOFT_MAX: u32 = 16_384;

/// The number of topics that a namespace can have however many the others have. Since feature level 4.
pub const TOPICS_RESERVED_PER_NAMESPACE: u32 = 32;

/// Maximum number of namespaces that have topics.
pub const NAMESPACES_MAX: u32 = 4_096;

/// Maximum number of topics below feature level 4. From that level on, it is the relaxed limit for one namespace.
pub(crate) const LEGACY_OR_RELAXED_TOPICS_MAX: u32 = 4_096;

/// Returns how many topic numbers exist. From feature level 4 on, they cover all reserves, built-in topics, and deleted
/// topics that still retain triggers.
pub(crate) fn topic_numbers_max(level: u32) -> u32 {
    if ApplyRule::TopicReserves.applies_at(level) { 1 << 19 } else { LEGACY_OR_RELAXED_TOPICS_MAX }
}

/// The limits that apply to the creation of a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicCreationLimits {
    /// For the triggers of callers.
    Normal,
    /// For the triggers of businesses, and for settings. A purchase must not fail because callers have used up their
    /// topics.
    Relaxed,
}

/// Rejects a new topic that a caller's trigger could not create at feature level 4.
pub fn check_limits_for_new_topic(topics: &Topics, namespace: &str, name: &str) -> Result<(), Refusal> {
    check_room_for_new_topic(topics, namespace, name, TopicCreationLimits::Normal)
}

/// Rejects a new topic that would exceed a limit of feature level 4.
pub(crate) fn check_room_for_new_topic(
    topics: &Topics,
    namespace: &str,
    name: &str,
    limits: TopicCreationLimits,
) -> Result<(), Refusal> {
    let is_relaxed = limits == TopicCreationLimits::Relaxed;
    // Built-in topics are those that the server needs itself.
    let namespace_topics = topics.non_deleted_count_in_namespace(namespace) as u32;
    let is_built_in = is_built_in_topic(name);
    let namespaces_max = if is_relaxed || is_built_in { 2 * NAMESPACES_MAX } else { NAMESPACES_MAX };
    if namespace_topics == 0 && topics.count_namespaces_with_topics() as u32 >= namespaces_max {
        return Err(Refusal::TooManyNamespaces { max: namespaces_max });
    }
    let namespace_topics_max = if is_relaxed { LEGACY_OR_RELAXED_TOPICS_MAX } else { TOPICS_PER_NAMESPACE_MAX };
    if !is_built_in && namespace_topics >= namespace_topics_max {
        return Err(Refusal::TooManyTopics { max: namespace_topics_max });
    }
    if !is_built_in
        && !is_relaxed
        && namespace_topics >= TOPICS_RESERVED_PER_NAMESPACE
        && topics.non_deleted_count() as u32 >= TOPICS_PER_PARTITION_SOFT_MAX
    {
        return Err(Refusal::TooManyTopics { max: TOPICS_PER_PARTITION_SOFT_MAX });
    }
    Ok(())
}
