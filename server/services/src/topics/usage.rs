//! Adds up the calls, times and stored bytes of each namespace over all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::NodeQuery;
use node::error::Error;
use node::fairness::{Fairness, OTHER_NAMESPACES, UsageSummary};
use node::partition::Partition;
use node::replica::disk::{DataKind, DiskSpaceMonitor};
use proto::v1;
use scheduler::record::EVERY_NAMESPACE;

use super::activity::query_all_nodes;

/// The usage that the nodes have reported.
pub(super) struct ClusterUsage {
    nodes: Vec<NodeUsage>,
    /// Whether a node is missing.
    is_partial: bool,
}

impl ClusterUsage {
    pub(super) async fn query(node: &Node, call: CallContext) -> ClusterUsage {
        let (nodes, is_partial) = query_all_nodes(node, ResourceUsageQuery {}, call).await;
        ClusterUsage { nodes, is_partial }
    }

    /// Returns the namespaces with calls in the last minute. A name may occur several times.
    pub(super) fn namespaces_with_calls(&self) -> impl Iterator<Item = &String> {
        let usage = self.nodes.iter().flat_map(|node| &node.last_minute);
        usage.filter(|(name, usage)| usage.calls > 0 && *name != OTHER_NAMESPACES).map(|(name, _)| name)
    }

    /// Returns the usage of a namespace, or of all for [`EVERY_NAMESPACE`].
    pub(super) fn to_proto(&self, namespace: &str) -> v1::ResourceUsage {
        let mut last_minute = UsageSummary::default();
        let mut stored_bytes = 0;
        let mut dead_letter_bytes = 0;
        for node in &self.nodes {
            values_of(&node.last_minute, namespace).for_each(|usage| last_minute.add(usage));
            stored_bytes += values_of(&node.stored_bytes, namespace).sum::<u64>();
            dead_letter_bytes += values_of(&node.dead_letter_bytes, namespace).sum::<u64>();
        }
        v1::ResourceUsage {
            calls: last_minute.calls,
            written_bytes: last_minute.written_bytes,
            read_time: Duration::from_micros(last_minute.read_micros).try_into().ok(),
            wait_time: Duration::from_micros(last_minute.wait_micros).try_into().ok(),
            rejections: last_minute.rejections,
            stored_bytes,
            dead_letter_bytes,
            partial: self.is_partial,
        }
    }
}

fn values_of<'a, T>(by_namespace: &'a BTreeMap<String, T>, namespace: &str) -> impl Iterator<Item = &'a T> {
    let all = (namespace == EVERY_NAMESPACE).then(|| by_namespace.values());
    all.into_iter().flatten().chain(by_namespace.get(namespace))
}

/// Asks a node what each namespace uses of it.
#[derive(Clone, prost::Message)]
pub(super) struct ResourceUsageQuery {}

/// The usage of one node. The keys are namespaces.
#[derive(prost::Message)]
pub(super) struct NodeUsage {
    #[prost(btree_map = "string, message", tag = "1")]
    last_minute: BTreeMap<String, UsageSummary>,
    #[prost(btree_map = "string, uint64", tag = "2")]
    stored_bytes: BTreeMap<String, u64>,
    #[prost(btree_map = "string, uint64", tag = "3")]
    dead_letter_bytes: BTreeMap<String, u64>,
}

impl NodeQuery for ResourceUsageQuery {
    const NAME: &'static str = "namespaces.resources";
    type Response = NodeUsage;
    type State = (Fairness, DiskSpaceMonitor);

    async fn run(self, state: Arc<Self::State>, _: Partition) -> Result<NodeUsage, Error> {
        let (fairness, disk) = &*state;
        let mut usage = NodeUsage { last_minute: fairness.last_minute(), ..NodeUsage::default() };
        for (namespace, bytes) in &disk.stored_bytes().by_namespace {
            usage.stored_bytes.insert(namespace.clone(), bytes.total);
            usage.dead_letter_bytes.insert(namespace.clone(), bytes.of_kind(DataKind::DeadLetters));
        }
        Ok(usage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_added_up_over_nodes_and_for_all_namespaces() {
        let node = |namespace: &str, amount: u64| NodeUsage {
            last_minute: [(namespace.into(), UsageSummary { calls: amount, ..Default::default() })].into(),
            stored_bytes: [(namespace.into(), amount * 100)].into(),
            dead_letter_bytes: [(namespace.into(), amount * 10)].into(),
        };
        let cluster = ClusterUsage { nodes: vec![node("a", 1), node("a", 2), node("b", 4)], is_partial: false };
        for (namespace, expected) in [("a", [3, 300, 30]), ("*", [7, 700, 70]), ("c", [0; 3])] {
            let usage = cluster.to_proto(namespace);
            assert_eq!([usage.calls, usage.stored_bytes, usage.dead_letter_bytes], expected, "{namespace}");
        }
    }
}
