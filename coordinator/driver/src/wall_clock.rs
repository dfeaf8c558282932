//! The time that journal entries are stamped with.

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use tokio::time::Instant;

use crate::clock_jumps::{JUMP_MS_MIN, SET_BACK_MS_MIN};

/// The host's clock, except that it goes back only by a jump that the core is told about. If the host's clock is set
/// back by less than [`SET_BACK_MS_MIN`], time continues from the last value.
#[derive(Debug)]
pub(crate) struct WallClock {
    shown: Millis,
    at: Instant,
    /// How far the clock has jumped since the last call of `take_jump`; negative if it was set back.
    jumped_ms: i64,
}

impl WallClock {
    /// Continues after the newest time in the journal. If that is far ahead of the host's clock, the first reading
    /// reports a jump.
    pub(crate) fn after(newest: Millis) -> Self {
        Self { shown: newest.max(wall_ms()), at: Instant::now(), jumped_ms: 0 }
    }

    /// Returns the current time.
    pub(crate) fn now(&mut self) -> Millis {
        let passed = u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let continued = self.shown.saturating_add(passed);
        let host = wall_ms();
        if host <= continued && continued - host < SET_BACK_MS_MIN {
            return continued;
        }
        let jump = host.cast_signed() - continued.cast_signed();
        let jump = if jump.unsigned_abs() >= JUMP_MS_MIN { jump } else { 0 };
        *self = Self { shown: host, at: Instant::now(), jumped_ms: self.jumped_ms + jump };
        host
    }

    /// Whether [`take_jump`](Self::take_jump) would return a jump.
    pub(crate) fn has_jumped(&self) -> bool {
        self.jumped_ms != 0
    }

    /// Returns how far the clock ([`now`](Self::now)) has jumped since the last call, or `None` if it has not jumped.
    pub(crate) fn take_jump(&mut self) -> Option<i64> {
        Some(std::mem::take(&mut self.jumped_ms)).filter(|jumped| *jumped != 0)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_continues_when_the_host_clock_is_set_back_a_little() {
        let ahead = wall_ms() + 20_000;
        let mut clock = WallClock::after(ahead);
        assert_eq!(clock.now(), ahead);
        for _ in 0..4 {
            tokio::time::advance(Duration::from_micros(500)).await;
            clock.now();
        }
        assert_eq!(clock.now(), ahead + 2, "fractions of a millisecond add up");
    }

    #[tokio::test(start_paused = true)]
    async fn a_journal_that_is_far_ahead_gives_one_jump_back() {
        let ahead = wall_ms() + 7_200_000;
        let mut clock = WallClock::after(ahead);
        let now = clock.now();
        assert!(now <= wall_ms());
        assert_eq!([clock.take_jump(), clock.take_jump()], [Some(now.cast_signed() - ahead.cast_signed()), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn it_follows_the_host_clock() {
        let began = wall_ms();
        let shown = WallClock::after(5).now();
        assert!((began..began + 60_000).contains(&shown), "{shown}");
    }
}
