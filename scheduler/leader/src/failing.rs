//! Tracks the triggers of a replica that [keep failing](scheduler::record::Trigger::keeps_failing), so that they can be
//! reported until they end.
//!
//! A lane may have a million retries, of which only one keeps failing. No stored row counts those, and a scan for each
//! report would be too slow. So every replica lists their positions in memory, and updates the list from the effects of
//! the entries that it applies. A new leader thus has the list already.
//!
//! A **search** finds the rows whose effects the list has missed: those from before the replica was opened, and those
//! for which a full list had no room. After an opening it reads only the retries, so a trigger with inherited failures
//! is listed again when it fails itself. For each page, the caller:
//!
//! 1. calls [`FailingTriggers::begin_page`],
//! 2. reads [`read::failing_page`] from a snapshot that is not older than that call, while further entries are applied,
//! 3. calls [`FailingTriggers::finish_page`].

use std::collections::{BTreeMap, BTreeSet};

use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::read::{self, Cursor, FailingPage};
use scheduler::record::Topic;
use scheduler::reply::Effect;
use scheduler::store::{Read, StoreError};

/// The most positions that are listed for one lane. They take about 3 MiB.
const POSITIONS_PER_LANE_MAX: usize = 100_000;

/// The triggers of one replica that keep failing.
#[derive(Debug, Default)]
pub struct FailingTriggers {
    /// No set is empty.
    listed: BTreeMap<LaneId, BTreeSet<Position>>,
    /// The lanes that need a search, each with the position at which it must start.
    unsearched: BTreeMap<LaneId, Position>,
    page_in_progress: Option<PageInProgress>,
}

#[derive(Debug)]
struct PageInProgress {
    start: Cursor,
    /// The rows that have left the lane since the page began. Its snapshot may still have them.
    removed: BTreeSet<Position>,
}

/// The triggers of one topic that keep failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailingInTopic {
    pub count: u64,
    /// The row of one of them.
    pub example: Cursor,
}

impl FailingTriggers {
    /// Returns an empty list for a replica that was just opened. Every lane that has a retry needs a search.
    pub fn for_stored_rows(rows: &dyn Read, topics: &[Topic]) -> Result<FailingTriggers, StoreError> {
        let rows = read::PreloadedCounters::new(rows, topics.len())?;
        let mut failing = FailingTriggers::default();
        for topic in topics {
            for class in Class::RETRIES {
                let (unfinished, _) = read::unfinished_and_completed_counts(&rows, topic.lane(class))?;
                if unfinished > 0 {
                    failing.require_search(topic.lane(class), Position::MIN);
                }
            }
        }
        Ok(failing)
    }

    /// Updates the list from the effects of an applied entry.
    pub fn handle_effects(&mut self, effects: &[Effect]) {
        for effect in effects {
            match *effect {
                Effect::FailingRowInserted { lane, position } => self.insert(lane, position),
                Effect::UnfiredRowRemoved { lane, position } | Effect::FiredRowEndedOrMoved { lane, position } => {
                    self.remove(lane, position)
                }
                _ => {}
            }
        }
    }

    /// Returns the topics that have such triggers.
    pub fn by_topic(&self) -> BTreeMap<TopicId, FailingInTopic> {
        let mut topics = BTreeMap::new();
        for (&lane, positions) in &self.listed {
            let Some(&position) = positions.first() else { continue };
            let example = Cursor { lane, position };
            let topic = topics.entry(lane.topic()).or_insert(FailingInTopic { count: 0, example });
            topic.count += positions.len() as u64;
        }
        topics
    }

    /// Returns whether the search has a further page.
    pub fn needs_search(&self) -> bool {
        self.page_in_progress.is_some() || self.next_lane_to_search().is_some()
    }

    /// Returns the start of the next page of the search, if there is one.
    pub fn begin_page(&mut self) -> Option<Cursor> {
        // The read of the previous page has failed.
        if let Some(PageInProgress { start, .. }) = self.page_in_progress.take() {
            self.require_search(start.lane, start.position);
        }
        let lane = self.next_lane_to_search()?;
        let start = Cursor { lane, position: self.unsearched.remove(&lane)? };
        self.page_in_progress = Some(PageInProgress { start, removed: BTreeSet::new() });
        Some(start)
    }

    /// Adds the result of the page in progress. A list that has been replaced since the page began ignores it.
    pub fn finish_page(&mut self, page: FailingPage) {
        let Some(PageInProgress { start, removed }) = self.page_in_progress.take() else { return };
        for position in page.positions {
            if !removed.contains(&position) {
                self.insert(start.lane, position);
            }
        }
        if let Some(next) = page.next {
            self.require_search(start.lane, next);
        }
    }

    fn insert(&mut self, lane: LaneId, position: Position) {
        if self.has_room(lane) {
            self.listed.entry(lane).or_default().insert(position);
        } else {
            self.require_search(lane, position);
        }
    }

