//! Collects the warnings about topics: triggers that have long been blocked, outdated retry policies, and namespaces,
//! partitions and API keys that have used half of a limit on the number of topics or namespaces.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::Replica;
use node::peers::topic_allowance::{ACTIVE_TOPICS_MAX, TOTAL_TOPICS_MAX, TopicUsage};
use scheduler::machine::{
    NAMESPACES_MAX, TOPICS_PER_NAMESPACE_MAX, TOPICS_PER_PARTITION_SOFT_MAX, TOPICS_RESERVED_PER_NAMESPACE,
};

use super::blocked::{self, LongestBlockedQuery};
use super::retry_origin;

/// The most namespaces that get a warning of their own.
const NAMESPACE_WARNINGS_MAX: usize = 5;
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the warnings for `cluster status`. An unavailable partition is left out, because it has an alarm of its own.
pub async fn topic_warnings(node: &Node) -> Vec<String> {
    let mut topic_count_queries = Vec::new();
    let mut blocked_queries = Vec::new();
    let mut api_key_checks = Vec::new();
    for partition in node
        .partitions()
        .iter()
        .filter(|candidate| candidate.has_confirmed_leader() || candidate.member_replica_with_data().is_some())
    {
        topic_count_queries.push(node.query_partition(
            partition,
            &TopicsPerNamespaceQuery {},
            CallContext::with_timeout(ANSWER_TIMEOUT),
        ));
        blocked_queries.push(node.query_partition(
            partition,
            &LongestBlockedQuery {},
            CallContext::with_timeout(ANSWER_TIMEOUT),
        ));
    }
    for (id, scope) in node.api_keys().topic_limited_keys() {
        api_key_checks.push(async move { api_key_warning(id, TopicUsage::count(node, scope).await) });
    }
    let (topic_counts, longest_blocked, api_key_warnings) =
        tokio::join!(join_all(topic_count_queries), join_all(blocked_queries), join_all(api_key_checks));
    let mut warnings = partition_warnings(&Vec::from_iter(topic_counts.into_iter().flatten()));
    warnings.extend(api_key_warnings.into_iter().flatten());
    warnings.extend(blocked::warnings(longest_blocked.into_iter().flatten()));
    warnings.extend(retry_origin::former_default_warning(node));
    warnings
}

/// Returns the warnings about three limits of a partition: topics per namespace, all topics, and namespaces. Each is
/// checked in the partition that is closest to it.
fn partition_warnings(partitions: &[TopicsPerNamespace]) -> Vec<String> {
    let mut fullest = BTreeMap::<&str, u32>::new();
    for (namespace, count) in partitions.iter().flat_map(|sizes| &sizes.counts_by_namespace) {
        let largest_count = fullest.entry(namespace).or_default();
        *largest_count = (*largest_count).max(*count);
    }
    let mut fullest = Vec::from_iter(fullest);
    fullest.sort_by_key(|(_, count)| Reverse(*count));
    let half_full_count = fullest.partition_point(|(_, count)| *count >= TOPICS_PER_NAMESPACE_MAX / 2);
    let mut warnings = Vec::new();
    for (namespace, count) in &fullest[..half_full_count.min(NAMESPACE_WARNINGS_MAX)] {
        warnings.push(format!(
            "namespace {namespace} has {count} topics in a partition (limit {TOPICS_PER_NAMESPACE_MAX}); see \
             `bosingak topic list -n {namespace}`, and free unused ones with `bosingak topic delete`"
        ));
    }
    if half_full_count > NAMESPACE_WARNINGS_MAX {
        warnings.push(format!(
            "{} more namespaces have used half of their topics",
            half_full_count - NAMESPACE_WARNINGS_MAX
        ));
    }
    let topics = partitions.iter().map(|sizes| sizes.counts_by_namespace.values().sum::<u32>()).max().unwrap_or(0);
    if let Some((largest, _)) = fullest.first().filter(|_| topics >= TOPICS_PER_PARTITION_SOFT_MAX / 2) {
        warnings.push(format!(
            "a partition has {topics} topics; beyond {TOPICS_PER_PARTITION_SOFT_MAX}, only namespaces with fewer than \
             {TOPICS_RESERVED_PER_NAMESPACE} get more. Namespace {largest} has the most; free unused ones with \
             `bosingak topic delete`"
        ));
    }
    let namespaces = partitions.iter().map(|sizes| sizes.counts_by_namespace.len()).max().unwrap_or(0);
    if namespaces >= NAMESPACES_MAX as usize / 2 {
        warnings.push(format!(
            "a partition has {namespaces} namespaces (limit {NAMESPACES_MAX}); see `bosingak namespace list`, and \
             delete the topics of unused ones with `bosingak topic delete`"
        ));
    }
    warnings
}

fn api_key_warning(id: &str, usage: TopicUsage) -> Option<String> {
    let (count, max, kind, remedy) = if usage.active >= ACTIVE_TOPICS_MAX / 2 {
        (
            usage.active,
            ACTIVE_TOPICS_MAX,
            "triggers that have not ended",
            "cancel wrong triggers with `bosingak bulk cancel`",
        )
    } else if usage.total >= TOTAL_TOPICS_MAX / 2 {
        (usage.total, TOTAL_TOPICS_MAX, "waiting or retained triggers", "free unused ones with `bosingak topic delete`")
    } else {
        return None;
    };
    let list = usage
        .namespace_with_most_topics
        .map_or_else(|| "namespace list".to_owned(), |name| format!("topic list -n {name}"));
    Some(format!("the API key {id} has {count} topics with {kind} (limit {max}); see `bosingak {list}`, and {remedy}"))
}

/// Asks for the number of topics of each namespace in a partition.
#[derive(prost::Message)]
pub(super) struct TopicsPerNamespaceQuery {}

#[derive(prost::Message)]
pub(super) struct TopicsPerNamespace {
    #[prost(btree_map = "string, uint32", tag = "1")]
    counts_by_namespace: BTreeMap<String, u32>,
}

impl Query for TopicsPerNamespaceQuery {
    const NAME: &'static str = "topics.sizes";
    type Response = TopicsPerNamespace;

    async fn run(&self, replica: &Replica) -> Result<TopicsPerNamespace, Error> {
        let mut sizes = TopicsPerNamespace::default();
        for topic in replica.published_state().topics().iter().filter(|topic| !topic.deleted) {
            *sizes.counts_by_namespace.entry(topic.namespace.clone()).or_default() += 1;
        }
        Ok(sizes)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    /// Returns a partition with `count` namespaces, each with this number of topics.
    fn partition(count: usize, topics: u32) -> TopicsPerNamespace {
        TopicsPerNamespace { counts_by_namespace: (0..count).map(|number| (format!("n{number}"), topics)).collect() }
    }

    #[test]
    fn each_limit_warns_at_half() {
        for (below, half, expected) in [
            (partition(1, 511), partition(1, 512), "namespace n0 has 512 topics"),
            (partition(32, 255), partition(32, 256), "a partition has 8192 topics"),
            (partition(2_047, 1), partition(2_048, 1), "a partition has 2048 namespaces"),
        ] {
            let mut partitions = vec![below];
            assert_eq!(partition_warnings(&partitions), [""; 0]);
            partitions.insert(0, half);
            let warnings = partition_warnings(&partitions);
            assert!(matches!(&warnings[..], [only] if only.starts_with(expected)), "{warnings:?}");
        }
        assert!(partition_warnings(&[partition(7, 600)])[NAMESPACE_WARNINGS_MAX].starts_with("2 more namespaces"));
    }
}
