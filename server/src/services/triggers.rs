//! The calls that schedule, change, read and watch triggers and dead letters.

use crate::node::Node;

/// Answers the calls about triggers.
#[derive(Clone)]
pub(crate) struct TriggerHandler {
    pub(crate) node: Node,
}

crate::handler!(TriggerHandler: SchedulerService, DeadLetterService);
