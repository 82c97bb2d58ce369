//! Advancing a virtual clock while an executor holds work, or has disappeared with it.

use std::time::Duration;

use node::time::clock::Clock;
use proto::admin::v1 as admin;
use proto::v1;
use scheduler::time::Timestamp;

use crate::support::{One, Work, advance_clock, after, poll_request, reason, replica, success, until, within};

const START_MS: u64 = 1_800_000_000_000;
const HOUR: i64 = 3_600;

async fn start() -> One {
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(START_MS));
    One::open(tempfile::tempdir().expect("a directory"), clock, |config| config.partition_count = 1).await
}

/// Advances the clock in a background task, so that the test can continue.
fn advance(one: &One, seconds: i64) -> tokio::task::JoinHandle<admin::AdvanceClockResponse> {
    let channel = one.channel.clone();
    tokio::spawn(async move { advance_clock(&channel, seconds).await })
}

fn now(answer: admin::AdvanceClockResponse) -> i64 {
    answer.now.expect("a moment").seconds - (START_MS / 1_000) as i64
}

/// Fails if the clock waits for an executor that is gone. Its lease expires only when the clock advances, so the call
/// would never return.
#[tokio::test(flavor = "multi_thread")]
async fn time_does_not_wait_for_an_executor_that_is_gone() {
    let one = start().await;
    let mut doomed = one.work("doomed", "t").await.remove(0);
    within(one.scheduler().schedule(after("x", "t", Duration::from_secs(60)))).await.expect("scheduled");
    let moving = advance(&one, 60);
    assert_eq!(doomed.deliveries().await[0].id, "x");
    assert!(!moving.is_finished(), "somebody is at work");
    // A killed executor sends nothing more on its connection.
    drop(doomed);
    assert_eq!(now(within(moving).await.expect("no panic")), 60);
    assert_eq!(one.get("x").await.state(), v1::TriggerState::Fired, "its lease has not run out");

    let mut heir = one.work("heir", "t").await.remove(0);
    let moving = advance(&one, HOUR);
    let again = heir.deliveries().await;
    assert_eq!((again[0].id.as_str(), again[0].attempt), ("x", 2));
    heir.report(again.iter().map(success).collect()).await;
    assert_eq!(now(within(moving).await.expect("no panic")), 60 + HOUR);
    let found = one.get("x").await;
    assert_eq!(found.state(), v1::TriggerState::Completed);
    // The trigger completed after the 30 s lease and the retry backoff, not at the end of the hour.
    let decided = found.receipt.and_then(|receipt| receipt.decided).expect("a time").seconds;
    let decided = decided - (START_MS / 1_000) as i64;
    assert!((90..150).contains(&decided), "{decided} s after the beginning");
}

/// An executor that lost only its stream reconnects with its leases, and the clock waits for it.
#[tokio::test(flavor = "multi_thread")]
async fn time_waits_for_an_executor_that_comes_back() {
    let one = start().await;
    let mut work = one.work("worker", "t").await.remove(0);
    within(one.scheduler().schedule(after("x", "t", Duration::from_secs(60)))).await.expect("scheduled");
    let moving = advance(&one, HOUR);
    let delivered = work.deliveries().await.remove(0);
    drop(work);
    let held = v1::HeldLease {
        id: delivered.id.clone(),
        generation: delivered.generation,
        token: delivered.token,
        attempt: delivered.attempt,
        ..Default::default()
    };
    let mut back = Work::open(one.executor(), "worker", "t", 0, vec![held]).await;
    assert_eq!(back.welcome.adopted.len(), 1);
    back.report(vec![success(&delivered)]).await;
    assert_eq!(back.results().await[0].verdict(), v1::OutcomeVerdict::Accepted);
    assert_eq!(now(within(moving).await.expect("no panic")), HOUR);
    let receipt = one.get("x").await.receipt.expect("a receipt");
    assert_eq!((receipt.attempt, receipt.decided), (1, receipt.fired), "no time has passed while it was away");
}

