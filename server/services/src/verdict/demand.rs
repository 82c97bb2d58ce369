//! Calculates each topic's *demand*: the number of handlers that it needs, so that workers can start before a peak.
//! This module is pure.
//!
//! The demand is the sum of two parts. *Immediate* jobs, which are due as soon as they are scheduled, are in no
//! forecast, so they get the handlers that their recent rate keeps busy. The backlog and the scheduled work get the
//! fewest handlers with which the worst case of [`queue`] meets the target.

use node::leadership::activity::RecentActivity;
use proto::v1::TopicDemand;
use scheduler::record::is_built_in_topic;

use super::evidence::DueCell;
use super::load::{ClusterLoad, TopicLoad, merge_cells};
use super::model::{BUSY_EXECUTOR_WAIT_MS, MEASUREMENT_MARGIN, TURNAROUND_MS};
use super::queue::{self, Bottleneck, TopicFlow};
use super::{LEAD_TIME_MS, LOOKAHEAD_MS};

/// Workers release a prefetched job that has waited this long for a handler.
const PREFETCH_WAIT_MAX_MS: f64 = 250.0;

/// Leaves out the built-in topics. Their executors share the limits of a provider, so more of them do not help.
pub(super) fn of_topics(cluster: &ClusterLoad) -> Vec<TopicDemand> {
    let is_complete = cluster.partitions_with_unknown_load.is_empty();
    let loads = cluster.loads.iter().filter(|((_, topic), _)| !is_built_in_topic(topic));
    let demands = loads.map(|((namespace, topic), load)| TopicDemand {
        namespace: namespace.clone(),
        topic: topic.clone(),
        handlers: handlers_needed(load, cluster.now).filter(|_| is_complete && !load.has_uncounted_series),
    });
    demands.collect()
}

/// Returns `None` if the speed is unknown.
fn handlers_needed(load: &TopicLoad, now: u64) -> Option<u32> {
    // Deliveries beyond the number of handlers are only prefetched.
    let connected = load.handlers_by_executor.values().copied().reduce(u32::saturating_add);
    let running = load.running.min(connected.unwrap_or(u32::MAX).into()) as u32;
    if load.pause.is_some() {
        return Some(running);
    }

    let run_ms = handler_ms_per_job(&load.recent_activity)? * MEASUREMENT_MARGIN;
    let handlers_for_rate = |per_second: f64| (per_second * run_ms / 1e3).ceil() as u32;
    // A series schedules each job when it is due, but those jobs are already in the cells.
    let immediate = load.recent_activity.immediate_per_minute(now).saturating_sub(load.steady_occurrences_per_minute);
    let for_immediate = handlers_for_rate(immediate as f64 / 60.0);
    let for_cells = handlers_for_cells(load, running.saturating_sub(for_immediate).into(), run_ms, now);

    let limits = [load.settings.concurrency_total, handlers_for_rate(load.settings.rate_per_second_total.into())];
    let without_limits = for_cells.saturating_add(for_immediate).max(running);
    Some(limits.into_iter().filter(|limit| *limit > 0).fold(without_limits, u32::min))
}

/// Returns the time for which a job occupies a handler. It does not depend on the handlers that are connected now,
/// because scaling would then change the demand.
fn handler_ms_per_job(recent: &RecentActivity) -> Option<f64> {
    let run_ms = recent.mean_run_ms().filter(|_| !recent.is_run_time_of_failures)? + TURNAROUND_MS;
    // The run time includes a prefetched job's wait for a handler. The speed does not.
    let speed = recent.speed.filter(|speed| speed.handler_count > 0);
    let measured_ms = speed.map_or(run_ms, |speed| f64::from(speed.handler_count) * 1e3 / speed.attempts_per_second);
    Some(measured_ms.clamp(run_ms - PREFETCH_WAIT_MAX_MS, run_ms))
}

