//! Removes from the files of the log the entries that were purged, truncated, or deleted with their group.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::frame::NO_GROUP;
use super::queue::WriteOp;
use super::recover::SPARE_PREFIX;
use super::{Log, SharedLog};

/// The pause between two steps of copying live entries, so that the writer thread can serve the groups' appends.
const COPY_PAUSE: Duration = Duration::from_millis(5);

impl Log {
    /// Continues the log in a new file, copies the live entries there, and deletes all earlier files. Entries that were
    /// dropped before the call are then in no file. The groups can use the log meanwhile.
    pub fn scrub(&self) -> BoxFuture<'static, io::Result<()>> {
        scrub(self.shared.clone()).boxed()
    }
}

async fn scrub(shared: Arc<SharedLog>) -> io::Result<()> {
    // Filling a new file with zeros takes too long for the writer's thread, so it is done here. The file is named like
    // the writer's spare files, which wait to become segments, and the random suffix avoids a collision with them.
    let path = shared.dir.join(format!("{SPARE_PREFIX}{:016x}", rand::random::<u64>()));
    let files = shared.io.clone();
    let bytes = shared.config.segment_bytes;
    let create = move || match files.create_zero_filled(&path, bytes) {
        Ok(_) => Ok(path),
        Err(error) => {
            let _ = files.remove(&path);
            Err(error)
        }
    };
    let path = tokio::task::spawn_blocking(create).await.map_err(io::Error::other)??;
    shared.queue_and_wait(NO_GROUP, |done| WriteOp::BeginScrub(path, done)).await?;
    // `BeginScrub` has set `first_recyclable_seq` to the new segment. Copy until all earlier segments are gone.
    while shared.segments.lock().keys().any(|seq| *seq < shared.first_recyclable_seq.load(Ordering::Relaxed)) {
        shared.queue_and_wait(NO_GROUP, WriteOp::CopyForScrub).await?;
        tokio::time::sleep(COPY_PAUSE).await;
    }
    // The writer removes a segment from the list before it deletes the file, so wait for the last deletion.
    shared.queue_and_wait(NO_GROUP, WriteOp::SyncBarrier).await
}
