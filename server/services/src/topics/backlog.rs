//! ListBacklog: collects the due and unfinished work of each topic from the leaders of all partitions.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::leadership::dispatch::DispatchStatus;
use node::partition::{Partition, Replica, backlog};
use node::{Node, wire};
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::dispatcher::WaitCause;
use scheduler::lane::{Class, Position};
use scheduler::read::{self, Cursor, ListQuery};
use scheduler::record::{EVERY_NAMESPACE, Topic};
use scheduler::store::{Read, StoreError};
use scheduler::time::Delay;

use super::counts::{self, TriggerCounts};
use super::{TopicHandler, pause};

/// The timeout for the call to a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

impl AnyNodeHandler<v1::ListBacklogRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListBacklogRequest,
        call: CallContext,
    ) -> Result<v1::ListBacklogResponse, Error> {
        if let Some(number) = message.partition {
            let partition = self.node.partition(number)?;
            return match call.forwarded {
                true => self.local_backlog(partition, namespace, &message.topic).await,
                false => self.backlog_at_leader(partition, namespace, &message.topic).await,
            };
        }
        let timeout = LEADER_TIMEOUT.min(call.time_left() / 2);
        let query_leader =
            |partition| tokio::time::timeout(timeout, self.backlog_at_leader(partition, namespace, &message.topic));
        let responses = join_all(self.node.partitions().iter().map(query_leader)).await;
        let mut topics = BTreeMap::new();
        // The partitions whose leaders did not respond, or are so new that they may not know all leases yet.
        let mut unconfirmed_partitions = Vec::new();
        for (number, response) in (0..).zip(responses) {
            let Ok(Ok(response)) = response else {
                unconfirmed_partitions.push(number);
                continue;
            };
            unconfirmed_partitions.extend(response.unconfirmed);
            for part in response.topics {
                topics
                    .entry((part.namespace.clone(), part.topic.clone()))
                    .and_modify(|sum| add_backlog(sum, &part))
                    .or_insert(part);
            }
        }
        Ok(v1::ListBacklogResponse {
            topics: topics.into_values().collect(),
            unconfirmed: unconfirmed_partitions,
            as_of: Some(wire::timestamp_to_proto(self.node.current_time())),
        })
    }
}

impl TopicHandler {
    /// Returns the backlog of one partition, from its leader. An empty `topic` means all topics.
    pub(crate) async fn backlog_at_leader(
        &self,
        partition: &Partition,
        namespace: &str,
        topic: &str,
    ) -> Result<v1::ListBacklogResponse, Error> {
        let request = v1::ListBacklogRequest {
            namespace: namespace.into(),
            topic: topic.into(),
            partition: Some(partition.number()),
        };
        match self.node.forward_unless_leader(partition, &request, CallContext::with_timeout(LEADER_TIMEOUT)).await? {
            Some(response) => Ok(response),
            None => self.local_backlog(partition, namespace, topic).await,
        }
    }

    async fn local_backlog(
        &self,
        partition: &Partition,
        namespace: &str,
        topic_name: &str,
    ) -> Result<v1::ListBacklogResponse, Error> {
        partition.read_barrier().await?;
        let partition = &partition.require_local_replica()?;
        let is_wanted = |topic: &Topic| {
            [EVERY_NAMESPACE, &topic.namespace].contains(&namespace) && ["", &topic.name].contains(&topic_name)
        };
        let counted = counts::topics_with_trigger_counts(partition, is_wanted).await?;
        let mut dispatch_state =
            backlog::dispatch_status(partition).await.ok_or_else(|| partition.not_leader_error())?;
        let topics_with_due_work: HashSet<_> = counted
            .iter()
            .filter(|(_, counts)| counts.first_attempts_due + counts.retries_due > 0)
            .map(|(topic, _)| topic.id)
            .collect();
        let lanes = dispatch_state.dispatcher_snapshot.lanes.iter_mut();
        backlog::read_unread_lanes(partition, lanes.filter(|lane| topics_with_due_work.contains(&lane.lane.topic())));
        let mut executor_counts = HashMap::<(&str, &str), u32>::new();
        // A session is an executor's connection to this leader. A draining one has asked for no more deliveries.
        for session in dispatch_state.dispatcher_snapshot.sessions.iter().filter(|session| !session.draining) {
            for topic in &session.subscribed_topics {
                *executor_counts.entry((&*session.namespace, &**topic)).or_default() += 1;
            }
        }
        let read_backlog = |rows: &dyn Read, (topic, counts): &(Topic, TriggerCounts)| {
            let executors = executor_counts.get(&(&*topic.namespace, &*topic.name)).copied().unwrap_or(0);
            topic_backlog(partition, rows, &dispatch_state, topic, counts, executors)
        };
        Ok(v1::ListBacklogResponse {
            topics: partition.read_local(|rows| counted.iter().map(|topic| read_backlog(rows, topic)).collect())?,
            as_of: Some(wire::timestamp_to_proto(partition.current_time())),
            unconfirmed: Vec::from_iter(
                (!has_failover_grace_ended(&self.node, &dispatch_state)).then_some(partition.number()),
            ),
        })
    }
}