/// Fails if a polled delivery blocks the clock forever. The server cannot see whether its worker is still alive.
#[tokio::test(flavor = "multi_thread")]
async fn time_waits_for_a_poll_as_long_as_its_lease() {
    let one = start().await;
    let lease = Some(prost_types::Duration { seconds: 1, nanos: 0 });
    let limits = Some(v1::TopicLimits { lease, ..Default::default() });
    let update = v1::UpdateTopicRequest { name: "t".into(), limits, ..Default::default() };
    within(one.topics().update_topic(update)).await.expect("updated");
    within(one.scheduler().schedule(after("x", "t", Duration::ZERO))).await.expect("scheduled");
    let poll = poll_request("p", "t", 1, 10);
    let taken = within(one.executor().poll(poll)).await.expect("answered").into_inner().deliveries;
    assert_eq!(taken[0].id, "x");
    // Without the pause, the clock would also wait for the worker to take the retry.
    let pause = v1::PauseTopicRequest { name: "t".into(), ..Default::default() };
    within(one.topics().pause_topic(pause)).await.expect("paused");
    let begun = std::time::Instant::now();
    assert_eq!(now(advance(&one, HOUR).await.expect("no panic")), HOUR);
    assert!(begun.elapsed() >= Duration::from_secs(1), "somebody may have been at it");
    assert_eq!(one.get("x").await.attempt, 1, "and that counts");
}

/// Polls one trigger at a time and completes it, until the task is dropped.
fn poll_forever(one: &One) -> tokio::task::JoinSet<()> {
    let mut client = one.executor();
    let poll = poll_request("p", "t", 1, 1);
    tokio::task::JoinSet::from_iter([async move {
        while let Ok(answer) = client.poll(poll.clone()).await {
            for delivery in answer.into_inner().deliveries {
                let outcomes = vec![success(&delivery)];
                client
                    .complete(v1::CompleteRequest { executor: "p".into(), outcomes, omit_receipts: false })
                    .await
                    .expect("reported");
            }
        }
    }])
}

/// Returns the time of each trigger's completion, in milliseconds after the start.
async fn completion_times(one: &One, count: u64) -> Vec<u64> {
    let mut times = Vec::new();
    for number in 0..count {
        let trigger = one.get(&format!("x-{number}")).await;
        assert_eq!(trigger.state(), v1::TriggerState::Completed, "x-{number}");
        let at = trigger.receipt.and_then(|receipt| receipt.decided).expect("a time");
        times.push(at.seconds as u64 * 1_000 + at.nanos as u64 / 1_000_000 - START_MS);
    }
    times
}

#[tokio::test(flavor = "multi_thread")]
async fn time_waits_for_the_next_poll_of_a_worker() {
    let one = start().await;
    for number in 0..10 {
        let request = after(&format!("x-{number}"), "t", Duration::from_secs(60 * (number / 2 + 1)));
        within(one.scheduler().schedule(request)).await.expect("scheduled");
    }
    let _worker = poll_forever(&one);
    until(async || one.admin().status(admin::StatusRequest::default()).await.ok()?.into_inner().executors.pop()).await;
    within(advance(&one, HOUR)).await.expect("no panic");
    assert_eq!(completion_times(&one, 10).await, [1, 1, 2, 2, 3, 3, 4, 4, 5, 5].map(|minutes| minutes * 60_000));
}

/// Fires 12 triggers in two partitions, and then limits their topic to two deliveries per second.
async fn backlog_with_a_rate() -> One {
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(START_MS));
    let one = One::open(tempfile::tempdir().expect("a directory"), clock, |_| {}).await;
    for number in 0..12 {
        within(one.scheduler().schedule(after(&format!("x-{number}"), "t", Duration::ZERO))).await.expect("scheduled");
    }
    let limits = Some(v1::TopicLimits { rate_per_second: Some(2), ..Default::default() });
    let update = v1::UpdateTopicRequest { name: "t".into(), limits, ..Default::default() };
    within(one.topics().update_topic(update)).await.expect("updated");
    until(async || {
        let mut topics = one.partitions().into_iter().map(|partition| replica(partition).published_state().topics());
        topics.all(|all| all.iter().any(|it| it.name == "t" && it.settings.rate_milli_per_second > 0)).then_some(())
    })
    .await;
    one
}