/// Returns the handlers for the backlog and the work that is due soon.
fn handlers_for_cells(load: &TopicLoad, running: u64, run_ms: f64, now: u64) -> u32 {
    // The handlers will belong to several executors, so the verdict will allow for the wait for a busy one.
    let busy_wait_ms = (run_ms + BUSY_EXECUTOR_WAIT_MS) as u64;
    let target_ms = load.lateness_target_ms - busy_wait_ms.min(load.lateness_target_ms / 4);
    // A backlog with no time left would need a handler for each job. It always gets a quarter of the target.
    let oldest_due = now.saturating_sub(target_ms - target_ms / 4);
    let unblocked = &load.cells[..load.cells.partition_point(|cell| cell.from <= now + LEAD_TIME_MS)];
    let due_soon = unblocked.iter().chain(&load.blocked_cells).copied().chain(blocked_backlog(load, now));
    let mut cells: Vec<_> = due_soon.map(|cell| DueCell { from: cell.from.max(oldest_due), ..cell }).collect();
    merge_cells(&mut cells);
    let jobs = |cells: &[DueCell]| running + cells.iter().map(DueCell::worst_case_count).sum::<u64>();

    // Plan for every occurrence, so that no series skips for lack of handlers. But one that does not overlap can use
    // only one handler. Likewise, a blocked job takes over the handler of the job that it waits for.
    let unfinished_max = jobs(&cells);
    let usable = jobs(unblocked).min(jobs(&load.cells) - load.non_overlapping_series_triggers);
    // However long the target is, the handlers must keep up with the series.
    let daily_mean_per_ms = load.non_overlapping_series_triggers as f64 / LOOKAHEAD_MS as f64;
    let busy_with_series = daily_mean_per_ms.max(load.steady_occurrences_per_minute as f64 / 60e3) * run_ms;
    least_sufficient(usable.try_into().unwrap_or(u32::MAX), |handlers| {
        let handlers = f64::from(handlers);
        let bottleneck = Bottleneck { parallel_triggers: handlers, ms_per_trigger: run_ms / handlers, run_ms };
        let flow = TopicFlow { cells: &cells, bottleneck, target_ms, running, unfinished_max };
        handlers >= busy_with_series
            && queue::worst_case_missed_targets(&[flow], !load.has_several_lanes, now)[0].is_none()
    })
}

/// Returns the blocked jobs that are due. After a long delay, they probably wait for something other than handlers.
fn blocked_backlog(load: &TopicLoad, now: u64) -> Option<DueCell> {
    let is_stuck = load.longest_blocked_ms > load.lateness_target_ms + LEAD_TIME_MS;
    let from = now.saturating_sub(load.longest_blocked_ms);
    let backlog = DueCell { from, to: now, certain_count: load.due_blocked, possible_extra_count: 0 };
    (load.due_blocked > 0 && !is_stuck).then_some(backlog)
}

/// Returns the least sufficient number from 1 to `max`, or else `max`. Most topics need few handlers, so the search
/// doubles from 1 before it bisects.
fn least_sufficient(max: u32, mut is_sufficient: impl FnMut(u32) -> bool) -> u32 {
    let mut too_few = 0_u32;
    let mut enough = max;
    while enough - too_few > 1 {
        let candidate = too_few + too_few.clamp(1, (enough - too_few) / 2);
        if is_sufficient(candidate) {
            enough = candidate;
        } else {
            too_few = candidate;
        }
    }
    enough
}

#[cfg(test)]
mod tests {
    use node::leadership::activity::ExecutorSpeed;

    use super::*;

    const MINUTE: u64 = 60_000;
    const NOW: u64 = 1_000 * MINUTE;

    /// Returns `count` jobs with one due time. After all margins, a handler does one a second, and has 100 seconds.
    fn burst(due: u64, count: u64) -> TopicLoad {
        TopicLoad {
            lateness_target_ms: 102_000,
            cells: vec![DueCell { from: due, to: due.max(NOW), certain_count: count, possible_extra_count: 0 }],
            recent_activity: RecentActivity { ended_attempts: 1, total_run_ms: 790, ..RecentActivity::default() },
            ..TopicLoad::default()
        }
    }

    /// Returns the demand of a burst that needs 100 handlers before the change.
    fn needed_after(change: impl FnOnce(&mut TopicLoad)) -> Option<u32> {
        let mut load = burst(NOW + MINUTE, 9_990);
        change(&mut load);
        handlers_needed(&load, NOW)
    }

    #[test]
    fn a_burst_counts_from_15_minutes_before_and_needs_more_while_it_waits() {
        let dues = [NOW + 16 * MINUTE, NOW + 15 * MINUTE, NOW, NOW - 50_000, NOW - 99_000, NOW - 600 * MINUTE];
        assert_eq!(dues.map(|due| handlers_needed(&burst(due, 9_990), NOW)), [0, 100, 100, 200, 400, 400].map(Some));
    }

    #[test]
    fn limits_and_pauses_cap_the_demand() {
        assert_eq!(needed_after(|load| load.settings.concurrency_total = 7), Some(7));
        assert_eq!(needed_after(|load| load.settings.concurrency_total = 700), Some(100));
        assert_eq!(needed_after(|load| load.settings.rate_per_second_total = 20), Some(20));
        assert_eq!(needed_after(|load| load.non_overlapping_series_triggers = 9_987), Some(3));
        for running in [0, 5_u32] {
            let load = TopicLoad { pause: Some(Default::default()), running: running.into(), ..burst(NOW, 9_990) };
            assert_eq!(handlers_needed(&load, NOW), Some(running));
        }
    }

