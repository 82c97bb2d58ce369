//! Adds up the evidence of all partitions into the load of each topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use domain::series::{Overlap, Series};
use node::leadership::activity::Recent;
use node::leadership::targets;
use prost::Message;
use proto::v1::Pause;
use scheduler::command::TopicSettings;

use super::part::{Cell, Name, Part, TopicPart};
use crate::series::coming::Alike;

/// The most occurrences that are calculated. Series with the same dates count once.
const DATES_MAX: usize = 4_000_000;
/// The most cells into which a rate limit spreads the follow-on work of one cell.
const PIECES_MAX: u64 = 600;

/// The responses of the cluster.
pub(super) struct Evidence {
    pub now: u64,
    /// By partition. `None` if it did not respond.
    pub parts: Vec<Option<Part>>,
    pub recent: BTreeMap<Name, Recent>,
    /// Some node's share of `recent` is missing.
    pub is_partial: bool,
}

/// The input of the model.
pub(super) struct Night {
    pub now: u64,
    pub loads: BTreeMap<Name, Load>,
    pub partitions: usize,
    /// The partitions whose work or executors are unknown.
    pub unknown: Vec<usize>,
    pub is_partial: bool,
}

/// The work, settings and executors of a topic in all partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Load {
    pub target_ms: u64,
    pub settings: TopicSettings,
    pub pause: Option<Pause>,
    /// In order.
    pub cells: Vec<Cell>,
    /// The part of the cells that never waits together with the rest: a series may skip or replace an occurrence while
    /// the previous one has not ended.
    pub repeats: u64,
    /// Some of its series are missing from the cells.
    pub lacks_dates: bool,
    /// Its work is in several lanes, so that later work may overtake earlier work.
    pub is_mixed: bool,
    /// Sent gifts create some of its work.
    pub follows_gifts: bool,
    pub running: u64,
    pub waiting: u64,
    pub waiting_ms: u64,
    pub blocked: u64,
    pub blocked_ms: u64,
    pub failed: u64,
    pub blocking: u64,
    /// The numbers of partitions with work in which the topic has an executor, and has none.
    pub served: usize,
    pub unserved: usize,
    /// The connected executors, each with its handlers.
    pub executors: BTreeMap<String, u32>,
    /// The deliveries that they accept at once in those partitions.
    pub credit: u64,
    pub recent: Recent,
}

/// Combines the evidence. `dates` returns the timestamps at which a series of a namespace runs in the next 24 hours.
pub(super) fn night(
    Evidence { now, parts, mut recent, is_partial }: Evidence,
    default_target: Duration,
    mut dates: impl FnMut(&str, &Series) -> Option<Vec<u64>>,
) -> Night {
    let is_unknown = |number: &usize| parts[*number].as_ref().is_none_or(|part| part.is_new);
    let (partitions, unknown) = (parts.len(), (0..parts.len()).filter(is_unknown).collect());
    let mut topics = BTreeMap::<Name, Vec<TopicPart>>::new();
    for part in parts.into_iter().flatten() {
        for topic in part.topics {
            // An executor may be about to connect to a new leader.
            let topic = TopicPart { is_served: topic.is_served || part.is_new, ..topic };
            topics.entry((topic.namespace.clone(), topic.name.clone())).or_default().push(topic);
        }
    }
    let followers = add_follow_on(&mut topics, now);

    let (mut loads, mut room) = (BTreeMap::new(), DATES_MAX);
    for (name, parts) in topics {
        let (mut load, series) = sum(parts);
        let mut dates = |series: &Series| {
            let found = (room > 0).then(|| dates(&name.0, series))??;
            room = room.saturating_sub(found.len());
            Some(found)
        };
        add_series(&mut load, series, &mut dates, now);
        // The sort is stable, so it merges the sorted cells of the partitions.
        load.cells.sort_by_key(|cell| (cell.from, cell.to));
        load.cells.dedup_by(|next, cell| {
            let is_same = (next.from, next.to) == (cell.from, cell.to);
            if is_same {
                (cell.sure, cell.more) = (cell.sure + next.sure, cell.more + next.more);
            }
            is_same
        });
        load.target_ms = targets::of(&name.1, &load.settings, default_target).as_millis();
        load.follows_gifts = followers.contains(&name);
        load.recent = recent.remove(&name).unwrap_or_default();
        loads.insert(name, load);
    }
    Night { now, loads, partitions, unknown, is_partial }
}

