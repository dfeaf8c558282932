//! The rate limits of an account at a Git host. All repositories that use the account share them.
//!
//! Every request waits here until it fits into the limits of a minute. Polls also yield to the other requests: whoever
//! polls asks for [`Budget::poll_pause`] first.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use super::error::ForgeError;
use super::quota::Quota;

/// Our limit of concurrent requests. GitHub allows an account 100 concurrent requests, and others may use the account
/// too.
const CONCURRENT_MAX: usize = 32;

/// The windows of the rate limits, plus a margin for a request that arrives after we have given up on it.
const MINUTE: Duration = Duration::from_secs(65);
const HOUR: Duration = Duration::from_secs(3605);

/// GitHub's limits on requests that create content. GitHub does not say which requests those are, and holding back
/// statuses for most of an hour is costly. So the hourly limit applies only once GitHub has refused such a request.
const CONTENT_PER_MINUTE: usize = 80;
const CONTENT_PER_HOUR: usize = 500;

/// The fraction of a minute's points that polling may use. The rest is reserved for runners, commit statuses and
/// events.
const POLL_SHARE: f64 = 2.0 / 3.0;

/// Polls may run this far ahead of their share of the hourly limit, so that a short burst of jobs is not slowed down.
const POLL_BURST: Duration = Duration::from_mins(5);

/// If a refusal names no time, GitHub asks for a pause of a minute, and for exponentially longer pauses after further
/// refusals. With this many doublings, the longest pause is about half an hour.
const PAUSE_FIRST: Duration = Duration::from_mins(1);
const DOUBLINGS_MAX: u32 = 5;

/// Why a request is sent, which decides the limits that it counts against.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The request looks for changes, and could have been sent later.
    Poll,
    /// The request creates or changes a status, a check or a webhook.
    Content,
    /// Any other request.
    Work,
}

/// The rate limit budgets that are in use, by a hash of Git host and account.
#[derive(Default)]
pub(crate) struct Budgets(Mutex<HashMap<blake3::Hash, Weak<Budget>>>);

pub(super) struct Budget {
    concurrent: Semaphore,
    /// Requests wait for points in the order in which they get this lock.
    turn: tokio::sync::Mutex<()>,
    usage: Mutex<Usage>,
    /// INVARIANT: this is the sum of `polls_per_hour` over the budget's [`Poller`]s.
    polls_per_hour: AtomicU64,
}

#[derive(Default)]
struct Usage {
    /// One entry for each point that was spent.
    points: Window,
    /// One entry for each request that has created content.
    content: Window,
    has_hourly_content_limit: bool,
    /// No request is sent during this pause, because GitHub bans clients that ignore its rate limit responses.
    pause: Pause,
    /// This pause keeps growing while other requests succeed, so that refused statuses do not keep stopping those.
    content_pause: Pause,
    quota: Option<Quota>,
    /// The time by which the polls so far fit into their share of the quota.
    polls_fit_at: Option<Instant>,
}

/// The times of recent events, oldest first.
#[derive(Default)]
struct Window(VecDeque<Instant>);

#[derive(Default)]
struct Pause {
    until: Option<Instant>,
    /// The number of refusals since the last request that was accepted.
    refusals: u32,
}

/// Allows one request. The Git host counts a request when it arrives, which may be at any time until its response. So
/// the request is counted anew when this value is dropped.
pub(super) struct Permit<'a> {
    usage: &'a Mutex<Usage>,
    sent_at: Instant,
    points: u32,
    is_content: bool,
    _concurrent: SemaphorePermit<'a>,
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
            turn: tokio::sync::Mutex::default(),
            usage: Mutex::default(),
            polls_per_hour: AtomicU64::new(0),
        }
    }
}

