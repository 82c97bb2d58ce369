//! Attributes the bytes of a store's files to namespaces, by RocksDB's approximate sizes of key ranges.
//!
//! That reads only indexes, and needs no counter in apply. Deleted rows count until a compaction removes them.

use std::collections::{BTreeMap, BTreeSet};

use raft::Store;
use scheduler::keys;
use scheduler::lane::Class;
use scheduler::record::Topic;

/// The tables whose keys begin with a lane, and that can be large.
const TABLES_BY_LANE: [u8; 4] = [keys::TRIGGER, keys::RUN, keys::INDIVIDUALLY_ENDED_INDEX, keys::HISTORY_BLOCK];

/// The bytes on the disk of one node, in all its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBytes {
    /// Has every namespace with a topic.
    pub by_namespace: BTreeMap<String, NamespaceBytes>,
    /// The log, and the rows whose keys name no namespace, such as ids with their outputs.
    pub unattributed: u64,
}

/// The bytes of one namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NamespaceBytes {
    /// Includes `dead_letters`.
    pub total: u64,
    pub dead_letters: u64,
}

impl StoredBytes {
    /// Returns the namespace that stores the most, and its bytes.
    pub fn largest(&self) -> Option<(&str, u64)> {
        let totals = self.by_namespace.iter().map(|(namespace, bytes)| (namespace.as_str(), bytes.total));
        totals.max_by_key(|(_, total)| *total)
    }

    /// Adds the files of a store that has these topics. Blocks.
    pub(super) fn add_store(&mut self, store: &Store, topics: &[Topic]) {
        let mut attributed = 0;
        let mut attribute = |namespace: &str, total: u64, dead_letters: u64| {
            let sum = self.by_namespace.entry(namespace.to_owned()).or_default();
            sum.total += total;
            sum.dead_letters += dead_letters.min(total);
            attributed += total;
        };
        for topic in topics {
            let total = TABLES_BY_LANE.iter().map(|tag| store.approximate_bytes(&keys::topic_range(*tag, topic.id)));
            let dead_letters = store.approximate_bytes(&keys::lane_range(keys::TRIGGER, topic.lane(Class::Dead)));
            attribute(&topic.namespace, total.sum(), dead_letters);
        }

        let namespaces: BTreeSet<&str> = topics.iter().map(|topic| topic.namespace.as_str()).collect();
        let has_rows = |tag: &u8| store.approximate_bytes(&(vec![*tag]..vec![*tag, u8::MAX])) > 0;
        for tag in (keys::FIRST_DOMAIN_TABLE_TAG..=u8::MAX).filter(has_rows) {
            for namespace in &namespaces {
                let (from, to) = domain::keys::namespace_range(tag, namespace);
                attribute(namespace, store.approximate_bytes(&(from..to)), 0);
            }
        }
        self.unattributed += store.disk_bytes().saturating_sub(attributed);
    }
}
