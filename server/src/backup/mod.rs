//! Backups of a running cluster. The node that receives the call coordinates them.
//!
//! - `cut`: takes consistent checkpoints of all partitions, each on one of its replicas.
//! - `fence`: makes the leaders pause incoming cross-partition steps, which keeps those checkpoints consistent.
//! - `checkpoint`: the coordinator's handle to a checkpoint. `keeper` holds the checkpoint on the replica's node.
//! - `stream`: sends the files to the caller, and then the `manifest`.
//!
//! The server writes the manifest. The CLI stores it without parsing it, so the format is defined in one place.

mod checkpoint;
mod cut;
mod fence;
mod keeper;
pub(crate) mod manifest;
mod stream;

use std::time::Duration;

use commerce_rules::recovery::{self, BackupRestoreBusiness, Command};
use node::Node;
use node::error::Error;
use node::leadership::proposer::TurnOwner;
use node::metrics::gauges::MetricsPage;
use node::partition::Partition;
use node::partition::commands::wrap_business_command;
use node::validate::{DEFAULT_NAMESPACE, Violations};
use node::wire::timestamp_from_proto;
use proto::admin::v1::{RecordBackupRequest, RecordBackupResponse};
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::time::Timestamp;

use crate::admin::AdminHandler;

const AGE_METRIC: &str = "bosingak_backup_age_seconds";
/// How long a leader may take to answer, a replica to catch up, and an election to end.
const BACKUP_STAGE_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: u64 = 1 << 20;

/// Lets backups take checkpoints on this node.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register_node_query::<keeper::CheckpointRequest>(keeper::CheckpointKeeper::default());
}

impl LeaderHandler<RecordBackupRequest> for AdminHandler {
    async fn handle_on_leader(
        &self,
        context: LeaderContext<'_>,
        message: RecordBackupRequest,
    ) -> Result<RecordBackupResponse, Error> {
        let time = message.time.ok_or_else(|| Error::invalid("time", "expected the time of the backup"))?;
        let backup_at =
            Violations::run_checks(|violations| timestamp_from_proto(violations, "time", &time))?.as_millis();
        let command = Command { completed_backup_time: backup_at, ..Command::default() };
        commit_recovery_command(context.replica, TurnOwner::Operators, command).await?;
        Ok(RecordBackupResponse {})
    }
}

/// Commits a command that changes a partition's stored state of backups and restores. As one of the node's own
/// commands, it is accepted even while free disk space is low.
async fn commit_recovery_command(partition: &Partition, owner: TurnOwner<'_>, command: Command) -> Result<(), Error> {
    let command = wrap_business_command::<BackupRestoreBusiness>(DEFAULT_NAMESPACE, &command);
    let proposal = partition.proposer().propose_internal_as(owner, &command, 0)?;
    proposal.wait().await?.into_result(partition.number()).map(drop)
}

fn backup_error(error: impl std::fmt::Display) -> Error {
    Error::Internal(format!("backup: {error}"))
}

/// Writes the age of the newest backup, which partition 0 stores. The metric has no labels.
pub(crate) fn write_age_metric(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge(
        AGE_METRIC,
        "Age of the newest complete backup, or of this node's data directory if there is no backup.",
    );
    let Ok(last_backup) = node.settings_replica().and_then(|replica| replica.read_local(recovery::last_backup_time))
    else {
        return;
    };
    let directory_created_at = || {
        // The file `NODE` is written when the data directory is created.
        let modified_at = node.config().data_dir.join("NODE").metadata().ok()?.modified().ok()?;
        Some(Timestamp::from_millis(modified_at.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis() as u64))
    };
    if let Some(since) = last_backup.or_else(directory_created_at) {
        page.add_sample(&[], node.clock().wall_time().as_millis().saturating_sub(since.as_millis()) as f64 / 1_000.0);
    }
}
