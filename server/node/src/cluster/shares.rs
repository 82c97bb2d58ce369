//! Divides the limits of a topic among the partitions.

use scheduler::command::TopicSettings;

/// Returns one partition's share of the limits. The shares add up to the total, except that each is at least 1: a
/// concurrency limit below the number of partitions is exceeded.
pub fn share_of(settings: &TopicSettings, partition: u32, partitions: u32) -> TopicSettings {
    let share = |total: u64| match total {
        0 => 0,
        total => {
            let (parts, number) = (u64::from(partitions), u64::from(partition));
            (total / parts + u64::from(number < total % parts)).max(1)
        }
    };
    TopicSettings {
        rate_milli_per_second: share(u64::from(settings.rate_per_second_total) * 1_000),
        concurrency_max: u32::try_from(share(u64::from(settings.concurrency_total))).unwrap_or(u32::MAX),
        ..settings.clone()
    }
}

/// Returns the number of concurrent deliveries that all partitions together allow. 0 means no limit.
pub fn concurrency_in_force(settings: &TopicSettings, partitions: u32) -> u32 {
    let shares = (0..partitions).map(|partition| share_of(settings, partition, partitions).concurrency_max);
    shares.fold(0, u32::saturating_add)
}
