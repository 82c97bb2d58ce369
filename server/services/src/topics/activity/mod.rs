//! The recent activity of topics: completions, failures and waiting triggers per minute. GetTopicActivity returns it,
//! and `verdict` uses it to predict whether upcoming work will be on time. Each node keeps the history of the
//! partitions that it has led, so every read asks all nodes.

mod sampling;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node::call::CallContext;
use node::cluster::queries::NodeQuery;
use node::concurrent::join_all;
use node::error::Error;
use node::leadership::activity::{self, NodeActivitySummary, RecentActivity};
use node::leadership::dispatch::{self, ActivityRequest};
use node::partition::{Partition, backlog};
use node::{Node, wire};
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::dispatcher::{ErrorCount, MinuteActivity, SessionStatus};
use scheduler::record::EVERY_NAMESPACE;
use scheduler::time::{Delay, Timestamp};

use super::{TopicHandler, settings};
use crate::convert::timestamp_field_from_ms;
use crate::executors::process;
pub(crate) use sampling::run_sampling;

/// The time that a node has to respond.
const NODE_TIMEOUT: Duration = Duration::from_millis(700);
const ERROR_GROUPS_MAX: usize = 20;

pub(super) fn register_queries(node: &Node) {
    node.queries().register_node_query::<TopicActivityQuery>(node.partitions().to_vec());
    node.queries().register_node_query::<RecentActivityQuery>(node.partitions().to_vec());
}

/// The recent work of topics.
pub(crate) struct ActivityByTopic {
    /// By namespace and topic.
    pub topics: BTreeMap<(String, String), RecentActivity>,
    /// Whether a node did not respond.
    pub is_partial: bool,
}

/// Returns the recent work of the topics in a namespace, or in all for `*`.
pub(crate) async fn recent_by_topic(node: &Node, namespace: &str, call: CallContext) -> ActivityByTopic {
    let query = RecentActivityQuery { namespace: namespace.into() };
    let (responses, partial) = query_all_nodes(node, query, call).await;
    let mut sums = BTreeMap::<_, NodeActivitySummary>::new();
    for summary in responses.into_iter().flat_map(|response| response.topics) {
        sums.entry((summary.namespace.clone(), summary.topic.clone())).or_default().add(summary);
    }
    ActivityByTopic {
        topics: sums.into_iter().map(|(name, sum)| (name, sum.into_recent_activity())).collect(),
        is_partial: partial,
    }
}

impl AnyNodeHandler<v1::GetTopicActivityRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::GetTopicActivityRequest,
        call: CallContext,
    ) -> Result<v1::GetTopicActivityResponse, Error> {
        settings::check_topic_name(namespace, &message.name)?;
        let now = self.node.current_time();
        let query =
            TopicActivityQuery { namespace: namespace.into(), topic: message.name.clone(), now_ms: now.as_millis() };
        let (node_responses, is_partial) = query_all_nodes(&self.node, query, call).await;
        let led_partitions: usize = node_responses.iter().map(|part| part.led_partition_count as usize).sum();
        let first_node_started_ms =
            node_responses.iter().map(|part| part.node_started_ms).min().unwrap_or(now.as_millis());
        let retained_from_ms = node_responses.iter().map(|part| part.retained_from_ms).max().unwrap_or(0);
        let mut minutes = Vec::new();
        let mut errors = BTreeMap::<_, Vec<_>>::new();
        let mut executors = BTreeMap::new();
        for part in node_responses {
            part.executors.into_iter().for_each(|executor| add_executor(&mut executors, executor));
            for mut minute in part.minutes.into_iter().filter(|minute| minute.start_ms >= retained_from_ms) {
                for error in std::mem::take(&mut minute.errors) {
                    let sum = errors.entry(error.error.clone()).or_default();
                    // Each error text has a list of its own, so the limit of one entry drops nothing.
                    error.merge_into_bounded_list(sum, 1);
                }
                activity::insert_or_merge_minute(&mut minutes, minute);
            }
        }
        let mut errors: Vec<ErrorCount> = errors.into_values().flatten().collect();
        errors.sort_by_key(|error| Reverse((error.count, error.last_seen_at_ms)));
        Ok(v1::GetTopicActivityResponse {
            // In this response, a step is one interval of the time series, and `step` is its length.
            steps: minutes
                .iter()
                .map(minute_to_proto)
                .filter(|step| step.completed + step.failed + step.waiting > 0)
                .collect(),
            step: Some(wire::delay_to_proto(Delay::from_millis(MinuteActivity::MINUTE_MS))),
            since: timestamp_field_from_ms(retained_from_ms.max(first_node_started_ms)),
            as_of: timestamp_field_from_ms(now.as_millis()),
            executors: executors.into_values().collect(),
            errors: errors
                .into_iter()
                .take(ERROR_GROUPS_MAX)
                .map(|error| error_to_proto(&message.name, error))
                .collect(),
            partial: is_partial || led_partitions < self.node.partitions().len(),
        })
    }
}

