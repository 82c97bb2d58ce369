//! Divides the limits of a topic among the partitions: evenly at first, and then by demand.

use parking_lot::Mutex;
use scheduler::command::TopicSettings;
use scheduler::record::Topic;
use scheduler::shares::Coordinator;
use tokio::sync::Notify;

use crate::partition::Partition;

/// The coordinator of shares, which exists while this node leads partition 0.
#[derive(Default)]
pub(crate) struct ShareCoordination {
    coordinator: Mutex<Option<Coordinator>>,
    wake: Notify,
}

impl ShareCoordination {
    /// Calls `action` on the coordinator of the current term. Returns `None` if this node does not lead partition 0.
    pub fn with_coordinator_if_leader<T>(
        &self,
        partitions: &[Partition],
        action: impl FnOnce(&mut Coordinator) -> T,
    ) -> Option<T> {
        let mut coordinator = self.coordinator.lock();
        // Read under the lock, so that the term never goes back. A second coordinator in a term would reuse the ids
        // with which the first has assigned shares to partitions.
        let raft::Leadership { term, we_lead, .. } =
            partitions.first()?.raft_group().watch_leadership().borrow().clone();
        coordinator.take_if(|coordinator| coordinator.term() < term);
        we_lead.then(|| action(coordinator.get_or_insert_with(|| Coordinator::new(term, partitions.len() as u32))))
    }

    /// Makes the coordinator's task plan again.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    pub async fn wait_until_woken(&self) {
        self.wake.notified().await;
    }
}

/// Returns the settings with one partition's even share of the limits, which applies until the leader of partition 0
/// assigns shares by demand. The shares add up to the total, except that each is at least 1: a concurrency limit below
/// the number of partitions is exceeded.
pub fn settings_with_even_share(settings: &TopicSettings, partition: u32, partition_count: u32) -> TopicSettings {
    let share = |total| divide_limit(total, partition.into(), partition_count.into());
    TopicSettings {
        // In thousandths of a trigger per second.
        rate_milli_per_second: share(u64::from(settings.rate_per_second_total) * 1_000),
        concurrency_per_partition: u32::try_from(share(u64::from(settings.concurrency_total))).unwrap_or(u32::MAX),
        ..settings.clone()
    }
}

/// Returns one partition's part of a limit. The first partitions get the remainder, and 0 stays unlimited.
fn divide_limit(total: u64, partition: u64, partition_count: u64) -> u64 {
    if total == 0 { 0 } else { (total / partition_count + u64::from(partition < total % partition_count)).max(1) }
}

/// Returns whether a topic has a concurrency limit or a rate limit.
pub(crate) fn has_concurrency_or_rate_limit(topic: &Topic) -> bool {
    topic.settings.concurrency_total > 0 || topic.settings.rate_per_second_total > 0
}
