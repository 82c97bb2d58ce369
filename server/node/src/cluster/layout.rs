//! The number of replicas that each partition should have, and the availability zone of each node. This is only the
//! goal: the members of each Raft group show where its replicas are.
//!
//! A cluster without a replica count has every partition on every node. The count is set at bootstrap or by the leader
//! of partition 0. It is gossiped as a [`ReplicationFactor`], whose `term` and `sequence` are its version, and the
//! newer of two wins.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::gossip::{Gossip, GossipedValue};
use super::protocol::{self, BootstrapOptions, Opcode, ReplicationFactor};
use crate::config::Config;
use crate::replica::machine::PartitionMachine;

/// The replica count and the zones, as far as this node knows them. Clones share them.
#[derive(Clone, Debug)]
pub struct Layout {
    replication_factor: GossipedValue<ReplicationFactor>,
    zones: Arc<Mutex<BTreeMap<u64, String>>>,
}

impl Layout {
    /// Reads the count of a data directory.
    pub fn open(dir: &Path) -> Layout {
        Layout { replication_factor: GossipedValue::open(dir), zones: Arc::default() }
    }

    /// Writes the count of a new cluster into a data directory that no node uses. Blocks.
    pub fn write_initial_replica_count(dir: &Path, replicas: u32) -> io::Result<()> {
        let count = GossipedValue::<ReplicationFactor>::open(dir);
        *count.value.lock() = ReplicationFactor { term: 0, sequence: 0, replicas };
        count.save()
    }

    /// Returns the number of replicas that each partition should have, or `None` if every node has every partition.
    pub fn replicas_per_partition(&self) -> Option<u32> {
        self.versioned_replication_factor().map(|count| count.replicas)
    }

    /// Returns the zone that a node has reported last. It is empty if the node has none.
    pub fn zone(&self, node: u64) -> Option<String> {
        self.zones.lock().get(&node).cloned()
    }

    /// Sets the count of a new cluster. It has no effect if the cluster has a count.
    pub async fn set_initial_replica_count(&self, raft: &raft::Node<PartitionMachine>, replicas: u32) {
        if self.versioned_replication_factor().is_none() {
            self.merge_replica_count(ReplicationFactor { term: 0, sequence: 0, replicas });
        }
        self.save_and_broadcast_replica_count(raft).await;
    }

    /// Changes the count. This node must have led partition 0 in `term`.
    pub async fn change_replica_count(&self, raft: &raft::Node<PartitionMachine>, term: u64, replicas: u32) {
        let old = self.versioned_replication_factor().unwrap_or_default();
        self.merge_replica_count(ReplicationFactor {
            term: term.max(old.term),
            sequence: old.sequence.saturating_add(1),
            replicas,
        });
        self.save_and_broadcast_replica_count(raft).await;
    }

    /// Saves the count, and sends it to the other nodes.
    pub async fn save_and_broadcast_replica_count(&self, raft: &raft::Node<PartitionMachine>) {
        self.replication_factor.save_and_broadcast(raft).await;
    }

    /// Keeps the file and the other nodes up to date until dropped.
    pub(crate) async fn keep_in_sync(self, raft: raft::Node<PartitionMachine>) {
        // The closure runs before each broadcast, and has nothing to do here.
        self.replication_factor.keep_saving_and_broadcasting(&raft, || ()).await;
    }

    pub(crate) fn versioned_replication_factor(&self) -> Option<ReplicationFactor> {
        Some(*self.replication_factor.value.lock()).filter(|count| count.replicas > 0)
    }

    /// Takes a count if it is newer than this node's.
    pub(crate) fn merge_replica_count(&self, received: ReplicationFactor) {
        let mut current = self.replication_factor.value.lock();
        if received.replicas > 0 {
            *current = received.max(*current);
        }
    }

    /// Takes the zone and the count from a node's health report.
    pub(crate) fn record_zone_and_replication_factor(&self, node: u64, zone: &str, count: Option<ReplicationFactor>) {
        self.zones.lock().insert(node, zone.to_owned());
        self.merge_replica_count(count.unwrap_or_default());
    }
}

impl Gossip for ReplicationFactor {
    const FILE: &'static str = "REPLICAS";
    const OPCODE: Opcode<Self, ()> = protocol::ANNOUNCE_REPLICA_COUNT;

    fn to_file_content(&self) -> Vec<u8> {
        format!("{} {} {}\n", self.term, self.sequence, self.replicas).into()
    }

    fn from_file_content(content: &[u8]) -> Result<Self, String> {
        let parse = |text: &str| {
            let numbers: Vec<u64> = text.split_whitespace().map(|word| word.parse().ok()).collect::<Option<_>>()?;
            let [term, sequence, replicas] = numbers[..] else { return None };
            Some(ReplicationFactor {
                term,
                sequence,
                replicas: u32::try_from(replicas).ok().filter(|count| *count > 0)?,
            })
        };
        std::str::from_utf8(content).ok().and_then(parse).ok_or_else(|| "expected three numbers".into())
    }
}

impl From<&Config> for BootstrapOptions {
    fn from(config: &Config) -> BootstrapOptions {
        let mut members: Vec<u64> = config.initial_members.iter().map(|member| member.node).collect();
        members.sort_unstable();
        // 0 means that no count is configured.
        let replicas = config.initial_replica_count.unwrap_or(0);
        BootstrapOptions { zone: config.zone.clone(), replicas, partitions: config.partition_count, members }
    }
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
            layout.merge_replica_count(ReplicationFactor { term, sequence, replicas });
        }
        layout.replication_factor.save().unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join("REPLICAS")).unwrap(), "4 1 3\n");
        assert_eq!(Layout::open(dir.path()).replicas_per_partition(), Some(3));
        std::fs::write(dir.path().join("REPLICAS"), "4 1").unwrap();
        assert_eq!(Layout::open(dir.path()).replicas_per_partition(), None);
    }
}
