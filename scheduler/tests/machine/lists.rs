//! Compares filtered lists and their totals with a sorted list of all triggers, and limits the rows that they read.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;
use proptest::prelude::*;
use scheduler::command::{
    ClearCompleted, CommandKind, Drop, Fail, Label, RaiseFloor, Schedule, SetTopic, TopicSettings,
};
use scheduler::lane::{Class, LaneId};
use scheduler::memory::MemoryStore;
use scheduler::read::{self, DeadLetterFilter, HistoryUse, ListQuery, Total, TriggerView};
use scheduler::record::default_topic_settings;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Direction, Read, StoreError};
use scheduler::time::Timestamp;

use crate::machine::harness::{NAMESPACE, Partition, cancel, complete, report, retry, run, schedule};

const TOPICS: [&str; 3] = ["mail", "push", "paused"];
const ERRORS: [&str; 3] = ["HTTP 503 for order 123456", "HTTP 503 for order 7", "HTTP 404"];
const STATES: [TriggerStatus; 5] = [
    TriggerStatus::Scheduled,
    TriggerStatus::Fired,
    TriggerStatus::Completed,
    TriggerStatus::Cancelled,
    TriggerStatus::DeadLettered,
];
/// Times around the last entry, at 100 s, and around whole minutes. They are few, so that many triggers share one.
const TIMES: [u64; 9] = [1_000, 1_001, 60_000, 100_000, 100_001, 120_000, 179_999, 180_000, 400_000];

fn label() -> Label {
    Label { key: "campaign".into(), value: "spring".into() }
}

/// Returns a partition with these triggers: topic, priority, due time, whether it has the label, and its fate.
fn partition(triggers: &[(usize, u32, usize, bool, usize)]) -> Partition {
    let mut partition = Partition::default();
    for (entry, triggers) in triggers.chunks(16).enumerate() {
        let commands = triggers.iter().enumerate().map(|(place, &(topic, priority, due, has_label, _))| {
            let (topic, labels) = (TOPICS[topic].into(), Vec::from_iter(has_label.then(label)));
            CommandKind::Schedule(Schedule {
                topic,
                priority,
                labels,
                ..schedule(&format!("t{}", entry * 16 + place), TIMES[due])
            })
        });
        partition.at(1, commands.collect());
    }
    let settings = Some(TopicSettings { paused: true, ..default_topic_settings() });
    let pause = SetTopic { namespace: NAMESPACE.into(), topic: "paused".into(), version: 1, settings };
    partition.at(1_000, vec![CommandKind::SetTopic(pause)]);
    for (number, &(.., fate)) in triggers.iter().enumerate() {
        let id = format!("t{number}");
        let view = partition.get(&id).unwrap();
        let fail =
            CommandKind::Fail(Fail { delivery: report(&id, view.generation, 1), error: ERRORS[number % 3].into() });
        let commands = match fate {
            0 => vec![cancel(&id)],
            _ if view.state != TriggerStatus::Fired && view.topic == "paused" || view.due.as_millis() > 60_000 => {
                continue;
            }
            1 | 2 => vec![run(view.lane.number(), &[view.position])],
            3 => vec![complete(&id, view.generation, 1)],
            4 => vec![retry(&id, view.generation, 1)],
            5 | 6 => vec![fail],
            7 => vec![fail, CommandKind::Drop(Drop { namespace: NAMESPACE.into(), id, ..Drop::default() })],
            _ => continue,
        };
        partition.at(if number < triggers.len() / 2 { 60_000 } else { 100_000 }, commands);
        if number % 3 == 0 {
            let clear = ClearCompleted { lane: view.lane.number(), due: 60_000, ..ClearCompleted::default() };
            partition.one(partition.machine.watermark().as_millis(), CommandKind::ClearCompleted(clear));
        }
    }
    partition.at(100_000, Vec::new());
    partition
}

