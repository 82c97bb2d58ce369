//! Keeps the calls to a hung provider from occupying all handlers of a pool.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// If no permit has been acquired for this long, the calls that hold the permits count as hung.
const HUNG_AFTER: Duration = Duration::from_secs(1);

/// A limit on concurrent calls. Clones share it.
#[derive(Clone)]
pub(super) struct Bulkhead {
    permits: Arc<Semaphore>,
    last_acquired_at: Arc<Mutex<Instant>>,
}

impl Bulkhead {
    pub(super) fn new(calls_max: usize) -> Self {
        Bulkhead {
            permits: Arc::new(Semaphore::new(calls_max)),
            last_acquired_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Returns a permit, or `None` if none becomes free within a second. It does not wait at all behind hung calls,
    /// because a waiting handler occupies the pool too.
    pub(super) async fn acquire_unless_hung(&self) -> Option<OwnedSemaphorePermit> {
        let deadline = *self.last_acquired_at.lock() + HUNG_AFTER;
        let permit = match self.permits.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => tokio::time::timeout_at(deadline, self.permits.clone().acquire_owned()).await.ok()?.ok()?,
        };
        *self.last_acquired_at.lock() = Instant::now();
        Some(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_for_a_busy_holder_but_not_for_a_hung_one() {
        let bulkhead = Bulkhead::new(1);
        let first = bulkhead.acquire_unless_hung().await;
        let (second, ()) = tokio::join!(bulkhead.acquire_unless_hung(), async {
            tokio::time::sleep(HUNG_AFTER / 2).await;
            drop(first);
        });
        assert!(second.is_some());

        let begun = Instant::now();
        for _ in 0..3 {
            assert!(bulkhead.acquire_unless_hung().await.is_none());
            assert_eq!(begun.elapsed(), HUNG_AFTER);
        }
        drop(second);
        assert!(bulkhead.acquire_unless_hung().await.is_some());
    }
}
