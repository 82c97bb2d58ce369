//! Reads the rows and the wheel of a partition's replica on this node.

use std::sync::Arc;
use std::time::Duration;

use raft::concurrent::spawn;
use scheduler::lane::TopicId;
use scheduler::record::Topic;
use scheduler::store::{Read, StoreError};
use scheduler::wheel::forecast::{ForecastGrid, PartitionForecast};

use super::{Partition, Replica};
use crate::error::Error;
use crate::fairness::turns;
use crate::replica::machine::StoreReadAdapter;
use crate::time::deadline::{InterruptibleRows, run_blocking};

impl Partition {
    /// Reads rows linearizably: the read sees every acknowledged write. Fails if this node does not lead, cannot reach
    /// a majority, or cannot read the rows.
    pub async fn read_linearizable<T>(
        &self,
        read: impl FnOnce(&dyn Read) -> Result<T, StoreError>,
    ) -> Result<T, Error> {
        self.read_barrier().await?;
        self.require_local_replica()?.read_local(read)
    }

    /// Like [`Self::read_linearizable`], for a few rows with known keys. See [`Replica::read_few_rows_local`].
    pub async fn read_few_rows_linearizable<T>(
        &self,
        read: impl Fn(&dyn Read) -> Result<T, StoreError>,
    ) -> Result<T, Error> {
        self.read_barrier().await?;
        self.require_local_replica()?.read_few_rows_local(read)
    }

    /// Waits until every write acknowledged so far is readable on this node. Fails unless this node leads.
    pub async fn read_barrier(&self) -> Result<(), Error> {
        self.0.raft_group.read_barrier().await.map(|_| ()).map_err(|error| convert_read_error(self.0.number, error))
    }
}

impl Replica {
    /// Reads a snapshot of this replica's rows. Fails if the partition is not open on this node, or when the caller has
    /// [stopped waiting](crate::time::deadline). Unreadable rows halt the replica.
    ///
    /// The read may wait for its [turn](turns), so hold no lock that others need.
    pub fn read_local<T>(&self, read: impl FnOnce(&dyn Read) -> Result<T, StoreError>) -> Result<T, Error> {
        self.read_snapshot(&self.snapshot()?, read)
    }

    /// Like [`read_local`](Self::read_local), for the snapshot that
    /// [`read_wheel_with_snapshot`](Self::read_wheel_with_snapshot) has returned.
    pub fn read_snapshot<T>(
        &self,
        snapshot: &raft::Snapshot,
        read: impl FnOnce(&dyn Read) -> Result<T, StoreError>,
    ) -> Result<T, Error> {
        let rows = StoreReadAdapter(snapshot);
        let rows = InterruptibleRows::new(&rows, turns::wait_if_due);
        run_blocking(|| turns::as_read(|| read(&rows))).map_err(|error| match rows.is_interrupted() {
            true => Error::OutcomeUnknown { reason: error.0 },
            false => self.halt_after_read_error(&error),
        })
    }

    /// Like [`read_local`](Self::read_local), for a few rows with known keys. It is never interrupted.
    ///
    /// Most rows are in memory, and reading them costs less than moving this thread's tasks to another thread. So
    /// `read` first runs on memory only, and runs again as a blocking read if a row was not there.
    pub fn read_few_rows_local<T>(&self, read: impl Fn(&dyn Read) -> Result<T, StoreError>) -> Result<T, Error> {
        let rows = self.snapshot()?;
        let in_memory = rows.memory_only_view();
        let result = read(&StoreReadAdapter(&in_memory));
        let result = if in_memory.needed_disk() { run_blocking(|| read(&StoreReadAdapter(&rows))) } else { result };
        result.map_err(|error| self.halt_after_read_error(&error))
    }

    fn snapshot(&self) -> Result<raft::Snapshot, Error> {
        Ok(self.raft_group().store_if_open().ok_or_else(|| self.not_open_error())?.snapshot())
    }

    /// Halts the replica, so that a retry reaches one with readable rows.
    fn halt_after_read_error(&self, error: &StoreError) -> Error {
        let group = self.raft_group().clone();
        let reason = error.to_string();
        spawn(async move { group.halt(&reason).await });
        Error::Internal(error.to_string())
    }

    /// Returns this partition's part of a forecast over the time intervals of `grid`, the topics indexed by their ids
    /// in this partition, and the matching snapshot of the rows. Fails if the partition is not open on this node.
    pub async fn forecast(
        &self,
        grid: ForecastGrid,
        topic: Option<TopicId>,
    ) -> Result<(PartitionForecast, Arc<Vec<Topic>>, raft::Snapshot), Error> {
        self.read_wheel_with_snapshot(|wheel| wheel.forecast(grid, topic)).await
    }

    /// Reads the wheel, and returns the topics and rows of the same point of the log.
    pub async fn read_wheel_with_snapshot<T>(
        &self,
        read: impl Fn(&scheduler::wheel::Wheel) -> T,
    ) -> Result<(T, Arc<Vec<Topic>>, raft::Snapshot), Error> {
        let mut progress = self.published_state().watch_apply_progress();
        loop {
            progress.mark_unchanged();
            let store = self.raft_group().store_if_open().ok_or_else(|| self.not_open_error())?;
            if let Some(result) = self.published_state().read_wheel_with_snapshot(&store, &read) {
                return Ok(result);
            }
            // Entries are being applied, and will be published soon.
            let _ = tokio::time::timeout(Duration::from_millis(50), progress.changed()).await;
        }
    }

    pub(super) fn not_open_error(&self) -> Error {
        Error::NoQuorum { partition: self.number(), reason: "it is not open on this node".into() }
    }
}

/// Converts a failed read into the error for a client.
pub fn convert_read_error(partition: u32, error: raft::ReadError) -> Error {
    use raft::ReadError;
    match error {
        ReadError::NotLeader { leader } => {
            Error::NotLeader { partition, leader: leader.map(|leader| leader.client_endpoint) }
        }
        ReadError::NoQuorum => Error::NoQuorum { partition, reason: "no majority of replicas can be reached".into() },
        ReadError::Unavailable { reason } => Error::NoQuorum { partition, reason },
        ReadError::ShuttingDown => Error::ShuttingDown,
    }
}
