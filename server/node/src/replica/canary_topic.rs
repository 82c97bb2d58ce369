//! The topic of the canaries, which counts and lists leave out.

use scheduler::record::Topic;

/// Namespace of the canaries.
pub const NAMESPACE: &str = crate::validate::RESERVED_NAMESPACE;

/// Topic of the canaries.
pub const TOPIC: &str = "bosingak.canary";

/// Whether a topic is the canaries'.
pub fn is_own(topic: &Topic) -> bool {
    topic.namespace == NAMESPACE && topic.name == TOPIC
}
