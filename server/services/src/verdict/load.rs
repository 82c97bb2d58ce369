//! Adds up the reports of all partitions (the *evidence*) into the load of each topic, which the verdict then judges. A
//! *cell* counts the triggers that are due in one span of time.

use std::collections::{BTreeMap, BTreeSet};

use business::series::{OverlapPolicy, Series};
use node::leadership::activity::RecentActivity;
use node::leadership::targets;
use prost::Message;
use proto::v1::Pause;
use scheduler::command::TopicSettings;

use super::blocking_runs::BlockingRun;
use super::evidence::{DueCell, NamespacedTopic, PartitionEvidence, TopicEvidence};
use super::failing::KeepFailing;
use crate::series::upcoming::SeriesGroup;

/// The most occurrences that are calculated. Series with the same dates count once.
const OCCURRENCES_MAX: usize = 4_000_000;
/// The most cells into which a rate limit spreads the follow-on work of one cell.
const FOLLOW_ON_CELLS_MAX: u64 = 600;

/// The responses of the cluster.
pub(super) struct ClusterEvidence {
    pub now: u64,
    /// By partition. `None` if it did not respond.
    pub by_partition: Vec<Option<PartitionEvidence>>,
    pub recent_activity: BTreeMap<NamespacedTopic, RecentActivity>,
    /// Some node did not report its part of `recent_activity`.
    pub is_activity_incomplete: bool,
}

/// The load of all topics, from which the verdict is predicted.
pub(super) struct ClusterLoad {
    pub now: u64,
    pub loads: BTreeMap<NamespacedTopic, TopicLoad>,
    pub partition_count: usize,
    /// The partitions whose work or executors are unknown.
    pub partitions_with_unknown_load: Vec<usize>,
    pub is_activity_incomplete: bool,
}

/// The work, settings and executors of a topic in all partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicLoad {
    pub lateness_target_ms: u64,
    pub settings: TopicSettings,
    pub pause: Option<Pause>,
    /// The expected work, ordered by due time.
    pub cells: Vec<DueCell>,
    /// The number of triggers in the cells that cannot add to a backlog: their series skips or replaces an occurrence
    /// while the previous one has not ended.
    pub non_overlapping_series_triggers: u64,
    /// The number of occurrences that its series have in each of the next minutes, without their peaks.
    pub steady_occurrences_per_minute: u64,
    /// Some of its series are missing from the cells.
    pub has_uncounted_series: bool,
    /// Its work is in several lanes, so that later work may overtake earlier work.
    pub has_several_lanes: bool,
    /// Some of its triggers are created by the jobs of another topic.
    pub has_follow_on_work: bool,
    pub running: u64,
    /// The slots of its concurrency limit in which jobs of earlier leaders may still run, and until when.
    pub held_back_slots: u32,
    pub slots_held_back_until_ms: u64,
    pub due_undispatched: u64,
    pub longest_undispatched_ms: u64,
    pub blocked: u64,
    pub due_blocked: u64,
    /// The blocked triggers that become due soon, in no order.
    pub blocked_cells: Vec<DueCell>,
    pub longest_blocked_ms: u64,
    pub dead_or_retrying: u64,
    pub retrying: u64,
    pub keep_failing: KeepFailing,
    pub latest_failure_ms: Option<u64>,
    pub blocking_runs: Vec<BlockingRun>,
    /// The number of dead letters that other triggers wait for.
    pub blocking_dead_letters: u64,
    /// This count and the next include only the partitions in which the topic has work.
    pub partitions_with_executor: usize,
    pub partitions_without_executor: usize,
    /// The connected executors, each with the number of jobs that it runs at once.
    pub handlers_by_executor: BTreeMap<String, u32>,
    /// It may have further executors, which the leaders cannot list.
    pub has_unlisted_executors: bool,
    /// The number of deliveries that the executors accept at once, in the partitions with work.
    pub credit: u64,
    pub recent_activity: RecentActivity,
}

