//! The load generators: single calls, batches, streams, and open-loop arrivals.

mod change;
mod open;
mod stream;

use std::sync::Arc;
use std::time::{Duration, Instant};

use harness::call::Problem;
use harness::caller;
use proto::v1;
use tokio::task::JoinSet;

pub use change::{cancel, cancel_batch, found, reschedule, settle_cancel, settle_cancels};
pub use open::at_planned_times;
pub use stream::streams;

use crate::load::Load;
use crate::measure::histogram::Times;
use crate::measure::meter::Meter;
use crate::plan;
use crate::router::Router;

/// How long a call is retried before it counts as failed.
const CALL_WITHIN: Duration = Duration::from_secs(30);

/// Schedules one trigger with retries, and records the result in the oracle. Returns whether it succeeded.
pub async fn one(router: &Router, load: &Load, number: u64, due_ms: i64, burst: bool) -> bool {
    load.ask(&[number], |_| due_ms, burst);
    let request = load.request(number, due_ms);
    let partition = router.partition(&request.id);
    let answer = router.send(partition, CALL_WITHIN, |reason| load.oracle.lock().retry(reason), &request).await;
    match answer {
        Ok(response) => {
            acknowledge(load, number, &response);
            true
        }
        Err(problem) => {
            load.oracle.lock().fail(&problem.label());
            false
        }
    }
}

fn acknowledge(load: &Load, number: u64, response: &v1::ScheduleResponse) {
    let due_ms = checkers::convert::millis(response.due.as_ref());
    load.oracle.lock().acknowledge(number, response.generation, due_ms);
}

/// Runs `concurrency` callers, each making one call at a time, until the meter's period ends.
pub async fn singles(
    router: &Arc<Router>,
    load: &Arc<Load>,
    meter: &Arc<Meter>,
    concurrency: usize,
    due_ms: impl Fn(u64) -> i64 + Copy + Send + Sync + 'static,
) {
    let mut callers = JoinSet::new();
    for _ in 0..concurrency {
        let (router, load, meter) = (router.clone(), load.clone(), meter.clone());
        callers.spawn(async move {
            let mut latency = Times::default();
            while !meter.is_over() {
                let number = load.any();
                let asked = Instant::now();
                if one(&router, &load, number, due_ms(number), false).await {
                    meter.count(1, asked, &mut latency);
                }
            }
            meter.keep(&latency);
        });
    }
    while callers.join_next().await.is_some() {}
}

/// Schedules a batch for one partition, and retries items that failed temporarily. Returns the number of successes.
pub async fn batch(router: &Router, load: &Load, partition: u32, mut items: Vec<(u64, i64)>, burst: bool) -> u64 {
    {
        let mut oracle = load.oracle.lock();
        items.iter().for_each(|(number, due_ms)| oracle.ask(*number, *due_ms, burst));
    }
    let deadline = Instant::now() + CALL_WITHIN;
    let mut done = 0;
    while !items.is_empty() {
        let request = v1::BatchScheduleRequest {
            items: items.iter().map(|(number, due_ms)| load.request(*number, *due_ms)).collect(),
        };
        let answer = router
            .call(
                partition,
                deadline.saturating_duration_since(Instant::now()),
                |reason| load.oracle.lock().retry(reason),
                |channel| {
                    let request = caller::request(request.clone());
                    async move { caller::scheduler(channel).batch_schedule(request).await }
                },
            )
            .await;
        let results = match answer {
            Ok(response) => response.results,
            Err(problem) => {
                let mut oracle = load.oracle.lock();
                items.iter().for_each(|_| oracle.fail(&problem.label()));
                return done;
            }
        };
        let (well, again, pause) = settle(load, &items, results, Instant::now() < deadline);
        done += well;
        items = again;
        if !items.is_empty() {
            router.kick();
            tokio::time::sleep(pause).await;
        }
    }
    done
}

