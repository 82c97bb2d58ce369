//! The alarm for topics whose rate or concurrency limit can stall them, because a partition has no leader.
//!
//! A partition delivers only within its share of a limit. No share moves without the leader of partition 0, and any
//! other partition without a leader keeps the share that it has.

use crate::cluster::format_partition_list;
use crate::cluster::shares::has_concurrency_or_rate_limit;
use crate::node::Node;

/// The most topics that the alarm names.
const NAMED_TOPICS_MAX: usize = 20;

/// Returns the alarm, from this node's replica of partition 0.
pub fn stalled_by_limits_alarm(node: &Node, groups: &[raft::GroupStatus]) -> Option<String> {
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
    alarm_text(&leaderless, names.collect())
}

fn alarm_text(leaderless: &[u32], mut names: Vec<String>) -> Option<String> {
    names.sort();
    let more = match names.len() {
        0 => return None,
        1..=NAMED_TOPICS_MAX => String::new(),
        count => format!(" and {} more", count - NAMED_TOPICS_MAX),
    };
    names.truncate(NAMED_TOPICS_MAX);
    let partitions = format_partition_list(leaderless);
    let names = names.join(", ");
    Some(format!(
        "topics with a rate or concurrency limit can stall in every partition: {names}{more}. Their shares need a \
         leader of {partitions}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_names_a_limited_number_of_topics() {
        let of = |count: usize| alarm_text(&[0], (0..count).map(|number| format!("shop/t{number:02}")).collect());
        assert_eq!(of(0), None);
        assert!(of(2).unwrap().ends_with(": shop/t00, shop/t01. Their shares need a leader of partition 0"));
        assert!(of(NAMED_TOPICS_MAX + 3).unwrap().contains("shop/t19 and 3 more."));
    }
}
