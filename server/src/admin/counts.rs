//! Counts the triggers of a partition for the status, from counters and the wheel.
//!
//! Firing writes no row, so a lane's counter of unfinished triggers includes both scheduled and fired ones. The wheel
//! counts those that are not due yet, and the difference has fired.

use std::collections::BTreeMap;
use std::time::Duration;

use node::leadership::canary;
use node::partition::Partition;
use scheduler::lane::{Class, LaneId};
use scheduler::read::{self, TopicCounts};
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};

/// The wheel cannot be read while an entry is applied. After waiting this long, the rows are counted without it.
const WHEEL_TIMEOUT: Duration = Duration::from_millis(300);
const FIRST_ATTEMPT_CLASSES: [Class; 3] = [Class::High, Class::Normal, Class::Low];

/// Returns the sum of all topics except that of the canaries. Returns `None` if the partition is not open on this node.
pub(super) async fn count_triggers(partition: &Partition) -> Option<TopicCounts> {
    let replica = partition.local_replica()?;
    let wheel =
        replica.read_wheel_with_snapshot(|wheel| wheel.not_yet_due_by_lane().iter().collect::<BTreeMap<LaneId, u64>>());
    match tokio::time::timeout(WHEEL_TIMEOUT, wheel).await {
        Ok(wheel) => {
            let (not_due, topics, snapshot) = wheel.ok()?;
            replica.read_snapshot(&snapshot, |rows| sum_topics(rows, &topics, Some(&not_due))).ok()
        }
        Err(_) => replica.read_local(|rows| sum_topics(rows, &read::topics(rows)?, None)).ok(),
    }
}

fn sum_topics(
    rows: &dyn Read,
    topics: &[Topic],
    not_due: Option<&BTreeMap<LaneId, u64>>,
) -> Result<TopicCounts, StoreError> {
    let rows = &read::PreloadedCounters::new(rows, topics.len())?;
    let mut sum = TopicCounts::default();
    for topic in topics.iter().filter(|topic| !canary::is_canary_topic(topic)) {
        // In a lane that a pause or a rate holds back, only the rows show which due triggers have fired.
        let is_held_back =
            FIRST_ATTEMPT_CLASSES.iter().any(|class| topic.lane_marks[*class as usize].released.is_some());
        let counts = match not_due.filter(|_| !is_held_back) {
            Some(not_due) => count_topic(rows, topic, not_due)?,
            None => read::topic_counts(rows, topic.id)?,
        };
        sum.scheduled += counts.scheduled;
        sum.blocked += counts.blocked;
        sum.fired += counts.fired;
        sum.retrying += counts.retrying;
        sum.dead_lettered += counts.dead_lettered;
        sum.completed_total += counts.completed_total;
    }
    Ok(sum)
}

fn count_topic(rows: &dyn Read, topic: &Topic, not_due: &BTreeMap<LaneId, u64>) -> Result<TopicCounts, StoreError> {
    let (blocked, _) = read::unfinished_and_completed_counts(rows, topic.lane(Class::Blocked))?;
    let mut counts = TopicCounts {
        scheduled: blocked,
        blocked,
        retrying: read::retrying_trigger_count(rows, topic.id)?,
        dead_lettered: read::dead_letter_count(rows, topic.id)?,
        ..TopicCounts::default()
    };
    for lane in FIRST_ATTEMPT_CLASSES.map(|class| topic.lane(class)) {
        let (unfinished, completed) = read::unfinished_and_completed_counts(rows, lane)?;
        let scheduled = not_due.get(&lane).copied().unwrap_or(0).min(unfinished);
        counts.scheduled += scheduled;
        counts.fired += unfinished - scheduled;
        counts.completed_total += completed;
    }
    Ok(counts)
}
