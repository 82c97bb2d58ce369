use scheduler::dispatcher::ErrorCount;

use super::*;

const HOUR: u64 = 3_600_000;
/// The start of the tests' first minute.
const T0: u64 = 1_000 * HOUR;

fn at(ms: u64) -> Timestamp {
    Timestamp::from_millis(T0 + ms)
}

/// Records attempts that `handlers` run back to back from `from_ms` on, and deals them out to the nodes.
fn burst(nodes: &[ActivityHistory], from_ms: u64, count: u64, (handlers, run_ms): (u64, u64), is_saturated: bool) {
    for number in 0..count {
        let began = from_ms + number / handlers * run_ms + number % handlers * run_ms / handlers;
        let mut minute = MinuteActivity {
            completed: 1,
            peak_handler_count: handlers as u32,
            ..MinuteActivity::empty_at(at(began + run_ms))
        };
        minute.count_attempt(T0 + began, T0 + began + run_ms, is_saturated);
        nodes[number as usize % nodes.len()].add("shop".into(), "mail".into(), [minute]);
    }
}

fn fail(history: &ActivityHistory, topic: &str, ms: u64, error: &str) {
    let errors = vec![ErrorCount { error: error.into(), count: 1, ..ErrorCount::default() }];
    history.add(
        "shop".into(),
        topic.into(),
        [MinuteActivity { failed: 1, errors, ..MinuteActivity::empty_at(at(ms)) }],
    );
}

fn recent(nodes: &[ActivityHistory], ms: u64) -> RecentActivity {
    let mut sum = NodeActivitySummary::default();
    for node in nodes {
        node.trim(at(ms));
        node.summaries(|_| true).into_iter().for_each(|summary| sum.add(summary));
    }
    sum.into_recent_activity()
}

fn nodes() -> [ActivityHistory; 3] {
    std::array::from_fn(|_| ActivityHistory::new(at(0)))
}

#[track_caller]
fn assert_speed(nodes: &[ActivityHistory], ms: u64, per_second: f64, is_limit: bool) {
    let speed = recent(nodes, ms).speed.expect("a speed");
    let is_close = (0.9..=1.01).contains(&(speed.attempts_per_second / per_second));
    assert!(is_close && speed.is_top_speed == is_limit, "expected {per_second}, got {speed:?}");
}

#[test]
fn the_speed_is_that_of_all_nodes_together() {
    for (count, handlers, run_ms) in [(400, 4, 10), (9_000, 8, 200), (3_000, 2, 500), (400, 20, 300_000)] {
        let nodes = nodes();
        burst(&nodes, 59_500, count, (handlers, run_ms), true);
        assert_speed(&nodes, 3 * HOUR, handlers as f64 * 1_000.0 / run_ms as f64, true);
    }
}

/// Fails if the idle time between attempts counts, or if the speeds of the nodes are added up.
#[test]
fn light_load_proves_only_one_handler() {
    let nodes = nodes();
    for number in 0..6 {
        burst(&nodes[number % 3..], number as u64 * 10_000, 1, (1, 1_999), false);
    }
    assert_speed(&nodes, HOUR, 0.5, false);
}

#[test]
fn last_night_counts_until_newer_work_contradicts_it() {
    let nodes = nodes();
    burst(&nodes, 0, 2_000, (10, 100), true);
    for minute in 10..1_400 {
        burst(&nodes, minute * MinuteActivity::MINUTE_MS, 1, (1, 100), false);
    }
    assert_speed(&nodes, 24 * HOUR, 100.0, true);
    burst(&nodes, 24 * HOUR, 3_000, (30, 100), false);
    assert_speed(&nodes, 25 * HOUR, 300.0, false);
    burst(&nodes, 25 * HOUR, 3_000, (1, 1_000), false);
    assert_speed(&nodes, 26 * HOUR, 1.0, false);
    burst(&nodes, 26 * HOUR, 1_000, (2, 1_000), true);
    assert_speed(&nodes, 27 * HOUR, 2.0, true);
    assert_speed(&nodes, 200 * HOUR, 2.0, true);
    burst(&nodes, 200 * HOUR, 1, (1, 1_000), false);
    assert_speed(&nodes, 201 * HOUR, 1.0, false);
}

#[test]
fn a_few_slow_jobs_replace_many_earlier_fast_ones() {
    let nodes = nodes();
    burst(&nodes, 0, 2_000, (10, 20), true);
    burst(&nodes[2..], HOUR, 3, (1, 10_000), false);
    assert_speed(&nodes, 2 * HOUR, 0.1, false);
    assert_eq!(recent(&nodes, 2 * HOUR).total_run_ms, 30_000);
}

/// Records a minute in which 600 attempts fail.
fn outage(history: &ActivityHistory, ms: u64, run_ms: u64) {
    let mut minute = MinuteActivity { failed: 600, ..MinuteActivity::empty_at(at(ms)) };
    (0..600).for_each(|_| minute.count_attempt(T0 + ms, T0 + ms + run_ms, true));
    history.add("shop".into(), "mail".into(), [minute]);
}

#[test]
fn failures_can_lengthen_the_run_time_but_not_shorten_it() {
    for (successes, failure_ms, expected_ms) in [(20, 2, 1_000.0), (20, 9_000, 9_000.0), (0, 2, 2.0)] {
        let nodes = nodes();
        burst(&nodes[..1], 0, successes, (4, 1_000), false);
        outage(&nodes[1], HOUR, failure_ms);
        let found = recent(&nodes, 2 * HOUR);
        assert_eq!((found.mean_run_ms(), found.is_run_time_of_failures), (Some(expected_ms), successes == 0));
    }
}

