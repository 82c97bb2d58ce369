//! The calls of executors: the stream of work, polls, outcomes and lease renewals.

use crate::node::Node;
use crate::services::triggers::TriggerHandler;

/// Answers the calls of executors. None of them is declared.
#[derive(Clone)]
pub(crate) struct ExecutorHandler {
    pub(crate) node: Node,
    pub(crate) triggers: TriggerHandler,
}
