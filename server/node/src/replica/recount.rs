//! Counts the rows of a coarse slot of the wheel, outside every lock, on one thread for all partitions of a node.

use std::sync::{Arc, mpsc};

use leader::dues::SplitTask;

use super::feed::Feed;
use super::machine::Rows;

/// A request to count the rows of one slot.
pub struct Recount {
    /// The feed that receives the result.
    pub feed: Arc<Feed>,
    pub counting: SplitTask,
    /// The rows as they were when the split began.
    pub snapshot: raft::Snapshot,
    /// The current rows, for further splits.
    pub store: raft::Store,
}

/// Sends requests to the counting thread. The thread ends when the last clone is dropped.
#[derive(Clone)]
pub struct Recounter(mpsc::Sender<Recount>);

impl Recounter {
    /// Starts the thread.
    pub fn start() -> std::io::Result<Recounter> {
        let (sender, receiver) = mpsc::channel::<Recount>();
        std::thread::Builder::new().name("recount".into()).spawn(move || {
            for Recount { feed, counting, snapshot, store } in receiver {
                let (started, split) = (std::time::Instant::now(), counting.split);
                match counting.count(&Rows(&snapshot)) {
                    Ok(counts) => {
                        crate::metrics::recounted(started.elapsed());
                        drop(snapshot);
                        feed.finish_split(counting, counts, &store);
                    }
                    // The slot stays coarse and always counts as possibly due. That costs extra work, but fires nothing
                    // late.
                    Err(error) => {
                        tracing::error!(partition = feed.partition(), ?split, %error, "cannot count a slot of the wheel");
                    }
                }
            }
        })?;
        Ok(Recounter(sender))
    }

    pub fn count(&self, work: Recount) {
        // The thread only ends when every sender is gone.
        let _ = self.0.send(work);
    }
}
