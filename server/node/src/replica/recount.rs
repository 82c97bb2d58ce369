//! Counts the rows of a coarse slot of the wheel, outside every lock, on one thread for all partitions of a node.

use std::sync::{Arc, mpsc};

use leader::dues::Counting;

use super::feed::Feed;
use super::machine::Rows;

/// Work for the thread.
pub struct Recount {
    /// Who asks.
    pub feed: Arc<Feed>,
    /// What to count.
    pub counting: Counting,
    /// The rows as they were when the split began.
    pub snapshot: raft::Snapshot,
    /// The rows, for the splits that follow.
    pub store: raft::Store,
}

/// Hands work to the thread; cheap to clone. The thread ends with the last clone.
#[derive(Clone)]
pub struct Recounter(mpsc::Sender<Recount>);

impl Recounter {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// The system has no thread to give.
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
                    // The slot stays coarse and counts as possibly due all the time: never late, only busier.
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
