//! The calls about topics and namespaces: settings, pauses, deletion and backlogs.
//!
//! `activity` has a topic's recent completions, failures and backlog, `counts` its numbers of triggers, and `delivery`
//! the state of delivery as a leader knows it. `warnings` reports limits that are half used, and triggers that have
//! long been `blocked`. `payload_keys` selects the key of a sealed namespace. `usage` adds up what each namespace uses
//! of the nodes. `retry_origin` records who has set a topic's retry policy.

pub(crate) mod activity;
pub(crate) mod backlog;
mod blocked;
mod counts;
mod delete;
pub(crate) mod delivery;
pub(crate) mod delivery_metrics;
pub(crate) mod metrics;
mod namespaces;
pub(crate) mod pause;
mod payload_keys;
pub(crate) mod retry_origin;
mod settings;
mod usage;
mod usage_metrics;
pub(crate) mod warnings;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;

pub(crate) use namespaces::check_schedules_per_second;
pub(crate) use settings::{
    check_deadline_allowed, check_topic_name, level_needed_for_limits, parse_lateness_target_ms,
};

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<blocked::LongestBlockedQuery>();
    node.queries().register::<node::health::open_parents::ParentsAcceptingChildrenQuery>();
    node.queries().register::<delete::TopicReferencesQuery>();
    activity::register_queries(node);
    node.queries().register::<warnings::TopicsPerNamespaceQuery>();
    node.queries().register::<namespaces::NamespaceUsageQuery>();
    node.queries().register_node_query::<payload_keys::KeyHashesQuery>(());
    let usage_sources = (node.fairness().clone(), node.disk().clone());
    node.queries().register_node_query::<usage::ResourceUsageQuery>(usage_sources);
    node.queries().register::<settings::TopicCountsQuery>();
}

/// Answers the calls about topics and namespaces.
#[derive(Clone)]
pub(crate) struct TopicHandler {
    pub node: Node,
    /// Held while a topic is read and changed in partition 0.
    pub(crate) topic_change_lock: Arc<tokio::sync::Mutex<()>>,
}

rpc::handler!(TopicHandler: TopicService, NamespaceService);

impl TopicHandler {
    /// Runs a query on each partition. It does not wait again for the leaders of the `unresponsive` partitions.
    async fn query_partitions_allowing_failures<Q: Query>(
        &self,
        query: &Q,
        unresponsive: &[u32],
        call: CallContext,
    ) -> Vec<Result<Q::Response, Error>> {
        let mut queries = Vec::new();
        for partition in self.node.partitions() {
            let is_unresponsive = unresponsive.contains(&partition.number());
            queries.push(self.node.query_partition(
                partition,
                query,
                if is_unresponsive { CallContext::with_timeout(Duration::ZERO) } else { call },
            ));
        }
        join_all(queries).await
    }
}

/// Returns the numbers of the partitions whose answer is an error.
fn failed_partitions<T, E>(responses: &[Result<T, E>]) -> Vec<u32> {
    (0..).zip(responses).filter(|(_, response)| response.is_err()).map(|(number, _)| number).collect()
}

/// Returns the partitions that are `unresponsive` or whose answer is an error, in order.
fn unconfirmed_partitions<T>(responses: &[Result<T, Error>], unresponsive: &[u32]) -> Vec<u32> {
    failed_partitions(responses)
        .into_iter()
        .chain(unresponsive.iter().copied())
        .collect::<BTreeSet<u32>>()
        .into_iter()
        .collect()
}
