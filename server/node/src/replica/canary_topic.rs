//! The topic of the canaries, which counts and lists leave out.

use scheduler::record::Topic;

pub const NAMESPACE: &str = crate::validate::RESERVED_NAMESPACE;

pub const TOPIC: &str = "bosingak.canary";

/// Returns whether this is the canary topic.
pub fn is_own(topic: &Topic) -> bool {
    topic.namespace == NAMESPACE && topic.name == TOPIC
}
