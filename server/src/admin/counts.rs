//! Counts the triggers of a partition for the status, from counters and the wheel.

use std::collections::BTreeMap;
use std::time::Duration;

use node::leadership::canary;
use node::partition::Partition;
use scheduler::lane::{Class, LaneId};
use scheduler::read::{self, TopicCounts};
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};

/// How long to wait for an apply to end. After that the rows are counted without the wheel.
const WHEEL_WITHIN: Duration = Duration::from_millis(300);
const FIRST_ATTEMPTS: [Class; 3] = [Class::High, Class::Normal, Class::Low];

/// Returns the sum of all topics without canaries, or `None` if the partition is not open on this node.
pub(super) async fn of(partition: &Partition) -> Option<TopicCounts> {
    let replica = partition.local()?;
    let wheel = replica.with_wheel(|wheel| wheel.pending_by_lane().iter().collect::<BTreeMap<LaneId, u64>>());
    match tokio::time::timeout(WHEEL_WITHIN, wheel).await {
        Ok(wheel) => {
            let (pending, topics, snapshot) = wheel.ok()?;
            replica.read_snapshot(&snapshot, |rows| sum(rows, &topics, Some(&pending))).ok()
        }
        Err(_) => replica.read_local(|rows| sum(rows, &read::topics(rows)?, None)).ok(),
    }
}

fn sum(rows: &dyn Read, topics: &[Topic], pending: Option<&BTreeMap<LaneId, u64>>) -> Result<TopicCounts, StoreError> {
    let mut sum = TopicCounts::default();
    for topic in topics.iter().filter(|topic| !canary::is_own(topic)) {
        // In a lane that a pause or a rate holds back, only the rows show which due triggers have fired.
        let is_held = FIRST_ATTEMPTS.iter().any(|class| topic.lanes[*class as usize].released.is_some());
        let own = match pending.filter(|_| !is_held) {
            Some(pending) => of_topic(rows, topic, pending)?,
            None => read::topic_counts(rows, topic.id)?,
        };
        sum.scheduled += own.scheduled;
        sum.blocked += own.blocked;
        sum.fired += own.fired;
        sum.retrying += own.retrying;
        sum.dead_lettered += own.dead_lettered;
        sum.completed_total += own.completed_total;
    }
    Ok(sum)
}

fn of_topic(rows: &dyn Read, topic: &Topic, pending: &BTreeMap<LaneId, u64>) -> Result<TopicCounts, StoreError> {
    let (blocked, _) = read::lane_counts(rows, topic.lane(Class::Blocked))?;
    let mut counts = TopicCounts {
        scheduled: blocked,
        blocked,
        retrying: read::retry_count(rows, topic.id)?,
        dead_lettered: read::dead_letter_count(rows, topic.id)?,
        ..TopicCounts::default()
    };
    for lane in FIRST_ATTEMPTS.map(|class| topic.lane(class)) {
        let (live, done) = read::lane_counts(rows, lane)?;
        let scheduled = pending.get(&lane).copied().unwrap_or(0).min(live);
        counts.scheduled += scheduled;
        counts.fired += live - scheduled;
        counts.completed_total += done;
    }
    Ok(counts)
}
