//! Follows the work after a burst by the counts of the cluster's topics.

use std::time::{Duration, Instant};

use proto::v1::{ListTopicsRequest, Topic, TopicCounts};

use super::world::World;

/// The topic of the delivery checks. Settling a gift schedules its check.
const CHECKS: &str = "gift.find";
/// The run stops waiting after this long without progress.
const PATIENCE: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Returns the topics that have dead letters, with their numbers.
pub async fn dead_letters(world: &World) -> anyhow::Result<Vec<(String, u64)>> {
    let counts =
        list(world).await?.into_iter().map(|topic| (topic.name, topic.counts.unwrap_or_default().dead_lettered));
    Ok(counts.filter(|(_, dead_letters)| *dead_letters > 0).collect())
}

/// Waits until every sent gift is settled. Fails if progress stops.
pub async fn all_settled(world: &World) -> anyhow::Result<()> {
    let ever_scheduled = |checks: TopicCounts| {
        checks.scheduled + checks.fired + checks.retrying + checks.dead_lettered + checks.completed_total
    };
    until_every_sent_gift(world, ever_scheduled).await
}

/// Waits until the delivery of every sent gift is checked. Fails if progress stops.
pub async fn all_checked(world: &World) -> anyhow::Result<()> {
    until_every_sent_gift(world, |checks| checks.completed_total).await
}

/// Waits until no notification is left to send. Fails if progress stops.
pub async fn no_notification_waits(world: &World) -> anyhow::Result<()> {
    let mut fewest = u64::MAX;
    let mut progressed_at = Instant::now();
    while progressed_at.elapsed() < PATIENCE {
        let mut waiting = 0;
        for topic in list(world).await?.into_iter().filter(|topic| topic.name.starts_with("notify.")) {
            let counts = topic.counts.unwrap_or_default();
            waiting += counts.scheduled + counts.fired + counts.retrying;
        }
        if waiting == 0 {
            return Ok(());
        }
        if waiting < fewest {
            fewest = waiting;
            progressed_at = Instant::now();
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    anyhow::bail!("at least {fewest} notifications are waiting, and there was no progress for a minute")
}

async fn until_every_sent_gift(world: &World, count_checks: impl Fn(TopicCounts) -> u64) -> anyhow::Result<()> {
    let sent = world.gifts.lock().progress.arrived;
    let mut highest = 0;
    let mut progressed_at = Instant::now();
    while progressed_at.elapsed() < PATIENCE {
        let checks = list(world).await?.into_iter().find(|topic| topic.name == CHECKS);
        let count = count_checks(checks.and_then(|topic| topic.counts).unwrap_or_default());
        if count >= sent {
            return Ok(());
        }
        if count > highest {
            highest = count;
            progressed_at = Instant::now();
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    anyhow::bail!("there was no progress for a minute")
}

async fn list(world: &World) -> anyhow::Result<Vec<Topic>> {
    Ok(world.shop.client().send(ListTopicsRequest::default()).await?.topics)
}
