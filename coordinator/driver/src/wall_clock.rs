//! The time that journal entries are stamped with.

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use tokio::time::Instant;

use crate::clock_jumps::JUMP_MS_MIN;

/// The host's clock, except that it never goes back. If somebody sets the host's clock back, time continues from the
/// last value. So the core, which compares times, sees no time twice, and its timers do not wait until the host's clock
/// has caught up.
#[derive(Debug)]
pub(crate) struct WallClock {
    shown: Millis,
    at: Instant,
    /// The time that the clock has skipped since the last call of `take_jump`.
    skipped_ms: u64,
}

impl WallClock {
    /// Continues after the newest time in the journal.
    pub(crate) fn after(newest: Millis) -> Self {
        Self { shown: newest.max(wall_ms()), at: Instant::now(), skipped_ms: 0 }
    }

    /// Returns the current time, which is never earlier than a time returned before.
    pub(crate) fn now(&mut self) -> Millis {
        let passed = u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let continued = self.shown.saturating_add(passed);
        let host = wall_ms();
        if host > continued {
            let jump = Some(host - continued).filter(|jump| *jump >= JUMP_MS_MIN).unwrap_or(0);
            *self = Self { shown: host, at: Instant::now(), skipped_ms: self.skipped_ms + jump };
        }
        host.max(continued)
    }

    /// Returns how far the clock ([`now`](Self::now)) has jumped ahead since the last call, or `None` if it has not
    /// jumped.
    pub(crate) fn take_jump(&mut self) -> Option<u64> {
        Some(std::mem::take(&mut self.skipped_ms)).filter(|skipped| *skipped > 0)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_continues_when_the_host_clock_is_set_back() {
        let ahead = wall_ms() + 7_200_000;
        let mut clock = WallClock::after(ahead);
        assert_eq!(clock.now(), ahead);
        for _ in 0..4 {
            tokio::time::advance(Duration::from_micros(500)).await;
            clock.now();
        }
        assert_eq!(clock.now(), ahead + 2, "fractions of a millisecond add up");
    }

    #[tokio::test(start_paused = true)]
    async fn it_follows_the_host_clock() {
        let began = wall_ms();
        let shown = WallClock::after(5).now();
        assert!((began..began + 60_000).contains(&shown), "{shown}");
    }
}
