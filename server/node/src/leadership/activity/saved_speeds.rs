//! Carries the speeds of topics over a restart, so that workers can be scaled for the first night after a rollout.
//!
//! The file is only a cache. Without it, a topic's speed is unknown until its next job ends.

use std::path::Path;

use prost::Message;
use scheduler::dispatcher::MinuteActivity;

use super::summary::has_mostly_failures;
use super::{ActivityHistory, NodeActivitySummary};

const FILE: &str = "SPEEDS";

#[derive(Message)]
struct SavedSpeeds {
    #[prost(message, repeated, tag = "1")]
    topics: Vec<NodeActivitySummary>,
}

impl ActivityHistory {
    pub fn save_speeds(&self, data_dir: &Path) {
        let mut topics = self.summaries(|_| true);
        // Errors can contain personal data.
        topics.iter_mut().for_each(|topic| topic.errors.clear());
        if !topics.is_empty()
            && let Err(error) = raft::write_atomically(data_dir, FILE, &SavedSpeeds { topics }.encode_to_vec())
        {
            tracing::warn!(%error, "cannot save the speeds of topics");
        }
    }

    /// Leaves out the outcomes, because after a crash the file is that of an earlier stop.
    pub fn with_saved_speeds(self, data_dir: &Path) -> ActivityHistory {
        let bytes = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
        for topic in SavedSpeeds::decode(&*bytes).unwrap_or_default().topics {
            let minutes = topic.reference_minutes.into_iter().filter(|minute| !has_mostly_failures(minute));
            let speeds = minutes.map(|minute| MinuteActivity { completed: 0, failed: 0, ..minute });
            self.add(topic.namespace.into(), topic.topic.into(), speeds);
        }
        self
    }
}
