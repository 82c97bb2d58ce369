//! The task that settles prepared gifts after a burst. To be fast, sending changes only a gift's prepared row.
//! **Settling** does the rest: it rewrites the gift's own row, and schedules its reminder and its delivery check. Each
//! gift is settled a fixed time after it was sent, so the work is spread as the sending was.

use std::time::Duration;

use commerce_rules::gift::prepared::{self, BATCH_GIFTS_MAX, PreparedGiftBusiness, UnsettledGift};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Settles gifts whenever this node leads the partition.
pub(crate) async fn run(partition: Partition) {
    // A position in the queue of unsettled gifts. Starting there avoids a scan over the deleted rows before it.
    let mut settled_below = 0;
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let Some(replica) = partition.replica_if_leader() else { continue };
        if let Err(error) = settle_waiting_gifts(&replica, &mut settled_below).await {
            tracing::debug!(partition = replica.number(), %error, "settling gifts was interrupted");
        }
    }
}

/// Settles the due gifts, oldest first. A rejected gift does not hold up others, and is retried in the next pass.
async fn settle_waiting_gifts(replica: &Replica, settled_below: &mut u64) -> Result<(), Error> {
    let mut from = *settled_below;
    let mut last_rejection = None;
    loop {
        let mut waiting = replica.read_few_rows_local(|rows| prepared::list_unsettled(rows, from, BATCH_GIFTS_MAX))?;
        let now = replica.current_time().as_millis();
        waiting.truncate(waiting.partition_point(|(_, gift)| gift.settle_at <= now));
        let has_more = waiting.len() == BATCH_GIFTS_MAX;
        let Some((last, _)) = waiting.last() else { break };
        from = last + 1;
        let gifts = waiting.into_iter().map(|(_, gift)| gift).collect();
        last_rejection = settle_batch(replica, gifts).await?.or(last_rejection);
        if last_rejection.is_none() {
            *settled_below = from;
        }
        if !has_more {
            break;
        }
    }
    if let Some(error) = last_rejection {
        tracing::warn!(partition = replica.number(), %error, "some sent gifts cannot be settled yet");
    }
    Ok(())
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
