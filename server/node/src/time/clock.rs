//! The clock of a node. No other module reads the wall clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use leader::time_rules::ClockReading;
use parking_lot::Mutex;
use scheduler::time::{Delay, Timestamp};
use tokio::sync::watch;

use crate::config::Config;

/// A wall clock and a monotonic clock. They are either real, possibly with the wall clock running behind, or virtual
/// and standing still until they are advanced. The lag and the virtual clock are for development and tests. Clones
/// share the same clock.
#[derive(Clone, Debug)]
pub struct Clock(ClockSource);

#[derive(Clone, Debug)]
enum ClockSource {
    Real(Arc<RealClock>),
    Virtual(Arc<VirtualClock>),
}

#[derive(Debug)]
struct RealClock {
    started: Instant,
    /// The initial lag of the wall clock behind the system clock.
    initial_lag: Delay,
    /// The current lag. It never grows.
    lag_ms: AtomicU64,
    /// Wakes sleepers when the clock catches up.
    advanced: watch::Sender<()>,
}

#[derive(Debug)]
struct VirtualClock {
    now: Mutex<ClockReading>,
    /// The real time of the last advance.
    advanced_at: Mutex<Instant>,
    advanced: watch::Sender<()>,
}

/// Returns the system time, whichever clock the node uses. Certificates are checked against it.
pub fn system_time() -> std::time::SystemTime {
    std::time::UNIX_EPOCH + Duration::from_millis(Clock::real().wall_time().as_millis())
}

impl Clock {
    pub fn real() -> Clock {
        Clock::lagging_by(Delay::ZERO)
    }

    /// Returns a real clock whose wall time lags behind the system's until it [catches up](Clock::try_reduce_lag).
    /// Catching up does not affect the monotonic time, just as when an operator sets the system clock.
    pub fn lagging_by(behind: Delay) -> Clock {
        let lag_ms = AtomicU64::new(behind.as_millis());
        let advanced = watch::Sender::new(());
        Clock(ClockSource::Real(Arc::new(RealClock { started: Instant::now(), initial_lag: behind, lag_ms, advanced })))
    }

    /// Returns a virtual clock that shows `start` until it is advanced. Its monotonic time advances with its wall time.
    pub fn virtual_starting_at(start: Timestamp) -> Clock {
        let now = Mutex::new(ClockReading { wall: start, monotonic: Duration::ZERO });
        let advanced_at = Mutex::new(Instant::now());
        Clock(ClockSource::Virtual(Arc::new(VirtualClock { now, advanced_at, advanced: watch::Sender::new(()) })))
    }

    /// Returns the clock that the configuration selects.
    pub fn from_config(config: &Config) -> Clock {
        if config.virtual_clock {
            Clock::virtual_starting_now()
        } else {
            Clock::lagging_by(duration_to_delay(config.simulated_clock_lag))
        }
    }

    /// Returns a virtual clock that starts at the current time.
    pub fn virtual_starting_now() -> Clock {
        Clock::virtual_starting_at(read_system_clock())
    }

    pub fn is_virtual(&self) -> bool {
        matches!(self.0, ClockSource::Virtual(_))
    }

    /// Returns the current lag behind the system clock, or `None` if this clock did not start with a lag.
    pub fn lag_behind_system_clock(&self) -> Option<Delay> {
        match &self.0 {
            ClockSource::Real(clock) if clock.initial_lag > Delay::ZERO => Some(clock.current_lag()),
            _ => None,
        }
    }

    /// Reduces the lag behind the system clock by `amount`, and wakes sleepers. Returns false, and changes nothing, if
    /// the lag is smaller than that.
    pub fn try_reduce_lag(&self, amount: Delay) -> bool {
        let ClockSource::Real(clock) = &self.0 else { return false };
        let reduce_lag = |behind: u64| behind.checked_sub(amount.as_millis());
        let caught_up = clock.lag_ms.fetch_update(Ordering::AcqRel, Ordering::Acquire, reduce_lag).is_ok();
        if caught_up {
            clock.advanced.send_replace(());
        }
        caught_up
    }

    /// Reads the wall time and the monotonic time.
    pub fn read_wall_and_monotonic(&self) -> ClockReading {
        match &self.0 {
            ClockSource::Real(clock) => ClockReading { wall: clock.wall_time(), monotonic: clock.started.elapsed() },
            ClockSource::Virtual(clock) => *clock.now.lock(),
        }
    }

    pub fn wall_time(&self) -> Timestamp {
        self.read_wall_and_monotonic().wall
    }

    pub fn monotonic_time(&self) -> Duration {
        self.read_wall_and_monotonic().monotonic
    }

    /// Returns the real time since a virtual clock was last advanced, or `None` for a real clock.
    pub fn real_time_since_virtual_advance(&self) -> Option<Duration> {
        let ClockSource::Virtual(clock) = &self.0 else { return None };
        Some(clock.advanced_at.lock().elapsed())
    }