    fn remove(&mut self, lane: LaneId, position: Position) {
        if let Some(page) = &mut self.page_in_progress
            && page.start.lane == lane
        {
            page.removed.insert(position);
        }
        let Some(positions) = self.listed.get_mut(&lane) else { return };
        positions.remove(&position);
        if positions.is_empty() {
            self.listed.remove(&lane);
        }
    }

    fn next_lane_to_search(&self) -> Option<LaneId> {
        self.unsearched.keys().copied().find(|lane| self.has_room(*lane))
    }

    fn has_room(&self, lane: LaneId) -> bool {
        self.listed.get(&lane).is_none_or(|positions| positions.len() < POSITIONS_PER_LANE_MAX)
    }

    fn require_search(&mut self, lane: LaneId, from: Position) {
        let start = self.unsearched.entry(lane).or_insert(from);
        *start = from.min(*start);
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use scheduler::command::{
        Abort, Command, CommandKind, Complete, DeliveryRef, Entry, Fail, FencingToken, IfExists, Retry, RetryNow,
        RetryPolicy, Schedule, When,
    };
    use scheduler::domain::NoDomain;
    use scheduler::lane::Generation;
    use scheduler::machine::Machine;
    use scheduler::memory::MemoryStore;
    use scheduler::reply::Reply;
    use scheduler::upgrade::{FEATURE_LEVEL, PREVIOUS_RELEASE_LEVEL};

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    struct Replica {
        machine: Machine<NoDomain>,
        store: MemoryStore,
        failing: FailingTriggers,
        now_ms: u64,
        feature_level: u32,
    }

    impl Replica {
        /// Returns a replica with these triggers, each of which has failed `failures` times.
        fn with_retries(feature_level: u32, ids: &[String], failures: u32) -> Replica {
            let mut replica = Replica {
                machine: Machine::new(NoDomain),
                store: MemoryStore::default(),
                failing: FailingTriggers::default(),
                now_ms: HOUR_MS,
                feature_level,
            };
            let schedule = |id: &String| Schedule {
                namespace: "shop".into(),
                id: id.clone(),
                topic: "mail".into(),
                when: Some(When::At(HOUR_MS)),
                retry: Some(RetryPolicy { max_attempts: 20, ..RetryPolicy::default() }),
                ..Schedule::default()
            };
            replica.apply(ids.iter().map(schedule).map(CommandKind::Schedule).collect());
            for _ in 0..failures {
                replica.fail(ids);
            }
            replica
        }

        fn apply(&mut self, commands: Vec<CommandKind>) {
            let commands = commands.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
            let entry = Entry { time: self.now_ms, commands, feature_level: self.feature_level };
            let index = self.machine.applied_index() + 1;
            let applied = self.store.apply(&mut self.machine, index, entry.encode_to_vec().into()).unwrap();
            assert!(!applied.replies.iter().any(|reply| matches!(reply, Reply::Refused(_))), "{:?}", applied.replies);
            self.failing.handle_effects(&applied.effects);
        }

        fn next_delivery(&self, id: &str) -> Option<DeliveryRef> {
            let view = read::get_trigger(&self.store, "shop", id).unwrap().unwrap();
            Some(DeliveryRef {
                namespace: view.namespace,
                id: view.id,
                generation: view.generation.number(),
                fencing_token: Some(FencingToken { counter: self.now_ms, ..FencingToken::default() }),
                attempt: view.failed_attempts + 1,
                ..DeliveryRef::default()
            })
        }

        /// Lets an hour pass, and fails the next attempt of each trigger.
        fn fail(&mut self, ids: &[String]) {
            self.now_ms += HOUR_MS;
            let retry = |id: &String| Retry { delivery: self.next_delivery(id), ..Retry::default() };
            self.apply(ids.iter().map(retry).map(CommandKind::Retry).collect());
        }

        /// Fails the job "0", and restarts it in the same entry.
        fn fail_and_restart(&mut self, due_in_ms: u64) {
            let retry = Retry { delivery: self.next_delivery("0"), error: "locked".into(), ..Retry::default() };
            self.apply(vec![CommandKind::Retry(retry), restart(due_in_ms)]);
        }

        fn abort(&mut self, id: &str) {
            self.apply(vec![CommandKind::Abort(Abort { namespace: "shop".into(), id: id.into(), ..Abort::default() })]);
        }

        fn reopen(&mut self) {
            self.failing = FailingTriggers::for_stored_rows(&self.store, &read::topics(&self.store).unwrap()).unwrap();
        }

        /// Finishes the search, and returns its number of pages.
        fn search(&mut self) -> usize {
            let mut pages = 0;
            while let Some(start) = self.failing.begin_page() {
                self.failing.finish_page(read::failing_page(&self.store, start).unwrap());
                pages += 1;
            }
            pages
        }

        fn count(&self) -> u64 {
            self.failing.by_topic().values().map(|topic| topic.count).sum()
        }
    }

    fn restart(due_in_ms: u64) -> CommandKind {
        CommandKind::Schedule(Schedule {
            namespace: "shop".into(),
            id: "0".into(),
            topic: "mail".into(),
            when: Some(When::After(due_in_ms)),
            if_exists: IfExists::Restart.into(),
            ..Schedule::default()
        })
    }

    fn ids(count: usize) -> Vec<String> {
        (0..count).map(|number| number.to_string()).collect()
    }

    #[test]
    fn a_trigger_is_listed_from_its_eighth_failure_until_it_ends() {
        let ids = ids(3);
        let mut replica = Replica::with_retries(FEATURE_LEVEL, &ids, 7);
        assert_eq!(replica.count(), 0);
        replica.fail(&ids);
        assert_eq!(replica.count(), 3);

        replica.fail(&ids[..1]);
        let retry_now = RetryNow { namespace: "shop".into(), id: "0".into(), ..RetryNow::default() };
        let snooze =
            Retry { delivery: replica.next_delivery("1"), snooze: true, retry_after_ms: 1, ..Retry::default() };
        replica.apply(vec![CommandKind::RetryNow(retry_now), CommandKind::Retry(snooze)]);
        assert_eq!(replica.count(), 3, "a trigger that moves is counted once");

        replica.abort("1");
        replica.apply(vec![CommandKind::Fail(Fail { delivery: replica.next_delivery("2"), ..Fail::default() })]);
        assert_eq!(replica.count(), 1);
        assert_eq!(replica.search(), 0, "the effects are enough");
    }

    #[test]
    fn an_id_that_is_restarted_after_each_failure_is_listed_after_eight_failures_and_two_minutes() {
        for (interval_ms, expected_failures) in [(60_000, 8), (1_000, 120)] {
            let mut replica = Replica::with_retries(FEATURE_LEVEL, &ids(1), 0);
            for _ in 0..expected_failures {
                assert_eq!(replica.count(), 0);
                replica.now_ms += interval_ms;
                replica.fail_and_restart(0);
            }
            let example = replica.failing.by_topic().into_values().next().expect("it is listed").example;
            assert_eq!(read::id_and_last_error(&replica.store, example).unwrap(), Some(("0".into(), "locked".into())));

            let success = Complete { delivery: replica.next_delivery("0"), ..Complete::default() };
            replica.apply(vec![CommandKind::Complete(success), restart(0)]);
            replica.fail(&ids(1));
            assert_eq!(replica.count(), 0, "a success ends the streak");
        }
    }

    #[test]
    fn inherited_failures_outlast_a_replacement_but_are_listed_only_for_a_job_that_is_due_soon() {
        let mut replica = Replica::with_retries(FEATURE_LEVEL, &ids(1), 7);
        replica.now_ms += HOUR_MS;
        replica.fail_and_restart(24 * HOUR_MS);
        assert_eq!(replica.count(), 0);
        replica.apply(vec![restart(10_000)]);
        assert_eq!(replica.count(), 1);
    }

    #[test]
    fn a_search_finds_one_trigger_among_the_retries_of_the_last_release() {
        let ids = ids(1_500);
        let mut replica = Replica::with_retries(PREVIOUS_RELEASE_LEVEL, &ids, 1);
        for _ in 1..8 {
            replica.fail(&ids[..1]);
        }
        replica.reopen();
        assert_eq!(replica.search(), 2);

        let found = Vec::from_iter(replica.failing.by_topic().into_values());
        let (id, _) = read::id_and_last_error(&replica.store, found[0].example).unwrap().unwrap();
        assert_eq!((found.len(), found[0].count, id.as_str()), (1, 1, "0"));
    }

    #[test]
    fn a_page_lists_no_row_that_was_removed_while_it_was_read() {
        let ids = ids(3);
        let mut replica = Replica::with_retries(FEATURE_LEVEL, &ids, 8);
        replica.reopen();
        let unfinished = replica.failing.begin_page();
        let start = replica.failing.begin_page();
        assert_eq!(start, unfinished, "a page is repeated until it is finished");

        let page = read::failing_page(&replica.store, start.unwrap()).unwrap();
        replica.abort("0");
        replica.fail(&ids[1..2]);
        replica.failing.finish_page(page);
        assert_eq!(replica.count(), 2);
    }

    #[test]
    fn a_full_list_searches_for_the_rest_once_it_has_room() {
        let lane = LaneId::new(TopicId(0), Class::Retry);
        let position = |number: usize| Position { generation: Generation::from_number(number as u64), ..Position::MIN };
        let mut failing = FailingTriggers::default();
        for number in 0..POSITIONS_PER_LANE_MAX + 2 {
            failing.handle_effects(&[Effect::FailingRowInserted { lane, position: position(number) }]);
        }
        assert_eq!(failing.by_topic()[&lane.topic()].count, POSITIONS_PER_LANE_MAX as u64);
        assert_eq!(failing.begin_page(), None);

        failing.handle_effects(&[Effect::FiredRowEndedOrMoved { lane, position: position(0) }]);
        assert_eq!(failing.begin_page(), Some(Cursor { lane, position: position(POSITIONS_PER_LANE_MAX) }));
    }
}