/// Combines the evidence. `occurrences_of` returns the timestamps at which a series of a namespace runs in the next 24
/// hours, or `None` if they cannot be calculated.
pub(super) fn combine(
    ClusterEvidence { now, by_partition, recent_activity: mut recent, is_activity_incomplete }: ClusterEvidence,
    default_targets: targets::DefaultTargets,
    mut occurrences_of: impl FnMut(&str, &Series) -> Option<Vec<u64>>,
) -> ClusterLoad {
    let is_unknown = |number: &usize| by_partition[*number].as_ref().is_none_or(|part| part.has_new_leader);
    let partition_count = by_partition.len();
    let partitions_lacking_evidence = (0..by_partition.len()).filter(is_unknown).collect();
    let mut topics = BTreeMap::<NamespacedTopic, Vec<TopicEvidence>>::new();
    // A poll serves all partitions, but a new leader does not know the polls from before its election.
    let polled_topics: BTreeSet<NamespacedTopic> = by_partition
        .iter()
        .flatten()
        .flat_map(|part| &part.polled_topics)
        .map(|topic| (topic.namespace.clone(), topic.name.clone()))
        .collect();
    for part in by_partition.into_iter().flatten() {
        for topic in part.topics {
            let name = (topic.namespace.clone(), topic.name.clone());
            // An executor may be about to connect to a new leader.
            let has_executor = topic.has_executor || part.has_new_leader || polled_topics.contains(&name);
            topics.entry(name).or_default().push(TopicEvidence { has_executor, ..topic });
        }
    }
    let follow_on_topics = add_follow_on(&mut topics, now);

    let mut loads = BTreeMap::new();
    let mut occurrences_left = OCCURRENCES_MAX;
    for (name, parts) in topics {
        let (mut load, series) = sum_topic(parts);
        let mut dates = |series: &Series| {
            let timestamps = (occurrences_left > 0).then(|| occurrences_of(&name.0, series))??;
            occurrences_left = occurrences_left.saturating_sub(timestamps.len());
            Some(timestamps)
        };
        add_series(&mut load, series, &mut dates, now);
        merge_cells(&mut load.cells);
        load.lateness_target_ms = targets::lateness_target(&name.1, &load.settings, default_targets).as_millis();
        load.has_follow_on_work = follow_on_topics.contains(&name);
        load.recent_activity = recent.remove(&name).unwrap_or_default();
        loads.insert(name, load);
    }
    ClusterLoad {
        now,
        loads,
        partition_count,
        partitions_with_unknown_load: partitions_lacking_evidence,
        is_activity_incomplete,
    }
}

/// Sorts cells by time, and adds up those that cover the same span.
pub(super) fn merge_cells(cells: &mut Vec<DueCell>) {
    // The sort is stable, so it merges the sorted cells of the partitions.
    cells.sort_by_key(|cell| (cell.from, cell.to));
    cells.dedup_by(|next, cell| {
        let is_same = (next.from, next.to) == (cell.from, cell.to);
        if is_same {
            cell.certain_count += next.certain_count;
            cell.possible_extra_count += next.possible_extra_count;
        }
        is_same
    });
}

/// Adds up a topic's evidence from all partitions. Also returns its series, in groups whose members differ only in
/// their ids and payloads.
fn sum_topic(parts: Vec<TopicEvidence>) -> (TopicLoad, Vec<SeriesGroup>) {
    let newest = parts.iter().max_by_key(|part| part.settings_version);
    let mut load =
        TopicLoad { settings: newest.map(|part| part.settings.clone()).unwrap_or_default(), ..TopicLoad::default() };
    let mut series = BTreeMap::<Vec<u8>, SeriesGroup>::new();
    let mut lane_class_bits = 0_u32;
    for mut part in parts {
        if !part.cells.is_empty() || !part.series.is_empty() || part.blocked + part.running > 0 {
            *(if part.has_executor {
                &mut load.partitions_with_executor
            } else {
                &mut load.partitions_without_executor
            }) += 1;
            for (name, credit) in part.credit_by_executor {
                load.credit += u64::from(credit);
                // Assume one handler, unless a partition reports the executor's number.
                load.handlers_by_executor.entry(name).or_insert(1);
            }
        }
        load.handlers_by_executor.append(&mut part.handlers_by_executor);
        load.has_unlisted_executors |= part.has_unlisted_executors;
        load.pause = load.pause.or(part.pause);
        load.cells.append(&mut part.cells);
        load.running += part.running;
        load.held_back_slots += part.held_back_slots;
        load.slots_held_back_until_ms = load.slots_held_back_until_ms.max(part.slots_held_back_until_ms);
        load.due_undispatched += part.due_undispatched;
        load.longest_undispatched_ms = load.longest_undispatched_ms.max(part.longest_undispatched_ms);
        load.blocked += part.blocked;
        load.due_blocked += part.due_blocked;
        load.blocked_cells.append(&mut part.blocked_cells);
        load.longest_blocked_ms = load.longest_blocked_ms.max(part.longest_blocked_ms);
        load.dead_or_retrying += part.dead_or_retrying;
        load.retrying += part.retrying;
        load.keep_failing.add(part.keep_failing.unwrap_or_default());
        load.latest_failure_ms = load.latest_failure_ms.max(part.latest_failure_ms);
        load.blocking_runs.append(&mut part.blocking_runs);
        load.blocking_dead_letters += part.blocking_dead_letters;
        lane_class_bits |= part.lane_class_bits;
        for group in part.series {
            lane_class_bits |= 1 << group.series.settings.template.priority;
            let add = |sum: &mut SeriesGroup| {
                sum.series_count += group.series_count;
                sum.overdue_series_count += group.overdue_series_count;
            };
            series.entry(group.series.encode_to_vec()).and_modify(add).or_insert(group);
        }
    }
    load.has_several_lanes = lane_class_bits.count_ones() > 1;
    (load, series.into_values().collect())
}

