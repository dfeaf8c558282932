//! The pauses of a loop that retries or polls.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// Pauses that double up to a limit, and never run out. They have no jitter, so the simulator can repeat them.
///
/// This is for loops that do more than call one function again. For that, use [`backon::Retryable`].
#[derive(Debug)]
pub struct Backoff {
    plan: ExponentialBuilder,
    later: ExponentialBackoff,
    pause: Duration,
}

impl Backoff {
    /// Starts with a pause of `first`.
    pub fn new(first: Duration, max: Duration) -> Self {
        Self::of(ExponentialBuilder::new().with_min_delay(first).with_max_delay(max).without_max_times())
    }

    fn of(plan: ExponentialBuilder) -> Self {
        let mut backoff = Self { plan, later: plan.build(), pause: Duration::ZERO };
        backoff.advance();
        backoff
    }

    /// The length of the next pause.
    pub fn pause(&self) -> Duration {
        self.pause
    }

    /// Returns the length of the next pause, which the caller takes.
    pub fn advance(&mut self) -> Duration {
        let following = self.later.next().unwrap_or(self.pause);
        std::mem::replace(&mut self.pause, following)
    }

    /// Takes the next pause.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.advance()).await;
    }

    /// Starts over, after a success.
    pub fn reset(&mut self) {
        *self = Self::of(self.plan);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_start_over_after_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([(); 6].map(|()| backoff.advance().as_secs()), [1, 2, 4, 5, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.pause(), Duration::from_secs(1));
    }
}
