//! The history that the model expects. A completed row is reduced when it is removed, which the model does not track.
//! So after a change of its topic's level, a trigger may have any level that the topic has had since its end.

use scheduler::command::HistoryLevel;
use scheduler::memory::MemoryStore;
use scheduler::read::{self, HistoryUse, ListQuery};
use scheduler::reply::TriggerStatus;

use super::{Model, State, Trigger};
use crate::machine::campaigns::labels;
use crate::machine::harness::NAMESPACE;

fn rank(level: &HistoryLevel) -> usize {
    [HistoryLevel::None, HistoryLevel::Labels, HistoryLevel::Full].iter().position(|other| other == level).unwrap()
}

impl Model {
    pub(super) fn record_history_levels(&mut self) {
        for trigger in self.ids.values_mut().filter(|trigger| matches!(trigger.state, State::Ended { .. })) {
            trigger.levels_since_end.push(self.topics[trigger.topic].1.settings.history());
            trigger.levels_since_end.dedup();
        }
    }

    pub(super) fn list_earlier_failure(&self, trigger: &mut Trigger) {
        if let State::Retrying { failure, .. } | State::Dead { failure } = &trigger.state
            && trigger.failures.is_empty()
            && self.topics[trigger.topic].1.settings.history() != HistoryLevel::None
        {
            trigger.failures.push(failure.clone());
        }
    }

    /// Panics unless reads and searches return the history of the model's triggers.
    pub fn assert_same_history(&self, store: &MemoryStore) {
        let query = ListQuery {
            namespace: NAMESPACE.into(),
            labels: labels("2"),
            history: HistoryUse::Returned,
            ..ListQuery::default()
        };
        let mut expected = Vec::new();
        for (id, trigger) in self.ids.iter().filter(|(id, _)| self.get(id).is_some()) {
            let level = self.assert_history_of(id, trigger, store);
            if trigger.campaign.as_deref() != Some("2") {
                continue;
            }
            if level == HistoryLevel::None {
                let gaps = read::search_gaps(store, &query).unwrap();
                assert!(gaps.iter().any(|gap| gap.topic == self.topics[trigger.topic].0), "{id} is missed silently");
            } else {
                expected.push(id.clone());
            }
        }
        let mut found: Vec<_> =
            read::list(store, &query, None).unwrap().items.into_iter().map(|view| view.id).collect();
        found.sort();
        assert_eq!(found, expected);
    }

    fn assert_history_of(&self, id: &str, trigger: &Trigger, store: &MemoryStore) -> HistoryLevel {
        let view = read::add_history(store, read::get_trigger(store, NAMESPACE, id).unwrap().unwrap()).unwrap();
        let history = view.history.unwrap();
        let Some(present) = trigger.levels_since_end.last() else { return history.level };
        let lowest = trigger.levels_since_end.iter().map(rank).min().unwrap();
        let has_content = trigger.campaign.is_some() || !trigger.failures.is_empty() || lowest == 2;
        assert!(rank(&history.level) <= rank(present), "{id}");
        assert!(rank(&history.level) >= lowest || !has_content, "{id}");
        let content = history.kept_content.unwrap_or_default();
        assert_eq!(content.payload, if history.level == HistoryLevel::Full { "hello" } else { "" });
        if history.level == HistoryLevel::None {
            assert!(content.labels.is_empty() && history.failures.is_empty(), "{id}");
        } else {
            assert_eq!(content.labels, trigger.campaign.as_deref().map(labels).unwrap_or_default());
            let kept = history.failures.iter().map(|it| (it.attempt, it.time_ms, &it.executor, it.is_dead_lettered));
            let expected = trigger.failures.iter().map(|it| {
                (it.attempt, it.decided_at.as_millis(), &it.executor, it.outcome == TriggerStatus::DeadLettered)
            });
            assert_eq!(kept.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        }
        history.level
    }
}
