//! Notices when the host's wall clock is set, by comparing it with the monotonic clock.

use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use tokio::time::Instant;

/// The smallest difference between the two clocks that counts as a jump. A smaller difference can come from a thread
/// that was preempted between the two readings.
pub(crate) const JUMP_MS_MIN: u64 = 1000;

/// The smallest backward jump that the journal's times follow. A smaller one is ignored, so that the small corrections
/// of a time server never change the order of runs.
pub const SET_BACK_MS_MIN: u64 = 60_000;

/// A simultaneous reading of the wall clock and the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    wall_ms: Millis,
    monotonic: Instant,
}

impl ClockReading {
    /// Reads both clocks.
    pub fn now() -> Self {
        Self { wall_ms: wall_ms(), monotonic: Instant::now() }
    }

    /// The time since this reading, by the monotonic clock.
    pub(crate) fn elapsed(self) -> Duration {
        self.monotonic.elapsed()
    }

    /// How far the wall clock has jumped since this reading, in milliseconds; negative if it was set back.
    pub fn jump_ms(self) -> Option<i64> {
        let passed = u64::try_from(self.elapsed().as_millis()).ok()?;
        let jump = wall_ms().cast_signed() - (self.wall_ms + passed).cast_signed();
        (jump.unsigned_abs() >= JUMP_MS_MIN).then_some(jump)
    }
}
