//! The topic of the canaries, the test triggers with which each partition checks itself end to end. It is excluded from
//! counts and lists.

use scheduler::record::Topic;

pub const NAMESPACE: &str = crate::validate::RESERVED_NAMESPACE;

pub const TOPIC: &str = "bosingak.canary";

/// Returns whether this is the canary topic.
pub fn is_canary_topic(topic: &Topic) -> bool {
    topic.namespace == NAMESPACE && topic.name == TOPIC
}
