//! Limits the rate of calls to a provider.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A rate limiter that spaces calls evenly; the inner `None` means no limit. Clones share the limit. Only running
/// handlers wait for it, so the executor's concurrency limits its queue.
#[derive(Clone, Debug, Default)]
pub struct RateLimiter(Option<Arc<CallSchedule>>);

#[derive(Debug)]
struct CallSchedule {
    interval: Duration,
    slots: Mutex<TimeSlots>,
    /// Keeps the calls that wait for a spare slot in order.
    spare_slot_queue: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct TimeSlots {
    /// The earliest time for a call that no other call has reserved.
    next_free: Option<Instant>,
    paused_until: Option<Instant>,
}

impl RateLimiter {
    /// Allows `per_second` calls per second. `None` and 0 mean no limit.
    pub fn new(per_second: Option<u32>) -> Self {
        per_second
            .and_then(|rate| Duration::from_secs(1).checked_div(rate))
            .map_or(RateLimiter(None), RateLimiter::one_call_per)
    }

    /// Allows one call per interval.
    pub(crate) fn one_call_per(interval: Duration) -> Self {
        let schedule = CallSchedule { interval, slots: Mutex::default(), spare_slot_queue: Default::default() };
        RateLimiter(Some(Arc::new(schedule)))
    }

    /// Waits until the next call is allowed.
    pub async fn acquire(&self) {
        let Some(schedule) = &self.0 else { return };
        loop {
            let now = Instant::now();
            let slot_at = {
                let mut slots = schedule.slots.lock();
                let slot_at = slots.next_free.unwrap_or(now).max(now);
                slots.next_free = Some(slot_at + schedule.interval);
                slot_at
            };
            if slot_at > now {
                tokio::time::sleep_until(slot_at).await;
            }
            // A pause may have begun during the wait. If it covers this slot, the call needs a new one.
            if schedule.slots.lock().paused_until.is_none_or(|until| until <= slot_at) {
                return;
            }
        }
    }

    /// Waits until a call is allowed that no caller of [`acquire`](Self::acquire) waits for.
    pub(crate) async fn acquire_spare(&self) {
        let Some(schedule) = &self.0 else { return };
        let _first_in_queue = schedule.spare_slot_queue.lock().await;
        loop {
            let now = Instant::now();
            let next_free = {
                let mut slots = schedule.slots.lock();
                let Some(next_free) = slots.next_free.filter(|next_free| *next_free > now) else {
                    slots.next_free = Some(now + schedule.interval);
                    return;
                };
                next_free
            };
            tokio::time::sleep_until(next_free).await;
        }
    }

    /// Holds back all calls for this long, also those that already wait. It has no effect without a limit.
    pub(crate) fn pause(&self, wait: Duration) {
        let Some(schedule) = &self.0 else { return };
        let mut slots = schedule.slots.lock();
        let until = Some(Instant::now() + wait);
        slots.paused_until = slots.paused_until.max(until);
        slots.next_free = slots.next_free.max(until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_are_spread_and_a_pause_saves_nothing_up() {
        let limiter = RateLimiter::new(Some(4));
        let begun = Instant::now();
        let (first, second) = (limiter.clone(), limiter.clone());
        tokio::join!(first.acquire(), second.acquire(), limiter.acquire());
        assert_eq!(begun.elapsed(), Duration::from_millis(500));
        tokio::time::advance(Duration::from_secs(60)).await;
        let begun = Instant::now();
        limiter.acquire().await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
        limiter.acquire().await;
        assert_eq!(begun.elapsed(), Duration::from_millis(250));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_also_holds_back_calls_that_already_wait() {
        let (limiter, begun) = (RateLimiter::new(Some(4)), Instant::now());
        limiter.acquire().await;
        tokio::join!(biased; limiter.acquire(), limiter.acquire(), async { limiter.pause(Duration::from_secs(2)) });
        assert_eq!(begun.elapsed(), Duration::from_millis(2_250));
    }

    #[tokio::test(start_paused = true)]
    async fn spare_slots_are_those_that_other_calls_leave() {
        let limiter = RateLimiter::new(Some(1));
        let begun = Instant::now();
        let spare = async || {
            limiter.acquire_spare().await;
            begun.elapsed().as_secs()
        };
        let three_calls_in_sequence = async {
            for _ in 0..3 {
                limiter.acquire().await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            begun.elapsed().as_secs()
        };
        assert_eq!(tokio::join!(biased; spare(), spare(), spare(), three_calls_in_sequence), (0, 4, 5, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unlimited_pace_never_waits() {
        let begun = Instant::now();
        for limiter in [RateLimiter::new(None), RateLimiter::new(Some(0))] {
            limiter.acquire().await;
            limiter.acquire().await;
        }
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }
}
