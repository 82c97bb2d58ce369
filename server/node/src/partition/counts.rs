//! Counts the triggers of a partition by state, from counters and the wheel.
//!
//! Firing writes no row, so a lane's counter of unfinished triggers includes both scheduled and fired ones. The wheel
//! counts those that are not due yet, and the difference has fired.

use std::collections::BTreeMap;
use std::time::Duration;

use scheduler::lane::{Class, LaneId};
use scheduler::read::{self, TopicCounts};
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};

use super::{Partition, Replica};
use crate::error::Error;
use crate::leadership::canary;

/// The wheel cannot be read while an entry is applied. After waiting this long, the rows are counted without it.
const WHEEL_TIMEOUT: Duration = Duration::from_millis(300);
const FIRST_ATTEMPT_CLASSES: [Class; 3] = [Class::High, Class::Normal, Class::Low];

/// Returns the sum of all topics except that of the canaries. Returns `None` if the partition is not open on this node.
pub async fn count_triggers(partition: &Partition) -> Option<TopicCounts> {
    let replica = partition.local_replica()?;
    let mut sum = TopicCounts::default();
    for (_, counts) in count_by_topic(&replica, |topic| !canary::is_canary_topic(topic)).await.ok()? {
        sum.scheduled += counts.scheduled;
        sum.blocked += counts.blocked;
        sum.fired += counts.fired;
        sum.retrying += counts.retrying;
        sum.dead_lettered += counts.dead_lettered;
        sum.completed_total += counts.completed_total;
    }
    Some(sum)
}

/// Returns the name and the counts of each wanted topic.
pub async fn count_by_topic(
    replica: &Replica,
    is_wanted: impl Fn(&Topic) -> bool,
) -> Result<Vec<(String, TopicCounts)>, Error> {
    let wheel =
        replica.read_wheel_with_snapshot(|wheel| wheel.not_yet_due_by_lane().iter().collect::<BTreeMap<LaneId, u64>>());
    match tokio::time::timeout(WHEEL_TIMEOUT, wheel).await {
        Ok(wheel) => {
            let (not_due, topics, snapshot) = wheel?;
            replica.read_snapshot(&snapshot, |rows| count_wanted(rows, &topics, is_wanted, Some(&not_due)))
        }
        Err(_) => replica.read_local(|rows| count_wanted(rows, &read::topics(rows)?, is_wanted, None)),
    }
}

fn count_wanted(
    rows: &dyn Read,
    topics: &[Topic],
    is_wanted: impl Fn(&Topic) -> bool,
    not_due: Option<&BTreeMap<LaneId, u64>>,
) -> Result<Vec<(String, TopicCounts)>, StoreError> {
    let wanted = topics.iter().filter(|topic| is_wanted(topic));
    let rows = &read::PreloadedCounters::new(rows, wanted.clone().count())?;
    let count = |topic: &Topic| {
        // In a lane that a pause or a rate holds back, only the rows show which due triggers have fired.
        let is_held_back =
            FIRST_ATTEMPT_CLASSES.iter().any(|class| topic.lane_marks[*class as usize].released.is_some());
        let counts = match not_due.filter(|_| !is_held_back) {
            Some(not_due) => count_topic(rows, topic, not_due)?,
            None => read::topic_counts(rows, topic.id)?,
        };
        Ok((topic.name.clone(), counts))
    };
    wanted.map(count).collect()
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
