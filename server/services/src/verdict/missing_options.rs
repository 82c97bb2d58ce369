//! Finds the work that cannot be done, because a node lacks an option that it needs. Every node counts, because any of
//! them may lead the work's partition by then.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::NodeQuery;
use node::error::Error;
use node::partition::Partition;
use proto::v1::{Finding, FindingKind};

use super::load::ClusterLoad;
use super::text;
use crate::convert::timestamp_field_from_ms;
use crate::topics::activity::query_all_nodes;

#[derive(Clone, prost::Message)]
struct MissingOptionsQuery {}

#[derive(Clone, prost::Message)]
pub(super) struct MissingOptions {
    #[prost(btree_map = "string, string", tag = "1")]
    option_by_topic: BTreeMap<String, String>,
}

impl NodeQuery for MissingOptionsQuery {
    const NAME: &'static str = "verdict.options";
    type Response = MissingOptions;
    type State = MissingOptions;

    async fn run(self, missing: Arc<MissingOptions>, _: Partition) -> Result<MissingOptions, Error> {
        Ok(MissingOptions::clone(&missing))
    }
}

pub(super) fn register_query(node: &Node) {
    let option_by_topic = node.extension().missing_option_by_topic(node.config());
    node.queries().register_node_query::<MissingOptionsQuery>(MissingOptions { option_by_topic });
}

impl MissingOptions {
    /// Asks all nodes. One that does not respond is skipped, because the verdict already has a doubt about it.
    pub async fn of_cluster(node: &Node, call: CallContext) -> MissingOptions {
        let (responses, _) = query_all_nodes(node, MissingOptionsQuery {}, call).await;
        MissingOptions { option_by_topic: responses.into_iter().flat_map(|missing| missing.option_by_topic).collect() }
    }

    /// Returns a problem for each topic that has work and lacks an option.
    pub fn problems(&self, cluster: &ClusterLoad) -> Vec<Finding> {
        let mut problems = Vec::new();
        for ((namespace, topic), load) in &cluster.loads {
            let Some(option) = self.option_by_topic.get(topic) else { continue };
            let count = load.running + load.cells.iter().map(|cell| cell.certain_count).sum::<u64>();
            if count == 0 {
                continue;
            }
            let finding = Finding {
                kind: FindingKind::MissingOption.into(),
                namespace: namespace.clone(),
                topic: topic.clone(),
                count,
                at: timestamp_field_from_ms(load.cells.first().map_or(cluster.now, |first| first.from)),
                error: option.clone(),
                ..Finding::default()
            };
            problems.push(Finding { text: text::describe_finding(&finding, true), ..finding });
        }
        problems
    }
}