impl Budget {
    /// Waits until a request that costs `points` may be sent. The caller holds the permit until the response arrives.
    /// `per_minute` is `None` for a Git host without secondary rate limits.
    pub(super) async fn spend(
        &self,
        purpose: Purpose,
        points: u32,
        per_minute: Option<u32>,
    ) -> Result<Permit<'_>, ForgeError> {
        let is_content = purpose == Purpose::Content && per_minute.is_some();
        loop {
            // Content waits for its own limit without a turn, so that it does not hold up other requests.
            let wait = self.usage.lock().wait_before(is_content)?;
            if !wait.is_zero() {
                sleep(wait).await;
                continue;
            }
            let permit = self.concurrent.acquire().await.expect("nobody closes the semaphore");
            let _turn = self.turn.lock().await;
            let room = per_minute.map_or(usize::MAX, |limit| limit.saturating_sub(points) as usize);
            let until_room = || self.usage.lock().points.until_at_most(room, MINUTE);
            // A response that arrives meanwhile makes the wait longer.
            while let wait = until_room()
                && !wait.is_zero()
            {
                sleep(wait).await;
            }
            let mut usage = self.usage.lock();
            if usage.wait_before(is_content)?.is_zero() {
                let sent_at = Instant::now();
                usage.points.add(sent_at, points, MINUTE);
                usage.content.add(sent_at, is_content.into(), HOUR);
                return Ok(Permit { usage: &self.usage, sent_at, points, is_content, _concurrent: permit });
            }
        }
    }

    /// Records a response that is not a refusal. `has_counted` says whether it counts against the hourly limit.
    pub(super) fn accepted(&self, purpose: Purpose, quota: Option<Quota>, has_counted: bool) {
        let mut usage = self.usage.lock();
        usage.pause.refusals = 0;
        if purpose == Purpose::Content {
            usage.content_pause.refusals = 0;
        }
        let Some(quota) = quota else { return };
        usage.quota = Some(quota);
        if quota.remaining == 0 {
            usage.pause.extend(quota.resets_at);
        }
        if purpose == Purpose::Poll && has_counted {
            let fit_at = Instant::now() + until(usage.polls_fit_at) + quota.poll_spacing();
            usage.polls_fit_at = Some(fit_at.min(quota.resets_at + POLL_BURST));
        }
    }

    /// Records a rate limit response, and blocks all requests for the time that it demands. Returns that time.
    pub(super) fn refused(&self, purpose: Purpose, demanded: Option<Duration>) -> Duration {
        let mut usage = self.usage.lock();
        if purpose == Purpose::Content {
            usage.has_hourly_content_limit |= !usage.content.until_at_most(CONTENT_PER_HOUR - 1, HOUR).is_zero();
            usage.content_pause.after_refusal(demanded);
        }
        usage.pause.after_refusal(demanded)
    }

    /// Fails while the Git host has asked us to send no requests.
    pub(super) fn check_not_limited(&self) -> Result<(), ForgeError> {
        self.usage.lock().wait_before(false).map(drop)
    }

    /// How long polls must wait, so that enough of each limit remains for the other requests.
    pub(super) fn poll_pause(&self, per_minute: u32) -> Duration {
        let usage = self.usage.lock();
        let for_points = usage.points.until_at_most(per_minute as usize * 2 / 3, MINUTE);
        let for_share = until(usage.polls_fit_at).saturating_sub(POLL_BURST);
        let for_reserve = usage.quota.map_or_default(|quota| quota.reserved_for());
        for_points.max(for_share).max(for_reserve)
    }

    pub(super) fn poller(self: &Arc<Self>) -> Poller {
        Poller { budget: Arc::clone(self), polls_per_hour: AtomicU64::new(0) }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut usage = self.usage.lock();
        usage.points.move_to_now(self.sent_at, self.points, MINUTE);
        usage.content.move_to_now(self.sent_at, self.is_content.into(), HOUR);
    }
}

impl Usage {
    /// How long a request must wait for the minute's limit on content. Fails if it would have to wait for a pause or
    /// for an hourly limit.
    fn wait_before(&self, is_content: bool) -> Result<Duration, ForgeError> {
        let mut blocked = until(self.pause.until);
        if is_content {
            blocked = blocked.max(until(self.content_pause.until));
        }
        if is_content && self.has_hourly_content_limit {
            blocked = blocked.max(self.content.until_at_most(CONTENT_PER_HOUR - 1, HOUR));
        }
        if !blocked.is_zero() {
            return Err(ForgeError::Limited(blocked));
        }
        Ok(if is_content { self.content.until_at_most(CONTENT_PER_MINUTE - 1, MINUTE) } else { Duration::ZERO })
    }
}

impl Window {
    /// Adds events, and forgets those that are older than `kept`.
    fn add(&mut self, now: Instant, count: u32, kept: Duration) {
        self.0.drain(..self.0.partition_point(|at| *at + kept <= now));
        self.0.extend((0..count).map(|_| now));
    }

    /// Makes events that were added at `then` count as new, even if they were forgotten.
    fn move_to_now(&mut self, then: Instant, count: u32, kept: Duration) {
        let first = self.0.partition_point(|at| *at < then);
        let found = self.0.range(first..).take(count as usize).take_while(|at| **at == then).count();
        self.0.drain(first..first + found);
        self.add(Instant::now(), count, kept);
    }

    /// How long it takes until at most `count` events are younger than `age`.
    fn until_at_most(&self, count: usize, age: Duration) -> Duration {
        until(self.0.iter().rev().nth(count).map(|at| *at + age))
    }
}

impl Pause {
    fn after_refusal(&mut self, demanded: Option<Duration>) -> Duration {
        // Requests that were already under way when the pause began do not make it longer.
        self.refusals += u32::from(until(self.until).is_zero());
        let wait = demanded.unwrap_or(PAUSE_FIRST * (1 << self.refusals.saturating_sub(1).min(DOUBLINGS_MAX)));
        self.extend(Instant::now() + wait);
        wait
    }

    fn extend(&mut self, until: Instant) {
        self.until = self.until.max(Some(until));
    }
}

fn until(time: Option<Instant>) -> Duration {
    time.map_or_default(|time| time.saturating_duration_since(Instant::now()))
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
