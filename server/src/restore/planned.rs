//! `restore --planned`: the operator has stopped the old cluster on purpose, so the backup or the data directories from
//! which it is restored lack none of its writes.

use std::ops::ControlFlow;

use commerce_rules::users::User;
use commerce_rules::{keys, recovery};
use domain::stored;
use raft::Batch;
use scheduler::read;
use scheduler::record::EVERY_NAMESPACE;

use super::Error;
use super::replica::RestoredReplica;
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

/// Keeps users logged in. A login session is valid only in its cluster epoch, and each restore begins a new one, so
/// this moves the open sessions into `epoch`. Call it before `begin_epoch`.
pub(super) fn keep_login_sessions(replica: &RestoredReplica, epoch: u64) -> Result<(), Error> {
    let old_epoch = replica.epoch();
    let mut write_result = Ok(());
    recovery::for_each_record(&replica.rows(), keys::USER, |namespace, mut user: User| {
        if user.sessions.is_empty() {
            return ControlFlow::Continue(());
        }
        // Sessions that an earlier restore has ended stay ended.
        user.sessions.retain(|session| session.cluster_epoch == old_epoch);
        user.sessions.iter_mut().for_each(|session| session.cluster_epoch = epoch);
        let mut batch = Batch::default();
        batch.put(&keys::user(&namespace, &user.id), &stored::encode(&user));
        write_result = replica.write_rows_directly(batch);
        if write_result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    write_result
}
