//! BulkService: cancels, shifts or skips all triggers that match a filter, and requeues or drops dead letters.
//!
//! Both calls walk through the partitions in order, a page at a time, each page at the partition's leader. The preview marks how far every
//! log had come. The change touches only what is older than those marks, with ordinary commands that name the version that was seen.

mod apply;
mod plan;
mod preview;
mod token;
mod total;

use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::error::Error;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Answers the calls about bulk changes.
#[derive(Clone)]
pub(crate) struct BulkHandler {
    pub(crate) node: Node,
    pub(crate) slots: Slots,
}

rpc::handler!(BulkHandler: BulkService);

/// Pages that a node works on at once.
const PAGES_MAX: usize = 4;

/// Bounds the work that bulk calls put on a node.
#[derive(Clone)]
pub(crate) struct Slots(Arc<Semaphore>);

impl Default for Slots {
    fn default() -> Slots {
        Slots(Arc::new(Semaphore::new(PAGES_MAX)))
    }
}

impl Slots {
    fn take(&self) -> Result<SemaphorePermit<'_>, Error> {
        let full = |_| Error::Overloaded { what: "the list of bulk calls", retry_after: Duration::from_millis(200) };
        self.0.try_acquire().map_err(full)
    }
}
