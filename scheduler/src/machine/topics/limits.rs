//! The limits on the topics and namespaces of a partition.
//!
//! A topic number has 28 bits, so the keys are no limit. But every replica keeps all topics in memory, and lists, the
//! sweep and the wheel visit each of them. So the total is limited, and every namespace has a reserve beyond it.

use crate::record::is_built_in;
use crate::reply::Refusal;
use crate::state::topics::Topics;
use crate::upgrade::LEVEL_0_4;

/// Maximum number of topics of one namespace.
pub const TOPICS_PER_NAMESPACE_MAX: u32 = 1_024;

/// The number of topics at which only the reserves of namespaces are left. Since feature level 4.
pub const TOPICS_SHARED_MAX: u32 = 16_384;

/// The number of topics that a namespace can have however many the others have. Since feature level 4.
pub const TOPICS_RESERVED: u32 = 32;

/// Maximum number of namespaces that have topics.
pub const NAMESPACES_MAX: u32 = 4_096;

/// Maximum number of topics below feature level 4.
pub(crate) const TOPICS_MAX: u32 = 4_096;

/// Returns how many topic numbers exist. From feature level 4 on, they cover all reserves, built-in topics, and deleted
/// topics that still retain triggers.
pub(crate) fn topic_numbers_max(level: u32) -> u32 {
    if level >= LEVEL_0_4 { 1 << 19 } else { TOPICS_MAX }
}

/// Rejects a topic for which a caller's trigger would find no room, at feature level 4.
pub fn check_new_topic(topics: &Topics, namespace: &str, name: &str) -> Result<(), Refusal> {
    check(topics, namespace, name, false)
}

/// Rejects a new topic that would exceed a limit of feature level 4.
///
/// A purchase must not fail because callers have used up their topics. So the limits are wider for the topics of a
/// business (`of_domain`), which include those that sellers choose for events. Settings use them too.
pub(crate) fn check(topics: &Topics, namespace: &str, name: &str, of_domain: bool) -> Result<(), Refusal> {
    let (own, is_built_in) = (topics.used_by(namespace) as u32, is_built_in(name));
    let namespaces_max = if of_domain || is_built_in { 2 * NAMESPACES_MAX } else { NAMESPACES_MAX };
    if own == 0 && topics.namespaces() as u32 >= namespaces_max {
        return Err(Refusal::TooManyNamespaces { max: namespaces_max });
    }
    let own_max = if of_domain { TOPICS_MAX } else { TOPICS_PER_NAMESPACE_MAX };
    if !is_built_in && own >= own_max {
        return Err(Refusal::TooManyTopics { max: own_max });
    }
    if !is_built_in && !of_domain && own >= TOPICS_RESERVED && topics.used() as u32 >= TOPICS_SHARED_MAX {
        return Err(Refusal::TooManyTopics { max: TOPICS_SHARED_MAX });
    }
    Ok(())
}
