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
use rpc::calls::AnyNodeHandler;

use super::PATIENCE;
use super::checkpoint::Checkpoint;
use crate::admin::AdminHandler;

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
    let hold = rand::random();
    let checkpoints = while_held(handler, hold).await;
    let partitions = handler.node.partitions().iter();
    let released = join_all(partitions.map(|partition| fence(handler, partition, Action::Release, hold))).await;
    let checkpoints = checkpoints?;
    released.into_iter().try_for_each(|released| released.map(drop))?;
    Ok(checkpoints)
}

/// The number of round trips does not depend on the number of partitions, so that the holds suffice for any number.
async fn while_held(handler: &AdminHandler, hold: u64) -> Result<Vec<Checkpoint>, Error> {
    let (node, partitions) = (&handler.node, handler.node.partitions());
    let (first, others) = (&partitions[0], &partitions[1..]);
    // Only the backup that holds partition 0 goes on, so two backups cannot wait for each other.
    fence(handler, first, Action::Hold, hold).await?;
    // Wait for every response even after an error, so that no hold arrives after its release.
    let held = join_all(others.iter().map(|partition| fence(handler, partition, Action::Hold, hold))).await;
    held.into_iter().try_for_each(|held| held.map(drop))?;
    // A replica that has reached these indexes has the cause of every step in the other checkpoints.
    let indexes = try_join_all(partitions.iter().map(|it| fence(handler, it, Action::Unspecified, 0))).await?;
    let taken = others.iter().zip(&indexes[1..]).map(|(partition, index)| Checkpoint::take(node, partition, *index));
    let mut checkpoints = try_join_all(taken).await?;
    // Partition 0 comes last, because settings change there first.
    checkpoints.insert(0, Checkpoint::take(node, first, indexes[0]).await?);
    Ok(checkpoints)
}

async fn fence(handler: &AdminHandler, partition: &Partition, action: Action, hold: u64) -> Result<u64, Error> {
    let request = FencePartitionRequest { partition: partition.number(), action: action.into(), hold };
    let answer = tokio::time::timeout(PATIENCE, handler.handle_on_any_node("", request, Call::within(PATIENCE))).await;
    let late = |_| Error::NoQuorum { partition: partition.number(), reason: "its leader does not answer".into() };
    Ok(answer.map_err(late)??.index)
}
