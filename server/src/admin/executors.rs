//! Collects the executors of all partitions from their leaders, for the status.

use std::collections::hash_map::{Entry, HashMap};

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::health::report;
use node::leadership::{canary, dispatch};
use node::partition::{Partition, Replica, backlog};
use proto::admin::v1::ExecutorStatus;
use scheduling::executors::process;

/// Lets the other nodes ask for the executors of the partitions that this node leads.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<ExecutorsQuery>();
}

/// Returns the executors, and the partitions whose leaders have reported theirs in time.
pub(super) async fn collect_from_leaders(node: &Node) -> (Vec<ExecutorStatus>, Vec<u32>) {
    let responses =
        futures::future::join_all(node.partitions().iter().map(|partition| query_leader(node, partition))).await;
    let partitions =
        (0..).zip(&responses).filter(|(_, response)| response.is_some()).map(|(number, _)| number).collect();
    (responses.into_iter().flatten().flatten().collect(), partitions)
}

async fn query_leader(node: &Node, partition: &Partition) -> Option<Vec<ExecutorStatus>> {
    if !partition.has_confirmed_leader() {
        return None;
    }
    let response =
        node.query_partition(partition, &ExecutorsQuery {}, CallContext::with_timeout(report::SHORT_SURVEY_TIMEOUT));
    Some(tokio::time::timeout(report::SHORT_SURVEY_TIMEOUT, response).await.ok()?.ok()?.executors)
}

#[derive(prost::Message)]
struct ExecutorsQuery {}

#[derive(prost::Message)]
struct ExecutorsResponse {
    #[prost(message, repeated, tag = "1")]
    executors: Vec<ExecutorStatus>,
}

impl Query for ExecutorsQuery {
    const NAME: &'static str = "status.executors";
    const LEADER_ONLY: bool = true;
    type Response = ExecutorsResponse;

    async fn run(&self, replica: &Replica) -> Result<ExecutorsResponse, Error> {
        let dispatcher_state = backlog::dispatch_status(replica).await.ok_or_else(|| replica.not_leader_error())?;
        let sessions = dispatcher_state
            .dispatcher_snapshot
            .sessions
            .iter()
            .filter(|session| !canary::is_built_in_session(session));
        let mut executors = Vec::<ExecutorStatus>::new();
        let mut index_by_process = HashMap::<_, usize>::new();
        for session in sessions {
            let pool = ExecutorStatus {
                executor: process::name_without_pool_suffix(&session.executor, &session.subscribed_topics).to_owned(),
                partition: replica.number(),
                topics: session.existing_topics.iter().map(|topic| topic.to_string()).collect(),
                subscribed: session.subscribed_topics.iter().map(|topic| topic.to_string()).collect(),
                in_flight: session.in_flight,
                credit: session.credit,
                polls: dispatch::is_poller(session),
            };
            match index_by_process.entry((&session.namespace, pool.executor.clone(), pool.polls)) {
                // `polls` marks an executor that polls instead of holding a stream. Its sessions are not merged.
                Entry::Occupied(_) if pool.polls => executors.push(pool),
                Entry::Occupied(entry) => add_pool(&mut executors[*entry.get()], pool),
                Entry::Vacant(entry) => {
                    entry.insert(executors.len());
                    executors.push(pool);
                }
            }
        }
        Ok(ExecutorsResponse { executors })
    }
}

/// Adds a pool to the status of its process. Each pool has its own session, but the status shows one executor.
fn add_pool(process: &mut ExecutorStatus, pool: ExecutorStatus) {
    process.in_flight = process.in_flight.saturating_add(pool.in_flight);
    process.credit = process.credit.saturating_add(pool.credit);
    for (process_topics, pool_topics) in
        [(&mut process.topics, pool.topics), (&mut process.subscribed, pool.subscribed)]
    {
        process_topics.extend(pool_topics);
        process_topics.sort();
        process_topics.dedup();
    }
}
