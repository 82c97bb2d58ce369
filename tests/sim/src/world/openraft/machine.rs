//! Implements openraft's state machine. It passes committed entries to the world, which applies them to the node's
//! rows.

use std::io;

use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot as RaftSnapshot};
use openraft::{OptionalSend, RaftSnapshotBuilder};

use super::port::{ApplyJob, Effect, Hold, InstallJob, Port, Rows};
use super::types::{LogId, Mark, SnapshotMeta, StoredMembership, TypeConfig};

/// openraft's snapshot type.
pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// The maximum number of entries that are applied together.
const CHUNK_ENTRIES: usize = 256;

/// The data of a snapshot.
pub enum SnapshotData {
    /// This replica's own rows. They are copied only when they are sent.
    Own {
        /// Prevents the purge of the entries that the receiver will need next.
        hold: Hold,
    },
    /// Rows received from the leader.
    Received { rows: Rows },
}

/// The state machine of a replica.
pub struct Machine {
    port: Port,
}

impl Machine {
    #[must_use]
    pub fn new(port: Port) -> Self {
        Machine { port }
    }

    async fn hand_over(&self, entries: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let applied = self.port.wait(|done| Effect::Apply(ApplyJob { entries, done })).await;
        applied.ok_or_else(|| io::Error::other("the state machine halted"))
    }
}

fn own(port: &Port, mark: Mark) -> Snapshot {
    let hold = port.hold(mark.index());
    let meta = SnapshotMeta { last_log_id: mark.applied, last_membership: mark.membership };
    RaftSnapshot { meta, snapshot: SnapshotData::Own { hold } }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let mark = self.port.mark();
        Ok((mark.applied, mark.membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut chunk = Vec::new();
        while let Some(item) = entries.try_next().await? {
            chunk.push(item);
            if chunk.len() >= CHUNK_ENTRIES {
                self.hand_over(std::mem::take(&mut chunk)).await?;
            }
        }
        self.hand_over(chunk).await
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { port: self.port.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let SnapshotData::Received { rows } = snapshot else {
            // openraft installs a replica's own snapshot only at startup, if it is ahead of the rows. That cannot
            // happen here.
            return Err(io::Error::other("a replica cannot install its own rows"));
        };
        let meta = meta.clone();
        let installed = self.port.wait(|done| Effect::Install(InstallJob { meta, rows, done })).await;
        installed.ok_or_else(|| io::Error::other("the snapshot is of no use"))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let mark = self.port.durable();
        Ok(mark.applied.is_some().then(|| own(&self.port, mark)))
    }
}

/// Creates checkpoints.
pub struct Builder {
    port: Port,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let mark = self.port.wait(Effect::Checkpoint).await;
        let mark = mark.ok_or_else(|| io::Error::other("no checkpoint was made"))?;
        Ok(own(&self.port, mark))
    }
}
