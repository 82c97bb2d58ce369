//! Adds up the reports of all partitions (the *evidence*) into the load of each topic, which the verdict then judges. A
//! *cell* counts the triggers that are due in one span of time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use domain::series::{Overlap, Series};
use node::leadership::activity::RecentActivity;
use node::leadership::targets;
use prost::Message;
use proto::v1::Pause;
use scheduler::command::TopicSettings;

use super::part::{DueCell, PartitionEvidence, TopicEvidence, TopicName};
use crate::series::coming::SeriesGroup;

/// The most occurrences that are calculated. Series with the same dates count once.
const DATES_MAX: usize = 4_000_000;
/// The most cells into which a rate limit spreads the follow-on work of one cell.
const PIECES_MAX: u64 = 600;

/// The responses of the cluster.
pub(super) struct ClusterEvidence {
    pub now: u64,
    /// By partition. `None` if it did not respond.
    pub parts: Vec<Option<PartitionEvidence>>,
    pub recent: BTreeMap<TopicName, RecentActivity>,
    /// Some node did not report its part of `recent_activity`.
    pub is_partial: bool,
}

/// The input of the model.
pub(super) struct ClusterLoad {
    pub now: u64,
    pub loads: BTreeMap<TopicName, TopicLoad>,
    pub partitions: usize,
    /// The partitions whose work or executors are unknown.
    pub unknown: Vec<usize>,
    pub is_partial: bool,
}

/// The work, settings and executors of a topic in all partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicLoad {
    pub target_ms: u64,
    pub settings: TopicSettings,
    pub pause: Option<Pause>,
    /// The expected work, ordered by due time.
    pub cells: Vec<DueCell>,
    /// The number of triggers in the cells that cannot add to a backlog: their series skips or replaces an occurrence
    /// while the previous one has not ended.
    pub non_overlapping: u64,
    /// Some of its series are missing from the cells.
    pub lacks_dates: bool,
    /// Its work is in several lanes, so that later work may overtake earlier work.
    pub has_several_lanes: bool,
    /// Sent gifts create some of its work.
    pub follows_gifts: bool,
    pub running: u64,
    pub waiting: u64,
    pub waiting_ms: u64,
    pub blocked: u64,
    pub blocked_ms: u64,
    pub failed: u64,
    pub blocking_dead_letters: u64,
    /// This count and the next include only the partitions in which the topic has work.
    pub served: usize,
    pub unserved: usize,
    /// The connected executors, each with the number of jobs that it runs at once.
    pub executors: BTreeMap<String, u32>,
    /// The number of deliveries that the executors accept at once, in the partitions with work.
    pub credit: u64,
    pub recent: RecentActivity,
}

/// Combines the evidence. `occurrences_of` returns the timestamps at which a series of a namespace runs in the next 24
/// hours, or `None` if they cannot be calculated.
pub(super) fn combine(
    ClusterEvidence { now, parts, mut recent, is_partial }: ClusterEvidence,
    default_target: Duration,
    mut dates: impl FnMut(&str, &Series) -> Option<Vec<u64>>,
) -> ClusterLoad {
    let is_unknown = |number: &usize| parts[*number].as_ref().is_none_or(|part| part.has_new_leader);
    let partitions = parts.len();
    let unknown = (0..parts.len()).filter(is_unknown).collect();
    let mut topics = BTreeMap::<TopicName, Vec<TopicEvidence>>::new();
    for part in parts.into_iter().flatten() {
        for topic in part.topics {
            // An executor may be about to connect to a new leader.
            let topic = TopicEvidence { is_served: topic.is_served || part.has_new_leader, ..topic };
            topics.entry((topic.namespace.clone(), topic.name.clone())).or_default().push(topic);
        }
    }
    let follow_on_topics = add_follow_on(&mut topics, now);

    let mut loads = BTreeMap::new();
    let mut dates_left = DATES_MAX;
    for (name, parts) in topics {
        let (mut load, series) = sum_topic(parts);
        let mut dates = |series: &Series| {
            let timestamps = (dates_left > 0).then(|| dates(&name.0, series))??;
            dates_left = dates_left.saturating_sub(timestamps.len());
            Some(timestamps)
        };
        add_series(&mut load, series, &mut dates, now);
        merge_cells(&mut load.cells);
        load.target_ms = targets::lateness_target(&name.1, &load.settings, default_target).as_millis();
        load.follows_gifts = follow_on_topics.contains(&name);
        load.recent = recent.remove(&name).unwrap_or_default();
        loads.insert(name, load);
    }
    ClusterLoad { now, loads, partitions, unknown, is_partial }
}

