//! Two clocks: one for durations, one for timestamps that are shown to users.

use rustix::time::{ClockId, Timespec, clock_gettime};

/// Milliseconds since the host booted, including the time that it was suspended (P17).
pub(crate) fn boot_ms() -> u64 {
    millis(clock_gettime(ClockId::Boottime))
}

/// Milliseconds since 1970.
pub(crate) fn wall_ms() -> u64 {
    millis(clock_gettime(ClockId::Realtime))
}

fn millis(time: Timespec) -> u64 {
    let part = |value: i64| u64::try_from(value).unwrap_or(0);
    part(time.tv_sec) * 1000 + part(time.tv_nsec) / 1_000_000
}
