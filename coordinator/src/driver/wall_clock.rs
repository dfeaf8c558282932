//! The time that journal entries are stamped with.

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use tokio::time::Instant;

/// The host's clock, except that it never goes back. If somebody sets the host's clock back, time continues from the
/// last value. So the core, which compares times, sees no time twice, and its timers do not wait until the host's clock
/// has caught up.
#[derive(Debug)]
pub(super) struct WallClock {
    shown: Millis,
    at: Instant,
}

impl WallClock {
    /// Continues after the newest time in the journal.
    pub(super) fn after(newest: Millis) -> Self {
        Self { shown: newest, at: Instant::now() }
    }

    /// The current time, never less than an earlier answer.
    pub(super) fn now(&mut self) -> Millis {
        let passed = u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let (continued, host) = (self.shown.saturating_add(passed), wall_ms());
        if host > continued {
            *self = Self { shown: host, at: Instant::now() };
        }
        host.max(continued)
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
