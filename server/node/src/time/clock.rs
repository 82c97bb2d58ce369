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
/// and standing still until they are advanced. Clones share the same clock.
#[derive(Clone, Debug)]
pub struct Clock(Source);

#[derive(Clone, Debug)]
enum Source {
    Real(Arc<Real>),
    Virtual(Arc<Virtual>),
}

#[derive(Debug)]
struct Real {
    started: Instant,
    /// The initial lag of the wall clock behind the system clock.
    behind_at_first: Delay,
    /// The current lag. It never grows.
    behind_ms: AtomicU64,
    moved: watch::Sender<()>,
}

#[derive(Debug)]
struct Virtual {
    now: Mutex<ClockReading>,
    /// The real time of the last advance.
    moved_at: Mutex<Instant>,
    moved: watch::Sender<()>,
}

/// Returns the system time, whichever clock the node uses. Certificates are checked against it.
pub fn machine_time() -> std::time::SystemTime {
    std::time::UNIX_EPOCH + Duration::from_millis(Clock::real().wall().as_millis())
}

impl Clock {
    pub fn real() -> Clock {
        Clock::behind(Delay::ZERO)
    }

    /// Returns a real clock whose wall time lags behind the system's until it [catches up](Clock::catch_up). Catching
    /// up does not affect the monotonic time, just as when an operator sets the system clock.
    pub fn behind(behind: Delay) -> Clock {
        let behind_ms = AtomicU64::new(behind.as_millis());
        let moved = watch::Sender::new(());
        Clock(Source::Real(Arc::new(Real { started: Instant::now(), behind_at_first: behind, behind_ms, moved })))
    }

    /// Returns a virtual clock that shows `start` until it is advanced. Its monotonic time advances with its wall time.
    pub fn standing_at(start: Timestamp) -> Clock {
        let now = Mutex::new(ClockReading { wall: start, mono: Duration::ZERO });
        let moved_at = Mutex::new(Instant::now());
        Clock(Source::Virtual(Arc::new(Virtual { now, moved_at, moved: watch::Sender::new(()) })))
    }

    /// Returns the clock that the configuration selects.
    pub fn of(config: &Config) -> Clock {
        if config.virtual_clock { Clock::standing_now() } else { Clock::behind(delay(config.clock_behind)) }
    }

    /// Returns a virtual clock that starts at the current time.
    pub fn standing_now() -> Clock {
        Clock::standing_at(wall())
    }

    pub fn is_virtual(&self) -> bool {
        matches!(self.0, Source::Virtual(_))
    }

    /// Returns the current lag behind the system clock, or `None` if this clock did not start with a lag.
    pub fn behind_machine(&self) -> Option<Delay> {
        match &self.0 {
            Source::Real(clock) if clock.behind_at_first > Delay::ZERO => Some(clock.behind_now()),
            _ => None,
        }
    }

    /// Reduces the lag behind the system clock by `by`, and wakes sleepers. Returns false, and changes nothing, if the
    /// lag is smaller than that.
    pub fn catch_up(&self, by: Delay) -> bool {
        let Source::Real(clock) = &self.0 else { return false };
        let less = |behind: u64| behind.checked_sub(by.as_millis());
        let caught_up = clock.behind_ms.fetch_update(Ordering::AcqRel, Ordering::Acquire, less).is_ok();
        if caught_up {
            clock.moved.send_replace(());
        }
        caught_up
    }

    /// Reads the wall time and the monotonic time.
    pub fn read(&self) -> ClockReading {
        match &self.0 {
            Source::Real(clock) => ClockReading { wall: clock.wall(), mono: clock.started.elapsed() },
            Source::Virtual(clock) => *clock.now.lock(),
        }
    }

    pub fn wall(&self) -> Timestamp {
        self.read().wall
    }

    pub fn mono(&self) -> Duration {
        self.read().mono
    }

    /// Returns the real time since a virtual clock was last advanced, or `None` for a real clock.
    pub fn standing_for(&self) -> Option<Duration> {
        let Source::Virtual(clock) = &self.0 else { return None };
        Some(clock.moved_at.lock().elapsed())
    }

    /// Advances a virtual clock to `to`, and wakes sleepers. A time in the past changes nothing. Returns false for a
    /// real clock.
    pub fn advance_to(&self, to: Timestamp) -> bool {
        let Source::Virtual(clock) = &self.0 else { return false };
        {
            let mut now = clock.now.lock();
            let by = to.since(now.wall);
            *now = ClockReading { wall: now.wall.after(by), mono: now.mono + Duration::from_millis(by.as_millis()) };
            if by > Delay::ZERO {
                *clock.moved_at.lock() = Instant::now();
            }
        }
        clock.moved.send_replace(());
        true
    }

