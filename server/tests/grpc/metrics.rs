//! The metrics that a node exports to Prometheus.

use std::time::Duration;

use proto::v1;

use crate::support::{One, Work, after, outcome, page, until};

/// A metric name, a label, and a check that the value is plausible after the test's calls.
type Expected = (&'static str, &'static str, fn(f64) -> bool);

const GAUGES: &[Expected] = &[
    ("bosingak_forecast_triggers", "hours_ahead=\"0\"", |count| count == 1.0),
    ("bosingak_forecast_triggers", "hours_ahead=\"2\"", |count| count == 2.0),
    ("bosingak_forecast_triggers", "hours_ahead=\"23\"", |count| count == 0.0),
    ("bosingak_executor_capacity", "", |credit| credit == 100.0),
    ("bosingak_dead_letters", "partition=\"0\"", |count| count == 1.0),
    ("bosingak_canary_age_seconds", "partition=\"0\"", |age| (0.0..35.0).contains(&age)),
    ("bosingak_raft_snapshot_age_seconds", "partition=\"0\"", |age| (0.0..60.0).contains(&age)),
    ("process_resident_memory_bytes", "", |bytes| bytes > 0.0),
    ("bosingak_rocksdb_block_cache_bytes", "", |bytes| bytes > 0.0),
    ("bosingak_rocksdb_compaction_pending_bytes", "", |bytes| bytes >= 0.0),
    ("bosingak_rocksdb_write_stopped", "", |stopped| stopped == 0.0),
];

const COUNTERS: &[Expected] = &[
    ("process_cpu_seconds_total", "", |seconds| seconds.fract() > 0.0),
    ("bosingak_lease_expired_total", "", |count| count >= 1.0),
    ("bosingak_late_triggers_total", "cause=\"executor\"", |count| count >= 0.0),
    ("bosingak_late_triggers_total", "cause=\"no_leader\"", |count| count >= 0.0),
];

/// Each metric appears once, with help text, the right type and a plausible value.
///
/// Fails if `scrape::render_scrape_time_metrics` omits a gauge, or if a gauge counts canaries.
#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_described_and_correct() {
    let one = One::start_with(|config| {
        config.partition_count = 1;
        config.late_bound = Duration::from_millis(10);
    })
    .await;
    let mut scheduler = one.scheduler();
    for (id, minutes) in [("soon", 30), ("later-1", 150), ("later-2", 160), ("tomorrow", 40 * 60)] {
        scheduler.schedule(after(id, "t", Duration::from_secs(60 * minutes))).await.expect("scheduled");
    }
    let retry = v1::RetryPolicy { max_attempts: 1, ..Default::default() };
    let once = v1::ScheduleRequest { retry: Some(retry), ..after("dead", "t", Duration::ZERO) };
    scheduler.schedule(once).await.expect("scheduled");
    scheduler.schedule(after("lost", "t", Duration::ZERO)).await.expect("scheduled");
    let mut work = Work::open(one.executor(), "worker", "t", 0, Vec::new()).await;
    let mut given = Vec::new();
    while given.len() < 2 {
        given.extend(work.deliveries().await);
    }
    let dead = given.iter().find(|delivery| delivery.id == "dead").expect("given");
    let failure = v1::Failure { error: "no luck".into(), ..Default::default() };
    work.report(vec![outcome(dead, v1::delivery_outcome::Outcome::Retry(failure))]).await;
    work.results().await;
    // The executor reconnects without its remaining delivery, so that lease ends.
    drop(work);
    let mut work = Work::open(one.executor(), "worker", "t", 0, Vec::new()).await;
    let again = work.deliveries().await.remove(0);
    assert_eq!((again.id.as_str(), again.attempt), ("lost", 2));
    work.report(vec![crate::support::success(&again)]).await;
    work.results().await;
    let credit = v1::work_request::Message::Credit(v1::Credit { deliveries: 1, ..Default::default() });
    work.requests.send(crate::support::request(credit)).await.expect("open");

    let kinds = [("gauge", GAUGES), ("counter", COUNTERS)];
    until(async || {
        let metrics = page(one.server.addresses().admin, "/metrics").await;
        for (kind, expected) in kinds {
            for (name, label, is_sensible) in expected {
                // Some metrics are updated only once per second.
                metrics.find(&format!("# TYPE {name} "))?;
                assert_eq!(metrics.matches(&format!("# TYPE {name} {kind}\n")).count(), 1, "TYPE of {name}");
                assert_eq!(metrics.matches(&format!("# HELP {name} ")).count(), 1, "HELP of {name}");
                let line =
                    metrics.lines().find(|line| line.starts_with(&format!("{name}{{")) && line.contains(label))?;
                let value: f64 = line.rsplit_once(' ')?.1.parse().ok()?;
                if !is_sensible(value) {
                    eprintln!("{line}");
                    return None;
                }
            }
        }
        Some(())
    })
    .await;
    let metrics = page(one.server.addresses().admin, "/metrics").await;
    let hours = metrics.lines().filter(|line| line.starts_with("bosingak_forecast_triggers{"));
    assert_eq!(hours.count(), 24);
    // The trigger that was retried after a second is late. The cause does not matter here.
    let late = metrics.lines().filter(|line| line.starts_with("bosingak_late_triggers_total{"));
    let late = late.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    assert!(late.sum::<f64>() >= 1.0, "{metrics}");
    assert!(!metrics.contains(" summary\n"), "a summary cannot be added up over nodes");
    one.stop().await;
}

