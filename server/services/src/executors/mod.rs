//! The calls of executors: the stream of work, polls, outcomes and lease renewals.
//!
//! - Streams: `service` runs them, `relay` forwards them to a leader, and `responses` encodes their messages.
//! - Polls: `poll` uses `topic_watches` and `selection` to find the partitions with work, and `poller` to take it.
//!   `poll_remote` sends its requests to other nodes, and `poll_failures` records those that fail.
//! - Waiting polls: `subscription` sends `worker_reports` of the `polling_workers` to all leaders, and follows their
//!   `readiness`.
//! - Other unary calls: `complete` and `extend`. `http` has the routes of these two and of polls.
//! - `scope` restricts all of them to the topics of the caller's API key. `lease_topics` finds the topics of leases.
//! - `outputs` prepares jobs' outputs for the log.
//! - `process` finds the name of the executor process behind a connection.
//! - `cut_off` makes executors switch to another node while this one cannot reach a partition's leader.

mod complete;
mod cut_off;
mod extend;
pub(crate) mod http;
mod lease_topics;
mod outputs;
mod poll;
mod poll_failures;
mod poll_remote;
mod poller;
mod polling_workers;
pub mod process;
mod readiness;
mod relay;
mod responses;
mod scope;
mod selection;
pub mod service;
mod subscription;
mod topic_watches;
mod worker_reports;

use std::sync::Arc;

use node::Node;

use crate::triggers::TriggerHandler;
use cut_off::CutOffRejector;
use polling_workers::PollingWorkers;

/// Handles the calls of executors. Their routes are written by hand, and not generated from the protocol.
#[derive(Clone)]
pub(crate) struct ExecutorHandler {
    pub node: Node,
    pub triggers: TriggerHandler,
    polling_workers: Arc<PollingWorkers>,
    lease_topics: lease_topics::LeaseTopics,
    /// Limits the memory of job outputs that wait for the log.
    output_budgets: outputs::OutputBudgets,
    /// This and the next field fail every second call while this node cannot reach a partition's leader, so that
    /// workers switch to another node.
    poll_rejector: CutOffRejector,
    leader_lookup_rejector: CutOffRejector,
}

impl ExecutorHandler {
    pub fn new(node: Node, triggers: TriggerHandler) -> ExecutorHandler {
        node.queries().register::<readiness::ReadinessChangesQuery>();
        node.queries().register::<readiness::WorkersQuery>();
        ExecutorHandler {
            output_budgets: outputs::OutputBudgets::new(&node),
            polling_workers: Arc::new(PollingWorkers::new(node.partitions().len())),
            lease_topics: lease_topics::LeaseTopics::default(),
            node,
            triggers,
            poll_rejector: CutOffRejector::default(),
            leader_lookup_rejector: CutOffRejector::default(),
        }
    }
}