fn minute_to_proto(minute: &MinuteActivity) -> v1::ActivityStep {
    let waiting = minute.backlog_samples.iter().copied().max().unwrap_or(0);
    v1::ActivityStep {
        start: timestamp_field_from_ms(minute.start_ms),
        completed: minute.completed,
        failed: minute.failed,
        waiting,
    }
}

fn error_to_proto(
    topic: &str,
    ErrorCount { error, count, first_ms, last_seen_at_ms: last_ms, example_id }: ErrorCount,
) -> v1::ErrorGroup {
    v1::ErrorGroup {
        topic: topic.into(),
        error,
        count,
        first: timestamp_field_from_ms(first_ms),
        last: timestamp_field_from_ms(last_ms),
        example_id,
    }
}

/// Adds an executor's counts from some partitions to its total. `outstanding` counts the triggers that it holds, and
/// `polls` is true if it polls instead of holding a stream.
fn add_executor(executors: &mut BTreeMap<String, v1::TopicExecutor>, part: v1::TopicExecutor) {
    let add = |sum: &mut v1::TopicExecutor| {
        sum.outstanding += part.outstanding;
        sum.partitions += part.partitions;
        sum.polls |= part.polls;
        sum.draining &= part.draining;
    };
    executors.entry(part.name.clone()).and_modify(add).or_insert(part);
}

/// Returns the responses of all nodes, and whether one is missing.
pub(crate) async fn query_all_nodes<Q: NodeQuery + Clone>(
    node: &Node,
    query: Q,
    call: CallContext,
) -> (Vec<Q::Response>, bool) {
    let members = node.raft().members();
    let unreachable = node.unreachable_members();
    let mut queries = Vec::new();
    for member in members.iter().filter(|member| !unreachable.contains(&member.node)) {
        // A node query is addressed to a partition, and every node has partition 0.
        let response = node.queries().query_node(member.node, &node.partitions()[0], query.clone());
        queries.push(tokio::time::timeout(NODE_TIMEOUT.min(call.time_left() / 2), response));
    }
    let responses: Vec<_> = join_all(queries).await.into_iter().flatten().flatten().collect();
    let is_partial = responses.len() < members.len();
    (responses, is_partial)
}

/// Asks a node for its counts per minute of one topic, and for the executors of the partitions that it leads.
#[derive(Clone, prost::Message)]
struct TopicActivityQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    topic: String,
    #[prost(uint64, tag = "3")]
    now_ms: u64,
}

#[derive(prost::Message)]
struct NodeTopicActivity {
    #[prost(message, repeated, tag = "1")]
    minutes: Vec<MinuteActivity>,
    /// The node has dropped the minutes before this time.
    #[prost(uint64, tag = "2")]
    retained_from_ms: u64,
    #[prost(uint64, tag = "3")]
    node_started_ms: u64,
    /// One entry for each partition and executor.
    #[prost(message, repeated, tag = "4")]
    executors: Vec<v1::TopicExecutor>,
    /// The number of partitions whose dispatcher has listed all executors.
    #[prost(uint32, tag = "5")]
    led_partition_count: u32,
}

