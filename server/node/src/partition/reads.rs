//! Reads the rows and the wheel of a partition's replica on this node.

use std::sync::Arc;
use std::time::Duration;

use scheduler::forecast::{Grid, Part};
use scheduler::lane::TopicId;
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};

use super::Partition;
use crate::error::Error;
use crate::replica::machine::Rows;

impl Partition {
    /// Reads rows after a barrier, so that everything acknowledged before is seen.
    ///
    /// # Errors
    ///
    /// This node does not lead, or no majority can be reached, or the rows cannot be read.
    pub async fn read<T>(&self, read: impl FnOnce(&dyn Read) -> Result<T, StoreError>) -> Result<T, Error> {
        self.barrier().await?;
        self.read_local(read)
    }

    /// As [`read`](Self::read), for a few rows whose keys are known; see [`find_local`](Self::find_local).
    ///
    /// # Errors
    ///
    /// As `read`.
    pub async fn find<T>(&self, read: impl Fn(&dyn Read) -> Result<T, StoreError>) -> Result<T, Error> {
        self.barrier().await?;
        self.find_local(read)
    }

    /// Waits until everything that was acknowledged before can be read here. Fails unless this node leads.
    pub async fn barrier(&self) -> Result<(), Error> {
        self.0.group.read_barrier().await.map(|_| ()).map_err(|error| read_error(self.0.number, error))
    }

    /// Reads rows as applied here, all of them as they were at one moment. Rows that cannot be read halt the replica.
    ///
    /// # Errors
    ///
    /// The partition is not open here, or the rows cannot be read.
    pub fn read_local<T>(&self, read: impl FnOnce(&dyn Read) -> Result<T, StoreError>) -> Result<T, Error> {
        let rows = self.snapshot()?;
        // Rows may come from disk; meanwhile somebody else runs the tasks of this thread.
        self.readable(blocking(|| read(&Rows(&rows))))
    }

    /// As [`read_local`](Self::read_local), for a few rows whose keys are known. Most are in memory, and reading them costs less than having
    /// somebody else run the tasks of this thread: only if one is not, that is done, and all are read again.
    ///
    /// # Errors
    ///
    /// As `read_local`.
    pub fn find_local<T>(&self, read: impl Fn(&dyn Read) -> Result<T, StoreError>) -> Result<T, Error> {
        let rows = self.snapshot()?;
        let in_memory = rows.in_memory();
        let found = read(&Rows(&in_memory));
        self.readable(if in_memory.missed() { blocking(|| read(&Rows(&rows))) } else { found })
    }

    fn snapshot(&self) -> Result<raft::Snapshot, Error> {
        Ok(self.0.group.store().ok_or_else(|| self.not_open())?.snapshot())
    }

    fn readable<T>(&self, found: Result<T, StoreError>) -> Result<T, Error> {
        found.map_err(|error| {
            // Whoever asks again is to reach a replica whose rows can be read.
            let (group, reason) = (self.0.group.clone(), error.to_string());
            tokio::spawn(async move { group.halt(&reason).await });
            Error::Internal(error.to_string())
        })
    }

    /// This partition's share of a forecast, the topics by their numbers here, and the rows it was taken from.
    ///
    /// # Errors
    ///
    /// The partition is not open here.
    pub async fn forecast(
        &self,
        grid: Grid,
        topic: Option<TopicId>,
    ) -> Result<(Part, Arc<Vec<Topic>>, raft::Snapshot), Error> {
        self.with_wheel(|wheel| wheel.forecast(grid, topic)).await
    }

    /// Reads the wheel, and returns the topics and rows of the same point of the log.
    pub async fn with_wheel<T>(
        &self,
        read: impl Fn(&scheduler::wheel::Wheel) -> T,
    ) -> Result<(T, Arc<Vec<Topic>>, raft::Snapshot), Error> {
        let mut progress = self.0.feed.progress();
        loop {
            progress.mark_unchanged();
            let store = self.0.group.store().ok_or_else(|| self.not_open())?;
            if let Some(found) = self.0.feed.with_wheel(&store, &read) {
                return Ok(found);
            }
            // Entries are being applied; their publication is close.
            let _ = tokio::time::timeout(Duration::from_millis(50), progress.changed()).await;
        }
    }

    fn not_open(&self) -> Error {
        Error::NoQuorum { partition: self.0.number, reason: "it is not open on this node".into() }
    }
}

/// Runs what may wait for the disk. On a runtime of a single thread, as tests have, everybody waits with it.
fn blocking<T>(work: impl FnOnce() -> T) -> T {
    use tokio::runtime::{Handle, RuntimeFlavor};
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// How a read failed, for a client.
pub fn read_error(partition: u32, error: raft::ReadError) -> Error {
    use raft::ReadError;
    match error {
        ReadError::NotLeader { leader } => Error::NotLeader { partition, leader: leader.map(|leader| leader.endpoint) },
        ReadError::NoQuorum => Error::NoQuorum { partition, reason: "no majority of replicas can be reached".into() },
        ReadError::Unavailable { reason } => Error::NoQuorum { partition, reason },
        ReadError::ShuttingDown => Error::ShuttingDown,
    }
}
