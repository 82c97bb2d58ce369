//! Fills this node's history of topics: collects the dispatchers' counts per minute, and samples the triggers that
//! wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node::Node;
use node::concurrent::join_all;
use node::leadership::activity::BACKLOG_SAMPLE_INTERVAL_MS;
use node::leadership::dispatch::{ActivityRequest, DispatchEvent};
use node::partition::Partition;
use scheduler::lane::{Class, LaneId, TopicId};
use scheduler::read;
use scheduler::store::Read;
use scheduler::time::{Delay, Timestamp};
use tokio::sync::oneshot;

/// The time that a dispatcher has to respond.
const DISPATCHER_TIMEOUT: Duration = Duration::from_millis(400);
/// Samples are taken this long after each multiple of the sampling interval. So work that is due exactly then, and is
/// dispatched at once, does not count as waiting.
const SAMPLE_DELAY_MS: u64 = 1_000;

/// Runs for as long as the node serves. All nodes take their samples at the same times.
pub(crate) async fn run_sampling(node: Node) {
    // For each partition, the topics in which triggers may wait although none became due since the last sample.
    let mut topics_to_sample = vec![BTreeSet::new(); node.partitions().len()];
    let mut sample_number = node.current_time().as_millis() / BACKLOG_SAMPLE_INTERVAL_MS;
    loop {
        let next = Timestamp::from_millis((sample_number + 1) * BACKLOG_SAMPLE_INTERVAL_MS + SAMPLE_DELAY_MS);
        let wait_ms = next
            .saturating_since(node.current_time())
            .as_millis()
            .clamp(1, BACKLOG_SAMPLE_INTERVAL_MS + SAMPLE_DELAY_MS);
        node.clock().sleep_until(node.clock().wall_time().after(Delay::from_millis(wait_ms))).await;
        let now = node.current_time();
        if now < next {
            continue;
        }
        sample_number = now.as_millis() / BACKLOG_SAMPLE_INTERVAL_MS;
        let samples = node.partitions().iter().zip(&mut topics_to_sample);
        let samples: Vec<_> = samples.map(|(partition, watched)| sample_waiting(partition, watched, now)).collect();
        tokio::join!(move_dispatcher_counts_into_history(node.partitions()), join_all(samples));
        // All partitions of a node share one history.
        node.partitions()[0].node_activity_history().trim(now);
    }
}

/// Moves the per-minute counts of this node's dispatchers into the history.
pub(super) async fn move_dispatcher_counts_into_history(partitions: &[Partition]) {
    let mut collecting = Vec::new();
    for partition in partitions {
        collecting.push(async {
            partition
                .node_activity_history()
                .record(ask_dispatcher(partition, ActivityRequest::TakePerMinuteCounts).await.unwrap_or_default());
        });
    }
    join_all(collecting).await;
}

/// Returns `None` if this node does not lead the partition, or its dispatcher does not respond.
pub(super) async fn ask_dispatcher<T>(
    partition: &Partition,
    request: impl FnOnce(oneshot::Sender<T>) -> ActivityRequest,
) -> Option<T> {
    let dispatcher = partition.dispatcher()?;
    let response = dispatcher.send_and_await_reply(partition.number(), |reply| DispatchEvent::Activity(request(reply)));
    tokio::time::timeout(DISPATCHER_TIMEOUT, response).await.ok().flatten()
}

/// Records, for each topic of a partition, the number of triggers that are due and not in flight. Idle topics cost no
/// read. Returns `None` if it takes no sample, for example because this node does not lead the partition.
async fn sample_waiting(partition: &Partition, topics_to_sample: &mut BTreeSet<TopicId>, now: Timestamp) -> Option<()> {
    // The topics whose triggers are in flight or have become due, each with its number in flight.
    let in_flight = ask_dispatcher(partition, ActivityRequest::TakeDueOrLeasedTopics).await?;
    topics_to_sample.extend(in_flight.keys());
    let replica = partition.replica_if_leader().filter(|_| !topics_to_sample.is_empty())?;
    let not_due =
        replica.read_wheel_with_snapshot(|wheel| wheel.not_yet_due_by_lane().iter().collect::<BTreeMap<LaneId, u64>>());
    let (not_due, topics_by_id, snapshot) = tokio::time::timeout(DISPATCHER_TIMEOUT, not_due).await.ok()?.ok()?;
    let count = |rows: &dyn Read| {
        let mut due = BTreeMap::<TopicId, u64>::new();
        for lane in topics_to_sample.iter().flat_map(|topic| Class::DELIVERABLE.map(|class| LaneId::new(*topic, class)))
        {
            let (unfinished, _) = read::unfinished_and_completed_counts(rows, lane)?;
            *due.entry(lane.topic()).or_default() +=
                unfinished.saturating_sub(not_due.get(&lane).copied().unwrap_or(0));
        }
        Ok(due)
    };
    for (id, due) in replica.read_snapshot(&snapshot, count).ok()? {
        match (due.saturating_sub(in_flight.get(&id).copied().unwrap_or(0)), topics_by_id.get(id.0 as usize)) {
            _ if due == 0 => _ = topics_to_sample.remove(&id),
            (0, _) | (_, None) => {}
            (waiting, Some(topic)) => {
                partition.node_activity_history().record_backlog_sample(&topic.namespace, &topic.name, now, waiting)
            }
        }
    }
    Some(())
}
