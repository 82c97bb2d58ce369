//! A handle to a partition's checkpoint, the copy of its files that goes into a backup. The node that coordinates the
//! backup has the handle, and the checkpoint may be on another node.

use std::time::Duration;

use node::Node;
use node::concurrent::spawn;
use node::error::Error;
use node::partition::Partition;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::BACKUP_STAGE_TIMEOUT;
use super::keeper::{CHECKPOINT_EXPIRY, CheckpointAction, CheckpointRequest, CheckpointResponse};

/// The timeout of a request. Summing up a ledger is the slowest one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// A checkpoint that stays on its node until this handle is dropped.
pub(super) struct CheckpointHandle {
    address: CheckpointAddress,
    _renewal_guard: DropGuard,
}

#[derive(Clone)]
struct CheckpointAddress {
    node: Node,
    partition: Partition,
    /// The id of the node that has the checkpoint.
    keeper_node_id: u64,
    checkpoint_id: u64,
}

impl CheckpointHandle {
    /// Takes a checkpoint that contains the entry `index`: on this node if it has a replica, and else on the leader.
    pub async fn take(node: &Node, partition: &Partition, index: u64) -> Result<CheckpointHandle, Error> {
        let has_local_replica = partition.member_replica_with_data().is_some();
        let leader = partition.leader_node_id();
        let keeper_node_id = if has_local_replica { Some(node.raft().id()) } else { leader }.ok_or_else(|| {
            Error::NoQuorum { partition: partition.number(), reason: "this node does not know its leader".into() }
        })?;
        let address = CheckpointAddress {
            node: node.clone(),
            partition: partition.clone(),
            keeper_node_id,
            checkpoint_id: rand::random(),
        };
        let dropped = CancellationToken::new();
        spawn(address.clone().renew_until(dropped.clone()));
        let checkpoint = CheckpointHandle { address, _renewal_guard: dropped.drop_guard() };
        // During a backup, leaders pause the businesses' cross-partition steps, but only for
        // `BACKUP_STEP_BLOCK_TIMEOUT`. A later checkpoint would not be consistent with the others.
        checkpoint
            .address
            .request(CheckpointAction::Take(index), commerce::steps::fences::BACKUP_STEP_BLOCK_TIMEOUT)
            .await?;
        Ok(checkpoint)
    }

    pub async fn request(&self, action: CheckpointAction) -> Result<CheckpointResponse, Error> {
        self.address.request(action, REQUEST_TIMEOUT).await
    }
}

impl CheckpointAddress {
    async fn request(&self, action: CheckpointAction, timeout: Duration) -> Result<CheckpointResponse, Error> {
        let response = self.node.queries().query_node(
            self.keeper_node_id,
            &self.partition,
            CheckpointRequest { id: self.checkpoint_id, action: Some(action) },
        );
        tokio::time::timeout(timeout, response).await.map_err(|_| Error::NoQuorum {
            partition: self.partition.number(),
            reason: format!("node {} did not take or read its checkpoint within {timeout:?}", self.keeper_node_id),
        })?
    }

    /// Keeps the checkpoint until `dropped`, and then discards it. Errors are ignored: the backup fails when it reads a
    /// lost checkpoint, and a forgotten one expires.
    async fn renew_until(self, dropped: CancellationToken) {
        while dropped.run_until_cancelled(tokio::time::sleep(CHECKPOINT_EXPIRY / 4)).await.is_some() {
            let _ = self.request(CheckpointAction::Renew(()), BACKUP_STAGE_TIMEOUT).await;
        }
        let _ = self.request(CheckpointAction::Discard(()), BACKUP_STAGE_TIMEOUT).await;
    }
}