fn query() -> impl Strategy<Value = ListQuery> {
    let time = || prop::option::weighted(0.3, prop::sample::select(&TIMES[..]).prop_map(Timestamp::from_millis));
    let dead = (0..3, time(), time()).prop_map(|(error, died_from, died_to)| DeadLetterFilter {
        error_contains: if error == 1 { "http 404" } else { "" }.into(),
        error_group: if error == 2 { "HTTP 503 for order *" } else { "" }.into(),
        died_from,
        died_to,
    });
    let topic = prop::option::weighted(0.3, prop::sample::select(&TOPICS[..]).prop_map(String::from));
    let states = prop::sample::subsequence(&STATES[..], 0..=2);
    (topic, states, time(), time(), prop::bool::weighted(0.5), prop::option::weighted(0.2, dead), 1..9usize, 0..3)
        .prop_map(|(topic, states, due_from, due_to, has_label, dead_letters, limit, history)| {
            let (namespace, labels) = (NAMESPACE.into(), Vec::from_iter(has_label.then(label)));
            ListQuery {
                namespace,
                topic,
                states,
                due_from,
                due_to,
                labels,
                dead_letter_filter: dead_letters,
                limit,
                history: HistoryUse::try_from(history).unwrap(),
                ..ListQuery::default()
            }
        })
}

fn ids<'a>(views: impl IntoIterator<Item = &'a TriggerView>) -> Vec<String> {
    views.into_iter().map(|view| view.id.clone()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn lists_and_totals_agree_with_single_reads(
        triggers in prop::collection::vec((0..3usize, 0..3u32, 0..TIMES.len(), any::<bool>(), 0..10usize), 0..120),
        queries in prop::collection::vec((query(), 1..12usize), 30),
    ) {
        let partition = partition(&triggers);
        let store = &partition.store;
        let all: Vec<_> = (0..triggers.len()).map(|number| partition.get(&format!("t{number}")).unwrap()).collect();
        let is_ahead = |view: &&TriggerView| view.content.is_some() && view.position.due.as_millis() > 100_000;
        let not_due = |lane: LaneId| all.iter().filter(is_ahead).filter(|view| view.lane == lane).count() as u64;
        for (query, rows_max) in queries {
            let without_labels = ListQuery { labels: Vec::new(), ..query.clone() };
            let has_searched_label = |view: &TriggerView| {
                let is_named = query.states.contains(&view.state) && view.state != TriggerStatus::DeadLettered;
                let is_searched = match query.history {
                    HistoryUse::Ignored => view.content.is_some(),
                    HistoryUse::SearchedInNamedStates => view.content.is_some() || is_named,
                    HistoryUse::Returned => true,
                };
                is_searched && triggers[view.id[1..].parse::<usize>().unwrap()].3
            };
            let is_wanted = |view: &&TriggerView| {
                without_labels.matches_except_namespace_and_topic(view)
                    && (query.labels.is_empty() || has_searched_label(view))
                    && query.topic.iter().all(|it| *it == view.topic)
            };
            let mut expected: Vec<_> = all.iter().filter(is_wanted).collect();
            expected.sort_by_key(|view| {
                let died = (view.lane.class() == Class::Dead).then_some(view.receipt.decided_at);
                (view.retry_at.or(died).unwrap_or(view.due), view.generation)
            });
            let (mut found, mut after) = (Vec::new(), None);
            loop {
                let page = read::list_by_time(store, &query, after, rows_max).unwrap();
                found.extend(ids(&page.items));
                let Some(next) = page.next else { break };
                prop_assert!(page.items.len() <= query.limit && after.replace(next) < Some(next), "{:?}", query);
            }
            prop_assert_eq!(found, ids(expected.iter().copied()), "{:?}", query);

            let descending = ListQuery { direction: Direction::Descending, ..query.clone() };
            let mut found = Vec::new();
            let mut after = None;
            loop {
                let page = read::list_by_time(store, &descending, after, rows_max).unwrap();
                found.extend(ids(&page.items));
                let Some(next) = page.next else { break };
                prop_assert!(after.replace(next).is_none_or(|before| before > next), "{:?}", query);
            }
            prop_assert_eq!(found, ids(expected.iter().rev().copied()), "{:?}", descending);

            expected.sort_by_key(|view| (view.lane, view.position));
            let (mut found, mut after) = (Vec::new(), None);
            loop {
                let page = read::list(store, &query, after).unwrap();
                found.extend(ids(&page.items));
                after = page.next_cursor;
                if after.is_none() {
                    break;
                }
            }
            prop_assert_eq!(found, ids(expected.iter().copied()), "{:?}", query);

            let exact = Total { count: expected.len() as u64, is_lower_bound: false };
            prop_assert_eq!(read::count_matches(store, &query, not_due, 1_000).unwrap(), exact, "{:?}", query);
            let bounded = read::count_matches(store, &query, not_due, rows_max).unwrap();
            prop_assert!(bounded == exact || bounded.is_lower_bound && bounded.count <= exact.count, "{:?}", query);
        }
    }
}

/// A store that counts the rows that are read.
struct Counted<'a>(&'a MemoryStore, Cell<usize>);

