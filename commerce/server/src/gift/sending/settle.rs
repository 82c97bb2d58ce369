//! The task that settles prepared gifts after a burst. To be fast, sending changes only a gift's prepared row.
//! **Settling** does the rest: it rewrites the gift's own row, and schedules its reminder and its delivery check.
//!
//! A gift is due for settling a fixed time after it was sent. While the cluster has overdue messages, settling *yields*
//! to them. It then takes only the gifts that have waited too long, and a *sample* of the others. The delivery checks
//! of the sample reveal a provider's account that accepts messages and does not deliver them.

use std::collections::BTreeMap;
use std::time::Duration;

use commerce_rules::gift::prepared::{self, BATCH_GIFTS_MAX, PreparedGiftBusiness, UnsettledGift};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;
use scheduler::time::{Delay, Timestamp};

use super::overdue::OverdueMessages;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time for which the settling of a gift yields.
const YIELD_MAX: Delay = Delay::from_secs(600);

/// Positions in the queue of unsettled gifts. Starting there avoids a scan over the rows before them.
#[derive(Default)]
struct Progress {
    settled_below: u64,
    sampled_below: u64,
}

/// Settles gifts whenever this node leads the partition.
pub(crate) async fn run(partition: Partition, overdue_messages: OverdueMessages) {
    let mut progress = Progress::default();
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let Some(replica) = partition.replica_if_leader() else { continue };
        if let Err(error) = settle_waiting_gifts(&replica, &overdue_messages, &mut progress).await {
            tracing::debug!(partition = replica.number(), %error, "settling gifts was interrupted");
        }
    }
}

/// Settles the due gifts, oldest first. A rejected gift does not hold up others, and is retried in the next pass.
async fn settle_waiting_gifts(
    replica: &Replica,
    overdue_messages: &OverdueMessages,
    progress: &mut Progress,
) -> Result<(), Error> {
    let mut from = progress.settled_below;
    let mut last_rejection = None;
    let mut has_yielded = false;
    loop {
        let mut waiting = read_due_gifts(replica, from)?;
        if !waiting.is_empty() && overdue_messages.exist().await {
            has_yielded = true;
            let now = replica.current_time();
            let has_waited_too_long =
                |gift: &UnsettledGift| Timestamp::from_millis(gift.settle_at).after(YIELD_MAX) <= now;
            waiting.truncate(waiting.partition_point(|(_, gift)| has_waited_too_long(gift)));
        }
        let has_more = waiting.len() == BATCH_GIFTS_MAX;
        let Some((last, _)) = waiting.last() else { break };
        from = last + 1;
        let gifts = waiting.into_iter().map(|(_, gift)| gift).collect();
        last_rejection = settle_batch(replica, gifts).await?.or(last_rejection);
        if last_rejection.is_none() {
            progress.settled_below = from;
        }
        if !has_more {
            break;
        }
    }
    if let Some(error) = last_rejection {
        tracing::warn!(partition = replica.number(), %error, "some sent gifts cannot be settled yet");
    }
    if has_yielded {
        progress.sampled_below = settle_sample(replica, from.max(progress.sampled_below)).await?;
    }
    Ok(())
}

/// Returns the next due gifts with their positions, at most one batch.
fn read_due_gifts(replica: &Replica, from: u64) -> Result<Vec<(u64, UnsettledGift)>, Error> {
    let mut waiting = replica.read_few_rows_local(|rows| prepared::list_unsettled(rows, from, BATCH_GIFTS_MAX))?;
    let now = replica.current_time().as_millis();
    waiting.truncate(waiting.partition_point(|(_, gift)| gift.settle_at <= now));
    Ok(waiting)
}

/// Settles the latest due gift of each namespace, because each may have its own account at the provider. Returns the
/// position after all due gifts.
async fn settle_sample(replica: &Replica, mut from: u64) -> Result<u64, Error> {
    let mut latest_by_namespace = BTreeMap::new();
    loop {
        let waiting = read_due_gifts(replica, from)?;
        let Some((last, _)) = waiting.last() else { break };
        from = last + 1;
        latest_by_namespace.extend(waiting.into_iter().map(|(_, gift)| (gift.namespace.clone(), gift)));
        tokio::task::yield_now().await;
    }
    // A rejected gift stays in the queue, and is reported when its turn comes.
    settle_batch(replica, latest_by_namespace.into_values().collect()).await?;
    Ok(from)
}

/// Settles gifts of any namespaces, and returns the last rejection.
async fn settle_batch(replica: &Replica, mut batch: Vec<UnsettledGift>) -> Result<Option<Error>, Error> {
    let mut last_rejection = None;
    batch.sort_by(|one, other| one.namespace.cmp(&other.namespace));
    for gifts in batch.chunk_by(|one, other| one.namespace == other.namespace) {
        if settle(replica, gifts).await?.is_err() {
            // One gift can make the whole command fail, so try each alone.
            for gift in gifts.chunks(1) {
                last_rejection = settle(replica, gift).await?.err().or(last_rejection);
            }
        }
    }
    Ok(last_rejection)
}

/// Settles gifts of one namespace. The inner error is a rejection, for example because no further topic can be created.
async fn settle(replica: &Replica, gifts: &[UnsettledGift]) -> Result<Result<(), Error>, Error> {
    let command = prepared::Command {
        gift_ids_to_settle: gifts.iter().map(|one| one.gift_id.clone()).collect(),
        ..Default::default()
    };
    // The recipients have these gifts already, so a full disk must not keep them from expiring and being refunded.
    match replica.commit_even_if_disk_low::<PreparedGiftBusiness>(&gifts[0].namespace, command).await {
        Err(error @ Error::BusinessRefused { .. }) => Ok(Err(error)),
        answer => answer.map(|_| Ok(())),
    }
}
