//! Attributes the bytes of a store's files to namespaces, by RocksDB's approximate sizes of key ranges.
//!
//! That reads only indexes, and needs no counter in apply. Deleted rows count until a compaction removes them.

use std::collections::{BTreeMap, BTreeSet};

use raft::Store;
use scheduler::lane::{Class, Position};
use scheduler::record::Topic;
use scheduler::store::StoreError;
use scheduler::time::Timestamp;
use scheduler::{keys, read};

use crate::replica::machine::StoreReadAdapter;

/// The tables of ended triggers whose keys begin with a lane.
const TABLES_OF_ENDED_TRIGGERS: [u8; 3] = [keys::RUN, keys::INDIVIDUALLY_ENDED_INDEX, keys::HISTORY_BLOCK];

/// The bytes on the disk of one node, in all its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBytes {
    /// Has every namespace with a topic.
    pub by_namespace: BTreeMap<String, NamespaceBytes>,
    /// The log, and the rows whose keys name no namespace, such as ids.
    pub unattributed: u64,
    /// The latest watermark of the replicas. Later triggers count as [`DataKind::Scheduled`].
    pub watermark: Timestamp,
}

/// The bytes of one namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceBytes {
    pub total: u64,
    /// The parts of `total`, by kind and then by topic. The topic of business records is empty.
    parts: BTreeMap<DataKind, BTreeMap<String, u64>>,
}

/// A kind of stored data. Each kind is freed in its own way. Nodes send these numbers to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum DataKind {
    /// Triggers that are not due yet.
    Scheduled = 0,
    /// Triggers that are due, and wait for their first attempt or are in it.
    Due = 1,
    Retrying = 2,
    Blocked = 3,
    DeadLetters = 4,
    /// The outcomes, outputs and history of ended triggers.
    Ended = 5,
    /// Series, gifts, orders and the like.
    BusinessRecords = 6,
}

/// The kind of data that takes the most of a namespace's bytes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LargestKind {
    #[prost(enumeration = "DataKind", tag = "1")]
    pub kind: i32,
    /// In all topics.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The topic that has the most of them.
    #[prost(string, tag = "3")]
    pub topic: String,
}

impl NamespaceBytes {
    pub fn of_kind(&self, kind: DataKind) -> u64 {
        self.parts.get(&kind).map_or(0, |by_topic| by_topic.values().sum())
    }

    /// Returns `None` if the namespace stores nothing.
    pub fn largest_kind(&self) -> Option<LargestKind> {
        let (&kind, by_topic) = self.parts.iter().max_by_key(|(kind, _)| self.of_kind(**kind))?;
        let (topic, _) = by_topic.iter().max_by_key(|(_, bytes)| **bytes)?;
        Some(LargestKind { kind: kind.into(), bytes: self.of_kind(kind), topic: topic.clone() })
    }

    pub(super) fn add(&mut self, kind: DataKind, topic: &str, bytes: u64) {
        if bytes > 0 {
            self.total += bytes;
            *self.parts.entry(kind).or_default().entry(topic.to_owned()).or_default() += bytes;
        }
    }
}

impl StoredBytes {
    /// Returns the namespace that stores the most, and its bytes.
    pub fn largest(&self) -> Option<(&str, &NamespaceBytes)> {
        let (namespace, bytes) = self.by_namespace.iter().max_by_key(|(_, bytes)| bytes.total)?;
        Some((namespace, bytes))
    }

    /// Adds the files of a store. Blocks.
    pub(super) fn add_store(&mut self, store: &Store) -> Result<(), StoreError> {
        let topics = read::topics(&StoreReadAdapter(store))?;
        let watermark = read::meta(&StoreReadAdapter(store))?.watermark();
        self.watermark = self.watermark.max(watermark);

        let mut attributed = 0;
        let mut attribute = |namespace: &str, kind: DataKind, topic: &str, bytes: u64| {
            self.by_namespace.entry(namespace.to_owned()).or_default().add(kind, topic, bytes);
            attributed += bytes;
        };
        for topic in &topics {
            for (kind, bytes) in measure_topic(store, topic, watermark) {
                attribute(&topic.namespace, kind, &topic.name, bytes);
            }
        }

        let namespaces: BTreeSet<&str> = topics.iter().map(|topic| topic.namespace.as_str()).collect();
        let has_rows = |tag: &u8| store.approximate_bytes(&(vec![*tag]..vec![*tag, u8::MAX])) > 0;
        for tag in (keys::FIRST_DOMAIN_TABLE_TAG..=u8::MAX).filter(has_rows) {
            for namespace in &namespaces {
                let (from, to) = business::keys::namespace_range(tag, namespace);
                attribute(namespace, DataKind::BusinessRecords, "", store.approximate_bytes(&(from..to)));
            }
        }
        self.unattributed += store.disk_bytes().saturating_sub(attributed);
        Ok(())
    }
}

/// Returns the bytes of a topic in parts. Several parts may have the same kind.
fn measure_topic(store: &Store, topic: &Topic, watermark: Timestamp) -> Vec<(DataKind, u64)> {
    let bytes_in_table = |tag: u8| store.approximate_bytes(&keys::topic_range(tag, topic.id));
    let mut parts = vec![(DataKind::Ended, TABLES_OF_ENDED_TRIGGERS.into_iter().map(bytes_in_table).sum())];
    // Among thousands of topics, most have less than a block.
    if bytes_in_table(keys::TRIGGER) == 0 {
        return parts;
    }

    for class in Class::ALL {
        let lane = topic.lane(class);
        let lane_keys = keys::lane_range(keys::TRIGGER, lane);
        let bytes = store.approximate_bytes(&lane_keys);
        match class {
            Class::Retry | Class::HighRetry | Class::LowRetry => parts.push((DataKind::Retrying, bytes)),
            Class::Blocked => parts.push((DataKind::Blocked, bytes)),
            Class::Dead => parts.push((DataKind::DeadLetters, bytes)),
            Class::High | Class::Normal | Class::Low => {
                let last_due_key = keys::trigger(lane, Position::last_possible_at(watermark)).to_vec();
                let due_bytes = store.approximate_bytes(&(lane_keys.start..last_due_key));
                parts.push((DataKind::Due, due_bytes));
                parts.push((DataKind::Scheduled, bytes.saturating_sub(due_bytes)));
            }
        }
    }
    parts
}
