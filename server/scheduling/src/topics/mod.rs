//! The calls about topics and namespaces: settings, pauses and backlogs.

pub(crate) mod backlog;
mod counts;
mod delivery;
pub(crate) mod delivery_metrics;
pub(crate) mod metrics;
mod namespaces;
mod pause;
mod settings;

use std::sync::Arc;

use node::Node;

/// Lets the other nodes send the queries of this module.
pub(crate) fn serve(node: &Node) {
    node.serve::<namespaces::UsageQuery>();
    node.serve::<settings::CountsQuery>();
}

/// Answers the calls about topics and namespaces.
#[derive(Clone)]
pub(crate) struct TopicHandler {
    pub node: Node,
    /// Held while a topic is read and changed in partition 0.
    pub(crate) topic_change: Arc<tokio::sync::Mutex<()>>,
}

rpc::handler!(TopicHandler: TopicService, NamespaceService);
