//! Limits the requests that wait for one node to what it answers quickly.
//!
//! Thousands of handlers can request turns at once. A slow node would answer each only after its time limit, and their
//! retries would keep it overloaded.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

const SIZE_MIN: usize = 32;
const SIZE_FIRST: usize = 128;
const SIZE_MAX: usize = 512;
/// A full window grows by one place with each request that takes less than this.
const FAST: Duration = Duration::from_millis(500);
/// It shrinks by one place with each request that takes longer than this.
const SLOW: Duration = Duration::from_secs(1);

/// An adaptive limit on concurrent requests.
pub(super) struct Window {
    places: Semaphore,
    size: AtomicUsize,
}

impl Default for Window {
    fn default() -> Self {
        Window { places: Semaphore::new(SIZE_FIRST), size: AtomicUsize::new(SIZE_FIRST) }
    }
}

impl Window {
    /// Runs a request once it has a place.
    pub(super) async fn run<T>(&self, request: impl Future<Output = T>) -> T {
        let place = self.places.acquire().await.expect("the semaphore is never closed");
        let began = Instant::now();
        let response = request.await;
        let took = began.elapsed();
        if took > SLOW && self.resize(|size| (size > SIZE_MIN).then(|| size - 1)) {
            place.forget();
        } else if took < FAST
            && self.places.available_permits() == 0
            && self.resize(|size| (size < SIZE_MAX).then_some(size + 1))
        {
            self.places.add_permits(1);
        }
        response
    }

    fn resize(&self, change: impl FnMut(usize) -> Option<usize>) -> bool {
        self.size.fetch_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;
    use crate::providers::pace::RateLimiter;

    #[tokio::test(start_paused = true)]
    async fn it_grows_for_a_fast_node_and_keeps_the_requests_to_a_slow_one_in_time() {
        let window = Window::default();
        join_all((0..2_000).map(|_| window.run(async { sleep(FAST / 10).await }))).await;
        assert_eq!(window.size.load(Ordering::Relaxed), SIZE_MAX);

        let node = RateLimiter::new(Some(100));
        let request = async || {
            let began = Instant::now();
            node.acquire().await;
            began.elapsed()
        };
        let times = join_all((0..2_000).map(|_| window.run(request()))).await;
        assert!(times[1_000..].iter().all(|time| *time < 2 * SLOW), "{:?}", times[1_000..].iter().max());
    }
}
