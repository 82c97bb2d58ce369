//! The state machine of a partition during a restore. It runs without Raft, over a copy of the source's rows.

use bytes::Bytes;
use prost::Message;
use raft::restore::PartitionSource;
use raft::{Batch, Store};
use scheduler::command::{Command, CommandKind, Entry};
use scheduler::domain::Domain;
use scheduler::machine::Machine;
use scheduler::overlay::Overlay;
use scheduler::record::Meta;
use scheduler::reply::Reply;
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_2, max_supported_level};

use super::machine::{self, StoreReadAdapter};

pub struct RestoredReplica {
    pub partition: u32,
    store: Store,
    machine: Machine<&'static dyn Domain>,
    last_index: u64,
    /// Whether only other nodes will store this partition. Its rows are then read from the source, and changes are
    /// ignored.
    is_read_only: bool,
}

impl RestoredReplica {
    /// Opens the copy of a source's rows, and applies the rest of the source's log.
    pub fn open_and_replay_log(
        domain: &'static dyn Domain,
        partition: u32,
        store: Store,
        source: &PartitionSource,
    ) -> Result<RestoredReplica, Error> {
        let mut replica = RestoredReplica::new(domain, partition, store, source.last_term_and_index().1)?;
        for entry in source.unapplied_entries() {
            let entry = entry?;
            replica.apply(entry.index, entry.payload)?;
        }
        Ok(replica)
    }

    /// Opens rows whose last entry has this index.
    pub fn new(
        domain: &'static dyn Domain,
        partition: u32,
        store: Store,
        last_index: u64,
    ) -> Result<RestoredReplica, Error> {
        let machine = Machine::open(domain, &StoreReadAdapter(&store))?;
        Ok(RestoredReplica { partition, store, machine, last_index, is_read_only: false })
    }

    /// Opens the rows of a backup without copying them. The restore only reads them, for the settings and for its
    /// report.
    pub fn open_read_only(
        domain: &'static dyn Domain,
        partition: u32,
        source: &PartitionSource,
    ) -> Result<RestoredReplica, Error> {
        Ok(RestoredReplica {
            is_read_only: true,
            ..RestoredReplica::new(domain, partition, source.open_rows()?, source.last_term_and_index().1)?
        })
    }

    /// Writes a row without a command. Use it only for rows that the state machine does not cache, because it would not
    /// see the change.
    pub fn put_row_directly(&self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if self.is_read_only {
            return Ok(());
        }
        let mut batch = Batch::default();
        batch.put(key, value);
        Ok(self.store.write(batch).map_err(raft::Error::from)?)
    }

    pub fn rows(&self) -> StoreReadAdapter<'_> {
        StoreReadAdapter(&self.store)
    }

    pub fn watermark(&self) -> Timestamp {
        self.machine.watermark()
    }

    pub fn epoch(&self) -> u64 {
        self.machine.epoch()
    }

    pub fn feature_level(&self) -> Result<u32, Error> {
        Ok(scheduler::read::meta(&self.rows())?.feature_level)
    }

    /// Sets the cluster epoch. The next entry gets a log index above `index`.
    pub fn begin_epoch(&mut self, epoch: u64, index: u64) -> Result<(), Error> {
        if self.is_read_only {
            return Ok(());
        }
        let meta = Meta { epoch, ..scheduler::read::meta(&self.rows())? };
        self.put_row_directly(&scheduler::keys::meta(), &meta.to_value())?;
        self.last_index = self.last_index.max(index);
        Ok(self.machine.reload_from_store(&StoreReadAdapter(&self.store))?)
    }

    /// Applies a command in its own entry. Time stays at the watermark, so nothing fires.
    pub fn apply_command(&mut self, kind: CommandKind) -> Result<(), Error> {
        self.apply_command_at_level(LEVEL_0_2, kind)
    }

    /// Like [`Self::apply_command`], for a command of a later feature level. That level is then in force.
    pub fn apply_command_at_level(&mut self, level: u32, kind: CommandKind) -> Result<(), Error> {
        if self.is_read_only {
            return Ok(());
        }
        let commands = vec![Command { kind: Some(kind) }];
        let entry = Entry { time: self.watermark().as_millis(), commands, feature_level: level };
        self.last_index += 1;
        match self.apply(self.last_index, entry.encode_to_vec().into())?.pop() {
            Some(Reply::Refused(refusal)) => Err(Error::Failed(format!("partition {}: {refusal}", self.partition))),
            _ => Ok(()),
        }
    }

    /// Returns the rows, and the index of their last entry.
    pub fn into_store_and_applied_index(self) -> (Store, u64) {
        (self.store, self.last_index)
    }

    fn apply(&mut self, index: u64, entry: Bytes) -> Result<Vec<Reply>, Error> {
        let rows = StoreReadAdapter(&self.store);
        let mut overlay = Overlay::new(&rows);
        let applied = self.machine.apply(index, entry.clone(), &mut overlay).map_err(|halt| {
            let reason = format!("partition {} {halt}", self.partition);
            match Entry::decode(entry).is_ok_and(|entry| entry.feature_level > max_supported_level()) {
                true => Error::InvalidUsage(format!("{reason}: use the newer build")),
                false => Error::Failed(reason),
            }
        })?;
        let mut batch = Batch::default();
        machine::add_overlay_to_batch(&overlay, &mut batch);
        self.store.write(batch).map_err(raft::Error::from)?;
        Ok(applied.replies)
    }
}

/// The reason why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A source is damaged, or a disk failed.
    #[error("{0}")]
    Failed(String),
    /// The command cannot be carried out as it was given.
    #[error("{0}")]
    InvalidUsage(String),
    /// The configuration does not fit the sources.
    #[error("{0}")]
    Config(String),
}

impl Error {
    pub fn exit_code(&self) -> u8 {
        match self {
            Error::Failed(_) => 1,
            Error::InvalidUsage(_) => 2,
            Error::Config(_) => crate::config::Error::EXIT_CODE,
        }
    }
}

impl From<raft::Error> for Error {
    fn from(error: raft::Error) -> Self {
        match error {
            raft::Error::UnusableDirectory { .. } | raft::Error::Config { .. } => {
                Error::InvalidUsage(error.to_string())
            }
            _ => Error::Failed(error.to_string()),
        }
    }
}

impl From<scheduler::store::StoreError> for Error {
    fn from(error: scheduler::store::StoreError) -> Self {
        Error::Failed(error.to_string())
    }
}
