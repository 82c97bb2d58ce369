//! Tests of the deterministic runtime.

use super::*;

#[test]
fn the_runtime_passes_the_suite_of_openraft() {
    openraft_rt::testing::Suite::<Runtime>::test_all();
}

/// Fails if the tasks of a crashed process keep running, or if their wakers affect its successor.
#[test]
fn the_tasks_of_a_dead_process_are_gone() {
    begin([(Clock::default(), Rng::new(1)), (Clock::default(), Rng::new(2))]);
    let (tell, told) = oneshot::channel::<()>();
    let (done, mut is_done) = oneshot::channel::<()>();
    within(0, || {
        Runtime::spawn(async move {
            let _ = told.await;
            let _ = done.send(());
        })
    });
    assert_eq!(poll_one(), Some((0, 1)));
    kill(0);
    assert_eq!(is_done.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    let _ = tell.send(());
    assert_eq!(poll_one(), None);
    within(0, || Runtime::spawn(async {}));
    assert_eq!(poll_one(), Some((0, 2)), "numbers are not used again");
}

/// Fails if the poll order is the same for all seeds, or differs for the same seed.
#[test]
fn the_order_of_ready_tasks_follows_the_seed() {
    let order = |seed| {
        begin([(Clock::default(), Rng::new(seed))]);
        for _ in 0..8 {
            within(0, || Runtime::spawn(async {}));
        }
        std::iter::from_fn(poll_one).map(|(_, task)| task).collect::<Vec<_>>()
    };
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
}

/// Fails if a drifting clock ends a sleep early.
#[test]
fn a_wait_follows_the_local_clock() {
    begin([(Clock { offset: 0, drift_ppm: -20_000 }, Rng::new(1))]);
    let now = within(0, <Instant as openraft_rt::Instant>::now);
    within(0, || {
        Runtime::spawn(async move {
            Runtime::sleep_until(now + Duration::from_millis(120)).await;
        })
    });
    assert_eq!(poll_one(), Some((0, 1)));
    let [alarm] = alarms()[..] else { unreachable!("one wait") };
    // 120 ms, on a clock that is 2 % slow.
    assert_eq!(alarm.at, 122_401);
    advance(alarm.at);
    ring(0, alarm.timer);
    assert_eq!(poll_one(), Some((0, 1)));
    let [again] = alarms()[..] else { unreachable!("the clock is slower still") };
    advance(again.at);
    ring(0, again.timer);
    assert_eq!((poll_one(), alarms(), poll_one()), (Some((0, 1)), vec![], None));
}