    #[test]
    fn jobs_behind_keys_count_with_at_most_one_handler_for_each_key() {
        for (keys, expected) in [(990, 100), (60, 60), (1, 1), (0, 0)] {
            let blocked_cells = burst(NOW + MINUTE, 9_990 - keys).cells;
            assert_eq!(handlers_needed(&TopicLoad { blocked_cells, ..burst(NOW + MINUTE, keys) }, NOW), Some(expected));
        }
        for (longest_blocked_ms, expected) in [(0, 100), (60 * MINUTE, 10)] {
            let load = TopicLoad { due_blocked: 9_000, longest_blocked_ms, ..burst(NOW, 990) };
            assert_eq!(handlers_needed(&load, NOW), Some(expected));
        }
    }

    #[test]
    fn a_long_target_leaves_enough_handlers_for_the_rate_of_series() {
        for (period_minutes, steady_occurrences_per_minute, expected) in [(1, 2_990, 50), (5, 0, 10)] {
            let runs = 24 * 60 / period_minutes;
            let load = TopicLoad {
                lateness_target_ms: 60 * MINUTE,
                cells: (0..runs).flat_map(|run| burst(NOW + run * period_minutes * MINUTE, 2_990).cells).collect(),
                non_overlapping_series_triggers: (runs - 1) * 2_990,
                steady_occurrences_per_minute,
                ..burst(NOW, 0)
            };
            assert_eq!(handlers_needed(&load, NOW), Some(expected));
        }
    }

    #[test]
    fn running_jobs_keep_their_handlers_and_prefetched_ones_have_none() {
        let needed = |running| {
            let handlers_by_executor = [("worker".to_owned(), 16)].into();
            handlers_needed(&TopicLoad { running, handlers_by_executor, ..burst(NOW, 1) }, NOW)
        };
        assert_eq!([9, 1_000].map(needed), [Some(9), Some(16)]);
    }

    #[test]
    fn jobs_that_outlast_the_target_need_a_handler_each() {
        let load = TopicLoad { lateness_target_ms: 500, running: 3, ..burst(NOW, 40) };
        assert_eq!(handlers_needed(&load, NOW), Some(43));
    }

    #[test]
    fn immediate_jobs_add_to_a_burst() {
        let minutes = (1..=5).map(|age| (NOW - age * MINUTE, 1_800));
        assert_eq!(needed_after(|load| load.recent_activity.immediate_by_minute = minutes.collect()), Some(130));
    }

    #[test]
    fn the_speed_removes_only_the_wait_of_prefetched_jobs_from_the_run_time() {
        for (total_run_ms, attempts_per_second, handler_count, expected_ms) in
            [(105, 800.0, 4, 5.0), (105, 800.0, 0, 115.0), (105, 1.0, 4, 115.0), (1_990, 4.0, 4, 1_750.0)]
        {
            let speed = Some(ExecutorSpeed { attempts_per_second, is_top_speed: true, handler_count });
            let recent = RecentActivity { ended_attempts: 1, total_run_ms, speed, ..RecentActivity::default() };
            assert_eq!(handler_ms_per_job(&recent), Some(expected_ms), "{recent:?}");
        }
    }

    #[test]
    fn unknown_work_or_speed_is_no_number_and_built_in_topics_are_left_out() {
        let demands = |topic: &str, load, partitions_with_unknown_load| {
            let cluster = ClusterLoad {
                now: NOW,
                loads: [(("shop".to_owned(), topic.to_owned()), load)].into(),
                partition_count: 2,
                partitions_with_unknown_load,
                // A node that is down must not stop the scaling.
                is_activity_incomplete: true,
            };
            of_topics(&cluster).iter().map(|demand| demand.handlers).collect::<Vec<_>>()
        };
        assert_eq!(demands("gift.wrap", burst(NOW, 1), vec![]), [Some(1)]);
        assert!(demands("gift.send", burst(NOW, 1), vec![]).is_empty());
        assert_eq!(demands("mail", burst(NOW, 1), vec![1]), [None]);
        assert_eq!(demands("mail", TopicLoad { has_uncounted_series: true, ..burst(NOW, 1) }, vec![]), [None]);
        assert_eq!(demands("mail", TopicLoad::default(), vec![]), [None]);
        assert_eq!(needed_after(|load| load.recent_activity.is_run_time_of_failures = true), None);
    }

    #[test]
    fn the_cost_of_the_search_depends_on_its_result_and_not_on_the_number_of_jobs() {
        for max in [0, 1, 2, 77, u32::MAX] {
            for needed in (1..200_u32).chain([u32::MAX]) {
                let mut passes = 0;
                let found = least_sufficient(max, |handlers| {
                    passes += 1;
                    handlers >= needed
                });
                assert_eq!(found, needed.min(max));
                assert!(passes <= 2 * needed.ilog2() + 3, "{passes} passes for {needed} of {max}");
            }
        }
    }
}
