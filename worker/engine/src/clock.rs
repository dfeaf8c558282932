//! The wall clock, for timestamps that people read, and the host's boot clock, for deadlines. Durations are measured
//! with `Instant`.

use std::sync::OnceLock;
use std::time::{Duration, Instant as Clock};

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

pub use longshore_protocol::process::wall_ms as now_ms;

/// The smoothing factor of the moving average. The newest call has a weight of 1 divided by this number, so the average
/// reflects roughly the last ten calls.
const AVERAGE_SHARE: u32 = 8;

/// A point in time on the host's `CLOCK_BOOTTIME`, in milliseconds. This clock also counts while the host sleeps, and
/// the supervisors use it too (P17, P18).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BootTime(
    /// Milliseconds since the host booted.
    pub u64,
);

impl BootTime {
    /// The current time. It does not advance while tokio's time is paused.
    pub fn now() -> Self {
        static FIRST: OnceLock<(Duration, Clock)> = OnceLock::new();
        if let Some(ms) = longshore_protocol::process::simulated_boot_ms() {
            return Self(ms);
        }
        // Compute the boot time as tokio's time plus the time that the host was suspended. Tokio follows the monotonic
        // clock, unless a test has paused it. P18: the clocks are read in an order such that a delay between two
        // readings can only make the result earlier, so that a lease ends early rather than late.
        let (at, first) = FIRST.get_or_init(|| (read(ClockId::Monotonic), Clock::now()));
        let now = Instant::now().into_std();
        let awake = match now.checked_duration_since(*first) {
            Some(since) => *at + since,
            None => at.saturating_sub(first.duration_since(now)),
        };
        let slept = read(ClockId::Boottime).saturating_sub(read(ClockId::Monotonic));
        Self(millis(awake + slept))
    }

    /// This moment plus `time`.
    #[must_use]
    pub fn after(self, time: Duration) -> Self {
        Self(self.0.saturating_add(millis(time)))
    }

    /// This moment minus `time`.
    #[must_use]
    pub fn before(self, time: Duration) -> Self {
        Self(self.0.saturating_sub(millis(time)))
    }

    /// The time left until this moment, or zero if the moment has passed.
    pub fn away(self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(Self::now().0))
    }
}

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    let part = |value: i64| u64::try_from(value).unwrap_or(0);
    Duration::from_secs(part(time.tv_sec)) + Duration::from_nanos(part(time.tv_nsec))
}

/// Milliseconds since `then`.
pub fn since_ms(then: Instant) -> u64 {
    millis(then.elapsed())
}

/// Updates the moving average of call durations with one more call.
pub fn averaged(average: Option<Duration>, took: Duration) -> Duration {
    average.map_or(took, |average| (average * (AVERAGE_SHARE - 1) + took) / AVERAGE_SHARE)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p17_p18_boot_equals_the_supervisors_clock_and_is_never_ahead_of_it() {
        let before = millis(read(ClockId::Boottime));
        let now = BootTime::now().0;
        let after = millis(read(ClockId::Boottime));
        // Allow one millisecond for the time that passes between reading the two clocks.
        assert!((before.saturating_sub(1)..=after).contains(&now), "{before} {now} {after}");
    }

    #[tokio::test(start_paused = true)]
    async fn boot_stands_still_while_tokio_is_paused() {
        let began = BootTime::now();
        tokio::time::sleep(Duration::from_hours(1)).await;
        assert_eq!(BootTime::now(), began.after(Duration::from_hours(1)));
        assert_eq!(began.away(), Duration::ZERO);
    }
}
