//! The alarm for topics whose rate or concurrency limit can stall them, because a partition has no leader.
//!
//! A partition delivers only within its share of a limit. No share moves without the leader of partition 0, and any
//! other partition without a leader keeps the share that it has.

use proto::admin::v1::{Alarm, AlarmKind};

use crate::cluster::shares::has_concurrency_or_rate_limit;
use crate::node::Node;

/// The most topics that the alarm names.
const NAMED_TOPICS_MAX: usize = 20;

/// Returns the alarm, from this node's replica of partition 0.
pub fn stalled_by_limits_alarm(node: &Node, groups: &[raft::GroupStatus]) -> Option<Alarm> {
    let leaderless: Vec<u32> =
        groups.iter().filter(|group| !group.has_live_leader).map(|group| group.partition).collect();
    // If no partition has a leader, the limits are not the reason why work stalls.
    if leaderless.is_empty() || leaderless.len() == groups.len() {
        return None;
    }
    let topics = node.settings_replica().ok()?.published_state().topics();
    let names = topics
        .iter()
        .filter(|topic| has_concurrency_or_rate_limit(topic))
        .map(|topic| format!("{}/{}", topic.namespace, topic.name));
    alarm(leaderless, names.collect())
}

fn alarm(partitions: Vec<u32>, mut names: Vec<String>) -> Option<Alarm> {
    let total = names.len() as u64;
    names.sort();
    names.truncate(NAMED_TOPICS_MAX);
    let count = names.len() as u64;
    (total > 0).then(|| Alarm {
        partitions,
        count,
        total,
        detail: names.join(", "),
        ..Alarm::new(AlarmKind::LimitsStall)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::sentences::sentence;

    #[test]
    fn the_alarm_names_a_limited_number_of_topics() {
        let names = |count: usize| (0..count).map(|number| format!("shop/t{number:02}")).collect();
        let of = |count: usize| alarm(vec![0], names(count)).as_ref().map(sentence);
        assert_eq!(of(0), None);
        assert!(of(2).unwrap().ends_with(": shop/t00, shop/t01. Their shares need a leader of partition 0"));
        assert!(of(NAMED_TOPICS_MAX + 3).unwrap().contains("shop/t19 and 3 more."));
    }
}
