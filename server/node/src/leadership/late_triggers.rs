//! Remembers the most recent triggers whose delay has exceeded the configuration option `late.bound`, in the partitions
//! that this node has led.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use scheduler::dispatcher::LateTrigger;

use super::targets;

pub const REMEMBERED_MAX: usize = 1_000;

/// The recent late triggers, each with its partition. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct LateTriggers {
    pub all: RecentTriggers,
    /// A list of their own keeps harmless delays from displacing them.
    pub past_target: RecentTriggers,
}

#[derive(Clone, Debug, Default)]
pub struct RecentTriggers(Arc<Mutex<VecDeque<(u32, LateTrigger)>>>);

impl LateTriggers {
    pub fn remember(&self, partition: u32, trigger: LateTrigger, defaults: targets::DefaultTargets) {
        if !targets::is_within_target(&trigger, defaults) {
            self.past_target.push(partition, trigger.clone());
        }
        self.all.push(partition, trigger);
    }
}

impl RecentTriggers {
    fn push(&self, partition: u32, trigger: LateTrigger) {
        let mut remembered = self.0.lock();
        if remembered.len() == REMEMBERED_MAX {
            remembered.pop_front();
        }
        remembered.push_back((partition, trigger));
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
        let target = targets::DefaultTargets {
            built_in: crate::extension::BuiltInTopics(&[]),
            other_topics: std::time::Duration::from_secs(300),
        };
        for (number, (cause, delay_ms)) in [
            (LateCause::NoCredit, 300_000),
            (LateCause::NoCredit, 300_001),
            (LateCause::Executor, 900_000),
            (LateCause::NoLeader, 2_000),
        ]
        .into_iter()
        .enumerate()
        {
            let lateness_ended_at = Timestamp::from_millis(5 + delay_ms);
            triggers.remember(3, LateTrigger { cause, lateness_ended_at, ..late(number) }, target);
        }
        (0..REMEMBERED_MAX + 10).for_each(|number| triggers.remember(3, late(number), target));
        let past_target = triggers.past_target.newest(usize::MAX);
        assert_eq!(past_target.iter().map(|(_, trigger)| &*trigger.id).collect::<Vec<_>>(), ["3", "1"]);
        let newest = triggers.all.newest(usize::MAX);
        assert_eq!((newest.len(), newest[0].0, &*newest[0].1.id), (REMEMBERED_MAX, 3, "1009"));
        assert_eq!(&*newest[REMEMBERED_MAX - 1].1.id, "10");
        assert_eq!(triggers.all.newest(2).len(), 2);
    }
}
