//! The monotonic clock as a number, which `Instant` does not offer.

/// Returns `CLOCK_MONOTONIC` in microseconds.
///
/// This calls libc. In a static binary `rustix` cannot find the vDSO, and would make a system call.
#[inline]
pub fn monotonic_us() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`, and cannot fail for this clock.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
    time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1000
}
