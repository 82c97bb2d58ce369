//! Leader pins. A **pin** names the node that an operator chose with `transfer-leader` to lead a partition. The leader
//! balancer prefers it to its own choice.
//!
//! The leader of a partition changes its pin, and the pins are gossiped. Of two pins the newer wins, by the leader's
//! term and then by a sequence number. A removed pin stays in the table with node 0, so that it wins over older ones.

use std::path::Path;

use super::gossip::{Gossip, GossipedValue};
use super::protocol::{self, LeaderPin, Opcode, PinTable};
use crate::replica::machine::PartitionMachine;

/// The pins that this node knows. Clones share them.
#[derive(Clone, Debug)]
pub struct LeaderPins {
    table: GossipedValue<PinTable>,
    partition_count: u32,
}

impl Gossip for PinTable {
    const FILE: &'static str = "PINS";
    const OPCODE: Opcode<Self, ()> = protocol::ANNOUNCE_LEADER_PINS;
}

impl LeaderPins {
    /// Reads the pins of a data directory.
    pub fn open(dir: &Path, partition_count: u32) -> LeaderPins {
        let table = GossipedValue::<PinTable>::open(dir);
        table.value.lock().0.retain(|partition, _| *partition < partition_count);
        LeaderPins { table, partition_count }
    }

    /// Returns the node to which a partition is pinned.
    pub fn pinned_node(&self, partition: u32) -> Option<u64> {
        self.table.value.lock().0.get(&partition).map(|pin| pin.node).filter(|node| *node != 0)
    }

    /// Pins a partition, or unpins it with `None`. This node must have led it in `term`.
    pub async fn set_and_broadcast(
        &self,
        raft: &raft::Node<PartitionMachine>,
        partition: u32,
        term: u64,
        node: Option<u64>,
    ) {
        self.set(partition, term, node);
        self.update_balancer(raft);
        self.table.save_and_broadcast(raft).await;
    }

    /// Takes the pins that another node sent. [`keep_in_sync`](Self::keep_in_sync) saves them later.
    pub fn merge_from_peer(&self, raft: &raft::Node<PartitionMachine>, received: PinTable) {
        self.merge(received);
        self.update_balancer(raft);
    }

    /// Keeps the balancer, the file and the other nodes up to date until dropped.
    pub async fn keep_in_sync(self, raft: raft::Node<PartitionMachine>) {
        self.table.keep_saving_and_broadcasting(&raft, || self.update_balancer(&raft)).await;
    }

    fn update_balancer(&self, raft: &raft::Node<PartitionMachine>) {
        let table = self.table.value.lock();
        for (partition, pin) in &table.0 {
            raft.set_pinned_leader(*partition, Some(pin.node).filter(|node| *node != 0));
        }
    }

    fn set(&self, partition: u32, term: u64, node: Option<u64>) {
        let mut table = self.table.value.lock();
        let pin = table.0.entry(partition).or_default();
        *pin =
            LeaderPin { term: term.max(pin.term), sequence: pin.sequence.saturating_add(1), node: node.unwrap_or(0) };
    }

    fn merge(&self, received: PinTable) {
        let mut table = self.table.value.lock();
        for (partition, pin) in received.0.into_iter().filter(|(partition, _)| *partition < self.partition_count) {
            let current = table.0.entry(partition).or_default();
            *current = pin.max(*current);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newer_pin_wins_and_an_unpin_is_not_revived() {
        let dir = tempfile::tempdir().unwrap();
        let pins = LeaderPins::open(dir.path(), 2);
        pins.merge(PinTable::from_file_content(b"0 5 9 3\n7 1 1 1\n").unwrap());
        assert_eq!((pins.pinned_node(0), pins.pinned_node(7)), (Some(3), None));
        pins.merge(PinTable::from_file_content(b"0 6 1 2\n").unwrap());
        assert_eq!(pins.pinned_node(0), Some(2));
        pins.set(0, 6, None);
        pins.merge(PinTable::from_file_content(b"0 6 1 2\n").unwrap());
        assert_eq!(pins.pinned_node(0), None);
    }

    /// The text is stored and sent between nodes, so it must not change.
    #[test]
    fn pins_are_read_back_and_a_damaged_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let pins = LeaderPins::open(dir.path(), 2);
        pins.set(1, 4, Some(3));
        pins.table.save().unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join("PINS")).unwrap(), "1 4 1 3\n");
        assert_eq!(LeaderPins::open(dir.path(), 2).pinned_node(1), Some(3));
        std::fs::write(dir.path().join("PINS"), "1 4 1").unwrap();
        assert_eq!(LeaderPins::open(dir.path(), 2).pinned_node(1), None);
    }
}