/// Records the results of a batch in the oracle. Returns the number of successes, the items to retry, and the delay
/// before that.
fn settle(
    load: &Load,
    items: &[(u64, i64)],
    results: Vec<v1::BatchScheduleResult>,
    may_repeat: bool,
) -> (u64, Vec<(u64, i64)>, Duration) {
    use v1::batch_schedule_result::Result;
    let (mut done, mut again, mut pause) = (0, Vec::new(), Duration::ZERO);
    let mut oracle = load.oracle.lock();
    for ((number, due_ms), result) in items.iter().zip(results) {
        match result.result {
            Some(Result::Ok(response)) => {
                let due_ms = checkers::convert::millis(response.due.as_ref());
                oracle.acknowledge(*number, response.generation, due_ms);
                done += 1;
            }
            Some(Result::Error(status)) => {
                let problem = Problem::from(&status);
                if problem.may_retry() && may_repeat {
                    oracle.retry(&problem.label());
                    pause = pause.max(problem.retry_after.unwrap_or(Duration::from_millis(20)));
                    again.push((*number, *due_ms));
                } else {
                    oracle.fail(&problem.label());
                }
            }
            None => oracle.fail("EMPTY_RESULT"),
        }
    }
    (done, again, pause)
}

/// Runs `concurrency` callers of batches until the meter's period ends.
pub async fn batches(
    router: &Arc<Router>,
    load: &Arc<Load>,
    meter: &Arc<Meter>,
    concurrency: usize,
    size: usize,
    due_ms: impl Fn(u64) -> i64 + Copy + Send + Sync + 'static,
) {
    let mut callers = JoinSet::new();
    for turn in 0..concurrency {
        let (router, load, meter) = (router.clone(), load.clone(), meter.clone());
        callers.spawn(async move {
            let mut latency = Times::default();
            let mut partition = u32::try_from(turn).unwrap_or(0) % router.partitions();
            while !meter.is_over() {
                let items = load.of(partition, size).into_iter().map(|number| (number, due_ms(number))).collect();
                let asked = Instant::now();
                let done = batch(&router, &load, partition, items, false).await;
                meter.count(done, asked, &mut latency);
                partition = (partition + 1) % router.partitions();
            }
            meter.keep(&latency);
        });
    }
    while callers.join_next().await.is_some() {}
}

/// Schedules `count` triggers in batches as fast as possible. Calls `moved` with the size of each batch.
pub async fn preload(
    router: &Arc<Router>,
    load: &Arc<Load>,
    count: u64,
    burst: bool,
    due_ms: impl Fn(u64) -> i64 + Copy + Send + Sync + 'static,
    moved: impl Fn(u64) + Clone + Send + 'static,
) {
    const CALLERS: u32 = 16;
    const SIZE: u64 = 200;
    let partitions = u64::from(router.partitions());
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS.max(router.partitions()) {
        let partition = caller % router.partitions();
        // Divide the triggers equally among the partitions, and each partition's share among its callers.
        let sharing = u64::from((CALLERS.max(router.partitions()) - partition).div_ceil(router.partitions()));
        let part = share(count, partitions, u64::from(partition));
        let mut left = share(part, sharing, u64::from(caller / router.partitions()));
        let (router, load, moved) = (router.clone(), load.clone(), moved.clone());
        callers.spawn(async move {
            while left > 0 {
                let size = usize::try_from(left.min(SIZE)).unwrap_or(0);
                let items = load.of(partition, size).into_iter().map(|number| (number, due_ms(number))).collect();
                batch(&router, &load, partition, items, burst).await;
                moved(size as u64);
                left -= size as u64;
            }
        });
    }
    while callers.join_next().await.is_some() {}
}

/// Divides `whole` into `among` nearly equal shares, and returns the share with index `at`.
fn share(whole: u64, among: u64, at: u64) -> u64 {
    whole / among + u64::from(at < whole % among)
}

/// Schedules `rate` triggers per second until the meter's period ends, without waiting for earlier responses. Latency
/// is measured from the planned start of each call.
pub async fn open_loop(
    router: &Arc<Router>,
    load: &Arc<Load>,
    meter: &Arc<Meter>,
    rate: u64,
    due_ms: impl Fn(u64) -> i64,
) {
    let start = Instant::now();
    let left = meter.end().saturating_duration_since(start).as_millis();
    let seconds = u64::try_from(left.div_ceil(1_000)).unwrap_or(0);
    at_planned_times(start, plan::steady(rate, seconds), |asked, _| {
        let number = load.any();
        let due_ms = due_ms(number);
        let (router, load, meter) = (router.clone(), load.clone(), meter.clone());
        async move {
            if one(&router, &load, number, due_ms, false).await {
                let mut latency = Times::default();
                meter.count(1, asked, &mut latency);
                meter.keep(&latency);
            }
        }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up() {
        for whole in [0, 1, 7, 100] {
            for among in 1..9 {
                assert_eq!((0..among).map(|at| share(whole, among, at)).sum::<u64>(), whole);
            }
        }
    }
}
