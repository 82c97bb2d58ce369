//! The readiness of a partition's topics, as its dispatcher publishes it. Each node that has polling workers follows the
//! changes, and does not wake the dispatcher for that.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};

use scheduler::dispatcher::{Readiness, TopicName};

/// The number of changes that are kept. A node that is further behind gets all topics again.
const CHANGES_MAX: usize = 1_024;

/// The readiness of one topic in one partition. The default means that no work waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicReadiness {
    pub work: Readiness,
    /// Whether jobs wait to run alone.
    pub wants_idle_executor: bool,
    /// Whether they have waited too long.
    pub wants_drain: bool,
    /// Whether the polls at the leader should leave the work to those at other nodes for now.
    pub prefers_other_nodes: bool,
}

impl TopicReadiness {
    /// Returns the readiness for a worker. If it reports no occupancy, jobs that must run alone are ordinary work.
    pub fn for_worker(self, reports_occupancy: bool) -> Readiness {
        if self.wants_idle_executor && !reports_occupancy { self.work.min(Readiness::Ready(1)) } else { self.work }
    }
}

pub struct ReadinessFeed {
    /// The topics whose readiness is not the default.
    topics: HashMap<TopicName, TopicReadiness>,
    changes: VecDeque<(TopicName, TopicReadiness)>,
    /// Grows with each change. It starts at random, so that a cursor of another dispatcher is not taken for ours.
    cursor: u64,
}

impl Default for ReadinessFeed {
    fn default() -> Self {
        ReadinessFeed { topics: HashMap::new(), changes: VecDeque::new(), cursor: RandomState::new().hash_one(()) / 2 }
    }
}

impl ReadinessFeed {
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    pub fn get(&self, topic: &TopicName) -> TopicReadiness {
        self.topics.get(topic).copied().unwrap_or_default()
    }

    /// Returns the topics whose readiness is not the default.
    pub fn topics(&self) -> impl Iterator<Item = (&TopicName, &TopicReadiness)> {
        self.topics.iter()
    }

    /// Returns the changes after an earlier cursor in order, or `None` if they are not all known.
    pub fn changes_after(&self, cursor: u64) -> Option<impl Iterator<Item = (&TopicName, &TopicReadiness)>> {
        let count = self.cursor.checked_sub(cursor)?.try_into().ok()?;
        let first = self.changes.len().checked_sub(count)?;
        Some(self.changes.range(first..).map(|(topic, readiness)| (topic, readiness)))
    }

    /// Returns whether that is a change.
    pub(super) fn set(&mut self, topic: TopicName, readiness: TopicReadiness) -> bool {
        if self.get(&topic) == readiness {
            return false;
        }
        if readiness == TopicReadiness::default() {
            self.topics.remove(&topic);
        } else {
            self.topics.insert(topic.clone(), readiness);
        }
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back((topic, readiness));
        self.cursor += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_gives_all_later_changes_or_none() {
        let mut feed = ReadinessFeed::default();
        let start = feed.cursor();
        let count_after = |feed: &ReadinessFeed, cursor| feed.changes_after(cursor).map(Iterator::count);
        let topic: TopicName = ("shop".into(), "mail".into());
        let ready = TopicReadiness { work: Readiness::Ready(1), ..TopicReadiness::default() };
        assert!(!feed.set(topic.clone(), TopicReadiness::default()));
        assert_eq!(count_after(&feed, start), Some(0));
        for _ in 0..CHANGES_MAX / 2 {
            assert!(feed.set(topic.clone(), ready) && !feed.set(topic.clone(), ready));
            assert!(feed.set(topic.clone(), TopicReadiness::default()));
        }
        assert_eq!((count_after(&feed, start), feed.topics().count()), (Some(CHANGES_MAX), 0));
        feed.set(topic.clone(), ready);
        assert_eq!(feed.changes_after(feed.cursor() - 1).unwrap().collect::<Vec<_>>(), [(&topic, &ready)]);
        for unknown in [start, feed.cursor() + 1, ReadinessFeed::default().cursor()] {
            assert_eq!(count_after(&feed, unknown), None);
        }
    }
}
