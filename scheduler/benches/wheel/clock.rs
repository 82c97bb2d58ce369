//! The benchmark's clock: the CPU time of this thread. The measured code never blocks, so other processes affect the
//! results only through the CPU caches.

use std::time::Duration;

/// Returns the CPU time that this thread has used.
#[expect(unsafe_code, reason = "the standard library does not tell a thread's processor time")]
pub fn now() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live timespec, which is all the call writes to.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    assert_eq!(result, 0, "no clock of this thread's processor time");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