/// Adds the occurrences of series, with one cell for each minute.
fn add_series(
    load: &mut TopicLoad,
    series: Vec<SeriesGroup>,
    occurrences_of: &mut impl FnMut(&Series) -> Option<Vec<u64>>,
    now: u64,
) {
    let mut minutes = BTreeMap::new();
    for SeriesGroup { series, series_count: count, overdue_series_count: overdue_count } in series {
        let timestamps = occurrences_of(&series);
        load.has_uncounted_series |= timestamps.is_none();
        // Overdue occurrences may run at any moment.
        load.cells.extend((overdue_count > 0).then_some(DueCell {
            from: now,
            to: now,
            certain_count: 0,
            possible_extra_count: overdue_count,
        }));
        for (number, at) in timestamps.into_iter().flatten().enumerate() {
            let cell = minutes.entry(at / 60_000).or_insert(DueCell { from: at, ..DueCell::default() });
            cell.from = cell.from.min(at);
            cell.to = cell.to.max(at);
            // The overlap policy may skip any occurrence after the first.
            if number > 0 && series.settings.overlap() != OverlapPolicy::Allow {
                cell.possible_extra_count += count;
                load.non_overlapping_series_triggers += count;
            } else {
                cell.certain_count += count;
            }
        }
    }
    let occurrences = |ahead: u64| minutes.get(&(now / 60_000 + ahead)).map_or(0, DueCell::worst_case_count);
    load.steady_occurrences_per_minute = occurrences(1).min(occurrences(2));
    load.cells.extend(minutes.into_values());
}

/// Adds the *follow-on work*: the triggers that a topic's jobs create in other topics, such as the notification after a
/// gift is sent. They are spread over time by the first topic's rate limit. Returns the topics that get some.
fn add_follow_on(topics: &mut BTreeMap<NamespacedTopic, Vec<TopicEvidence>>, now: u64) -> BTreeSet<NamespacedTopic> {
    let mut added = Vec::new();
    for ((namespace, _), parts) in topics.iter() {
        let rate = parts.iter().map(|part| part.settings.rate_per_second_total).max().unwrap_or(0);
        // The partitions share the rate.
        let ms_per_trigger = if rate == 0 { 0.0 } else { 1_000.0 * parts.len() as f64 / f64::from(rate) };
        for (part, (topic, created_per_trigger)) in
            parts.iter().flat_map(|part| part.follow_on_per_trigger.iter().map(move |entry| (part, entry)))
        {
            let mut cells = Vec::new();
            let mut busy_until = now as f64;
            let mut remainder = 0.0;
            for cell in &part.cells {
                let start = busy_until.max(cell.from as f64);
                let work_ms = cell.worst_case_count() as f64 * ms_per_trigger;
                let pieces = (work_ms as u64 / 1_000).clamp(1, FOLLOW_ON_CELLS_MAX.min(cell.worst_case_count()));
                for piece in 0..pieces {
                    let from = (start + work_ms * piece as f64 / pieces as f64) as u64;
                    remainder += cell.worst_case_count() as f64 * created_per_trigger / pieces as f64;
                    let count = (remainder.round() as u64).max(cells.is_empty().into());
                    remainder -= count as f64;
                    // The count is estimated from a sample, so only one trigger is taken as certain.
                    let certain = u64::from(cells.is_empty());
                    cells.extend((count > 0).then(|| DueCell {
                        from,
                        to: from.max(cell.to),
                        certain_count: certain,
                        possible_extra_count: count - certain,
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
