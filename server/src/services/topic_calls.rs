//! The calls about topics and namespaces: settings, pauses and backlogs.

use crate::node::Node;
use std::sync::Arc;

/// Answers the calls about topics and namespaces.
#[derive(Clone)]
pub(crate) struct TopicHandler {
    pub(crate) node: Node,
    /// Held while a topic is read and changed in partition 0.
    pub(crate) topic_change: Arc<tokio::sync::Mutex<()>>,
}

crate::handler!(TopicHandler: TopicService, NamespaceService);
