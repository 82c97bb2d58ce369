//! Remembers the most recent late triggers of the partitions that this node has led. A trigger counts as late if its
//! delay exceeds the configuration option `late.bound`.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use scheduler::dispatcher::LateTrigger;

pub const REMEMBERED_MAX: usize = 1_000;

/// The recent late triggers, each with its partition. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct LateTriggers(Arc<Mutex<VecDeque<(u32, LateTrigger)>>>);

impl LateTriggers {
    /// Adds triggers of a partition, given oldest first. Beyond the limit, the oldest are dropped.
    pub fn remember(&self, partition: u32, late: impl IntoIterator<Item = LateTrigger>) {
        let mut remembered = self.0.lock();
        for trigger in late {
            if remembered.len() == REMEMBERED_MAX {
                remembered.pop_front();
            }
            remembered.push_back((partition, trigger));
        }
    }

    /// Returns the newest triggers with their partitions, newest first.
    pub fn newest(&self, limit: usize) -> Vec<(u32, LateTrigger)> {
        self.0.lock().iter().rev().take(limit).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use scheduler::command::TopicSettings;
    use scheduler::dispatcher::{LateCause, Topic};
    use scheduler::lane::TopicId;
    use scheduler::time::Timestamp;

    use super::*;

    #[test]
    fn the_newest_are_remembered() {
        let settings = TopicSettings::default();
        let topic = Arc::new(Topic { id: TopicId(0), namespace: "n".into(), name: "t".into(), settings });
        let at = Timestamp::from_millis(5);
        let late = |number: usize| LateTrigger {
            topic: topic.clone(),
            id: number.to_string().into(),
            due: at,
            lateness_ended_at: at,
            cause: LateCause::NoCredit,
            detail: "busy",
        };
        let triggers = LateTriggers::default();
        triggers.remember(3, (0..REMEMBERED_MAX + 10).map(late));
        let newest = triggers.newest(usize::MAX);
        assert_eq!((newest.len(), newest[0].0, &*newest[0].1.id), (REMEMBERED_MAX, 3, "1009"));
        assert_eq!(&*newest[REMEMBERED_MAX - 1].1.id, "10");
        assert_eq!(triggers.newest(2).len(), 2);
    }
}
