//! The clock of the leader lease: the time after a majority's acknowledgement in which no other leader can be elected.
//! Unlike the clock of `Instant`, it keeps running while the machine is suspended.

use std::time::Duration;

use raft_tuning::leadership::TypeConfigWithClock;

use crate::types::TypeConfig;

#[cfg(target_os = "linux")]
const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
#[cfg(target_os = "macos")]
const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_RAW;

impl TypeConfigWithClock for TypeConfig {
    fn uptime() -> Duration {
        let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        #[expect(unsafe_code, reason = "std has no clock that counts suspension; the call fills what it is given")]
        let return_code = unsafe { libc::clock_gettime(CLOCK, &raw mut now) };
        assert_eq!(return_code, 0, "every supported kernel has this clock");
        Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    /// Fails if the clock ignores suspends, provided that the machine was suspended once. `/proc/uptime` includes them.
    #[test]
    fn suspension_counts() {
        let before = TypeConfig::uptime();
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let after = TypeConfig::uptime();
        let uptime_s: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        // The uptime is truncated to hundredths of a second.
        let uptime = Duration::from_secs_f64(uptime_s) + Duration::from_millis(10);
        assert!(before <= uptime && uptime <= after + Duration::from_millis(20), "{before:?} {uptime:?} {after:?}");
    }
}
