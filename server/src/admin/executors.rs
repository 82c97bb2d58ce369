//! Collects the executors of all partitions from their leaders, for the status.

use std::collections::HashSet;
use std::collections::hash_map::{Entry, HashMap};

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;
use node::health::report;
use node::leadership::{canary, dispatch};
use node::partition::{Partition, Replica, backlog};
use prost::Message;
use proto::admin::v1::ExecutorStatus;
use services::executors::process;

/// Every partition knows every polling worker. Beyond this number, only partition 0 lists those that hold no work.
const REPEATED_POLLERS_MAX: usize = 1_024;
/// The size at which further partitions are left out. Clients accept responses of 80 MiB.
const LIST_BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(super) struct ExecutorList {
    pub executors: Vec<ExecutorStatus>,
    /// The partitions whose leaders have reported all their executors in time.
    pub complete_partitions: Vec<u32>,
    pub has_unlisted: bool,
}

/// Lets the other nodes ask for the executors of the partitions that this node leads.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<ExecutorsQuery>();
}

pub(super) async fn collect_from_leaders(node: &Node) -> ExecutorList {
    let responses = join_all(node.partitions().iter().map(|partition| query_leader(node, partition))).await;
    let mut list = ExecutorList::default();
    let mut bytes = 0;
    for (number, response) in (0..).zip(responses) {
        let Some(response) = response else { continue };
        bytes += response.encoded_len();
        if bytes > LIST_BYTES_MAX {
            break;
        }
        list.executors.extend(response.executors);
        list.complete_partitions.extend((!response.has_unlisted).then_some(number));
        list.has_unlisted |= response.has_unlisted;
    }
    list
}

async fn query_leader(node: &Node, partition: &Partition) -> Option<ExecutorsResponse> {
    if !partition.has_confirmed_leader() {
        return None;
    }
    let response =
        node.query_partition(partition, &ExecutorsQuery {}, CallContext::with_timeout(report::SHORT_SURVEY_TIMEOUT));
    tokio::time::timeout(report::SHORT_SURVEY_TIMEOUT, response).await.ok()?.ok()
}

#[derive(prost::Message)]
struct ExecutorsQuery {}

#[derive(prost::Message)]
struct ExecutorsResponse {
    #[prost(message, repeated, tag = "1")]
    executors: Vec<ExecutorStatus>,
    #[prost(bool, tag = "2")]
    has_unlisted: bool,
}

impl Query for ExecutorsQuery {
    const NAME: &'static str = "status.executors";
    const LEADER_ONLY: bool = true;
    type Response = ExecutorsResponse;

    async fn run(&self, replica: &Replica) -> Result<ExecutorsResponse, Error> {
        let dispatcher_state = backlog::dispatch_status(replica).await.ok_or_else(|| replica.not_leader_error())?;
        let mut sessions = dispatcher_state.dispatcher_snapshot.sessions;
        let poller_count = sessions.iter().filter(|session| dispatch::is_poller(session)).count();
        if replica.number() != 0 && poller_count > REPEATED_POLLERS_MAX {
            sessions.retain(|session| !dispatch::is_poller(session) || session.in_flight > 0);
        }
        let topics = replica.published_state().topics();
        let topic_names: HashSet<_> = topics.iter().map(|topic| (&*topic.namespace, &*topic.name)).collect();
        let built_in = replica.extension().topics();
        let mut executors = Vec::<ExecutorStatus>::new();
        let mut index_by_process = HashMap::<_, usize>::new();
        for session in sessions.iter().filter(|session| !canary::is_built_in_session(session)) {
            let mut existing_topics = session.existing_topics.clone();
            if dispatch::is_poller(session) {
                existing_topics.clone_from(&session.subscribed_topics);
                existing_topics.retain(|topic| topic_names.contains(&(&*session.namespace, &**topic)));
            }
            let pool = ExecutorStatus {
                executor: process::name_without_pool_suffix(built_in, &session.executor, &session.subscribed_topics)
                    .to_owned(),
                partition: replica.number(),
                topics: existing_topics.iter().map(|topic| topic.to_string()).collect(),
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
        Ok(ExecutorsResponse { executors, has_unlisted: dispatcher_state.unlisted_workers.may_exist() })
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