async fn assert_backlog_is_paced(one: &One) {
    within(advance(one, HOUR)).await.expect("no panic");
    let mut times = completion_times(one, 12).await;
    times.sort_unstable();
    assert!(times.windows(3).all(|three| three[2] - three[0] >= 1_000), "faster than the rate: {times:?}");
    assert!(times[11] <= 11_000, "slower than the rate: {times:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fired_backlog_goes_to_a_stream_at_the_rate_of_its_topic() {
    let one = backlog_with_a_rate().await;
    let mut workers = tokio::task::JoinSet::new();
    for mut work in one.work("worker", "t").await {
        workers.spawn(async move {
            loop {
                if let v1::work_response::Message::Deliveries(found) = work.next().await {
                    work.report(found.deliveries.iter().map(success).collect()).await;
                }
            }
        });
    }
    assert_backlog_is_paced(&one).await;
}

/// The worker polls one partition at a time, so it never has a poll open in both.
#[tokio::test(flavor = "multi_thread")]
async fn a_fired_backlog_goes_to_a_polling_worker_at_the_rate_of_its_topic() {
    let one = backlog_with_a_rate().await;
    let _worker = poll_forever(&one);
    until(async || one.admin().status(admin::StatusRequest::default()).await.ok()?.into_inner().executors.pop()).await;
    assert_backlog_is_paced(&one).await;
}

/// Fails if the client puts its own machine's time into request ids, or if a response does not carry the server's time.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_after_a_clock_advance_is_not_too_old() {
    let one = start().await;
    for id in ["x", "y"] {
        within(one.scheduler().schedule(after(id, "t", Duration::from_secs(10 * 86_400)))).await.expect("scheduled");
    }
    within(advance(&one, 48 * HOUR)).await.expect("no panic");
    let address = one.server.addresses().client.to_string();
    let client = client::Client::builder().endpoints([address]).connect_lazy().expect("a client");
    let cancel = |id: &str| v1::CancelRequest { id: id.into(), ..Default::default() };
    within(client.cancel(cancel("x"))).await.expect("cancelled");
    let both = within(client.batch_cancel(vec![cancel("x"), cancel("y")])).await.expect_err("x has ended");
    let reasons = both.results().iter().map(|one| one.as_ref().err().and_then(client::Error::reason).cloned());
    assert_eq!(reasons.collect::<Vec<_>>(), [Some(client::Reason::AlreadyEnded), None]);
    one.stop().await;
}

/// Fails if `Debounce` counts its quiet period from a held clock. The trigger would then fire immediately when the
/// clock jumps.
#[tokio::test(flavor = "multi_thread")]
async fn debounce_is_rejected_while_time_is_held() {
    let one = start().await;
    let quiet = Some(prost_types::Duration { seconds: HOUR, nanos: 0 });
    let call = v1::DebounceRequest { id: "x".into(), topic: "t".into(), quiet, ..Default::default() };
    until(async || one.scheduler().debounce(call.clone()).await.ok()).await;
    let proposer = one.server.node().partitions()[0].proposer();
    // A single node trusts its own clock, so each entry ends the hold.
    let refused = until(async || {
        proposer.set_clock_hold_reason(Some("clocks differ".into()));
        one.scheduler().debounce(call.clone()).await.err()
    })
    .await;
    assert_eq!(reason::<()>(Err(refused)), (tonic::Code::Unavailable, "CLOCK_HELD".into()));
    proposer.set_clock_hold_reason(None);
    within(one.scheduler().debounce(call)).await.expect("taken again");
    one.stop().await;
}
