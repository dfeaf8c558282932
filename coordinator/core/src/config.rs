//! The core's limits, the reasons for their defaults, and the backoff between retries.

use std::collections::BTreeMap;

use longshore_protocol::{Attempt, ExecutionId};

use super::journal::Millis;

/// How long the core waits, and how often it retries. A tick is a message that the coordinator sends to itself through
/// the broker once a second (P8).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoreConfig {
    /// How many ticks without a heartbeat end a worker's lease (P8). The default of 30 covers six heartbeats, so no
    /// step is lost because of five missed heartbeats or a broker restart (10 to 20 s).
    pub lease_ticks: u32,
    /// Ticks after which an unclaimed job counts as lost (P6). The default is 30, like the lease: a live worker that
    /// took the job has published `accepted` by then.
    pub accept_deadline_ticks: u32,
    /// How often a step is retried after infrastructure failures (promise 5). The default is 3: the first retry avoids
    /// a broken host, and a broker or registry outage usually ends within three backoff periods.
    pub infra_retries: u32,
    /// How many workers may be lost while running one step before the step is blamed and ends as `poison` (promise 5).
    /// The default is 3, because two losses may be bad luck.
    pub lost_max: u32,
    /// How often one step's files may be rebuilt (P20). The default is 3, like `infra_retries`. A child step that fails
    /// in its parent's container spoils the parent's files, which costs one rebuild. Files that are lost more often
    /// point to a lasting problem.
    pub rebuilds_max: u32,
    /// The delay before the first retry, in ms. It doubles with each retry. The default is 1 s, because a daemon needs
    /// at least that long to restart.
    pub infra_backoff_ms: Millis,
    /// The longest backoff, in ms. The default is 30 s, the length of a lease, because waiting longer gains nothing.
    pub infra_backoff_max_ms: Millis,
    /// Ticks without progress after which missing events or output are requested (again). The default of 10 covers two
    /// heartbeats, because under load the answer to the last request may take that long.
    pub resend_ticks: u32,
    /// How many snapshots and images a worker's heartbeats may repeat before the leader acknowledges them (P7). The
    /// default is 16, because reading that many costs less than saving and sending an acknowledgement.
    pub repeated_entries_max: usize,
    /// Each tenant's share of the time on workers' slots. While two tenants have steps waiting, a tenant with weight 3
    /// gets three times as much as a tenant with weight 1. Tenants that are not listed have weight 1.
    pub weights: BTreeMap<String, u32>,
    /// Whether more workers can join the fleet. If not, a step that needs more GPUs than any worker has does not wait
    /// for a larger worker.
    pub may_grow: bool,
    /// Whether workers remove snapshots when their disks fill up. If not, the files that rows keep for a retry are
    /// limited.
    pub workers_evict: bool,
}

impl Default for CoreConfig {
    fn default() -> Self {
        Self {
            lease_ticks: 30,
            accept_deadline_ticks: 30,
            infra_retries: 3,
            lost_max: 3,
            rebuilds_max: 3,
            infra_backoff_ms: 1_000,
            infra_backoff_max_ms: 30_000,
            resend_ticks: 10,
            repeated_entries_max: 16,
            weights: BTreeMap::new(),
            may_grow: true,
            workers_evict: true,
        }
    }
}

/// The longest backoff of a user's `retry` rule, in ms. After an hour, a person should look at the failure.
const USERS_BACKOFF_MAX_MS: Millis = 3_600_000;

impl CoreConfig {
    pub(crate) fn weight(&self, tenant: &str) -> u32 {
        self.weights.get(tenant).copied().unwrap_or(1)
    }

    /// The delay after `attempt`, which was the step's `n`-th infrastructure failure (counted from 1). The delay
    /// doubles up to a cap. It has ±25 % of jitter, so that a thousand steps that failed on one host are not retried at
    /// once. The jitter comes from a hash, because the core uses no random numbers.
    pub(crate) fn backoff(&self, execution: ExecutionId, attempt: Attempt, n: u32) -> Millis {
        spread(doubled(self.infra_backoff_ms, n).min(self.infra_backoff_max_ms), execution, attempt)
    }
}

/// The delay before the `n`-th retry under a user's `retry` rule. The rule sets the `first` delay.
pub(crate) fn users_backoff(first: Millis, execution: ExecutionId, attempt: Attempt, n: u32) -> Millis {
    spread(doubled(first, n).min(USERS_BACKOFF_MAX_MS), execution, attempt)
}

fn doubled(first: Millis, n: u32) -> Millis {
    first.saturating_mul(1 << n.saturating_sub(1).min(16))
}

fn spread(wait: Millis, execution: ExecutionId, attempt: Attempt) -> Millis {
    let percent = 75 + mix(execution, attempt) % 51;
    wait.saturating_mul(percent) / 100
}

/// The finaliser of `SplitMix64` (Steele, Lea, Flood 2014): every bit of the input moves every bit of the output.
fn mix(execution: ExecutionId, attempt: Attempt) -> u64 {
    let (high, low) = execution.0.as_u64_pair();
    let mut z = high ^ low.rotate_left(32) ^ u64::from(attempt.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_its_cap_and_is_the_same_on_replay() {
        let config = CoreConfig::default();
        let id = |n: u128| ExecutionId(uuid::Uuid::from_u128(n * 0x1_0000_0001_0000_0001));
        for n in 1..50 {
            let wait = |try_: u32| config.backoff(id(n), Attempt(try_), try_);
            assert_eq!(wait(1), wait(1));
            assert!((750..=1_250).contains(&wait(1)), "{}", wait(1));
            assert!((1_500..=2_500).contains(&wait(2)));
            assert!((22_500..=37_500).contains(&wait(60)));
            let users = |try_: u32| users_backoff(10_000, id(n), Attempt(try_), try_);
            assert!((7_500..=12_500).contains(&users(1)) && (30_000..=50_000).contains(&users(3)));
            assert!((2_700_000..=4_500_000).contains(&users(10)), "an hour at most");
            assert_eq!(users_backoff(0, id(n), Attempt(3), 3), 0);
        }
        let spread: std::collections::BTreeSet<_> = (1..50).map(|n| config.backoff(id(n), Attempt(1), 1)).collect();
        assert!(spread.len() > 10, "all at once: {spread:?}");
    }
}