    /// Waits until the wall time is at least `at`.
    pub async fn sleep_until(&self, at: Timestamp) {
        match &self.0 {
            Source::Real(clock) => {
                let mut moved = clock.moved.subscribe();
                loop {
                    let left = at.since(clock.wall());
                    if left == Delay::ZERO {
                        return;
                    }
                    // Check again at least once a minute, because the system clock may be set. Tokio's timers have a
                    // resolution of one millisecond, and are never early by the monotonic clock. The sender lives as
                    // long as the clock.
                    let left = Duration::from_millis(left.as_millis().min(60_000));
                    drop(tokio::time::timeout(left, moved.changed()).await);
                }
            }
            Source::Virtual(clock) => drop(clock.moved.subscribe().wait_for(|()| self.wall() >= at).await),
        }
    }

    /// Waits until the monotonic time is at least `at`.
    pub async fn sleep_until_mono(&self, at: Duration) {
        match &self.0 {
            Source::Real(clock) => tokio::time::sleep_until((clock.started + at).into()).await,
            Source::Virtual(clock) => drop(clock.moved.subscribe().wait_for(|()| self.mono() >= at).await),
        }
    }
}

impl Real {
    fn behind_now(&self) -> Delay {
        Delay::from_millis(self.behind_ms.load(Ordering::Acquire))
    }

    fn wall(&self) -> Timestamp {
        Timestamp::from_millis(wall().as_millis().saturating_sub(self.behind_now().as_millis()))
    }
}

/// Sleeps until `at`, or forever if it is `None`.
pub async fn sleep_until_some(at: Option<tokio::time::Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Converts a duration to whole milliseconds, rounded down.
pub(crate) fn delay(length: Duration) -> Delay {
    Delay::from_millis(u64::try_from(length.as_millis()).unwrap_or(u64::MAX))
}

/// Reads the system clock.
fn wall() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Sleeps for `period`, give or take 125 ms. Periodic tasks that use it wake at the same instants, which matters on an
/// idle node: waking a thread costs more than most of them do.
pub async fn sleep_about(period: Duration) {
    const BEAT: Duration = Duration::from_millis(250);
    static ORIGIN: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    assert!(period >= BEAT, "a period of {period:?} could end at once");
    let beats = (ORIGIN.elapsed() + period).div_duration_f64(BEAT).round();
    tokio::time::sleep_until((*ORIGIN + BEAT.mul_f64(beats)).into()).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_virtual_clock_moves_both_sides_and_only_forward() {
        let clock = Clock::standing_at(Timestamp::from_millis(1_000));
        assert!(clock.advance_to(Timestamp::from_millis(5_000)));
        assert_eq!(clock.read(), ClockReading { wall: Timestamp::from_millis(5_000), mono: Duration::from_secs(4) });
        clock.advance_to(Timestamp::from_millis(2_000));
        assert_eq!(clock.wall().as_millis(), 5_000);
        assert!(!Clock::real().advance_to(Timestamp::MAX));
    }

    #[tokio::test]
    async fn a_clock_that_is_behind_runs_and_catches_up_at_most_with_the_machine() {
        let hour = Delay::from_secs(3_600);
        let clock = Clock::behind(hour);
        let before = clock.read();
        assert!(Clock::real().wall().since(before.wall) >= hour && !clock.is_virtual());
        let sleeper = tokio::spawn({
            let (clock, at) = (clock.clone(), before.wall.after(hour));
            async move { clock.sleep_until(at).await }
        });
        assert!(!clock.catch_up(Delay::from_secs(3_601)), "past the machine");
        assert!(clock.catch_up(hour));
        sleeper.await.expect("no panic");
        assert_eq!(clock.behind_machine(), Some(Delay::ZERO));
        assert!(clock.mono() < Duration::from_secs(3_600), "the monotonic side is the machine's");
        assert!(!clock.catch_up(Delay::from_millis(1)));
        assert_eq!(Clock::real().behind_machine(), None);
    }

    #[tokio::test]
    async fn sleepers_wake_when_it_is_moved() {
        let clock = Clock::standing_at(Timestamp::MIN);
        let sleeper = tokio::spawn({
            let clock = clock.clone();
            async move {
                clock.sleep_until(Timestamp::from_millis(500)).await;
                clock.sleep_until_mono(Duration::from_millis(700)).await;
                clock.wall()
            }
        });
        clock.advance_to(Timestamp::from_millis(500));
        clock.advance_to(Timestamp::from_millis(800));
        assert_eq!(sleeper.await.expect("no panic").as_millis(), 800);
    }
}
