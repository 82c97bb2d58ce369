//! The state of delivery in one partition, as its leader knows it.
//!
//! A dispatcher reads only the rows that it is about to deliver, so the numbers come from the counters of lanes and
//! from the wheel. Their cost depends on the number of topics, not on the number of triggers.

use std::collections::{BTreeMap, HashSet};

use node::leadership::canary;
use node::leadership::dispatch::{self, DispatchStatus};
use node::partition::Replica;
use node::partition::backlog::{self, Backlog};
use node::validate::INTERNAL_NAME_PREFIX;
use scheduler::dispatcher::{LaneStatus, WaitCause};
use scheduler::lane::{LaneId, TopicId};
use scheduler::read;
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use crate::executors::process;

/// How far ahead the work of a topic without an executor is counted.
const UNSERVED_LOOKAHEAD: Delay = Delay::from_secs(3_600);

/// The delivery counts of a partition. They exclude canaries and the server's own sessions.
#[derive(Debug, Default)]
pub(super) struct PartitionDeliveryCounts {
    pub executor_count: usize,
    pub has_unlisted_executors: bool,
    /// Deliveries that the executors still allow.
    pub credit: u64,
    /// The number of triggers in flight, and the ages of the oldest overdue and waiting triggers.
    pub backlog: Backlog,
    /// Triggers that fired and have not ended.
    pub overdue: u64,
    /// Triggers that are due and not yet delivered, by cause.
    pub waiting: BTreeMap<WaitCause, u64>,
    pub topics: BTreeMap<TopicId, TopicDeliveryCounts>,
}

/// The delivery counts of one topic in a partition.
#[derive(Debug, Default)]
pub(super) struct TopicDeliveryCounts {
    pub namespace: String,
    pub name: String,
    pub in_flight: u64,
    /// Due triggers that wait because no executor is connected right now.
    pub due_without_executor: u64,
    /// Triggers that are due now or within the hour, unless the topic is among the [`topics_with_executor`].
    pub unserved_within_hour: u64,
    /// The time by which the oldest waiting trigger exceeds the topic's lateness target.
    pub past_target_ms: u64,
}

impl PartitionDeliveryCounts {
    /// Returns `None` unless this node leads the partition and its dispatcher answers.
    pub async fn read_on_leader(partition: &Replica, now: Timestamp) -> Option<PartitionDeliveryCounts> {
        let mut dispatch_state = backlog::dispatch_status(partition).await?;
        let until = partition.current_time().after(UNSERVED_LOOKAHEAD);
        // A blocked trigger needs no executor yet.
        let counted = partition.read_wheel_with_snapshot(|wheel| {
            (
                wheel.not_yet_due_by_lane().iter().collect(),
                wheel.count_due_before_by_topic(until, |lane| lane.class().is_deliverable()),
            )
        });
        let ((not_due, due_soon_by_topic), topics_by_id, snapshot) = counted.await.ok()?;

        backlog::read_unread_lanes(partition, &mut dispatch_state.dispatcher_snapshot.lanes);
        let status = &dispatch_state.dispatcher_snapshot;
        let executors = || status.sessions.iter().filter(|session| !canary::is_built_in_session(session));
        let (pollers, streams): (Vec<_>, Vec<_>) = executors().partition(|session| dispatch::is_poller(session));
        let built_in = partition.extension().topics();
        // One executor process may have several streams, and counts once.
        let streams: HashSet<_> = streams
            .iter()
            .map(|stream| {
                (
                    &stream.namespace,
                    process::name_without_pool_suffix(built_in, &stream.executor, &stream.subscribed_topics),
                )
            })
            .collect();
        let mut delivery = PartitionDeliveryCounts {
            executor_count: streams.len() + pollers.len(),
            has_unlisted_executors: dispatch_state.unlisted_workers.may_exist(),
            credit: executors().map(|session| u64::from(session.credit)).sum(),
            backlog: Backlog::from_status(status, now),
            ..PartitionDeliveryCounts::default()
        };
        let due = partition.read_snapshot(&snapshot, |rows| due_by_lane(rows, &status.lanes, &not_due)).ok()?;
        let mut work_by_topic = due_soon_by_topic;
        for (lane, due) in due {
            let Some(topic) = topics_by_id.get(lane.lane.topic().0 as usize) else { continue };
            delivery.add_lane(lane, due, topic.is_paused_or_rate_limited());
            *work_by_topic.entry(topic.id).or_default() += due;
            let counts = delivery.topic_counts_mut(topic);
            counts.in_flight += lane.unfinished_delivery_count as u64;
            if lane.wait_cause == Some(WaitCause::NoExecutor) {
                counts.due_without_executor += due.saturating_sub(lane.unfinished_delivery_count as u64);
            }
            if due > 0 {
                let past_target = backlog::lateness_beyond_target(&dispatch_state, lane, now);
                counts.past_target_ms = counts.past_target_ms.max(past_target.as_millis());
            }
        }
        let served = topics_with_executor(&dispatch_state);
        for topic in
            topics_by_id.iter().filter(|topic| !topic.is_paused() && !topic.name.starts_with(INTERNAL_NAME_PREFIX))
        {
            if let Some(count) = work_by_topic.get(&topic.id)
                && !served.contains(&(&*topic.namespace, &*topic.name))
                && !dispatch_state.unlisted_workers.may_serve(&topic.namespace, &topic.name)
            {
                delivery.topic_counts_mut(topic).unserved_within_hour = *count;
            }
        }
        Some(delivery)
    }

