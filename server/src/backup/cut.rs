//! Takes mutually consistent checkpoints of all partitions.
//!
//! Only cross-partition steps ([`commerce::steps`]) connect partitions. No step is applied from before the replicas
//! catch up until after the last checkpoint. So a debit in the backup has its order, and a paid order has its debit.

use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};
use node::call::Call;
use node::error::Error;
use node::partition::Partition;
use proto::admin::v1::FencePartitionRequest;
use proto::admin::v1::fence_partition_request::Action;
use raft::backup::Checkpoint;
use rpc::calls::Anywhere;

use crate::admin::AdminHandler;

/// How long a leader may take to answer, a replica to catch up, and an election to end.
const PATIENCE: Duration = Duration::from_secs(10);
/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(700);

/// Returns the checkpoints by partition.
pub(super) async fn take(handler: &AdminHandler) -> Result<Vec<Checkpoint>, Error> {
    let begun = Instant::now();
    loop {
        match attempt(handler).await {
            Ok(checkpoints) => return Ok(checkpoints),
            Err(error) if begun.elapsed() >= PATIENCE => return Err(error),
            Err(error) => tracing::info!(%error, "retrying the backup"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn attempt(handler: &AdminHandler) -> Result<Vec<Checkpoint>, Error> {
    if handler.node.levels().has_first_release() {
        return Err(Error::UpgradeUnfinished { partition: 0 });
    }
    let hold = rand::random();
    let checkpoints = while_held(handler, hold).await;
    let partitions = handler.node.partitions().iter();
    let released = join_all(partitions.map(|partition| fence(handler, partition, Action::Release, hold))).await;
    let checkpoints = checkpoints?;
    released.into_iter().try_for_each(|released| released.map(drop))?;
    Ok(checkpoints)
}

async fn while_held(handler: &AdminHandler, hold: u64) -> Result<Vec<Checkpoint>, Error> {
    let partitions = handler.node.partitions().to_vec();
    // In order, so that two backups cannot wait for each other.
    for partition in &partitions {
        fence(handler, partition, Action::Hold, hold).await?;
    }
    try_join_all(partitions.iter().map(|partition| catch_up(handler, partition))).await?;
    // Partition 0 comes last, because settings change there first.
    let take = move || partitions.iter().rev().map(|partition| partition.group().checkpoint()).collect();
    let taken: std::io::Result<Vec<_>> = tokio::task::spawn_blocking(take).await.map_err(failed)?;
    Ok(taken.map_err(failed)?.into_iter().rev().collect())
}

async fn catch_up(handler: &AdminHandler, partition: &Partition) -> Result<(), Error> {
    let index = fence(handler, partition, Action::Unspecified, 0).await?;
    let mut applied = partition.group().applied();
    let reached =
        async { applied.wait_for(|applied| *applied >= index).await.map(drop).map_err(|_| Error::ShuttingDown) };
    in_time(partition, "its replica on this node is too far behind", reached).await
}

async fn fence(handler: &AdminHandler, partition: &Partition, action: Action, hold: u64) -> Result<u64, Error> {
    let request = FencePartitionRequest { partition: partition.number(), action: action.into(), hold };
    let answer = handler.anywhere("", request, Call::within(PATIENCE));
    Ok(in_time(partition, "its leader does not answer", answer).await?.index)
}

async fn in_time<T>(
    partition: &Partition,
    reason: &str,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let late = |_| Error::NoQuorum { partition: partition.number(), reason: reason.into() };
    tokio::time::timeout(PATIENCE, work).await.map_err(late)?
}

pub(super) fn failed(error: impl std::fmt::Display) -> Error {
    Error::Internal(format!("backup: {error}"))
}