#[test]
fn restarts_keep_the_speed_but_no_outcome_and_no_error() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("SPEEDS");
    let start = || [ActivityHistory::new(at(0)).with_saved_speeds(dir.path())];
    let mut nodes = start();
    burst(&nodes, 0, 2_000, (10, 100), true);
    outage(&nodes[0], HOUR, 2);
    fail(&nodes[0], "mail", HOUR, "010-1234-5678");
    for _ in 0..2 {
        nodes[0].save_speeds(dir.path());
        assert!(!String::from_utf8_lossy(&std::fs::read(&file).unwrap()).contains("010-1234"));
        nodes = start();
        assert_speed(&nodes, 24 * HOUR, 100.0, true);
        let found = recent(&nodes, 24 * HOUR);
        assert_eq!((found.mean_run_ms(), found.completed, found.failed), (Some(100.0), 0, 0));
    }
    std::fs::write(file, "damaged").unwrap();
    assert_eq!(recent(&start(), HOUR).mean_run_ms(), None);
}

#[test]
fn a_limit_is_that_of_the_latest_capacity() {
    let nodes = nodes();
    burst(&nodes, 0, 2_000, (10, 100), true);
    burst(&nodes, HOUR, 100, (1, 100), true);
    assert_speed(&nodes, 2 * HOUR, 10.0, true);
}

#[test]
fn failures_last_until_successes_on_any_node_replace_them() {
    for (after_ms, successes, failed) in [(0, 0, 200), (60_000, 2, 200), (60_000, 3, 0), (HOUR, 1, 0)] {
        let nodes = nodes();
        (0..200).for_each(|_| fail(&nodes[0], "mail", 0, "rejected"));
        burst(&nodes[1..], after_ms, successes, (1, 10), false);
        assert_eq!(recent(&nodes, 200 * HOUR).failed, failed, "{successes} after {after_ms} ms");
    }
}

#[test]
fn failures_replace_successes_unless_they_can_be_retries() {
    for (failed_before, failed_since, completed) in [(0, 50, 0), (0, 10, 600), (6, 50, 600)] {
        let nodes = nodes();
        burst(&nodes, 0, 600, (1, 10), false);
        (0..failed_before).for_each(|_| fail(&nodes[0], "mail", 0, "rejected"));
        (0..failed_since).for_each(|_| fail(&nodes[1], "mail", 300_000, "rejected"));
        assert_eq!(recent(&nodes, HOUR).completed, completed, "{failed_before}, then {failed_since} failures");
    }
}

#[test]
fn a_frequent_error_is_found_among_different_ones_and_expires() {
    let nodes = [ActivityHistory::new(at(0))];
    burst(&nodes, 0, 10, (1, 10), true);
    for number in 0..1_000 {
        fail(&nodes[0], "mail", 0, &if number > 500 && number % 5 == 0 { "full".into() } else { number.to_string() });
    }
    let found = recent(&nodes, MinuteActivity::MINUTE_MS);
    assert_eq!((found.failed, &*found.most_frequent_error), (1_000, "full"));
    assert!(recent(&nodes, 6 * HOUR + 1).speed.is_some());
    assert!(!format!("{:?}", nodes[0]).contains("full"), "the minute stays as evidence, but without its errors");
}

#[test]
fn busy_topics_share_the_limits_and_leave_room_for_quiet_ones() {
    let history = ActivityHistory::new(at(0));
    fail(&history, "gone", 0, "old");
    fail(&history, "quiet", MinuteActivity::MINUTE_MS, "rare");
    for (minute, topic) in (0..100).flat_map(|minute| (0..10).map(move |topic| (minute, topic))) {
        (0..20).for_each(|error| {
            fail(&history, &format!("t{topic}"), minute * MinuteActivity::MINUTE_MS, &error.to_string())
        });
    }
    let now = at(100 * MinuteActivity::MINUTE_MS);
    history.trim_to(now, &HistoryLimits { topics: 11, minutes: 201, errors: 101 });
    let kept = |topic| {
        let (since, minutes) = history.retention_start_and_minutes("shop", topic, now);
        (since.max(at(0)), minutes.len(), minutes.iter().map(|minute| minute.errors.len()).sum::<usize>())
    };
    assert_eq!(
        ["gone", "quiet", "t3"].map(kept),
        [(at(0), 0, 0), (at(0), 1, 1), (at(80 * MinuteActivity::MINUTE_MS), 20, 10)]
    );
    assert_eq!(history.topics.lock().values().map(|topic| topic.minutes.len()).sum::<usize>(), 201);
}

#[test]
fn the_rate_of_immediate_triggers_is_that_of_all_nodes_and_expires() {
    let nodes = nodes();
    for (number, immediate) in (0..).zip([10, 20, 9_000, 30, 40, 1]) {
        let minute = MinuteActivity { immediate, ..MinuteActivity::empty_at(at(number * MinuteActivity::MINUTE_MS)) };
        nodes.iter().for_each(|node| node.add("shop".into(), "mail".into(), [minute.clone()]));
    }
    assert_eq!([301_000, HOUR].map(|ms| recent(&nodes, ms).immediate_per_minute(T0 + ms)), [90, 0]);
}

/// Fails if a backlog that moves to another node within a minute is counted twice.
#[test]
fn only_simultaneous_samples_add_up() {
    let nodes = nodes();
    let mut sum = Vec::new();
    for (node, ms, count) in [(0, 1_000, 70), (1, 1_004, 5), (2, 21_000, 60)] {
        nodes[node].record_backlog_sample("shop", "mail", at(ms), count);
    }
    nodes
        .iter()
        .flat_map(|node| node.retention_start_and_minutes("shop", "mail", at(HOUR)).1)
        .for_each(|minute| insert_or_merge_minute(&mut sum, minute));
    assert_eq!(sum[0].backlog_samples, [75, 0, 60]);
}
