//! Limits the concurrent requests to one node to a number that it answers quickly.
//!
//! Thousands of handlers can request the permission to send a gift at once. Customers' calls would wait behind them. A
//! slow node would even answer each request only after its timeout, and the retries would keep it overloaded.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

const SIZE_MIN: usize = 64;
const SIZE_INITIAL: usize = 128;
const SIZE_MAX: usize = 512;
/// While all permits are taken, the limit grows by one with each request that the node queues for less than this.
const QUEUE_TIME_TO_GROW: Duration = Duration::from_millis(80);
/// The limit shrinks by one with each request that the node queues for longer than this.
const QUEUE_TIME_TO_SHRINK: Duration = Duration::from_millis(170);

/// An adaptive limit on concurrent requests.
pub(super) struct AdaptiveLimit {
    permits: Semaphore,
    size: AtomicUsize,
    /// The time of the fastest request. That much is due to the network and the disks, and not to a queue.
    lowest_latency: Mutex<Duration>,
}

impl Default for AdaptiveLimit {
    fn default() -> Self {
        AdaptiveLimit {
            permits: Semaphore::new(SIZE_INITIAL),
            size: AtomicUsize::new(SIZE_INITIAL),
            lowest_latency: Mutex::new(Duration::MAX),
        }
    }
}

impl AdaptiveLimit {
    /// Runs a request once it has a permit, and adapts the limit to its latency.
    pub(super) async fn run_with_permit<T>(&self, request: impl Future<Output = T>) -> T {
        let permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let began = Instant::now();
        let response = request.await;
        let latency = began.elapsed();
        let mut lowest_latency = self.lowest_latency.lock();
        *lowest_latency = latency.min(*lowest_latency);
        let queue_time = latency - *lowest_latency;
        if queue_time > QUEUE_TIME_TO_SHRINK && self.try_resize(|size| (size > SIZE_MIN).then(|| size - 1)) {
            permit.forget();
        } else if queue_time < QUEUE_TIME_TO_GROW
            && self.permits.available_permits() == 0
            && self.try_resize(|size| (size < SIZE_MAX).then_some(size + 1))
        {
            self.permits.add_permits(1);
        }
        response
    }

    fn try_resize(&self, change: impl FnMut(usize) -> Option<usize>) -> bool {
        self.size.fetch_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;
    use crate::providers::rate_limiter::RateLimiter;

    #[tokio::test(start_paused = true)]
    async fn it_grows_for_a_node_without_a_queue_however_distant() {
        for round_trip in [5, 300].map(Duration::from_millis) {
            let window = AdaptiveLimit::default();
            join_all((0..2_000).map(|_| window.run_with_permit(async { sleep(round_trip).await }))).await;
            assert_eq!(window.size.load(Ordering::Relaxed), SIZE_MAX, "{round_trip:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn it_keeps_the_queue_of_a_busy_node_short() {
        for (requests_per_second, limit) in [(1_000, Duration::from_millis(250)), (100, Duration::from_secs(1))] {
            let window = AdaptiveLimit::default();
            let node = RateLimiter::new(Some(requests_per_second));
            let request = async || {
                let began = Instant::now();
                node.acquire().await;
                began.elapsed()
            };
            let times = join_all((0..2_000).map(|_| window.run_with_permit(request()))).await;
            assert!(times[1_000..].iter().all(|time| *time < limit), "{:?}", times[1_000..].iter().max());
        }
    }
}
