//! A coarse slot of the wheel has only counts, so splitting it into finer slots needs the due times from its rows. This
//! module counts those rows outside every lock, on one thread for all partitions of a node.

use std::sync::{Arc, mpsc};

use leader::due_times::SplitTask;

use super::feed::PublishedState;
use super::machine::StoreReadAdapter;

/// A request to count the rows of one slot.
pub struct RecountRequest {
    /// The state of the replica that receives the result.
    pub published_state: Arc<PublishedState>,
    pub split_task: SplitTask,
    /// A read view of the rows as they were when the split began.
    pub snapshot: raft::Snapshot,
    /// The current rows, for further splits.
    pub store: raft::Store,
}

/// Sends requests to the counting thread. The thread ends when the last clone is dropped.
#[derive(Clone)]
pub struct Recounter(mpsc::Sender<RecountRequest>);

impl Recounter {
    /// Starts the thread.
    pub fn start() -> std::io::Result<Recounter> {
        let (sender, receiver) = mpsc::channel::<RecountRequest>();
        std::thread::Builder::new().name("recount".into()).spawn(move || {
            for RecountRequest { published_state, split_task, snapshot, store } in receiver {
let started = std::time::Instant::now();
let split = split_task.slot;
                match split_task.count_triggers_in_slot(&StoreReadAdapter(&snapshot)) {
                    Ok(counts) => {
                        crate::metrics::record_recount(started.elapsed());
                        drop(snapshot);
                        published_state.finish_split(split_task, counts, &store);
                    }
                    // The slot stays coarse and always counts as possibly due. That costs extra work, but fires nothing
                    // late.
                    Err(error) => {
                        tracing::error!(partition = published_state.partition(), ?split, %error, "cannot count a slot of the wheel");
                    }
                }
            }
        })?;
        Ok(Recounter(sender))
    }

    pub fn request_count(&self, request: RecountRequest) {
        // The thread only ends when every sender is gone.
        let _ = self.0.send(request);
    }
}