/// Sorts cells by time, and adds up those that cover the same span.
fn merge_cells(cells: &mut Vec<DueCell>) {
    // The sort is stable, so it merges the sorted cells of the partitions.
    cells.sort_by_key(|cell| (cell.from, cell.to));
    cells.dedup_by(|next, cell| {
        let is_same = (next.from, next.to) == (cell.from, cell.to);
        if is_same {
            cell.certain += next.certain;
            cell.possible += next.possible;
        }
        is_same
    });
}

/// Adds up a topic's evidence from all partitions. Also returns its series.
fn sum_topic(parts: Vec<TopicEvidence>) -> (TopicLoad, Vec<SeriesGroup>) {
    let newest = parts.iter().max_by_key(|part| part.version);
    let mut load =
        TopicLoad { settings: newest.map(|part| part.settings.clone()).unwrap_or_default(), ..TopicLoad::default() };
    let mut series = BTreeMap::<Vec<u8>, SeriesGroup>::new();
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
        load.waiting += part.waiting;
        load.waiting_ms = load.waiting_ms.max(part.waiting_ms);
        load.blocked += part.blocked;
        load.blocked_ms = load.blocked_ms.max(part.blocked_ms);
        load.failed += part.failed;
        load.blocking_dead_letters += part.blocking_dead_letters;
        classes |= part.classes;
        for group in part.series {
            classes |= 1 << group.series.settings.template.priority;
            let add = |sum: &mut SeriesGroup| {
                sum.count += group.count;
                sum.owed += group.owed;
            };
            series.entry(group.series.encode_to_vec()).and_modify(add).or_insert(group);
        }
    }
    load.has_several_lanes = classes.count_ones() > 1;
    (load, series.into_values().collect())
}

/// Adds the occurrences of series, with one cell for each minute.
fn add_series(
    load: &mut TopicLoad,
    series: Vec<SeriesGroup>,
    dates: &mut impl FnMut(&Series) -> Option<Vec<u64>>,
    now: u64,
) {
    let mut minutes = BTreeMap::new();
    for SeriesGroup { series, count, owed } in series {
        let timestamps = dates(&series);
        load.lacks_dates |= timestamps.is_none();
        // Overdue occurrences may run at any moment.
        load.cells.extend((owed > 0).then_some(DueCell { from: now, to: now, certain: 0, possible: owed }));
        for (number, at) in timestamps.into_iter().flatten().enumerate() {
            let cell = minutes.entry(at / 60_000).or_insert(DueCell { from: at, ..DueCell::default() });
            cell.from = cell.from.min(at);
            cell.to = cell.to.max(at);
            if number > 0 && series.settings.overlap() != Overlap::Allow {
                cell.possible += count;
                load.non_overlapping += count;
            } else {
                cell.certain += count;
            }
        }
    }
    load.cells.extend(minutes.into_values());
}

/// Adds the *follow-on work*: the triggers that a topic's jobs create in other topics, such as the notification after a
/// gift is sent. They are spread over time by the first topic's rate limit. Returns the topics that get some.
fn add_follow_on(topics: &mut BTreeMap<TopicName, Vec<TopicEvidence>>, now: u64) -> BTreeSet<TopicName> {
    let mut added = Vec::new();
    for ((namespace, _), parts) in topics.iter() {
        let rate = parts.iter().map(|part| part.settings.rate_per_second_total).max().unwrap_or(0);
        // The partitions share the rate.
        let cost_ms = if rate == 0 { 0.0 } else { 1_000.0 * parts.len() as f64 / f64::from(rate) };
        for (part, (topic, share)) in
            parts.iter().flat_map(|part| part.follow_on.iter().map(move |entry| (part, entry)))
        {
            let mut cells = Vec::new();
            let mut busy_until = now as f64;
            let mut remainder = 0.0;
            for cell in &part.cells {
                let start = busy_until.max(cell.from as f64);
                let work_ms = cell.count() as f64 * cost_ms;
                let pieces = (work_ms as u64 / 1_000).clamp(1, PIECES_MAX.min(cell.count()));
                for piece in 0..pieces {
                    let from = (start + work_ms * piece as f64 / pieces as f64) as u64;
                    remainder += cell.count() as f64 * share / pieces as f64;
                    let count = (remainder.round() as u64).max(cells.is_empty().into());
                    remainder -= count as f64;
                    // The count is estimated from a sample, so only one trigger is taken as certain.
                    let certain = u64::from(cells.is_empty());
                    cells.extend((count > 0).then(|| DueCell {
                        from,
                        to: from.max(cell.to),
                        certain,
                        possible: count - certain,
                    }));
                }
                busy_until = start + work_ms;
            }
            added.push(((namespace.clone(), topic.clone()), cells));
        }
    }
    for (name, cells) in &mut added {
        if let Some(part) =
            topics.get_mut(name).and_then(|parts| parts.iter_mut().min_by_key(|other| other.cells.len()))
        {
            part.cells.append(cells);
        }
    }
    added.into_iter().map(|(name, _)| name).collect()
}
