//! Limits how fast the output of all steps together is sent, so that no step delays the lines of another.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The limit for all attempts of a worker together. At this rate, handling output takes half of one CPU on the
/// reference machine, which also runs the store. The lines of a step that prints little are not delayed at all. At
/// twice the rate those lines take a third longer, and without a limit six times as long
/// (`docs/internals/decisions/output.md`).
const BYTES_PER_SEC: u64 = 8 * 1024 * 1024;

/// The smallest batch to which the rate limit applies. Smaller batches, such as the lines of a quiet step, neither wait
/// nor count.
const LIMITED_BYTES_MIN: usize = 64 * 1024;

/// The rate limit of one worker. First come, first served.
#[derive(Debug)]
pub(crate) struct RateLimit {
    /// When the next batch may be sent.
    next: Mutex<Instant>,
}

impl Default for RateLimit {
    fn default() -> Self {
        Self { next: Mutex::new(Instant::now()) }
    }
}

impl RateLimit {
    /// Waits until this many bytes may be sent. If the future is dropped while waiting, its time slot stays reserved.
    pub(crate) async fn wait(&self, bytes: usize) {
        if bytes >= LIMITED_BYTES_MIN {
            sleep_until(self.reserve(bytes as u64)).await;
        }
    }

    fn reserve(&self, bytes: u64) -> Instant {
        let mut next = self.next.lock();
        let start = Instant::now().max(*next);
        *next = start + Duration::from_micros(bytes.saturating_mul(1_000_000) / BYTES_PER_SEC);
        start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: usize = 256 * 1024;

    #[tokio::test(start_paused = true)]
    async fn all_steps_share_one_rate_and_small_batches_do_not_wait() {
        let limit = RateLimit::default();
        let began = Instant::now();
        let noisy = async || {
            for _ in 0..32 {
                limit.wait(MESSAGE).await;
            }
            began.elapsed()
        };
        let quiet = async {
            for _ in 0..1_000 {
                limit.wait(100).await;
            }
            began.elapsed()
        };
        let (one, other, quiet) = tokio::join!(noisy(), noisy(), quiet);
        // 16 MiB take just under 2 s, because the last message's share of the time would only delay a further message.
        assert!(one.max(other) > Duration::from_millis(1_900) && one.max(other) <= Duration::from_secs(2), "{other:?}");
        assert!(one.abs_diff(other) < Duration::from_millis(100), "{one:?} and {other:?}: they take turns");
        assert_eq!(quiet, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn unused_time_is_not_saved_up() {
        let limit = RateLimit::default();
        limit.wait(MESSAGE).await;
        tokio::time::sleep(Duration::from_mins(1)).await;
        let began = Instant::now();
        for _ in 0..33 {
            limit.wait(MESSAGE).await;
        }
        assert!(began.elapsed() >= Duration::from_millis(999), "{:?}", began.elapsed());
    }
}
