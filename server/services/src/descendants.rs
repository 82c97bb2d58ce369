//! Lets a call that stops a parent respond only after the parent's descendants have been stopped.
//!
//! One log entry stops about a thousand of them. A caller that got its response after the first entry might resume a
//! paused topic, and the rest would be delivered.

use node::error::Error;
use node::partition::Replica;
use scheduler::read;

/// Waits until the descendants of a stopped trigger have been stopped. Returns at once unless it was a parent.
pub(crate) async fn await_stopped(replica: &Replica, namespace: &str, id: &str) -> Result<(), Error> {
    let may_be_unfinished = replica.read_few_rows_local(|rows| {
        Ok(read::meta(rows)?.stored_follow_ups_end > 0 && read::is_parent(rows, namespace, id)?)
    })?;
    if may_be_unfinished { await_all_stopped(replica, namespace).await } else { Ok(()) }
}

/// Waits until the partition has stopped the descendants of all stopped parents of a namespace. The stop of a nested
/// parent does not record its root, so one tree cannot be awaited by itself.
pub(crate) async fn await_all_stopped(replica: &Replica, namespace: &str) -> Result<(), Error> {
    let mut progress = replica.published_state().watch_apply_progress();
    while replica.read_local(|rows| read::has_unfinished_stop(rows, namespace))? {
        progress.changed().await.map_err(|_| replica.not_leader_error())?;
    }
    Ok(())
}
