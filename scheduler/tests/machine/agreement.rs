//! Compares every query on a store with the model.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::memory::MemoryStore;
use scheduler::read::{self, ListQuery};
use scheduler::time::Timestamp;
use scheduler::verify;

use crate::machine::harness::NAMESPACE;
use crate::machine::model::{Model, State};

/// Checks that all queries agree with the model, and that the rows are consistent.
pub fn same_as(model: &Model, store: &MemoryStore) -> Result<(), TestCaseError> {
    let mut problems = Vec::new();
    let summary = verify::check_rows(store, &mut |problem| problems.push(problem)).unwrap();
    prop_assert_eq!(&problems, &[]);
    prop_assert_eq!(summary.rows, store.rows().len() as u64);
    for number in 0..7 {
        let id = format!("id-{number}");
        let view = read::get_trigger(store, NAMESPACE, &id).unwrap();
        let expected = model.get(&id);
        let receipt = view.as_ref().map(|view| view.receipt.clone());
        prop_assert_eq!(receipt, expected.map(|trigger| trigger.receipt()));
        if let (Some(view), Some(trigger)) = (view, expected) {
            prop_assert_eq!(
                (view.lane.class(), view.position, view.first_attempt_class),
                (trigger.place.0, trigger.place.1, trigger.class)
            );
            prop_assert_eq!(view.first_scheduled_at, trigger.first.decided_at);
            prop_assert_eq!(view.content.is_none(), matches!(trigger.state, State::Ended { .. }));
        }
    }
    let mut listed: Vec<_> = model
        .ids
        .iter()
        .filter(|(id, _)| model.get(id).is_some())
        .map(|(id, trigger)| ((trigger.topic, trigger.place), id.clone()))
        .collect();
    listed.sort();
    let listed: Vec<_> = listed.into_iter().map(|(_, id)| id).collect();
    let mut ids = Vec::new();
    let mut after = None;
    loop {
        let query = ListQuery { namespace: NAMESPACE.into(), limit: 2, ..ListQuery::default() };
        let page = read::list(store, &query, after).unwrap();
        ids.extend(page.items.into_iter().map(|view| view.id));
        after = page.next_cursor;
        if after.is_none() {
            break;
        }
    }
    prop_assert_eq!(&ids, &listed);
    let dead = |id: &&String| matches!(model.ids[*id].state, State::Dead { .. });
    let listed: BTreeSet<String> = listed.iter().filter(dead).cloned().collect();
    // Page by count, then by size. Every row is larger than one byte.
    for (limit, bytes) in [(2, usize::MAX), (100, 1)] {
        let (mut found, mut last, mut after) = (BTreeSet::new(), None, None);
        loop {
            let query = ListQuery { limit, page_bytes_max: bytes, ..ListQuery::of_dead_letters(NAMESPACE) };
            let page = read::list_by_time(store, &query, after, usize::MAX).unwrap();
            let most = if bytes == 1 { 1 } else { limit };
            prop_assert!(page.items.len() <= most);
            for view in page.items {
                prop_assert!(last < Some(view.position), "in order");
                last = Some(view.position);
                found.insert(view.id);
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        prop_assert_eq!(&found, &listed);
    }
    for topic in 0..model.topics.len() {
        let (stored, own) = (read::topic(store, TopicId(topic as u32)).unwrap().unwrap(), &model.topics[topic].1);
        prop_assert_eq!(
            (stored.deleted, stored.settings_version, &stored.settings),
            (own.deleted, own.version, &own.settings)
        );
        let counts = read::topic_counts(store, TopicId(topic as u32)).unwrap();
        let count = |wanted: fn(&State) -> bool| {
            model.ids.values().filter(|trigger| trigger.topic == topic && wanted(&trigger.state)).count() as u64
        };
        prop_assert_eq!(counts.scheduled, count(|state| *state == State::Scheduled));
        prop_assert_eq!(counts.fired, count(|state| matches!(state, State::Fired(_))));
        prop_assert_eq!(counts.retrying, count(|state| matches!(state, State::Retrying { .. })));
        prop_assert_eq!(counts.dead_lettered, count(|state| matches!(state, State::Dead { .. })));
        prop_assert_eq!(counts.completed_total, model.completed.get(&topic).copied().unwrap_or(0));
        for class in Class::ALL {
            let lane = LaneId::new(TopicId(topic as u32), class);
            let rows = read::fired_unfinished_rows(
                store,
                lane,
                Position::MIN,
                Position::last_possible_at(Timestamp::MAX),
                100,
                1 << 20,
            )
            .unwrap();
            prop_assert_eq!(rows.next_after, None);
            let ready =
                |id: &String| matches!(model.ids[id].state, State::Fired(_) | State::Retrying { ready: true, .. });
            let expected: Vec<_> = model.rows(topic, class).into_iter().filter(|(_, id)| ready(id)).collect();
            if class != Class::Dead {
                let found: Vec<_> = rows.rows.iter().map(|row| (row.position, row.id.clone())).collect();
                prop_assert_eq!(found, expected);
                for row in rows.rows {
                    let receipt = model.ids[&row.id].receipt();
                    prop_assert_eq!(
                        (Some(row.firing_entry), row.due, row.failed_attempts),
                        (receipt.fired, receipt.due, receipt.attempt)
                    );
                }
            }
        }
    }
    held_as(model, store)?;
    model.assert_same_history(store);
    // Future minutes are counted exactly.
    let mut minutes: BTreeMap<(u64, LaneId), u64> = BTreeMap::new();
    for trigger in model.ids.values() {
        let (class, position) = trigger.place;
        let waits = position.due.as_millis() > model.now
            && class != Class::Dead
            && !matches!(trigger.state, State::Ended { .. });
        let minute = position.due.as_millis() / 60_000;
        if waits && minute > model.now / 60_000 {
            *minutes.entry((minute * 60_000, LaneId::new(TopicId(trigger.topic as u32), class))).or_default() += 1;
        }
    }
    let counted = read::minute_counts(store).unwrap().into_iter();
    let counted: BTreeMap<_, _> = counted
        .filter(|count| count.minute.as_millis() > model.now)
        .map(|count| ((count.minute.as_millis(), count.lane), count.count))
        .collect();
    prop_assert_eq!(counted, minutes);
    Ok(())
}

/// Checks that `visit_leased_rows` finds leases where the model has them, even if they are listed twice or out of
/// order, and finds none of another generation.
fn held_as(model: &Model, store: &MemoryStore) -> Result<(), TestCaseError> {
    let generation = |id: &String| model.ids[id].place.1.generation;
    let known: Vec<(&str, Generation)> = model.ids.keys().map(|id| (id.as_str(), generation(id))).collect();
    let other = model.ids.keys().map(|id| (id.as_str(), Generation::from_number(generation(id).number() + 1)));
    let held: Vec<_> =
        known.iter().rev().chain(&known).copied().chain(other).chain([("unheard-of", Generation::new(1, 1))]).collect();
    let mut found = Vec::new();
    read::visit_leased_rows(store, NAMESPACE, &held, |number, row| found.push((number, row.id.clone(), row.position)))
        .unwrap();
    found.sort();
    let ready = |id: &str| matches!(model.ids[id].state, State::Fired(_) | State::Retrying { ready: true, .. });
    let expected = held.iter().enumerate().take(2 * known.len()).filter(|(_, (id, _))| ready(id));
    let expected: Vec<_> =
        expected.map(|(number, (id, _))| (number, (*id).to_owned(), model.ids[*id].place.1)).collect();
    prop_assert_eq!(found, expected);
    Ok(())
}
