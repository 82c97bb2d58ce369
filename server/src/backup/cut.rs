//! Takes mutually consistent checkpoints of all partitions.
//!
//! Only cross-partition steps ([`commerce::steps`]) connect partitions: for example, an order debits a wallet in
//! another partition. A backup must not have a debit without its order, or a paid order without its debit. So the
//! leaders *hold* back all steps, from before the replicas catch up until after the last checkpoint.
//!
//! ```text
//! 1. hold      each leader holds back incoming steps, partition 0 first
//! 2. index     each leader commits an entry, and reports its applied index
//! 3. take      one replica of each partition reaches that index, and takes a checkpoint
//! 4. release   steps go on; if a leader has changed since 1, the attempt is repeated
//! ```
//!
//! The node reaches the leaders with the forwarded call `FencePartition`, because a hold has to wait, and requests on
//! the peers' control connection must not.

use std::time::{Duration, Instant};

use node::call::CallContext;
use node::concurrent::{join_all, try_join_all};
use node::error::Error;
use node::partition::Partition;
use proto::admin::v1::FencePartitionRequest;
use proto::admin::v1::fence_partition_request::Action;
use rpc::calls::AnyNodeHandler;

use super::BACKUP_STAGE_TIMEOUT;
use super::checkpoint::CheckpointHandle;
use crate::admin::AdminHandler;

/// The pause between attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(700);

/// Returns the checkpoints by partition.
pub(super) async fn take_consistent_checkpoints(handler: &AdminHandler) -> Result<Vec<CheckpointHandle>, Error> {
    let started_at = Instant::now();
    loop {
        match try_take_checkpoints(handler).await {
            Ok(checkpoints) => return Ok(checkpoints),
            Err(error) if started_at.elapsed() >= BACKUP_STAGE_TIMEOUT => return Err(error),
            Err(error) => tracing::info!(%error, "retrying the backup"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn try_take_checkpoints(handler: &AdminHandler) -> Result<Vec<CheckpointHandle>, Error> {
    let hold_id = rand::random();
    let checkpoints = hold_steps_and_take_checkpoints(handler, hold_id).await;
    let partitions = handler.node.partitions().iter();
    let released =
        join_all(partitions.map(|partition| send_fence_request(handler, partition, Action::Release, hold_id))).await;
    let checkpoints = checkpoints?;
    released.into_iter().try_for_each(|released| released.map(drop))?;
    Ok(checkpoints)
}

/// Holds back the steps of all partitions, and takes the checkpoints. A hold expires, so the partitions are called in
/// parallel.
async fn hold_steps_and_take_checkpoints(handler: &AdminHandler, hold_id: u64) -> Result<Vec<CheckpointHandle>, Error> {
    let node = &handler.node;
    let partitions = handler.node.partitions();
    let partition_zero = &partitions[0];
    let others = &partitions[1..];
    // Only the backup that holds partition 0 goes on, so two backups cannot wait for each other.
    send_fence_request(handler, partition_zero, Action::Hold, hold_id).await?;
    // Wait for every response even after an error, so that no hold arrives after its release.
    let held =
        join_all(others.iter().map(|partition| send_fence_request(handler, partition, Action::Hold, hold_id))).await;
    held.into_iter().try_for_each(|held| held.map(drop))?;
    // Get each leader's applied index, with a request that has no action and no hold id. A replica that has reached
    // that index has the cause of every step in the other checkpoints.
    let indexes =
        try_join_all(partitions.iter().map(|partition| send_fence_request(handler, partition, Action::Unspecified, 0)))
            .await?;
    let pending_checkpoints =
        others.iter().zip(&indexes[1..]).map(|(partition, index)| CheckpointHandle::take(node, partition, *index));
    let mut checkpoints = try_join_all(pending_checkpoints).await?;
    // Partition 0 comes last, because settings change there first.
    checkpoints.insert(0, CheckpointHandle::take(node, partition_zero, indexes[0]).await?);
    Ok(checkpoints)
}

/// Asks a partition's leader to hold or release its *fence*, the lock that blocks incoming steps. Returns the leader's
/// applied index. `Action::Unspecified` neither holds nor releases.
async fn send_fence_request(
    handler: &AdminHandler,
    partition: &Partition,
    action: Action,
    hold_id: u64,
) -> Result<u64, Error> {
    let request = FencePartitionRequest { partition: partition.number(), action: action.into(), hold: hold_id };
    let response = tokio::time::timeout(
        BACKUP_STAGE_TIMEOUT,
        // The request has no namespace.
        handler.handle_on_any_node("", request, CallContext::with_timeout(BACKUP_STAGE_TIMEOUT)),
    )
    .await;
    let timed_out = |_| Error::NoQuorum { partition: partition.number(), reason: "its leader does not answer".into() };
    Ok(response.map_err(timed_out)??.index)
}
