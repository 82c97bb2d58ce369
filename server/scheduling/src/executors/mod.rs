//! The calls of executors: the stream of work, polls, outcomes and lease renewals.

mod complete;
mod deflector;
mod extend;
pub(crate) mod http;
mod outputs;
mod poll;
mod poll_failures;
mod poll_remote;
mod poller;
pub mod process;
mod readiness;
mod relay;
mod responses;
mod scope;
mod selection;
pub mod service;
mod watch;

use node::Node;

use crate::triggers::TriggerHandler;
use deflector::Deflector;

/// Answers the calls of executors. None of them is declared.
#[derive(Clone)]
pub(crate) struct ExecutorHandler {
    pub node: Node,
    pub triggers: TriggerHandler,
    watches: watch::Watches,
    outputs: outputs::Outputs,
    poll_deflector: Deflector,
    lookup_deflector: Deflector,
}

impl ExecutorHandler {
    pub fn new(node: Node, triggers: TriggerHandler) -> ExecutorHandler {
        node.serve::<readiness::AwaitReadiness>();
        ExecutorHandler {
            outputs: outputs::Outputs::new(&node),
            node,
            triggers,
            watches: watch::Watches::default(),
            poll_deflector: Deflector::default(),
            lookup_deflector: Deflector::default(),
        }
    }
}
