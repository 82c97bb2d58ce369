//! Aligns the timers of a node, so that it wakes once for all of them. Wakeups are most of an idle cluster's cost.
//!
//! The node's periodic tasks wait for multiples of their intervals. openraft's timer runs only in a group without a
//! leader. It waits for the node's next tick, of which there are two per heartbeat.

use std::future::Future;
use std::sync::LazyLock;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};

/// Shorter sleeps are not ticks and are not aligned. openraft uses them to batch write completions.
const ALIGNED_SLEEP_MIN: Duration = Duration::from_micros(10);

static ORIGIN: LazyLock<TokioInstant> = LazyLock::new(TokioInstant::now);

tokio::task_local! {
    static TICKER: Ticker;
}

/// The tick schedule of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticker {
    period: Duration,
    phase: Duration,
}

impl Ticker {
    /// Creates a schedule with two ticks per heartbeat. Each node gets its own phase, because followers in one process
    /// that detect a dead leader at the same time would split the vote.
    pub(crate) fn new(heartbeat: Duration, node: u64) -> Self {
        let period = (heartbeat / 2).max(Duration::from_millis(1));
        // Multiples of the golden ratio keep the phases of a few nodes well apart.
        let phase_fraction = (node as f64 * 0.618_033_988_749_895).fract();
        Ticker { period, phase: period.mul_f64(phase_fraction) }
    }

    /// Returns the heartbeat interval for openraft, slightly less than two ticks. openraft counts from when a heartbeat
    /// was sent, which is just after a tick, and the next one must be due by the second tick after that.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        self.period * 2 * 7 / 8
    }

    /// Runs `start`. The openraft tasks that it spawns follow this schedule.
    pub(crate) fn run_with_tick_schedule<T>(self, start: impl FnOnce() -> T) -> T {
        TICKER.sync_scope(self, start)
    }

    /// Waits for the next multiple of `period`. Returns how late this task woke up.
    pub(crate) async fn wait_for_tick(self, period: Duration) -> Duration {
        let after = TokioInstant::now() + Duration::from_nanos(1);
        let due = after + Ticker { period, ..self }.until_tick(after - *ORIGIN);
        TokioRuntime::sleep_until(due).await;
        TokioInstant::now() - due
    }

    /// Returns the time from `since_origin` to the first tick at or after it.
    fn until_tick(self, since_origin: Duration) -> Duration {
        let period = self.period.as_nanos();
        let since_tick = (since_origin.as_nanos() + period - self.phase.as_nanos() % period) % period;
        Duration::from_nanos(u64::try_from((period - since_tick) % period).unwrap_or(0))
    }
}

/// The tokio runtime, except that in tasks started [within](Ticker::run_with_tick_schedule) a ticker, `sleep_until`
/// wakes at a tick. Only openraft's ticks use it for more than a very short sleep.
#[derive(Debug)]
pub struct TickingRuntime(TokioRuntime);

impl AsyncRuntime for TickingRuntime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        match TICKER.try_get() {
            Ok(ticker) => TokioRuntime::spawn(TICKER.scope(ticker, future)),
            Err(_) => TokioRuntime::spawn(future),
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let Ok(ticker) = TICKER.try_get() else {
            return TokioRuntime::sleep_until(deadline);
        };
        if deadline < TokioInstant::now() + ALIGNED_SLEEP_MIN {
            return TokioRuntime::sleep_until(deadline);
        }
        let wait = ticker.until_tick(deadline - *ORIGIN);
        TokioRuntime::sleep_until(deadline + wait)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn new(threads: usize) -> Self {
        TickingRuntime(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_runtime_passes_the_suite_of_openraft() {
        openraft_rt::testing::Suite::<TickingRuntime>::test_all();
    }

    /// Fails if `until_tick` rounds down or ignores the phase.
    #[test]
    fn a_wait_ends_at_a_tick_of_the_node() {
        let ticker = Ticker { period: 50 * MS, phase: 20 * MS };
        for (since, wait) in [(0, 20), (19, 1), (20, 0), (21, 49), (70, 0), (71, 49), (1_000_001, 19)] {
            assert_eq!(ticker.until_tick(since * MS), wait * MS, "{since} ms");
        }
    }

    #[test]
    fn nodes_of_one_process_tick_apart() {
        for (a, b) in [(1, 2), (2, 3), (1, 3), (3, 4), (1, 4), (4, 5)] {
            let phase = |node| Ticker::new(100 * MS, node).phase;
            let apart = phase(a).abs_diff(phase(b));
            assert!(apart.min(50 * MS - apart) > 5 * MS, "{a} and {b}: {apart:?}");
        }
    }

    /// Fails if `spawn` does not pass on the ticker, or `sleep_until` ignores it.
    #[tokio::test(start_paused = true)]
    async fn tasks_of_a_ticker_wake_together() {
        let ticker = Ticker::new(100 * MS, 1);
        let start = TokioInstant::now();
        let sleep = |ms: u32| async move {
            TickingRuntime::sleep_until(start + ms * MS).await;
            TokioInstant::now() - start
        };
        let (a, b) =
            ticker.run_with_tick_schedule(|| (TickingRuntime::spawn(sleep(101)), TickingRuntime::spawn(sleep(102))));
        let a = a.await.expect("runs");
        let b = b.await.expect("runs");
        // If a tick lies between the two deadlines, the tasks wake one tick apart.
        assert!(a == b || b - a == ticker.period, "{a:?} and {b:?}");
        assert!(a >= 101 * MS && a < 152 * MS, "{a:?}");
        let alone = TickingRuntime::spawn(sleep(300)).await.expect("runs");
        assert_eq!(alone, 300 * MS, "without a ticker nothing is rounded");
    }
}