    fn topic_counts_mut(&mut self, topic: &Topic) -> &mut TopicDeliveryCounts {
        self.topics.entry(topic.id).or_insert_with(|| TopicDeliveryCounts {
            namespace: topic.namespace.clone(),
            name: topic.name.clone(),
            ..TopicDeliveryCounts::default()
        })
    }

    /// Adds a lane with `due` triggers that have not ended. `is_throttled` is true under a pause or a rate limit.
    fn add_lane(&mut self, lane: &LaneStatus, due: u64, is_throttled: bool) {
        let loaded = (lane.ready_rows_in_memory + lane.unfinished_delivery_count) as u64;
        self.overdue += loaded;
        let Some(cause) = lane.wait_cause else { return };
        *self.waiting.entry(cause).or_default() += lane.ready_rows_in_memory as u64;
        let not_loaded = due.saturating_sub(loaded);
        // Under a pause or a rate limit, the triggers that the dispatcher has not loaded have not fired. So they wait
        // for that reason, whatever the loaded ones wait for.
        let cause = match cause {
            WaitCause::Paused | WaitCause::NoExecutor => cause,
            _ if is_throttled => WaitCause::RateLimit,
            _ => cause,
        };
        *self.waiting.entry(cause).or_default() += not_loaded;
        if !matches!(cause, WaitCause::Paused | WaitCause::RateLimit) {
            self.overdue += not_loaded;
        }
    }
}

/// Returns each lane with the number of its triggers that are due and have not ended.
fn due_by_lane<'a>(
    rows: &dyn Read,
    lanes: &'a [LaneStatus],
    not_due: &BTreeMap<LaneId, u64>,
) -> Result<Vec<(&'a LaneStatus, u64)>, StoreError> {
    let count = |lane: &'a LaneStatus| {
        let (unfinished, _) = read::unfinished_and_completed_counts(rows, lane.lane)?;
        Ok((lane, unfinished.saturating_sub(not_due.get(&lane.lane).copied().unwrap_or(0))))
    };
    lanes.iter().filter(|lane| *lane.namespace != *canary::NAMESPACE).map(count).collect()
}

/// Returns the namespace and the name of each topic that has an executor.
pub(crate) fn topics_with_executor(dispatch_state: &DispatchStatus) -> HashSet<(&str, &str)> {
    let mut served: HashSet<(&str, &str)> = HashSet::new();
    for session in dispatch_state.dispatcher_snapshot.sessions.iter().filter(|session| !session.draining) {
        served.extend(session.subscribed_topics.iter().map(|topic| (&*session.namespace, &**topic)));
    }
    // A polling worker has no session between two polls, or while it works on a long job.
    served.extend(dispatch_state.recently_polled_topics.iter().map(|(namespace, topic)| (&**namespace, &**topic)));
    let working = dispatch_state.dispatcher_snapshot.lanes.iter().filter(|lane| lane.unfinished_delivery_count > 0);
    served.extend(working.map(|lane| (&*lane.namespace, &*lane.topic)));
    served
}
