//! Tests the runtime under a paused clock, with servers and handlers that are slow, faulty or gone.

mod fake;
mod outputs;
mod pools;
mod stopping;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proto::v1::{delivery_outcome, work_request};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic_types::StatusExt;

use crate::{Builder, Delivery, Executor, Outcome, Summary};
use fake::Net;

/// A running executor, and the means to stop it.
struct Running {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Summary>,
}

fn run(builder: Builder) -> Running {
    let executor = builder.build().expect("settings are right");
    let (stop, stopped) = oneshot::channel::<()>();
    let shutdown = async { stopped.await.unwrap_or(()) };
    Running { stop, task: tokio::spawn(executor.run(shutdown)) }
}

impl Running {
    async fn stop(self) -> Summary {
        self.stop.send(()).expect("it runs");
        self.task.await.expect("it does not panic")
    }
}

fn retry_text(outcome: &proto::v1::DeliveryOutcome) -> &str {
    match &outcome.outcome {
        Some(delivery_outcome::Outcome::Retry(failure)) => &failure.error,
        other => panic!("not a retry: {other:?}"),
    }
}

fn snooze_text(outcome: &proto::v1::DeliveryOutcome) -> &str {
    match &outcome.outcome {
        Some(delivery_outcome::Outcome::Snooze(snooze)) => &snooze.reason,
        other => panic!("not a snooze: {other:?}"),
    }
}

async fn succeed(_: Delivery) -> Outcome {
    Outcome::Success
}

