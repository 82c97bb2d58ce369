//! Shutdowns that interrupt handlers, and handlers that end badly.

use proto::v1::SnoozeCause;
use tokio::sync::mpsc;

use super::*;

fn is_interruption(outcome: &proto::v1::DeliveryOutcome) -> bool {
    matches!(&outcome.outcome, Some(delivery_outcome::Outcome::Snooze(snooze))
        if snooze.cause() == SnoozeCause::Interrupted && !snooze.no_effect)
}

/// Returns a handler that never returns, and that passes its delivery to the test. The test then stands for a thread
/// that cannot be stopped.
fn lingering() -> (impl crate::Handler, mpsc::UnboundedReceiver<Delivery>) {
    let (sender, started) = mpsc::unbounded_channel();
    let handler = move |delivery: Delivery| {
        delivery.mark_no_effect();
        sender.send(delivery).expect("the test listens");
        std::future::pending::<Outcome>()
    };
    (handler, started)
}

#[tokio::test(start_paused = true)]
async fn the_drain_timeout_reports_a_job_when_it_has_really_ended() {
    for (ends_after, reported_after) in [(5, 5), (1_000, 12)] {
        let mut net = Net::with_one_leader();
        let (handler, mut started) = lingering();
        let builder = Executor::builder(net.client(&["a:1"])).handler("t", handler);
        let running = run(builder.drain_timeout(Duration::from_secs(2)));
        let mut session = net.session().await;
        session.welcome_in_epoch(1);
        session.lease_seconds = 600;
        session.deliver("t", "x", 1);
        let delivery = started.recv().await;
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(ends_after)).await;
            drop(delivery);
        });
        let begun = Instant::now();
        let stopping = tokio::spawn(running.stop());
        let outcomes = session.outcomes().await;
        assert!(is_interruption(&outcomes[0]), "{outcomes:?}");
        assert_eq!(begun.elapsed().as_secs(), reported_after);
        tokio::time::sleep(Duration::from_secs(1)).await;
        session.accept(&outcomes);
        let summary = stopping.await.expect("it does not panic");
        assert_eq!((summary.accepted, summary.aborted, summary.left), (1, 0, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn by_default_a_shutdown_waits_for_an_hour_or_for_a_later_time_limit() {
    for (lease, max_run_time, expected_s, is_interrupted) in
        [(600, 0, 3_600, true), (3_700, 0, 3_700, true), (600, 3_800, 3_800, false)]
    {
        let mut net = Net::with_one_leader();
        let (handler, mut started) = lingering();
        let running = run(Executor::builder(net.client(&["a:1"])).handler("t", handler));
        let mut session = net.session().await;
        session.welcome_in_epoch(1);
        session.lease_seconds = lease;
        let max_run_time = Some(prost_types::Duration { seconds: max_run_time, nanos: 0 });
        session.deliver_with("t", "x", proto::v1::Delivery { attempt: 1, max_run_time, ..Default::default() });
        started.recv().await;

        let begun = Instant::now();
        let stopping = tokio::spawn(running.stop());
        let outcomes = session.outcomes_after_extensions().await;
        assert_eq!(is_interruption(&outcomes[0]), is_interrupted, "{outcomes:?}");
        assert!(begun.elapsed().as_secs().abs_diff(expected_s) <= 1, "{:?}", begun.elapsed());
        session.accept(&outcomes);
        assert_eq!(stopping.await.expect("it does not panic").left, u64::from(is_interrupted));
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupt_ends_a_shutdown_even_if_the_cluster_is_gone() {
    for (is_shutting_down, is_reachable) in [(true, true), (false, true), (true, false)] {
        let mut net = Net::with_one_leader();
        let (handler, mut started) = lingering();
        let executor = Executor::builder(net.client(&["a:1"])).handler("t", handler).build().expect("valid settings");
        let shutdown = tokio::time::sleep(Duration::from_secs(if is_shutting_down { 10 } else { 1_000 }));
        let begun = Instant::now();
        let task = tokio::spawn(executor.run_with_interrupt(shutdown, tokio::time::sleep(Duration::from_secs(20))));
        let mut session = net.session().await;
        session.welcome_in_epoch(1);
        session.lease_seconds = 600;
        session.deliver("t", "x", 1);
        started.recv().await;
        if is_reachable {
            let outcomes = session.outcomes().await;
            assert!(is_interruption(&outcomes[0]), "{outcomes:?}");
            session.accept(&outcomes);
        } else {
            net.kill("a:1");
        }
        let summary = task.await.expect("it does not panic");
        assert_eq!((summary.accepted, summary.left), (u64::from(is_reachable), 1));
        assert!((20..=23).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    }
}

/// A value that panics when it is dropped, with a payload that does the same, this many times.
struct Bomb(u32);

impl Drop for Bomb {
    fn drop(&mut self) {
        if self.0 > 0 {
            std::panic::panic_any(Bomb(self.0 - 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn panics_in_destructors_lose_no_slot() {
    let mut net = Net::with_one_leader();
    let handler = |delivery: Delivery| async move {
        match delivery.id() {
            "in-payload" => std::panic::panic_any(Bomb(3)),
            "at-abort" => {
                let _bomb = Bomb(3);
                std::future::pending::<()>().await;
            }
            _ => {}
        }
    };
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", handler).concurrency(1));
    let mut session = net.session().await;
    session.welcome_in_epoch(1);
    for (id, error) in [("in-payload", "handler panicked"), ("at-abort", "its lease of 10 s could not")] {
        session.deliver("t", id, 1);
        let outcomes = session.outcomes().await;
        let text = if id == "at-abort" { snooze_text(&outcomes[0]) } else { retry_text(&outcomes[0]) };
        assert!(text.starts_with(error), "{outcomes:?}");
        session.accept(&outcomes);
        session.deliver("t", "fine", 1);
        let outcomes = session.outcomes().await;
        assert!(matches!(outcomes[0].outcome, Some(delivery_outcome::Outcome::Success(_))), "{outcomes:?}");
        session.accept(&outcomes);
    }
    assert_eq!(running.stop().await.accepted, 4);
}
