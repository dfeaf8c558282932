//! The rate limits of an account at a Git host. All repositories that use the account share them.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

use super::error::ForgeError;

/// Our limit of concurrent requests. GitHub allows an account 100 concurrent requests, and others may use the account
/// too.
const CONCURRENT_MAX: usize = 32;

/// The rate limit's window: one minute, plus a margin for latency, because the Git host counts requests on arrival.
const WINDOW: Duration = Duration::from_secs(65);

/// The fraction of the Git host's rate limit that polling may use. The rest is reserved for commit statuses and for
/// processing events.
const POLL_SHARE: f64 = 2.0 / 3.0;

/// The rate limit budgets that are in use, by a hash of Git host and account.
#[derive(Default)]
pub(crate) struct Budgets(Mutex<HashMap<blake3::Hash, Weak<Budget>>>);

pub(super) struct Budget {
    concurrent: Semaphore,
    /// One timestamp for each rate limit point that recent requests have used, oldest first. Requests wait for this
    /// lock in order of arrival.
    spent: tokio::sync::Mutex<VecDeque<Instant>>,
    /// No request is sent before this time, because GitHub bans clients that ignore its rate limit responses.
    limited_until: Mutex<Instant>,
    /// INVARIANT: this is the sum of `polls_per_hour` over the budget's [`Poller`]s.
    polls_per_hour: AtomicU64,
}

/// One repository's share of an account's rate limit, reserved for its polls. Dropping the `Poller` releases the share.
pub(super) struct Poller {
    budget: Arc<Budget>,
    /// The number of polling requests per hour that the repository would like to send.
    polls_per_hour: AtomicU64,
}

impl Budgets {
    pub(super) fn of(&self, root: &str, account: &str) -> Arc<Budget> {
        let mut all = self.0.lock();
        all.retain(|_, budget| budget.strong_count() > 0);
        let entry = all.entry(blake3::hash(format!("{root} {account}").as_bytes())).or_default();
        let budget = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&budget);
        budget
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            concurrent: Semaphore::new(CONCURRENT_MAX),
            spent: tokio::sync::Mutex::default(),
            limited_until: Mutex::new(Instant::now()),
            polls_per_hour: AtomicU64::new(0),
        }
    }
}

impl Budget {
    /// Waits until a request that costs `points` may be sent. The caller holds the permit until the response arrives.
    pub(super) async fn spend(&self, points: u32, per_minute: Option<u32>) -> Result<SemaphorePermit<'_>, ForgeError> {
        self.check_not_limited()?;
        let permit = self.concurrent.acquire().await.expect("nobody closes the semaphore");
        if let Some(limit) = per_minute {
            let mut spent = self.spent.lock().await;
            while let Some(&oldest) = spent.front().filter(|_| spent.len() + points as usize > limit as usize) {
                sleep_until(oldest + WINDOW).await;
                spent.pop_front();
            }
            spent.extend((0..points).map(|_| Instant::now()));
        }
        self.check_not_limited().map(|()| permit)
    }

    /// Blocks all requests for `wait`, as the Git host has asked.
    pub(super) fn pause(&self, wait: Duration) {
        let mut until = self.limited_until.lock();
        *until = (*until).max(Instant::now() + wait);
    }

    pub(super) fn poller(self: &Arc<Self>) -> Poller {
        Poller { budget: Arc::clone(self), polls_per_hour: AtomicU64::new(0) }
    }

    fn check_not_limited(&self) -> Result<(), ForgeError> {
        let wait = self.limited_until.lock().saturating_duration_since(Instant::now());
        if wait.is_zero() { Ok(()) } else { Err(ForgeError::Limited(wait)) }
    }
}

impl Poller {
    /// Returns this repository's polling interval. All intervals of an account are stretched by the same factor, until
    /// the polls together fit into `POLL_SHARE` of the rate limit.
    pub(super) fn interval(&self, wanted: Duration, requests: u32, per_minute: u32) -> Duration {
        let total = self.claim((u64::from(requests) * 3600).div_ceil(wanted.as_secs().max(1)));
        let allowed = f64::from(per_minute) * 60.0 * POLL_SHARE;
        wanted.mul_f64((total as f64 / allowed).max(1.0))
    }

    /// Sets this repository's polling requests per hour, and returns the total for the account.
    fn claim(&self, polls_per_hour: u64) -> u64 {
        self.budget.polls_per_hour.fetch_add(polls_per_hour, Relaxed);
        let before = self.polls_per_hour.swap(polls_per_hour, Relaxed);
        self.budget.polls_per_hour.fetch_sub(before, Relaxed) - before
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.claim(0);
    }
}
