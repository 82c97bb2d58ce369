//! The task that settles prepared gifts after they were sent. To be fast, sending a prepared gift changes only a small
//! extra row. **Settling** does the rest later: it rewrites the gift's own row, and schedules its reminder and
//! notifications. The task gives way to gifts that still have to be sent.

use std::sync::Arc;
use std::time::Duration;

use domain::gift::prepared::{self, Preparation, UnsettledGift};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_beat;
use parking_lot::Mutex;
use tokio::time::Instant;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const BATCH_GIFTS: usize = 50;
/// The longest wait for the batches of other partitions. One of those may have lost its majority.
const BATCH_WAIT_MAX: Duration = Duration::from_secs(1);
/// A burst, in which many gifts are sent, counts as running for this long after a send attempt.
const BURST_GAP: Duration = Duration::from_millis(500);
/// During a burst, the pause after each batch is this multiple of the time that it took. A batch is fast if the
/// partition has time to spare, so settling keeps up with a slow provider, and falls behind a fast one.
const PAUSE_FACTOR: u32 = 7;
/// The interval at which a pause checks whether the burst has ended.
const PAUSE_STEP: Duration = Duration::from_millis(100);

/// Limits how much of a node's time goes into settling. Its partitions share it through clones.
#[derive(Clone, Debug, Default)]
pub(crate) struct SettlementPacer {
    /// The time at which this node last began send attempts of prepared gifts.
    last_turn: Arc<Mutex<Option<Instant>>>,
    running_batch: Arc<tokio::sync::Mutex<()>>,
}

impl SettlementPacer {
    pub(crate) fn record_turn(&self) {
        *self.last_turn.lock() = Some(Instant::now());
    }

    fn is_in_burst(&self) -> bool {
        self.last_turn.lock().is_some_and(|at| at.elapsed() < BURST_GAP)
    }

    /// Runs a batch, and then pauses while a burst lasts. A customer's call waits behind the batches of all partitions,
    /// so they run one at a time.
    async fn run_batch<T>(&self, batch: impl Future<Output = T>) -> T {
        let guard = tokio::time::timeout(BATCH_WAIT_MAX, self.running_batch.lock()).await;
        let began = Instant::now();
        let result = batch.await;
        drop(guard);
        let pause_end = Instant::now() + began.elapsed() * PAUSE_FACTOR;
        while self.is_in_burst() && Instant::now() < pause_end {
            tokio::time::sleep(PAUSE_STEP.min(pause_end.saturating_duration_since(Instant::now()))).await;
        }
        result
    }
}

/// Settles gifts whenever this node leads the partition.
pub(crate) async fn run(pacer: SettlementPacer, partition: Partition) {
    // A position in the queue of unsettled gifts. Starting there avoids a scan over the deleted rows before it.
    let mut settled = 0;
    loop {
        sleep_until_beat(CHECK_EVERY).await;
        let Some(replica) = partition.led_replica() else { continue };
        if let Err(error) = pass(&replica, &pacer, &mut settled).await {
            tracing::debug!(partition = replica.number(), %error, "settling gifts was interrupted");
        }
    }
}

/// Settles the waiting gifts, oldest first. A rejected gift does not hold up others, and is retried in the next pass.
async fn pass(replica: &Replica, pacer: &SettlementPacer, settled: &mut u64) -> Result<(), Error> {
    let mut from = *settled;
    let mut rejected = None;
    loop {
        let waiting = replica.find_local(|rows| prepared::unsettled(rows, from, BATCH_GIFTS))?;
        let Some((last, _)) = waiting.last() else { break };
        from = last + 1;
        let gifts = waiting.into_iter().map(|(_, gift)| gift).collect();
        rejected = pacer.run_batch(settle_batch(replica, gifts)).await?.or(rejected);
        if rejected.is_none() {
            *settled = from;
        }
    }
    if let Some(error) = rejected {
        tracing::warn!(partition = replica.number(), %error, "some sent gifts cannot be settled yet");
    }
    Ok(())
}

/// Settles gifts of any namespaces, and returns the last rejection.
async fn settle_batch(replica: &Replica, mut batch: Vec<UnsettledGift>) -> Result<Option<Error>, Error> {
    let mut rejected = None;
    batch.sort_by(|one, other| one.namespace.cmp(&other.namespace));
    for gifts in batch.chunk_by(|one, other| one.namespace == other.namespace) {
        if settle(replica, gifts).await?.is_err() {
            // One gift can make the whole command fail, so try each alone.
            for gift in gifts.chunks(1) {
                rejected = settle(replica, gift).await?.err().or(rejected);
            }
        }
    }
    Ok(rejected)
}

/// Settles gifts of one namespace. The inner error is a rejection, for example because no further topic can be created.
async fn settle(replica: &Replica, gifts: &[UnsettledGift]) -> Result<Result<(), Error>, Error> {
    let command =
        prepared::Command { settle: gifts.iter().map(|one| one.gift.clone()).collect(), ..Default::default() };
    // The messages are out, so a full disk must not keep their gifts from expiring and being refunded.
    match replica.commit_despite_disk::<Preparation>(&gifts[0].namespace, command).await {
        Err(error @ Error::Domain { .. }) => Ok(Err(error)),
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
