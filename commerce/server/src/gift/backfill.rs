//! The task that brings the gifts of earlier releases up to date: it indexes them, and completes earlier erasures of
//! their personal data.

use std::time::Duration;

use business::Business;
use commerce_rules::gift::{self, FeatureLevel4MigrationBusiness, IndexBackfillBusiness};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;
use node::validate::DEFAULT_NAMESPACE;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after each command, which leaves the partition to other work.
const COMMAND_PAUSE: Duration = Duration::from_millis(20);

/// Goes through the older gifts whenever this node leads the partition. The progress is replicated, so a new leader
/// continues.
pub(crate) async fn run(partition: Partition) {
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let Some(replica) = partition.replica_if_leader() else { continue };
        if let Err(error) = update_older_gifts(&replica).await {
            tracing::debug!(partition = partition.number(), %error, "updating older gifts failed, and will be retried");
        }
    }
}

async fn update_older_gifts(replica: &Replica) -> Result<(), Error> {
    let (is_indexed, is_cleaned) = replica.read_few_rows_local(|rows| {
        Ok((gift::is_index_backfill_complete(rows)?, gift::is_level_4_cleanup_complete(rows)?))
    })?;
    // A cluster that is not used for gifts writes nothing.
    if is_indexed && is_cleaned || !replica.read_few_rows_local(gift::has_gifts)? {
        return Ok(());
    }
    if !is_indexed {
        run_pass::<IndexBackfillBusiness>(replica).await?;
        tracing::info!(partition = replica.number(), "all gifts are indexed by their send time and phone numbers");
    }
    if !is_cleaned {
        // Among other things, this removes the erased people and former recipients that feature levels below 4 left.
        run_pass::<FeatureLevel4MigrationBusiness>(replica).await?;
        tracing::info!(partition = replica.number(), "all earlier erasures of gifts are complete");
    }
    Ok(())
}

/// Repeats a command that updates one batch of gifts, until it responds with `true` because none are left. The command
/// covers all namespaces of the partition, although it is sent in the default one.
async fn run_pass<B: Business<Command = (), Answer = bool>>(replica: &Replica) -> Result<(), Error> {
    while !replica.commit_business_command::<B>(DEFAULT_NAMESPACE, ()).await?.answer {
        tokio::time::sleep(COMMAND_PAUSE).await;
    }
    Ok(())
}
