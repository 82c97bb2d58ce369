//! The call `FencePartition`, the leaders' part in a backup. Between `Hold` and `Release`, a leader pauses incoming
//! cross-partition steps, so that the checkpoints of all partitions are consistent. The request's `hold` is a random id
//! that pairs the two calls. A request without an action only commits an entry. Every response has the leader's applied
//! index.

use commerce_rules::recovery::Command;
use node::call::CallContext;
use node::error::Error;
use node::leadership::proposer::TurnOwner;
use proto::admin::v1::fence_partition_request::Action;
use proto::admin::v1::{FencePartitionRequest, FencePartitionResponse};
use rpc::calls::AnyNodeHandler;

use crate::admin::AdminHandler;

impl AnyNodeHandler<FencePartitionRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: FencePartitionRequest,
        call: CallContext,
    ) -> Result<FencePartitionResponse, Error> {
        let partition_number = message.partition;
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let current_term = || partition.raft_group().watch_leadership().borrow().term;
        if message.action() == Action::Release {
            // `None` if the hold has already ended.
            let term_of_hold = self.step_fences.release(partition_number, message.hold);
            partition.read_barrier().await?;
            if term_of_hold != Some(current_term()) {
                let reason = "its leader changed during the backup, or the checkpoints took too long".into();
                return Err(Error::NoQuorum { partition: partition_number, reason });
            }
        } else {
            if message.action() == Action::Hold {
                self.step_fences.clone().hold_for_backup(partition_number, message.hold, current_term()).await;
            }
            // Commit a command that does nothing. When it is applied, so is every step that was queued before it.
            super::commit_recovery_command(partition, TurnOwner::Barrier, Command::default()).await?;
        }
        let index = *partition.raft_group().watch_applied_index().borrow();
        Ok(FencePartitionResponse { index })
    }
}
