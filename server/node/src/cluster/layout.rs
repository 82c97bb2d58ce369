//! The number of replicas that each partition should have, and the zone of each node. The members of each group are the
//! truth about where the replicas are.
//!
//! A cluster without a count has every partition on every node. The count is set at bootstrap or by the leader of
//! partition 0. Every node keeps it in a file and sends it to the others, and the newer of two wins, as with pins.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use super::protocol::TELL_REPLICAS;
use crate::config::Config;
use crate::replica::machine::Adapter;
use crate::sync::lock;

/// The file in the data directory. It has one line: term, sequence number and replicas.
const FILE: &str = "REPLICAS";
const SEND_EVERY: Duration = Duration::from_secs(2);
const SEND_WITHIN: Duration = Duration::from_millis(500);

/// The replica count and the zones, as far as this node knows them. Clones share them.
#[derive(Clone, Debug)]
pub struct Layout(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dir: PathBuf,
    count: Mutex<Option<ReplicaCount>>,
    /// The content of the file. Locked while the file is written.
    saved: Mutex<Option<ReplicaCount>>,
    zones: Mutex<BTreeMap<u64, String>>,
}

/// A replica count with its version. Ordered from older to newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct ReplicaCount {
    /// The term of partition 0 in which it was set, or 0 for the count of the bootstrap.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    #[prost(uint32, tag = "3")]
    pub replicas: u32,
}

/// The options from which the initial members calculate the first layout.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Founder {
    #[prost(string, tag = "1")]
    pub zone: String,
    /// 0 if the option is not set.
    #[prost(uint32, tag = "2")]
    pub replicas: u32,
    #[prost(uint32, tag = "3")]
    pub partitions: u32,
    /// The ids in `cluster.members`, sorted.
    #[prost(uint64, repeated, tag = "4")]
    pub members: Vec<u64>,
}

impl Layout {
    /// Reads the count of a data directory. A damaged file is ignored, because the other nodes have copies.
    pub fn open(dir: &Path) -> Layout {
        let count = match fs::read_to_string(dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => read.ok().as_deref().and_then(parse).or_else(|| {
                tracing::warn!("cannot read {FILE} in the data directory; the other nodes will send their copy");
                None
            }),
        };
        let (count, saved) = (Mutex::new(count), Mutex::new(count));
        Layout(Arc::new(Shared { dir: dir.to_owned(), count, saved, zones: Mutex::default() }))
    }

    /// Writes the count of a new cluster into a data directory that no node uses. Blocks.
    pub fn create(dir: &Path, replicas: u32) -> io::Result<()> {
        let layout = Layout::open(dir);
        *lock(&layout.0.count) = Some(ReplicaCount { term: 0, sequence: 0, replicas });
        layout.save()
    }

    /// Returns the number of replicas that each partition should have, or `None` if every node has every partition.
    pub fn replicas(&self) -> Option<u32> {
        self.count().map(|count| count.replicas)
    }

    /// Returns the zone that a node has reported last. It is empty if the node has none.
    pub fn zone(&self, node: u64) -> Option<String> {
        lock(&self.0.zones).get(&node).cloned()
    }

    /// Sets the count of a new cluster. It has no effect if the cluster has a count.
    pub async fn begin(&self, raft: &raft::Node<Adapter>, replicas: u32) {
        lock(&self.0.count).get_or_insert(ReplicaCount { term: 0, sequence: 0, replicas });
        self.publish(raft).await;
    }

    /// Changes the count. This node must have led partition 0 in `term`.
    pub async fn change(&self, raft: &raft::Node<Adapter>, term: u64, replicas: u32) {
        let old = self.count().unwrap_or_default();
        self.merge(Some(ReplicaCount { term: term.max(old.term), sequence: old.sequence.saturating_add(1), replicas }));
        self.publish(raft).await;
    }

    /// Saves the count, and sends it to the other nodes. A failure is made up for by the next round.
    pub async fn publish(&self, raft: &raft::Node<Adapter>) {
        let Some(count) = self.count() else { return };
        let message = Bytes::from([vec![TELL_REPLICAS], count.encode_to_vec()].concat());
        let (members, layout) = (raft.members(), self.clone());
        let others = members.iter().filter(|member| member.node != raft.id());
        let sent = futures::future::join_all(others.map(|member| raft.call(member.node, message.clone(), SEND_WITHIN)));
        let (saved, _) = tokio::join!(tokio::task::spawn_blocking(move || layout.save()), sent);
        if let Ok(Err(error)) = saved {
            tracing::warn!(%error, "cannot write {FILE} in the data directory; this will be retried");
        }
    }

    /// Returns this node's options for a bootstrap.
    pub fn founder(&self, config: &Config) -> Founder {
        let mut members: Vec<u64> = config.members.iter().map(|member| member.node).collect();
        members.sort_unstable();
        let replicas = config.replicas.unwrap_or(0);
        Founder { zone: config.zone.clone(), replicas, partitions: config.partitions, members }
    }

    /// Keeps the file and the other nodes up to date until dropped.
    pub(crate) async fn run(self, raft: raft::Node<Adapter>) {
        loop {
            self.publish(&raft).await;
            tokio::time::sleep(SEND_EVERY).await;
        }
    }

    pub(crate) fn count(&self) -> Option<ReplicaCount> {
        *lock(&self.0.count)
    }

    /// Takes the count that another node sent.
    pub(crate) fn receive(&self, message: &[u8]) -> Result<(), String> {
        ReplicaCount::decode(message).map(|count| self.merge(Some(count))).map_err(|error| error.to_string())
    }

    /// Takes the zone and the count from a node's health report.
    pub(crate) fn learn(&self, node: u64, zone: &str, count: Option<ReplicaCount>) {
        lock(&self.0.zones).insert(node, zone.to_owned());
        self.merge(count);
    }

    fn merge(&self, theirs: Option<ReplicaCount>) {
        let mut ours = lock(&self.0.count);
        *ours = theirs.filter(|count| count.replicas > 0).max(*ours);
    }

    /// Writes the file if the count has changed. Blocks.
    fn save(&self) -> io::Result<()> {
        let mut saved = lock(&self.0.saved);
        let Some(count) = self.count().filter(|count| Some(*count) != *saved) else { return Ok(()) };
        let temporary = self.0.dir.join(format!("{FILE}.tmp"));
        let mut file = File::create(&temporary)?;
        file.write_all(format!("{} {} {}\n", count.term, count.sequence, count.replicas).as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, self.0.dir.join(FILE))?;
        File::open(&self.0.dir)?.sync_all()?;
        *saved = Some(count);
        Ok(())
    }
}

fn parse(text: &str) -> Option<ReplicaCount> {
    let numbers: Vec<u64> = text.split_whitespace().map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [term, sequence, replicas] = numbers[..] else { return None };
    Some(ReplicaCount { term, sequence, replicas: u32::try_from(replicas).ok().filter(|count| *count > 0)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text is stored, so it must not change.
    #[test]
    fn the_newer_count_wins_and_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::open(dir.path());
        for (term, sequence, replicas) in [(0, 0, 5), (4, 1, 3), (3, 7, 9), (5, 1, 0)] {
            layout.receive(&ReplicaCount { term, sequence, replicas }.encode_to_vec()).unwrap();
        }
        layout.save().unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), "4 1 3\n");
        assert_eq!(Layout::open(dir.path()).replicas(), Some(3));
        fs::write(dir.path().join(FILE), "4 1").unwrap();
        assert_eq!(Layout::open(dir.path()).replicas(), None);
    }
}