/// Returns the sum of a metric's series that have this label.
fn sum(metrics: &str, name: &str, label: &str) -> f64 {
    let lines = metrics.lines().filter(|line| line.starts_with(&format!("{name}{{")) && line.contains(label));
    lines.map(|line| line.rsplit_once(' ').expect("a value").1.parse::<f64>().expect("a number")).sum()
}

/// Waits until each metric, with its label, has the expected sum.
async fn shows(one: &One, expected: &[(&str, &str, f64)]) {
    let mut reported = Vec::new();
    until(async || {
        let metrics = one.metrics().await;
        let found: Vec<_> =
            expected.iter().map(|&(name, label, _)| (name, label, sum(&metrics, name, label))).collect();
        if found != reported {
            eprintln!("{found:?}");
        }
        reported = found;
        (reported == expected).then_some(())
    })
    .await;
}

async fn schedule(one: &One, topic: &str, count: u32, minutes: u64) {
    let calls = (0..count).map(|number| async move {
        let request = after(&format!("{topic}-{minutes}-{number}"), topic, Duration::from_secs(60 * minutes));
        one.scheduler().schedule(request).await.expect("scheduled");
    });
    futures::future::join_all(calls).await;
}

async fn pause(one: &One, topic: &str) {
    let request = v1::PauseTopicRequest { name: topic.into(), ..Default::default() };
    one.topics().pause_topic(request).await.expect("paused");
}

#[tokio::test(flavor = "multi_thread")]
async fn overdue_and_waiting_include_triggers_that_the_dispatcher_has_not_read() {
    const OVERDUE: &str = "bosingak_overdue_triggers";
    const WAITING: &str = "bosingak_waiting_triggers";
    let one = One::start_with(|config| config.partition_count = 1).await;
    schedule(&one, "mail", 150, 0).await;
    schedule(&one, "mail", 3, 30).await;
    shows(&one, &[(OVERDUE, "", 150.0), (WAITING, "", 150.0), (WAITING, "no_executor", 150.0)]).await;

    // This executor takes 100 triggers and completes none.
    let _work = Work::open(one.executor(), "worker", "mail", 0, Vec::new()).await;
    shows(&one, &[(OVERDUE, "", 150.0), (WAITING, "", 50.0), (WAITING, "no_executor", 0.0)]).await;

    // Triggers that a pause holds back have not fired.
    schedule(&one, "held", 1, 30).await;
    pause(&one, "held").await;
    schedule(&one, "held", 7, 0).await;
    shows(&one, &[(OVERDUE, "", 150.0), (WAITING, "paused", 7.0)]).await;
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gauges_of_alerts_name_their_topic() {
    const NO_EXECUTOR: &str = "bosingak_topic_no_executor_triggers";
    const IN_FLIGHT: &str = "bosingak_topic_in_flight_triggers";
    const PAST_TARGET: &str = "bosingak_topic_past_target_seconds";
    let one = One::start_with(|config| config.partition_count = 1).await;
    for (topic, seconds) in [("mail", 3_600), ("sms", 1)] {
        let target = Some(prost_types::Duration { seconds, nanos: 0 });
        let request = v1::SetTopicTargetRequest { name: topic.into(), target, ..Default::default() };
        one.topics().set_topic_target(request).await.expect("set");
    }
    schedule(&one, "mail", 3, 0).await;
    schedule(&one, "mail", 1, 30).await;
    schedule(&one, "sms", 2, 0).await;
    until(async || (sum(&one.metrics().await, PAST_TARGET, "sms") > 0.0).then_some(())).await;
    shows(&one, &[(NO_EXECUTOR, "mail", 3.0), (NO_EXECUTOR, "sms", 2.0), (PAST_TARGET, "mail", 0.0)]).await;

    let _work = Work::open(one.executor(), "worker", "mail", 0, Vec::new()).await;
    shows(&one, &[(NO_EXECUTOR, "", 2.0), (IN_FLIGHT, "mail", 3.0), (IN_FLIGHT, "sms", 0.0)]).await;
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_is_unserved_if_it_is_due_within_the_hour_and_its_topic_needs_an_executor() {
    const UNSERVED: &str = "bosingak_unserved_triggers";
    let one = One::start().await;
    for topic in ["forgotten", "streamed", "polled", "paused"] {
        schedule(&one, topic, 4, 50).await;
    }
    schedule(&one, "forgotten", 2, 0).await;
    schedule(&one, "forgotten", 1, 70).await;
    schedule(&one, "later", 1, 70).await;
    shows(&one, &[(UNSERVED, "", 18.0)]).await;

    let streams = one.work("worker", "streamed").await;
    let poll =
        v1::PollRequest { executor: "poller".into(), topics: vec!["polled".into()], max: 9, ..Default::default() };
    one.executor().poll(poll).await.expect("polled");
    pause(&one, "paused").await;
    shows(&one, &[(UNSERVED, "", 6.0), (UNSERVED, r#"namespace="default",topic="forgotten""#, 6.0)]).await;

    drop(streams);
    shows(&one, &[(UNSERVED, "", 10.0), (UNSERVED, "streamed", 4.0)]).await;
    one.stop().await;
}