    /// Advances a virtual clock to `to`, and wakes sleepers. A time in the past changes nothing. Returns false for a
    /// real clock.
    pub fn advance_to_if_virtual(&self, to: Timestamp) -> bool {
        let ClockSource::Virtual(clock) = &self.0 else { return false };
        {
            let mut now = clock.now.lock();
            let amount = to.saturating_since(now.wall);
            *now = ClockReading {
                wall: now.wall.after(amount),
                monotonic: now.monotonic + Duration::from_millis(amount.as_millis()),
            };
            if amount > Delay::ZERO {
                *clock.advanced_at.lock() = Instant::now();
            }
        }
        clock.advanced.send_replace(());
        true
    }

    /// Waits until the wall time is at least `at`.
    pub async fn sleep_until(&self, at: Timestamp) {
        match &self.0 {
            ClockSource::Real(clock) => {
                let mut advanced = clock.advanced.subscribe();
                loop {
                    let time_left = at.saturating_since(clock.wall_time());
                    if time_left == Delay::ZERO {
                        return;
                    }
                    // Check again at least once a minute, because the system clock may be set. Tokio's timers have a
                    // resolution of one millisecond, and are never early by the monotonic clock. The sender lives as
                    // long as the clock.
                    let time_left = Duration::from_millis(time_left.as_millis().min(60_000));
                    drop(tokio::time::timeout(time_left, advanced.changed()).await);
                }
            }
            ClockSource::Virtual(clock) => drop(clock.advanced.subscribe().wait_for(|()| self.wall_time() >= at).await),
        }
    }

    /// Waits until the monotonic time is at least `at`.
    pub async fn sleep_until_monotonic(&self, at: Duration) {
        match &self.0 {
            ClockSource::Real(clock) => tokio::time::sleep_until((clock.started + at).into()).await,
            ClockSource::Virtual(clock) => {
                drop(clock.advanced.subscribe().wait_for(|()| self.monotonic_time() >= at).await)
            }
        }
    }
}

impl RealClock {
    fn current_lag(&self) -> Delay {
        Delay::from_millis(self.lag_ms.load(Ordering::Acquire))
    }

    fn wall_time(&self) -> Timestamp {
        Timestamp::from_millis(read_system_clock().as_millis().saturating_sub(self.current_lag().as_millis()))
    }
}

/// Sleeps until `at`, or forever if it is `None`.
pub async fn sleep_until_or_forever(at: Option<tokio::time::Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Converts a duration to a [`Delay`], the scheduler's duration in whole milliseconds. It rounds down.
pub(crate) fn duration_to_delay(duration: Duration) -> Delay {
    Delay::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// Reads the system clock.
fn read_system_clock() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Sleeps until the process's age is the next multiple of `period`. Periodic tasks that use it wake together, and their
/// requests share packets. That matters on an idle node, where waking a thread costs more than most tasks do.
pub async fn sleep_until_process_wide_tick(period: Duration) {
    static ORIGIN: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    let ticks = ORIGIN.elapsed().div_duration_f64(period).floor() + 1.0;
    tokio::time::sleep_until((*ORIGIN + period.mul_f64(ticks)).into()).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_virtual_clock_moves_both_sides_and_only_forward() {
        let clock = Clock::virtual_starting_at(Timestamp::from_millis(1_000));
        assert!(clock.advance_to_if_virtual(Timestamp::from_millis(5_000)));
        assert_eq!(
            clock.read_wall_and_monotonic(),
            ClockReading { wall: Timestamp::from_millis(5_000), monotonic: Duration::from_secs(4) }
        );
        clock.advance_to_if_virtual(Timestamp::from_millis(2_000));
        assert_eq!(clock.wall_time().as_millis(), 5_000);
        assert!(!Clock::real().advance_to_if_virtual(Timestamp::MAX));
    }

    #[tokio::test]
    async fn a_clock_that_is_behind_runs_and_catches_up_at_most_with_the_machine() {
        let hour = Delay::from_secs(3_600);
        let clock = Clock::lagging_by(hour);
        let before = clock.read_wall_and_monotonic();
        assert!(Clock::real().wall_time().saturating_since(before.wall) >= hour && !clock.is_virtual());
        let sleeper = tokio::spawn({
            let clock = clock.clone();
            let at = before.wall.after(hour);
            async move { clock.sleep_until(at).await }
        });
        assert!(!clock.try_reduce_lag(Delay::from_secs(3_601)), "past the machine");
        assert!(clock.try_reduce_lag(hour));
        sleeper.await.expect("no panic");
        assert_eq!(clock.lag_behind_system_clock(), Some(Delay::ZERO));
        assert!(clock.monotonic_time() < Duration::from_secs(3_600), "the monotonic side is the machine's");
        assert!(!clock.try_reduce_lag(Delay::from_millis(1)));
        assert_eq!(Clock::real().lag_behind_system_clock(), None);
    }

    #[tokio::test]
    async fn sleepers_wake_when_it_is_moved() {
        let clock = Clock::virtual_starting_at(Timestamp::MIN);
        let sleeper = tokio::spawn({
            let clock = clock.clone();
            async move {
                clock.sleep_until(Timestamp::from_millis(500)).await;
                clock.sleep_until_monotonic(Duration::from_millis(700)).await;
                clock.wall_time()
            }
        });
        clock.advance_to_if_virtual(Timestamp::from_millis(500));
        clock.advance_to_if_virtual(Timestamp::from_millis(800));
        assert_eq!(sleeper.await.expect("no panic").as_millis(), 800);
    }
}
