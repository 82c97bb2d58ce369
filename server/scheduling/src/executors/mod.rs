//! The calls of executors: the stream of work, polls, outcomes and lease renewals.

mod complete;
mod extend;
pub(crate) mod http;
mod poll;
mod relay;
mod scope;
pub mod service;

use node::Node;

use crate::triggers::TriggerHandler;

/// Answers the calls of executors. None of them is declared.
#[derive(Clone)]
pub(crate) struct ExecutorHandler {
    pub node: Node,
    pub triggers: TriggerHandler,
}