fn topic_backlog(
    partition: &Replica,
    rows: &dyn Read,
    dispatch_state: &DispatchStatus,
    topic: &Topic,
    counts: &TriggerCounts,
    executors: u32,
) -> Result<v1::TopicBacklog, StoreError> {
    let now = partition.current_time();
    let lanes = || dispatch_state.lanes_of(topic.id);
    // The triggers that executors hold.
    let outstanding = lanes().map(|lane| lane.unfinished_delivery_count as u64).sum();
    let due = counts.first_attempts_due + counts.retries_due;
    // The time by which the oldest waiting trigger exceeds the topic's lateness target.
    let past_target =
        lanes().filter(|_| due > 0).map(|lane| backlog::lateness_beyond_target(dispatch_state, lane, now)).max();
    let postponed_errors = partition.extension().errors_of_postponed_jobs(rows, topic, now)?;
    Ok(v1::TopicBacklog {
        namespace: topic.namespace.clone(),
        topic: topic.name.clone(),
        waiting: due.saturating_sub(outstanding),
        outstanding,
        retrying: counts.retrying,
        dead_lettered: counts.dead_lettered,
        executors,
        has_unlisted_executors: dispatch_state
            .unlisted_workers
            .may_serve(&topic.namespace, &topic.name)
            .then_some(true),
        // The pause has taken effect: the dispatcher holds the topic's work back.
        stopped: topic.is_paused() && lanes().any(|lane| lane.wait_cause == Some(WaitCause::Paused)),
        pause: pause::read_effective_pause(rows, topic)?,
        past_target: past_target.filter(|excess| *excess > Delay::ZERO).map(wire::delay_to_proto),
        refused: postponed_errors.len() as u64,
        last_error: match postponed_errors.into_iter().next() {
            None if counts.retrying > 0 => error_of_first_retry(rows, topic)?,
            error => error.unwrap_or_default(),
        },
    })
}

fn error_of_first_retry(rows: &dyn Read, topic: &Topic) -> Result<String, StoreError> {
    let query = ListQuery {
        namespace: topic.namespace.clone(),
        topic: Some(topic.name.clone()),
        limit: 1,
        ..ListQuery::default()
    };
    for lane in Class::RETRIES.map(|class| topic.lane(class)) {
        if read::unfinished_and_completed_counts(rows, lane)?.0 > 0 {
            let mut page = read::list(rows, &query, Some(Cursor { lane, position: Position::MIN }))?;
            return Ok(page.items.pop().map(|view| view.last_error).unwrap_or_default());
        }
    }
    Ok(String::new())
}

fn add_backlog(sum: &mut v1::TopicBacklog, part: &v1::TopicBacklog) {
    sum.waiting += part.waiting;
    sum.outstanding += part.outstanding;
    sum.retrying += part.retrying;
    sum.dead_lettered += part.dead_lettered;
    sum.refused += part.refused;
    sum.executors = sum.executors.min(part.executors);
    sum.has_unlisted_executors = sum.has_unlisted_executors.or(part.has_unlisted_executors);
    sum.stopped &= part.stopped;
    sum.pause = sum.pause.take().or_else(|| part.pause.clone());
    sum.past_target =
        sum.past_target.into_iter().chain(part.past_target).max_by_key(|excess| (excess.seconds, excess.nanos));
    if sum.last_error.is_empty() {
        sum.last_error.clone_from(&part.last_error);
    }
}

/// Returns whether executors have had time to report their leases to a new leader. Always true on a virtual clock,
/// where that time does not pass by itself.
pub(crate) fn has_failover_grace_ended(node: &Node, dispatch_state: &DispatchStatus) -> bool {
    !dispatch_state.dispatcher_snapshot.in_failover_grace || node.clock().is_virtual()
}