impl Read for Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.1.update(|rows| rows + 1);
        self.0.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.0.scan(from, to, &mut |key, value| {
            self.1.update(|rows| rows + 1);
            visit(key, value)
        })
    }
}

#[test]
fn a_page_and_its_total_read_few_rows_of_a_large_partition() {
    let mut partition = Partition::default();
    let batch = |name: &str, due| {
        (0..1_000).map(|number| CommandKind::Schedule(schedule(&format!("{name}{number}"), due))).collect()
    };
    for (name, due) in [("done", 1_000), ("dead", 2_000), ("cancelled", 5_000), ("next", 600_000), ("later", 600_000)] {
        partition.at(1, batch(name, due));
    }
    partition.at(1, (0..1_000).map(|number| cancel(&format!("cancelled{number}"))).collect());
    for number in 0..1_000 {
        let [done, dead] = ["done", "dead"].map(|name| partition.get(&format!("{name}{number}")).unwrap());
        let fail = CommandKind::Fail(Fail { delivery: report(&dead.id, dead.generation, 1), error: "no".into() });
        partition.at(2_000 + number, vec![run(done.lane.number(), &[done.position]), fail]);
    }
    let lane = partition.get("done0").unwrap().lane.number();
    partition.at(4_000, vec![CommandKind::RaiseFloor(RaiseFloor { lane, due: 1_001, generation: 0 })]);

    let all = ListQuery { namespace: NAMESPACE.into(), limit: 20, ..ListQuery::default() };
    let open = ListQuery { states: vec![TriggerStatus::Scheduled, TriggerStatus::Fired], ..all.clone() };
    let minute = ListQuery { due_from: Some(Timestamp::from_millis(600_000)), ..open.clone() };
    let died = DeadLetterFilter { died_from: Some(Timestamp::from_millis(2_990)), ..DeadLetterFilter::default() };
    for (query, first, count) in [
        (ListQuery { states: vec![TriggerStatus::Scheduled], ..all.clone() }, "next0", 2_000),
        (open, "next0", 2_000),
        (minute, "next0", 2_000),
        (ListQuery { dead_letter_filter: Some(DeadLetterFilter::default()), ..all.clone() }, "dead0", 1_000),
        (ListQuery { dead_letter_filter: Some(died), ..all }, "dead990", 10),
    ] {
        let store = Counted(&partition.store, Cell::new(0));
        assert_eq!(read::list_by_time(&store, &query, None, 10_000).unwrap().items[0].id, first);
        assert_eq!(
            read::count_matches(&store, &query, |_| 2_000, 10_000).unwrap(),
            Total { count, is_lower_bound: false }
        );
        assert!(store.1.get() < 100, "{} rows for {query:?}", store.1.get());
    }
}
