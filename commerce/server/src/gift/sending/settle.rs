//! The task that settles prepared gifts after they were sent. To be fast, sending a prepared gift changes only a small
//! extra row. **Settling** does the rest later: it rewrites the gift's own row, and schedules its reminder and
//! notifications. The task gives way to gifts that still have to be sent.

use std::sync::Arc;
use std::time::Duration;

use commerce_rules::gift::prepared::{self, PreparedGiftBusiness, UnsettledGift};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;
use parking_lot::Mutex;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const GIFTS_PER_BATCH: usize = 50;
/// The longest wait for the batches of other partitions. One of those may have lost its majority.
const BATCH_WAIT_MAX: Duration = Duration::from_secs(1);
/// A burst, in which many gifts are sent, counts as running for this long after a send attempt.
const BURST_GAP: Duration = Duration::from_millis(500);
/// During a burst, the pause after each batch is this multiple of the time that it took. A batch is fast if the
/// partition has time to spare, so settling keeps up with a slow provider, and falls behind a fast one.
const PAUSE_FACTOR: u32 = 7;
/// The interval at which a pause checks whether the burst has ended.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Limits how much of a node's time goes into settling. Its partitions share it through clones.
#[derive(Clone, Debug, Default)]
pub(crate) struct SettlementPacer {
    /// The time at which this node last began send attempts of prepared gifts.
    last_send_attempt: Arc<Mutex<Option<Instant>>>,
    running_batch: Arc<tokio::sync::Mutex<()>>,
}

impl SettlementPacer {
    pub(crate) fn record_send_attempt(&self) {
        *self.last_send_attempt.lock() = Some(Instant::now());
    }

    fn is_in_burst(&self) -> bool {
        self.last_send_attempt.lock().is_some_and(|at| at.elapsed() < BURST_GAP)
    }

    /// Runs a batch, and then pauses while a burst lasts. The batches of this node's partitions run one at a time,
    /// because a customer's call would otherwise wait behind all of them.
    async fn run_batch<T>(&self, batch: impl Future<Output = T>) -> T {
        let guard = tokio::time::timeout(BATCH_WAIT_MAX, self.running_batch.lock()).await;
        let began = Instant::now();
        let result = batch.await;
        drop(guard);
        let pause_end = Instant::now() + began.elapsed() * PAUSE_FACTOR;
        while self.is_in_burst() && Instant::now() < pause_end {
            tokio::time::sleep(PAUSE_CHECK_INTERVAL.min(pause_end.saturating_duration_since(Instant::now()))).await;
        }
        result
    }
}

/// Settles gifts whenever this node leads the partition.
pub(crate) async fn run(pacer: SettlementPacer, partition: Partition) {
    // A position in the queue of unsettled gifts. Starting there avoids a scan over the deleted rows before it.
    let mut settled_below = 0;
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let Some(replica) = partition.replica_if_leader() else { continue };
        if let Err(error) = settle_waiting_gifts(&replica, &pacer, &mut settled_below).await {
            tracing::debug!(partition = replica.number(), %error, "settling gifts was interrupted");
        }
    }
}

/// Settles the waiting gifts, oldest first. A rejected gift does not hold up others, and is retried in the next pass.
async fn settle_waiting_gifts(
    replica: &Replica,
    pacer: &SettlementPacer,
    settled_below: &mut u64,
) -> Result<(), Error> {
    let mut from = *settled_below;
    let mut last_rejection = None;
    loop {
        let waiting = replica.read_few_rows_local(|rows| prepared::list_unsettled(rows, from, GIFTS_PER_BATCH))?;
        let Some((last, _)) = waiting.last() else { break };
        from = last + 1;
        let gifts = waiting.into_iter().map(|(_, gift)| gift).collect();
        last_rejection = pacer.run_batch(settle_batch(replica, gifts)).await?.or(last_rejection);
        if last_rejection.is_none() {
            *settled_below = from;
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_that_of_another_partition_unless_it_is_stuck() {
        let pacer = SettlementPacer::default();
        let mut stuck = pacer.run_batch(std::future::pending::<()>()).boxed();
        assert!((&mut stuck).now_or_never().is_none());
        let began = Instant::now();
        assert!(pacer.run_batch(async { began.elapsed() }).await >= BATCH_WAIT_MAX);
        drop(stuck);
        assert!(pacer.run_batch(async {}).now_or_never().is_some());
    }
}
