//! `restore --planned`: the operator has stopped the old cluster on purpose, so the backup or the data directories from
//! which it is restored lack none of its writes.

use node::replica::restored::RestoredReplica;
use scheduler::read;
use scheduler::record::EVERY_NAMESPACE;

use super::Error;
use super::sources::Sources;

/// Rejects a backup together with data directories. If either had every write, the other would not be needed.
pub(super) fn reject_mixed_sources(sources: &Sources) -> Result<(), Error> {
    if sources.backup_manifest().is_some() && sources.has_data_directories() {
        return Err(Error::InvalidUsage(
            "--planned: expected a backup alone, or only data directories; after a failure, restore without --planned"
                .into(),
        ));
    }
    Ok(())
}

/// Rejects a backup of a cluster that was delivering work, because it has certainly missed later writes.
pub(super) fn check_backup_was_paused(replicas: &[RestoredReplica]) -> Result<(), Error> {
    for replica in replicas {
        if read::namespace(&replica.rows(), EVERY_NAMESPACE)?.pause.is_none() {
            return Err(Error::InvalidUsage(
                "--planned: expected a backup that was taken after `bosingak namespace pause '*'`; \
                 take a new one, or restore without --planned"
                    .into(),
            ));
        }
    }
    Ok(())
}
