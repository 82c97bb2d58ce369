//! Limits the concurrent batch requests to one node to a number that it answers quickly.
//!
//! Thousands of handlers can request the permission to send a gift at once. Customers' calls would wait behind them. A
//! slow node would even answer each request only after its timeout, and the retries would keep it overloaded.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

const SIZE_MIN: usize = 1;
const SIZE_INITIAL: usize = 2;
const SIZE_MAX: usize = 16;
/// While all permits are taken, the limit grows by one with each request that the node queues for less than this.
const QUEUE_TIME_TO_GROW: Duration = Duration::from_millis(20);
/// The limit shrinks by one with each request that the node queues for longer than this.
const QUEUE_TIME_TO_SHRINK: Duration = Duration::from_millis(50);
/// At the smallest limit, a request that the node queues for longer than this is followed by a pause as long.
const QUEUE_TIME_TO_PAUSE: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// An adaptive limit on concurrent requests.
pub(super) struct AdaptiveLimit {
    permits: Arc<Semaphore>,
    size: AtomicUsize,
    /// The time of the fastest request. That much is due to the network and the disks, and not to a queue.
    lowest_latency: Mutex<Duration>,
}

impl Default for AdaptiveLimit {
    fn default() -> Self {
        AdaptiveLimit {
            permits: Arc::new(Semaphore::new(SIZE_INITIAL)),
            size: AtomicUsize::new(SIZE_INITIAL),
            lowest_latency: Mutex::new(Duration::MAX),
        }
    }
}

/// The permission to make one request.
pub(super) struct CallPermit {
    limit: Arc<AdaptiveLimit>,
    permit: OwnedSemaphorePermit,
}

impl CallPermit {
    /// Runs the request, and adapts the limit to its latency.
    pub(super) async fn run<T, E>(self, request: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let began = Instant::now();
        let response = request.await;
        // The time of a failure, such as a rejected connection, says nothing about the node's queue.
        if response.is_ok() {
            self.limit.release(self.permit, began.elapsed());
        }
        response
    }
}

impl AdaptiveLimit {
    pub(super) async fn acquire(self: Arc<Self>) -> CallPermit {
        let permit = self.permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        CallPermit { limit: self, permit }
    }

    fn release(&self, permit: OwnedSemaphorePermit, latency: Duration) {
        let mut lowest_latency = self.lowest_latency.lock();
        *lowest_latency = latency.min(*lowest_latency);
        let queue_time = latency - *lowest_latency;
        if queue_time > QUEUE_TIME_TO_SHRINK && self.try_resize(|size| (size > SIZE_MIN).then(|| size - 1)) {
            permit.forget();
        } else if queue_time > QUEUE_TIME_TO_PAUSE {
            tokio::spawn(async move {
                tokio::time::sleep(queue_time.min(PAUSE_MAX)).await;
                drop(permit);
            });
        } else if queue_time < QUEUE_TIME_TO_GROW
            && self.permits.available_permits() == 0
            && self.try_resize(|size| (size < SIZE_MAX).then_some(size + 1))
        {
            self.permits.add_permits(1);
        }
    }

    fn try_resize(&self, change: impl FnMut(usize) -> Option<usize>) -> bool {
        self.size.fetch_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;
    use providers::rate_limiter::RateLimiter;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_grows_for_a_node_without_a_queue_however_distant() {
        for round_trip in [5, 300].map(Duration::from_millis) {
            let window = Arc::new(AdaptiveLimit::default());
            let request = async |_| window.clone().acquire().await.run(sleep(round_trip).map(Ok::<_, ()>)).await;
            join_all((0..100).map(request)).await;
            assert_eq!(window.size.load(Ordering::Relaxed), SIZE_MAX, "{round_trip:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn it_pauses_for_a_node_that_is_slow_with_one_request() {
        for (queue_time_ms, expected_pause_ms) in [(150, 0), (300, 300), (5_000, 500)] {
            let limit = Arc::new(AdaptiveLimit::default());
            for latency_ms in [10, 10 + queue_time_ms, 10 + queue_time_ms] {
                let request = sleep(Duration::from_millis(latency_ms)).map(Ok::<_, ()>);
                limit.clone().acquire().await.run(request).await.unwrap();
            }
            let answered_at = Instant::now();
            limit.acquire().await;
            assert_eq!(answered_at.elapsed().as_millis(), expected_pause_ms);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn it_keeps_the_queue_of_a_busy_node_short() {
        for (requests_per_second, limit) in [(30, Duration::from_millis(250)), (2, Duration::from_secs(1))] {
            let window = Arc::new(AdaptiveLimit::default());
            let node = RateLimiter::new(Some(requests_per_second));
            let request = async || {
                let began = Instant::now();
                node.acquire().await;
                Ok::<_, ()>(began.elapsed())
            };
            let times =
                join_all((0..200).map(async |_| window.clone().acquire().await.run(request()).await.unwrap())).await;
            assert!(times[100..].iter().all(|time| *time <= limit), "{:?}", times[100..].iter().max());
        }
    }
}