/// Fails if the executor awaits a handler instead of spawning it.
#[tokio::test(start_paused = true)]
async fn handlers_that_panic_hang_or_are_late_delay_no_others() {
    let mut net = Net::with_one_leader();
    let handler = |delivery: Delivery| async move {
        match delivery.id() {
            "panics" => panic!("the bell is broken"),
            "hangs" => std::future::pending().await,
            "late" => tokio::time::sleep(Duration::from_secs(60)).await,
            _ => {}
        }
        Outcome::Success
    };
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", handler));
    let mut session = net.session().await;
    session.welcome();
    let begun = Instant::now();
    for id in ["panics", "hangs", "late", "fine-1", "fine-2"] {
        session.deliver("t", id, 1);
    }
    let mut outcomes = Vec::new();
    while outcomes.len() < 3 {
        outcomes.extend(session.outcomes().await);
    }
    assert!(begun.elapsed() < Duration::from_millis(100), "{:?}", begun.elapsed());
    session.accept(&outcomes);
    let panicked = outcomes.iter().find(|o| o.id == "panics").expect("it was reported");
    assert_eq!(retry_text(panicked), "handler panicked: the bell is broken");
    assert_eq!(outcomes.iter().filter(|o| o.id.starts_with("fine")).count(), 2);

    let mut expired = Vec::new();
    while expired.len() < 2 {
        expired.extend(session.outcomes().await);
    }
    assert_eq!(begun.elapsed().as_millis() / 100, 95, "{:?}", begun.elapsed());
    expired.iter().for_each(|o| assert_eq!(snooze_text(o), "its lease of 10 s could not be extended in time"));
    session.accept(&expired);
    let summary = running.stop().await;
    assert_eq!((summary.started, summary.accepted, summary.aborted, summary.left), (5, 5, 2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_report_follows_the_leadership() {
    let mut net = Net::with(&["a:1", "b:1"]);
    net.lead(0, "a:1", 1);
    let running = run(Executor::builder(net.client(&["a:1", "b:1"])).handler("t", succeed));
    let mut session = net.session().await;
    session.welcome();
    session.deliver("t", "x", 1);
    let first = session.outcomes().await;
    // The leader is killed before it responds, and the election takes some time.
    net.kill("a:1");
    let begun = Instant::now();
    tokio::time::sleep(Duration::from_millis(800)).await;
    net.lead(0, "b:1", 2);
    let mut session = net.session().await;
    assert_eq!(session.node, "b:1");
    assert_eq!(session.hello.held[0].id, "x");
    // In virtual time, the longest pause is 400 ms, both between tries and between requests for leaders.
    assert!(begun.elapsed() <= Duration::from_secs(2), "{:?}", begun.elapsed());
    session.welcome();
    let again = session.outcomes().await;
    assert_eq!(again, first);
    session.accept(&again);
    let summary = running.stop().await;
    assert_eq!((summary.accepted, summary.started, summary.left), (1, 1, 0));
}

/// Fails if an executor asks only the addresses that it was started with.
#[tokio::test(start_paused = true)]
async fn one_address_is_enough_when_its_node_dies() {
    let mut net = Net::with(&["a:1", "b:1"]);
    net.lead(0, "a:1", 1);
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", succeed));
    net.session().await.welcome();
    net.kill("a:1");
    net.lead(0, "b:1", 2);
    let mut session =
        tokio::time::timeout(Duration::from_secs(10), net.session()).await.expect("it finds the other node");
    assert_eq!(session.node, "b:1");
    session.welcome();
    session.deliver("t", "x", 1);
    let outcomes = session.outcomes().await;
    session.accept(&outcomes);
    let summary = running.stop().await;
    assert_eq!((summary.partitions, summary.accepted), (1, 1));
}

/// Fails if an executor that gets no work does not report it, or if it retries many times a second at a node that
/// rejects it.
#[tokio::test(start_paused = true)]
async fn connection_problems_are_reported_to_the_observer() {
    let mut net = Net::with(&[]);
    let (reporter, mut reports) = tokio::sync::mpsc::unbounded_channel();
    let begin = |net: &Net| {
        let reporter = reporter.clone();
        let builder = Executor::builder(net.client(&["a:1"])).handler("t", succeed);
        run(builder.observe_trouble(move |trouble| {
            reporter.send(trouble.map(|trouble| trouble.message.clone())).expect("the test listens");
        }))
    };
    // A missing report must fail the test, not hang it.
    let mut next =
        async || tokio::time::timeout(Duration::from_secs(90), reports.recv()).await.expect("a word").expect("it runs");
    let running = begin(&net);
    let report = next().await.expect("trouble");
    assert_eq!(report, "no work: no connection to http://a:1: connection refused");
    assert_eq!(running.stop().await.partitions, 0);

    net = Net::with(&["a:1"]);
    net.lead(0, "a:1", 1);
    let mut details = tonic_types::ErrorDetails::new();
    details.set_error_info("PERMISSION_DENIED", "bosingak", std::collections::HashMap::new());
    let status = tonic::Status::with_error_details(tonic::Code::PermissionDenied, "a reader may not", details);
    *net.refusal.lock() = Some(status);
    let running = begin(&net);
    let begun = Instant::now();
    for minute in 0..3 {
        let report = next().await.expect("trouble");
        assert_eq!(report, "no work from partition 0: a reader may not (PERMISSION_DENIED)");
        assert_eq!(begun.elapsed().as_secs(), minute * 60);
    }
    *net.refusal.lock() = None;
    let session = net.session().await;
    session.welcome();
    assert_eq!(next().await, None);
    let summary = running.stop().await;
    assert!(summary.partitions == 1 && summary.streams <= 45, "{summary:?}");

    net = Net::with(&["a:1"]);
    net.lead(0, "a:1", 1);
    *net.refusal.lock() = Some(tonic::Status::permission_denied("a reader may not"));
    let running = begin(&net);
    next().await.expect("trouble");
    // The shutdown waits for a stream that is being opened.
    *net.refusal.lock() = None;
    let _unanswered = net.session().await;
    running.stop().await;
    assert!(reports.try_recv().is_err(), "a shutdown does not end the problem");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_stopped_but_connected_is_left() {
    let mut net = Net::with(&["a:1", "b:1"]);
    net.lead(0, "a:1", 1);
    let running = run(Executor::builder(net.client(&["b:1"])).handler("t", succeed));
    let old = net.session().await;
    old.welcome();
    net.lead(0, "b:1", 2);
    let begun = Instant::now();
    let new = net.session().await;
    assert_eq!(new.node, "b:1");
    assert!(begun.elapsed() <= Duration::from_secs(2), "{:?}", begun.elapsed());
    new.welcome();
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_server_that_sends_no_welcome_is_tried_again() {
    let mut net = Net::with_one_leader();
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", succeed));
    let silent = net.session().await;
    let begun = Instant::now();
    let second = net.session().await;
    assert!((4..6).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    drop(silent);
    second.welcome();
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_executor_waits_for_the_first_leaders() {
    let mut net = Net::with(&["a:1"]);
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", succeed));
    tokio::time::sleep(Duration::from_secs(30)).await;
    for partition in 0..3 {
        net.lead(partition, "a:1", 1);
    }
    let mut partitions = Vec::new();
    for _ in 0..3 {
        let session = net.session().await;
        session.welcome();
        partitions.push(session.hello.partition);
    }
    partitions.sort();
    assert_eq!(partitions, [0, 1, 2]);
    running.stop().await;
}

/// Fails if the shutdown does not drain: the report would be lost with the process.
#[tokio::test(start_paused = true)]
async fn a_shutdown_finishes_running_work() {
    let mut net = Net::with_one_leader();
    let handler = |_: Delivery| async {
        tokio::time::sleep(Duration::from_secs(5)).await;
    };
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", handler));
    let mut session = net.session().await;
    session.welcome();
    session.deliver("t", "x", 1);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let stopping = tokio::spawn(running.stop());
    assert!(matches!(session.receive().await, Some(work_request::Message::Drain(_))));
    let outcomes = session.outcomes().await;
    assert!(!stopping.is_finished(), "the report is not durable yet");
    session.accept(&outcomes);
    let summary = stopping.await.expect("it does not panic");
    assert_eq!((summary.accepted, summary.left), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn by_default_a_shutdown_waits_for_a_long_job_and_releases_the_rest() {
    let mut net = Net::with_one_leader();
    let handler = |_: Delivery| tokio::time::sleep(Duration::from_secs(100));
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", handler).concurrency(1));
    let mut session = net.session().await;
    session.welcome_in_epoch(1);
    session.lease_seconds = 120;
    session.deliver("t", "runs", 1);
    session.deliver("t", "waits", 1);
    tokio::time::sleep(Duration::from_millis(100)).await;
    let stopping = tokio::spawn(running.stop());
    let released = session.outcomes().await;
    assert_eq!(released[0].outcome, Some(delivery_outcome::Outcome::Release(proto::v1::Release { no_effect: true })));
    session.accept(&released);
    let finished = session.outcomes().await;
    assert!(matches!(finished[0].outcome, Some(delivery_outcome::Outcome::Success(_))), "{finished:?}");
    session.accept(&finished);
    let summary = stopping.await.expect("it does not panic");
    assert_eq!((summary.started, summary.accepted, summary.left), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_leader_is_reached_through_the_given_address() {
    let mut net = Net::with(&["balancer:1"]);
    net.lead(0, "private:1", 1);
    let _running = run(Executor::builder(net.client(&["balancer:1"])).handler("t", succeed));
    let session = tokio::time::timeout(Duration::from_secs(10), net.session()).await.expect("it falls back");
    assert!(!session.hello.direct && session.hello.instance != 0, "{:?}", session.hello);
}

#[tokio::test(start_paused = true)]
async fn the_restored_cluster_is_found_again_while_an_old_node_answers() {
    let mut net = Net::with(&["old:1", "restored:1"]);
    net.epochs.lock().extend([("old:1".to_owned(), 2), ("restored:1".to_owned(), 2)]);
    net.lead(0, "restored:1", 1);
    let _running = run(Executor::builder(net.client(&["old:1", "restored:1"])).handler("t", succeed));
    let first = net.session().await;
    first.welcome_in_epoch(2);
    // From now on, the node that the executor asks belongs to the old cluster.
    net.epochs.lock().insert("old:1".to_owned(), 1);
    net.lead(0, "old:1", 9);
    drop(first);
    let mut old = net.session().await;
    assert_eq!(old.node, "old:1");
    old.welcome_in_epoch(1);
    old.deliver("t", "x", 1);
    assert_eq!(old.receive().await, None);
    assert_eq!(net.session().await.node, "restored:1");
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_at_its_timeout() {
    let mut net = Net::with_one_leader();
    let builder = Executor::builder(net.client(&["a:1"])).handler("t", succeed);
    let running = run(builder.drain_timeout(Duration::from_secs(3)));
    let mut session = net.session().await;
    session.welcome();
    session.deliver("t", "x", 1);
    session.outcomes().await;
    let begun = Instant::now();
    let summary = running.stop().await;
    assert_eq!((begun.elapsed().as_secs(), summary.left), (3, 1));
}

#[tokio::test(start_paused = true)]
async fn many_outcomes_share_messages_and_credit_comes_back() {
    let mut net = Net::with_one_leader();
    let started = Arc::new(AtomicUsize::new(0));
    let count = started.clone();
    let handler = move |_: Delivery| {
        count.fetch_add(1, Ordering::Relaxed);
        async { tokio::time::sleep(Duration::from_millis(20)).await }
    };
    let builder = Executor::builder(net.client(&["a:1"])).handler("t", handler);
    let running = run(builder.concurrency(200).max_in_flight(200));
    let mut session = net.session().await;
    assert_eq!(session.hello.max_in_flight, 200);
    session.welcome();
    for n in 0..200 {
        session.deliver("t", &format!("x-{n}"), 1);
    }
    let (mut reports, mut outcomes, mut credit) = (0, Vec::new(), 0);
    while outcomes.len() < 200 || credit < 200 {
        match session.receive().await.expect("the executor is there") {
            work_request::Message::Outcomes(report) => {
                reports += 1;
                outcomes.extend(report.outcomes);
            }
            work_request::Message::Credit(more) => credit += more.deliveries,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!((outcomes.len(), credit, started.load(Ordering::Relaxed)), (200, 200, 200));
    assert!(reports <= 20, "{reports} messages for 200 outcomes");
    session.accept(&outcomes);
    assert_eq!(running.stop().await.accepted, 200);
}

#[tokio::test(start_paused = true)]
async fn a_rejected_outcome_is_counted_and_not_sent_again() {
    let mut net = Net::with_one_leader();
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", succeed));
    let mut session = net.session().await;
    session.welcome();
    session.deliver("t", "refused", 1);
    let refused = session.outcomes().await.remove(0);
    session.reject(&refused);
    session.deliver("t", "fine", 1);
    let outcomes = session.outcomes().await;
    assert_eq!(outcomes.iter().map(|one| one.id.as_str()).collect::<Vec<_>>(), ["fine"]);
    session.accept(&outcomes);
    let summary = running.stop().await;
    assert_eq!((summary.accepted, summary.refused, summary.left), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn invalid_settings_are_rejected_with_their_limits() {
    let net = Net::with(&["a:1"]);
    let builder = || Executor::builder(net.client(&["a:1"])).handler("t", succeed);
    let error = builder().concurrency(0).build().err().expect("refused").to_string();
    assert_eq!(error, "concurrency: 0 is not in the range 1 to 65536");
    let error = builder().max_in_flight(70_000).build().err().expect("refused").to_string();
    assert_eq!(error, "max_in_flight: 70000 is not in the range 1 to 65536");
    let error = Executor::builder(net.client(&["a:1"])).build().err().expect("refused").to_string();
    assert!(error.contains("at least one topic"), "{error}");
}
