//! The topic of the canaries. It is excluded from counts and lists.

use scheduler::record::Topic;

pub const NAMESPACE: &str = crate::validate::SERVER_INTERNAL_NAMESPACE;

pub const TOPIC: &str = "bosingak.canary";

/// Returns whether this is the canary topic.
pub fn is_canary_topic(topic: &Topic) -> bool {
    topic.namespace == NAMESPACE && topic.name == TOPIC
}
