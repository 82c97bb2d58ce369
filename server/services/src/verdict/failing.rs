//! Finds the triggers that keep failing. The counts of recent attempts miss them: one job in twenty is a small share of
//! those, and a job that fails once an hour is rarely among them.

use std::collections::BTreeMap;

use node::error::Error;
use node::partition::Replica;
use scheduler::read;
use scheduler::record::error_group;

use super::evidence::{NamespacedTopic, TopicEvidence};

/// The triggers of a topic that keep failing.
#[derive(Clone, prost::Message)]
pub(super) struct KeepFailing {
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The id of one of them, and its last error. Both are empty if that trigger has just moved or ended.
    #[prost(string, tag = "2")]
    pub example_id: String,
    #[prost(string, tag = "3")]
    pub example_error: String,
}

impl KeepFailing {
    /// Adds those of another partition.
    pub fn add(&mut self, other: KeepFailing) {
        self.count += other.count;
        if self.example_id.is_empty() {
            self.example_id = other.example_id;
            self.example_error = other.example_error;
        }
    }
}

/// Adds a replica's triggers to the evidence of their topics. It reads one row for each topic.
pub(super) fn add_to_evidence(
    replica: &Replica,
    evidence: &mut BTreeMap<NamespacedTopic, TopicEvidence>,
) -> Result<(), Error> {
    for (topic, failing) in replica.topics_that_keep_failing() {
        let Some(topic_evidence) = evidence.get_mut(&(topic.namespace, topic.name)) else { continue };
        let example = replica.read_few_rows_local(|rows| read::id_and_last_error(rows, failing.example))?;
        let (example_id, error) = example.unwrap_or_default();
        topic_evidence.keep_failing =
            Some(KeepFailing { count: failing.count, example_id, example_error: error_group(&error) });
    }
    Ok(())
}
