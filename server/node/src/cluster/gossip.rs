//! A value that every node keeps in a file and sends to the others, so that it outlives the loss of any node.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;

use super::protocol::{Opcode, WireFormat};
use crate::replica::machine::PartitionMachine;
use crate::time::clock::sleep_until_process_wide_tick;

/// A new leader starts to balance leaderships after 5 s. By then it must know which leaders an operator has pinned to a
/// node.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(2);
const GOSSIP_TIMEOUT: Duration = Duration::from_millis(500);

/// A value that is gossiped. Its default means that it is unknown, and is neither stored nor sent.
pub(super) trait Gossip: WireFormat + Clone + Default + PartialEq + Send + Sync + 'static {
    /// The name of the file in the data directory.
    const FILE: &'static str;
    /// The request between nodes that carries the value. Its response is empty.
    const OPCODE: Opcode<Self, ()>;

    fn to_file_content(&self) -> Vec<u8> {
        self.to_bytes()
    }

    fn from_file_content(content: &[u8]) -> Result<Self, String> {
        Self::from_bytes(content)
    }
}

/// This node's copy of a gossiped value. Clones share it. The code that uses it must merge in the copies that other
/// nodes send.
#[derive(Clone, Debug)]
pub(super) struct GossipedValue<T> {
    pub value: Arc<Mutex<T>>,
    /// The content of the file. Locked while the file is written.
    saved: Arc<Mutex<T>>,
    dir: PathBuf,
}

impl<T: Gossip> GossipedValue<T> {
    /// Reads the value of a data directory. A damaged file is ignored, because the other nodes have copies.
    pub fn open(dir: &Path) -> Self {
        let stored = match fs::read(dir.join(T::FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
            stored => stored.map_err(|error| error.to_string()).and_then(|content| T::from_file_content(&content)),
        };
        let value = stored.unwrap_or_else(|error| {
            let file = T::FILE;
            tracing::warn!(%error, "cannot read {file} in the data directory; the other nodes will send their copy");
            T::default()
        });
        GossipedValue { value: Arc::new(value.clone().into()), saved: Arc::new(value.into()), dir: dir.to_owned() }
    }

    /// Writes the file if the value has changed. Blocks.
    pub fn save(&self) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let value = self.value.lock().clone();
        if value != *saved {
            raft::write_atomically(&self.dir, T::FILE, &value.to_file_content())?;
            *saved = value;
        }
        Ok(())
    }

    /// Saves the value, and sends it to the other nodes. [`Self::keep_saving_and_broadcasting`] repeats this, so a
    /// failure is not returned.
    pub async fn save_and_broadcast(&self, raft: &raft::Node<PartitionMachine>) {
        let value = T::clone(&self.value.lock());
        let this = self.clone();
        let opcode = T::OPCODE;
        if value == T::default() {
            return;
        }
        let save_task = tokio::task::spawn_blocking(move || this.save());
        opcode.query_all_other_nodes(raft, &value, GOSSIP_TIMEOUT).await;
        if let Ok(Err(error)) = save_task.await {
            tracing::warn!(%error, "cannot write {} in the data directory; this will be retried", T::FILE);
        }
    }

    /// Keeps the file and the other nodes up to date until dropped. Calls `before_broadcast` at the start of each
    /// repetition.
    pub async fn keep_saving_and_broadcasting(&self, raft: &raft::Node<PartitionMachine>, before_broadcast: impl Fn()) {
        loop {
            before_broadcast();
            self.save_and_broadcast(raft).await;
            sleep_until_process_wide_tick(GOSSIP_INTERVAL).await;
        }
    }
}
