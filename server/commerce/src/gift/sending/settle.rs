//! The task that settles prepared gifts after they were sent. It gives way to gifts that still have to be sent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::gift::prepared::{self, Preparation, UnsettledGift};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_about;
use parking_lot::Mutex;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// All partitions settle at once, and a customer's call waits behind their batches, so these are small.
const BATCH_GIFTS: usize = 12;
/// A burst counts as running for this long after a turn.
const BURST_GAP: Duration = Duration::from_millis(500);
/// During a burst, the pause after each batch is this multiple of the time that it took. A batch is fast if the
/// partition has time to spare, so settling keeps up with a slow provider, and falls behind a fast one.
const PAUSE_FACTOR: u32 = 2;
/// The interval at which a pause checks whether the burst has ended.
const PAUSE_STEP: Duration = Duration::from_millis(100);

/// The time at which this node last began turns of prepared gifts. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastTurn(Arc<Mutex<Option<Instant>>>);

impl LastTurn {
    pub(crate) fn record(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    fn is_recent(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < BURST_GAP)
    }
}

/// Settles gifts whenever this node leads the partition.
pub(crate) async fn run(last_turn: LastTurn, partition: Partition) {
    // Every gift with a lower number is settled. Skipping them avoids a scan over their deleted rows.
    let mut settled = 0;
    loop {
        sleep_about(LOOK_EVERY).await;
        let Some(replica) = partition.led_replica() else { continue };
        if let Err(error) = pass(&replica, &last_turn, &mut settled).await {
            tracing::debug!(partition = replica.number(), %error, "settling gifts was interrupted");
        }
    }
}

/// Settles the waiting gifts, oldest first. A rejected gift does not hold up others, and is retried in the next pass.
async fn pass(replica: &Replica, last_turn: &LastTurn, settled: &mut u64) -> Result<(), Error> {
    let (mut from, mut rejected) = (*settled, None);
    loop {
        let began = Instant::now();
        let waiting = replica.find_local(|rows| prepared::unsettled(rows, from, BATCH_GIFTS))?;
        let Some((last, _)) = waiting.last() else { break };
        from = last + 1;
        let mut waiting: Vec<_> = waiting.into_iter().map(|(_, gift)| gift).collect();
        waiting.sort_by(|one, other| one.namespace.cmp(&other.namespace));
        for gifts in waiting.chunk_by(|one, other| one.namespace == other.namespace) {
            if settle(replica, gifts).await?.is_err() {
                for gift in gifts.chunks(1) {
                    rejected = settle(replica, gift).await?.err().or(rejected);
                }
            }
        }
        if rejected.is_none() {
            *settled = from;
        }
        let pause_end = Instant::now() + began.elapsed() * PAUSE_FACTOR;
        while last_turn.is_recent() && Instant::now() < pause_end {
            tokio::time::sleep(PAUSE_STEP.min(pause_end.saturating_duration_since(Instant::now()))).await;
        }
    }
    if let Some(error) = rejected {
        tracing::warn!(partition = replica.number(), %error, "some sent gifts cannot be settled yet");
    }
    Ok(())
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
