//! Counts the triggers of each topic in one partition. The counts come from counters and the wheel, so their cost does
//! not grow with the backlog.

use std::collections::BTreeMap;

use node::error::Error;
use node::leadership::canary;
use node::partition::Replica;
use scheduler::lane::{Class, LaneId};
use scheduler::read;
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};
use scheduler::time::Delay;

/// How far ahead a trigger counts as due soon.
const DUE_SOON_WINDOW: Delay = Delay::from_secs(12 * 3_600);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TriggerCounts {
    /// Triggers that are due within the next 12 hours.
    pub due_within_12_hours: u64,
    /// First attempts that are due and have not ended.
    pub first_attempts_due: u64,
    /// Later attempts that are due.
    pub retries_due: u64,
    /// Triggers in the retry lanes, whether they are due or not.
    pub retrying: u64,
    pub dead_lettered: u64,
    /// Triggers that their links keep from firing. They are not part of `first_attempts_due`.
    pub blocked: u64,
    pub completed: u64,
    /// Triggers that were aborted at their deadlines.
    pub expired: u64,
}

/// Returns the wanted topics with their counts, from this node's replica. It leaves out deleted topics, and those of
/// canaries, the cluster's own test triggers.
pub(super) async fn topics_with_trigger_counts(
    replica: &Replica,
    is_wanted: impl Fn(&Topic) -> bool,
) -> Result<Vec<(Topic, TriggerCounts)>, Error> {
    let until = replica.current_time_for_estimates().after(DUE_SOON_WINDOW);
    // `|_| true` selects all lanes.
    let ((not_due_by_lane, due_soon_by_topic), topics, snapshot) = replica
        .read_wheel_with_snapshot(|wheel| {
            (wheel.not_yet_due_by_lane().iter().collect(), wheel.count_due_before_by_topic(until, |_| true))
        })
        .await?;
    let wanted = topics.iter().filter(|topic| !topic.deleted && !canary::is_canary_topic(topic) && is_wanted(topic));
    let count = |rows: &dyn Read, topic: &Topic| {
        let soon = due_soon_by_topic.get(&topic.id).copied().unwrap_or(0);
        Ok((topic.clone(), TriggerCounts { due_within_12_hours: soon, ..count_topic(rows, topic, &not_due_by_lane)? }))
    };
    replica.read_snapshot(&snapshot, |rows| {
        let rows = read::PreloadedCounters::new(rows, wanted.clone().count())?;
        wanted.map(|topic| count(&rows, topic)).collect()
    })
}

fn count_topic(
    rows: &dyn Read,
    topic: &Topic,
    not_due_by_lane: &BTreeMap<LaneId, u64>,
) -> Result<TriggerCounts, StoreError> {
    let mut counts = TriggerCounts::default();
    for class in Class::ALL {
        let (unfinished, completed) = read::unfinished_and_completed_counts(rows, topic.lane(class))?;
        let due = unfinished.saturating_sub(not_due_by_lane.get(&topic.lane(class)).copied().unwrap_or(0));
        counts.completed += completed;
        match class {
            Class::High | Class::Normal | Class::Low => {
                counts.first_attempts_due += due;
                counts.expired += read::expired_count(rows, topic.lane(class))?;
            }
            Class::HighRetry | Class::Retry | Class::LowRetry => {
                counts.retrying += unfinished;
                counts.retries_due += due;
            }
            Class::Dead => counts.dead_lettered = unfinished,
            Class::Blocked => counts.blocked = unfinished,
        }
    }
    Ok(counts)
}
