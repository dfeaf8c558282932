//! Limits how many calls of each kind the worker makes to the Docker Engine at once, regardless of how many steps are
//! running. Too many concurrent calls only slow each other down (`docs/internals/decisions/engine.md`).

use longshore_protocol::metric::{MetricDoc, gauge, histogram};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// The worker's limits on concurrent calls. The limit on pulls is in the Docker implementation, because only that code
/// knows whether an image has to be pulled at all.
#[derive(Debug)]
pub struct CallLimits {
    /// The limit for `create` and `start`.
    pub start: CallLimit,
    /// The limit for `commit`.
    pub commit: CallLimit,
    /// The limit for batches of output, each of which takes a few MiB while it is encoded.
    pub output: Semaphore,
}

impl CallLimits {
    /// The limits for an Engine with this many CPUs. On the two-CPU reference machine, throughput is highest with four
    /// concurrent starts and two concurrent commits. The limits are capped, because above the caps the daemon's locks
    /// and the disk are the bottleneck.
    pub fn new(cpus: Option<u32>) -> Self {
        let cpus = cpus.unwrap_or(2) as usize;
        Self {
            start: CallLimit::new("start", (2 * cpus).clamp(4, 16)),
            commit: CallLimit::new("commit", cpus.clamp(2, 8)),
            output: Semaphore::new(4),
        }
    }
}

/// Lets through a fixed number of calls at once. The others wait in line.
#[derive(Debug)]
pub struct CallLimit {
    name: &'static str,
    limit: usize,
    permits: Semaphore,
}

impl CallLimit {
    /// The limit on concurrent pulls. Within each pull, the Engine already downloads three layers at once.
    pub fn pulls() -> Self {
        Self::new("pull", 3)
    }

    fn new(name: &'static str, limit: usize) -> Self {
        Self { name, limit, permits: Semaphore::new(limit) }
    }

    /// Waits in line. The call may run until the permit is dropped.
    pub async fn acquire(&self) -> SemaphorePermit<'_> {
        metrics::gauge!(LIMIT, "gate" => self.name).set(self.limit as f64);
        let arrived = Instant::now();
        let permit = self.permits.acquire().await.expect("INVARIANT: the semaphore is never closed");
        metrics::histogram!(WAIT_SECONDS, "gate" => self.name).record(arrived.elapsed());
        permit
    }
}

const KINDS: (&str, &[&str]) = ("gate", &["start", "commit", "pull"]);

const LIMIT: &str = "longshore_worker_gate_limit";
const WAIT_SECONDS: &str = "longshore_worker_gate_wait_seconds";

/// The metric for the concurrency limit of each kind of call.
pub const LIMIT_METRIC: MetricDoc =
    gauge(LIMIT, "Current limit on concurrent Docker Engine calls of each kind; 0 before the first call.", &[KINDS]);

/// The metric for the waiting time of each kind of call.
pub const WAIT_METRIC: MetricDoc =
    histogram(WAIT_SECONDS, "Time that Docker Engine calls spent queued because of the concurrency limit.", &[KINDS]);

/// The histogram buckets for the waiting time, in seconds. The largest buckets are for pulls that queue behind other
/// pulls.
pub const WAIT_BUCKETS: (&str, &[f64]) =
    (WAIT_SECONDS, &[0.001, 0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 15.0, 60.0]);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn the_next_call_goes_when_one_has_ended() {
        let limits = CallLimits::new(Some(1));
        let first = limits.commit.acquire().await;
        let _second = limits.commit.acquire().await;
        assert!(limits.commit.acquire().now_or_never().is_none());
        drop(first);
        assert!(limits.commit.acquire().now_or_never().is_some());
    }

    #[test]
    fn more_cpus_allow_more_calls_up_to_a_bound() {
        let of = |cpus| {
            let limits = CallLimits::new(cpus);
            (limits.start.limit, limits.commit.limit)
        };
        assert_eq!([None, Some(1), Some(4), Some(64)].map(of), [(4, 2), (4, 2), (8, 4), (16, 8)]);
    }
}
