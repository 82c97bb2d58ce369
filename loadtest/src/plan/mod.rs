//! Arrival times and trigger lifetimes, as pure functions of the trigger's number and the seed.
//!
//! Latency is measured from these planned times, however late a call actually starts.

mod day;

use std::time::Duration;

pub use day::{Day, PEAKS_MAX, RateTimes, SECONDS_MIN as DAY_S_MIN};

/// Returns `rate` evenly spaced arrivals per second for `seconds`, numbered from 0.
pub fn steady(rate: u64, seconds: u64) -> impl Iterator<Item = (Duration, u64)> {
    (0..rate * seconds).map(move |number| (Duration::from_micros(number * 1_000_000 / rate), number))
}

/// The number of gifts on an ordinary day.
pub const GIFTS_PER_DAY: u64 = 500_000;
const DAY_S: u64 = 86_400;

/// Returns the number of gifts that are reserved within `seconds`, at `factor` times the rate of an ordinary day.
#[must_use]
pub fn gifts_within(factor: u64, seconds: u64) -> u64 {
    GIFTS_PER_DAY * factor * seconds / DAY_S
}

/// Returns the evenly spaced arrivals of those gifts.
pub fn gifts(factor: u64, seconds: u64) -> impl Iterator<Item = (Duration, u64)> {
    let count = gifts_within(factor, seconds);
    (0..count).map(move |number| (Duration::from_micros(number * seconds * 1_000_000 / count), number))
}

/// A hold that is cancelled or expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The time from its arrival to its due time.
    pub length_ms: i64,
    pub end: HoldEnd,
}

/// The action of a hold's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldEnd {
    /// Cancels this many milliseconds after arrival, at least [`HOLD_MARGIN_MS`] before the due time.
    Cancel(i64),
    /// Cancels this many milliseconds after arrival, so close to the due time that either may win.
    Race(i64),
    /// Lets the hold expire.
    Fire,
}

/// The time that an ordinary cancel has to take effect before its hold is due.
pub const HOLD_MARGIN_MS: i64 = 500;

/// Returns the plan of a hold, which lasts 1.5 to 3.5 s. Of every 100, 95 are cancelled in time, one is cancelled at
/// its due time, and four expire.
#[must_use]
pub fn hold(number: u64) -> Hold {
    let hash = mixed(number);
    let length_ms = 1_500 + below(hash, 2_000);
    let end = match number % 100 {
        0..95 => HoldEnd::Cancel(below(hash >> 20, length_ms - HOLD_MARGIN_MS)),
        95 => HoldEnd::Race(length_ms - 5 + below(hash >> 20, 10)),
        _ => HoldEnd::Fire,
    };
    Hold { length_ms, end }
}

/// The plan of a trigger in a soak test. It is due 1 to 3 s after arrival. Halfway there, one in five is cancelled, and
/// one in five is postponed by 1 to 3 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The time from its arrival to its due time.
    pub length_ms: i64,
    pub then: Then,
}

/// The action halfway to a trigger's due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// Let it fire.
    Wait,
    Cancel,
    /// Postpone it by this many milliseconds.
    Later(i64),
}

/// Returns the plan of a trigger in a soak test.
#[must_use]
pub fn turn(number: u64) -> Turn {
    let hash = mixed(number);
    let then = match number % 5 {
        3 => Then::Cancel,
        4 => Then::Later(1_000 + below(hash >> 20, 2_000)),
        _ => Then::Wait,
    };
    Turn { length_ms: 1_000 + below(hash, 2_000), then }
}

/// Hashes a number.
fn mixed(number: u64) -> u64 {
    let mixed = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

fn below(hash: u64, limit: i64) -> i64 {
    i64::try_from(hash & 0xf_ffff).unwrap_or(0) % limit.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the shares are wrong, or an ordinary cancel comes close to the due time.
    #[test]
    fn ninety_five_of_a_hundred_holds_are_cancelled_in_time() {
        let holds: Vec<Hold> = (0..10_000).map(hold).collect();
        let count = |of: fn(&Hold) -> bool| holds.iter().filter(|hold| of(hold)).count();
        assert_eq!(count(|hold| matches!(hold.end, HoldEnd::Cancel(_))), 9_500);
        assert_eq!(count(|hold| matches!(hold.end, HoldEnd::Race(_))), 100);
        assert_eq!(count(|hold| hold.end == HoldEnd::Fire), 400);
        for hold in &holds {
            assert!((1_500..3_500).contains(&hold.length_ms), "{hold:?}");
            match hold.end {
                HoldEnd::Cancel(after) => assert!((0..=hold.length_ms - HOLD_MARGIN_MS).contains(&after), "{hold:?}"),
                HoldEnd::Race(after) => assert!((after - hold.length_ms).abs() <= 5, "{hold:?}"),
                HoldEnd::Fire => {}
            }
        }
        // Cancels are spread over the lifetime of the holds.
        let early = count(|hold| matches!(hold.end, HoldEnd::Cancel(after) if after < hold.length_ms / 2));
        assert!((4_000..8_500).contains(&early), "{early}");
    }

    /// Fails if the rate is not the given multiple of an ordinary day's.
    #[test]
    fn a_holiday_peak_has_its_rate() {
        assert_eq!((gifts_within(1, 86_400), gifts_within(50, 60), gifts_within(10, 2)), (500_000, 17_361, 115));
        let moments: Vec<_> = gifts(10, 2).collect();
        assert_eq!((moments.len(), moments[0], moments[1].0.as_micros()), (115, (Duration::ZERO, 0), 17_391));
        assert!(moments.windows(2).all(|pair| pair[0].0 < pair[1].0));
        assert!(moments[114].0 < Duration::from_secs(2));
    }

    /// Fails if arrivals bunch up or drift.
    #[test]
    fn a_steady_rate_is_steady() {
        let arrivals: Vec<(Duration, u64)> = steady(300, 4).collect();
        assert_eq!(arrivals.len(), 1_200);
        for second in 0..4 {
            let within = arrivals.iter().filter(|(at, _)| at.as_secs() == second).count();
            assert_eq!(within, 300);
        }
        assert!(arrivals.windows(2).all(|pair| pair[1].0 - pair[0].0 <= Duration::from_micros(3_334)));
    }

    /// Fails unless a fifth of the triggers is cancelled and a fifth is postponed.
    #[test]
    fn a_soak_does_everything() {
        let turns: Vec<Turn> = (0..1_000).map(turn).collect();
        assert_eq!(turns.iter().filter(|turn| turn.then == Then::Cancel).count(), 200);
        assert_eq!(turns.iter().filter(|turn| matches!(turn.then, Then::Later(1_000..3_000))).count(), 200);
        assert!(turns.iter().all(|turn| (1_000..3_000).contains(&turn.length_ms)));
    }
}
