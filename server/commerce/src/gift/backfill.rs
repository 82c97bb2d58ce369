//! The task that adds the gifts of earlier releases to the indexes of send times and phone numbers.

use std::time::Duration;

use domain::gift::{self, Backfill};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::validate::DEFAULT_NAMESPACE;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The pause after each command, which leaves the partition to other work.
const PAUSE: Duration = Duration::from_millis(20);

/// Completes the indexes whenever this node leads the partition. The progress is replicated, so a new leader continues.
pub(crate) async fn run(partition: Partition) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(replica) = partition.led_here() else { continue };
        if let Err(error) = complete(&replica).await {
            tracing::debug!(partition = partition.number(), %error, "indexing gifts failed, and will be retried");
        }
    }
}

async fn complete(replica: &Replica) -> Result<(), Error> {
    // A cluster that is not used for gifts writes nothing.
    if !replica.find_local(|rows| Ok(!gift::is_indexed(rows)? && gift::has_gifts(rows)?))? {
        return Ok(());
    }
    while !replica.commit_as::<Backfill>(DEFAULT_NAMESPACE, ()).await?.answer {
        tokio::time::sleep(PAUSE).await;
    }
    tracing::info!(partition = replica.number(), "all gifts are indexed by their send time and phone numbers");
    Ok(())
}