/// Adds up the parts of a topic. Also returns its series.
fn sum(parts: Vec<TopicPart>) -> (Load, Vec<Alike>) {
    let newest = parts.iter().max_by_key(|part| part.version);
    let mut load = Load { settings: newest.map(|part| part.settings.clone()).unwrap_or_default(), ..Load::default() };
    let mut series = BTreeMap::<Vec<u8>, Alike>::new();
    let mut classes = 0_u32;
    for mut part in parts {
        if !part.cells.is_empty() || !part.series.is_empty() || part.blocked + part.running > 0 {
            *(if part.is_served { &mut load.served } else { &mut load.unserved }) += 1;
            for (name, credit) in part.executors {
                load.credit += u64::from(credit);
                load.executors.entry(name).or_insert(1);
            }
        }
        load.executors.append(&mut part.handlers);
        load.pause = load.pause.or(part.pause);
        load.cells.append(&mut part.cells);
        load.running += part.running;
        (load.waiting, load.waiting_ms) = (load.waiting + part.waiting, load.waiting_ms.max(part.waiting_ms));
        load.blocked += part.blocked;
        load.blocked_ms = load.blocked_ms.max(part.blocked_ms);
        load.failed += part.failed;
        load.blocking += part.blocking;
        classes |= part.classes;
        for alike in part.series {
            classes |= 1 << alike.series.settings.template.priority;
            let add = |sum: &mut Alike| (sum.count, sum.owed) = (sum.count + alike.count, sum.owed + alike.owed);
            series.entry(alike.series.encode_to_vec()).and_modify(add).or_insert(alike);
        }
    }
    load.is_mixed = classes.count_ones() > 1;
    (load, series.into_values().collect())
}

/// Adds the occurrences of series, with one cell for each minute.
fn add_series(load: &mut Load, series: Vec<Alike>, dates: &mut impl FnMut(&Series) -> Option<Vec<u64>>, now: u64) {
    let mut minutes = BTreeMap::new();
    for Alike { series, count, owed } in series {
        let found = dates(&series);
        load.lacks_dates |= found.is_none();
        load.cells.extend((owed > 0).then_some(Cell { from: now, to: now, sure: 0, more: owed }));
        for (number, at) in found.into_iter().flatten().enumerate() {
            let cell = minutes.entry(at / 60_000).or_insert(Cell { from: at, ..Cell::default() });
            cell.from = cell.from.min(at);
            cell.to = cell.to.max(at);
            if number > 0 && series.settings.overlap() != Overlap::Allow {
                cell.more += count;
                load.repeats += count;
            } else {
                cell.sure += count;
            }
        }
    }
    load.cells.extend(minutes.into_values());
}

/// Adds the work that other work creates when it is done, as fast as the rate limit of that work allows. Returns the
/// topics that get some.
fn add_follow_on(topics: &mut BTreeMap<Name, Vec<TopicPart>>, now: u64) -> BTreeSet<Name> {
    let mut added = Vec::new();
    for ((namespace, _), parts) in topics.iter() {
        let rate = parts.iter().map(|part| part.settings.rate_per_second_total).max().unwrap_or(0);
        // The partitions share the rate.
        let cost_ms = if rate == 0 { 0.0 } else { 1_000.0 * parts.len() as f64 / f64::from(rate) };
        for (part, (topic, share)) in parts.iter().flat_map(|part| part.follow_on.iter().map(move |one| (part, one))) {
            let (mut cells, mut free, mut owed) = (Vec::new(), now as f64, 0.0);
            for cell in &part.cells {
                let (start, work_ms) = (free.max(cell.from as f64), cell.count() as f64 * cost_ms);
                let pieces = (work_ms as u64 / 1_000).clamp(1, PIECES_MAX.min(cell.count()));
                for piece in 0..pieces {
                    let from = (start + work_ms * piece as f64 / pieces as f64) as u64;
                    owed += cell.count() as f64 * share / pieces as f64;
                    let count = (owed.round() as u64).max(cells.is_empty().into());
                    owed -= count as f64;
                    // The share is an estimate. Only the gifts that were read are certain.
                    let sure = u64::from(cells.is_empty());
                    cells.extend((count > 0).then(|| Cell { from, to: from.max(cell.to), sure, more: count - sure }));
                }
                free = start + work_ms;
            }
            added.push(((namespace.clone(), topic.clone()), cells));
        }
    }
    for (name, cells) in &mut added {
        if let Some(part) = topics.get_mut(name).and_then(|parts| parts.iter_mut().min_by_key(|it| it.cells.len())) {
            part.cells.append(cells);
        }
    }
    added.into_iter().map(|(name, _)| name).collect()
}
