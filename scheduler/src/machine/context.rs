//! The state of the entry that is being applied, divided by ownership.
//!
//! ```text
//! ApplyContext            commands about triggers, which may touch every part
//! ├─ PartitionWriter      rows, topics, caches and effects; enough for topics, lane marks and the sweep
//! ├─ FollowUpQueue        deferred moves of linked triggers; a Linker borrows it with the writer
//! ├─ CampaignChanges      changes to the counts of campaigns, written at the end of the entry
//! └─ DeduplicationWindow  the rules for duplicate requests; it reads and writes no row
//! ```
//!
//! A function takes only the parts that it needs.

use crate::reply::Reply;

use super::campaigns::CampaignChanges;
use super::idempotency::DeduplicationWindow;
use super::links::{FollowUpQueue, Linker};
use super::{CommandError, PartitionWriter};

/// Everything that a command about a trigger may change.
pub(crate) struct ApplyContext<'s, 'o> {
    pub(super) partition: &'s mut PartitionWriter<'s, 'o>,
    pub(super) follow_ups: FollowUpQueue,
    pub(super) campaign_changes: CampaignChanges,
    pub(super) deduplication_window: DeduplicationWindow,
}

impl<'s, 'o> ApplyContext<'s, 'o> {
    pub fn new(partition: &'s mut PartitionWriter<'s, 'o>) -> Self {
        let deduplication_window = DeduplicationWindow { now: partition.now, feature_level: partition.feature_level };
        ApplyContext {
            partition,
            follow_ups: FollowUpQueue::default(),
            campaign_changes: CampaignChanges::default(),
            deduplication_window,
        }
    }

    /// Borrows the parts that the links of triggers may change.
    pub(super) fn linker(&mut self) -> Linker<'_, 's, 'o> {
        Linker { partition: self.partition, follow_ups: &mut self.follow_ups }
    }

    /// Runs one command. A rejection undoes its changes, and becomes its reply. An error is the reason for a halt.
    pub(super) fn run_command_atomically(
        &mut self,
        command: impl FnOnce(&mut Self) -> Result<Reply, CommandError>,
    ) -> Result<Reply, String> {
        let partition_savepoint = self.partition.savepoint();
        let follow_ups_savepoint = self.follow_ups.savepoint();
        let campaigns_savepoint = self.campaign_changes.savepoint();
        match command(self) {
            Ok(reply) => {
                self.partition.release_savepoint(partition_savepoint);
                Ok(reply)
            }
            Err(CommandError::Refused(refusal)) => {
                self.partition.rollback(partition_savepoint);
                self.follow_ups.rollback(follow_ups_savepoint);
                self.campaign_changes.rollback(campaigns_savepoint);
                Ok(Reply::Refused(*refusal))
            }
            Err(CommandError::Halt(reason)) => Err(reason),
        }
    }
}