impl NodeQuery for TopicActivityQuery {
    const NAME: &'static str = "topics.activity";
    type Response = NodeTopicActivity;
    type State = Vec<Partition>;

    async fn run(
        self,
        partitions: Arc<Vec<Partition>>,
        first_partition: Partition,
    ) -> Result<NodeTopicActivity, Error> {
        let executors: Vec<_> = partitions.iter().map(|partition| self.executors(partition)).collect();
        let ((), executors) =
            tokio::join!(sampling::move_dispatcher_counts_into_history(&partitions), join_all(executors));
        // All partitions of a node share one history.
        let history = first_partition.node_activity_history();
        let (from, minutes) =
            history.retention_start_and_minutes(&self.namespace, &self.topic, Timestamp::from_millis(self.now_ms));
        Ok(NodeTopicActivity {
            minutes,
            retained_from_ms: from.as_millis(),
            node_started_ms: history.counting_since().as_millis(),
            led_partition_count: executors.iter().flatten().filter(|part| part.is_complete).count() as u32,
            executors: executors.into_iter().flatten().flat_map(|part| part.listed).collect(),
        })
    }
}

/// The executors of a topic in one partition.
struct PartitionExecutors {
    listed: Vec<v1::TopicExecutor>,
    is_complete: bool,
}

impl TopicActivityQuery {
    /// Returns `None` unless this node leads the partition.
    async fn executors(&self, partition: &Partition) -> Option<PartitionExecutors> {
        let namespace = self.namespace.clone();
        let topic = self.topic.clone();
        let lease_counts = sampling::ask_dispatcher(partition, |reply| ActivityRequest::InFlightByExecutor {
            namespace,
            topic,
            reply,
        });
        let (lease_counts, dispatch_status) = tokio::join!(lease_counts, backlog::dispatch_status(partition));
        let leases_by_executor = lease_counts?;
        let status = dispatch_status?;
        // A worker that polls other topics meanwhile may still hold work of this one.
        let serves = |session: &&SessionStatus| {
            let is_subscribed = session.subscribed_topics.iter().any(|name| **name == self.topic);
            *session.namespace == self.namespace
                && (is_subscribed || leases_by_executor.contains_key(&session.executor))
        };
        let built_in = partition.extension().topics();
        let executor = |session: &SessionStatus| v1::TopicExecutor {
            name: process::name_without_pool_suffix(built_in, &session.executor, &session.subscribed_topics).into(),
            outstanding: leases_by_executor.get(&session.executor).copied().unwrap_or(0),
            partitions: 1,
            polls: dispatch::is_poller(session),
            draining: session.draining,
        };
        Some(PartitionExecutors {
            listed: status.dispatcher_snapshot.sessions.iter().filter(serves).map(executor).collect(),
            is_complete: !status.unlisted_workers.may_serve(&self.namespace, &self.topic),
        })
    }
}

/// Asks a node for its summaries of the topics in a namespace, or in all for `*`.
#[derive(Clone, prost::Message)]
struct RecentActivityQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
struct TopicSummaries {
    #[prost(message, repeated, tag = "1")]
    topics: Vec<NodeActivitySummary>,
}

impl NodeQuery for RecentActivityQuery {
    const NAME: &'static str = "topics.recent";
    type Response = TopicSummaries;
    type State = Vec<Partition>;

    async fn run(self, partitions: Arc<Vec<Partition>>, first_partition: Partition) -> Result<TopicSummaries, Error> {
        sampling::move_dispatcher_counts_into_history(&partitions).await;
        let is_wanted = |namespace: &str| [EVERY_NAMESPACE, namespace].contains(&self.namespace.as_str());
        Ok(TopicSummaries { topics: first_partition.node_activity_history().summaries(is_wanted) })
    }
}
