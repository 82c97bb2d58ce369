//! Removes purged, truncated and forgotten entries from the files of the log.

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

/// The pause between two copies, which leaves the writer to the groups.
const COPY_PAUSE: Duration = Duration::from_millis(5);

impl Log {
    /// Continues the log in a new file, copies the live entries there, and deletes all earlier files. Entries that were
    /// dropped before the call are then in no file. The groups can use the log meanwhile.
    pub fn scrub(&self) -> BoxFuture<'static, io::Result<()>> {
        scrub(self.shared.clone()).boxed()
    }
}

async fn scrub(shared: Arc<SharedLog>) -> io::Result<()> {
    // Filling a file takes too long for the writer's thread. The name is one that no other file has had.
    let path = shared.dir.join(format!("{SPARE_PREFIX}{:016x}", rand::random::<u64>()));
    let files = shared.io.clone();
    let bytes = shared.config.segment_bytes;
    let create = move || match files.create(&path, bytes) {
        Ok(_) => Ok(path),
        Err(error) => {
            let _ = files.remove(&path);
            Err(error)
        }
    };
    let path = tokio::task::spawn_blocking(create).await.map_err(io::Error::other)??;
    shared.request(NO_GROUP, |done| WriteOp::BeginScrub(path, done)).await?;
    while shared.segments.lock().keys().any(|seq| *seq < shared.first_scrubbed_seq.load(Ordering::Relaxed)) {
        shared.request(NO_GROUP, WriteOp::CopyForScrub).await?;
        tokio::time::sleep(COPY_PAUSE).await;
    }
    // The writer deletes a segment's file after it has removed it from the list.
    shared.request(NO_GROUP, WriteOp::Barrier).await
}
