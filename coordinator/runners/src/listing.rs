//! Learns which jobs a repository has. Gitea lists them on request, and has no rate limit. On GitHub, deliveries and
//! polls update the [`OpenRuns`](crate::open_runs::OpenRuns), and most passes of the dispatcher send no request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use longshore_repositories::JobHints;
use longshore_repositories::forges::{Forge, ForgeError, Job};
use tokio::time::Instant;

use crate::fleet::backoff;
use crate::runner::Shared;

/// The longest time between two polls, which is what a lost delivery usually costs, and that time while jobs wait.
const POLL_IDLE: Duration = Duration::from_mins(1);
const POLL_BUSY: Duration = Duration::from_secs(2);

/// How many runs are read at once. GitHub also limits the time that it spends on an account's requests.
const READS_AT_ONCE: usize = 4;

/// How many changed runs a pass reads, and how many stale ones. Runners are started between the passes.
const READS_MAX: usize = 64;

/// A poll reads this many stale runs even if the lists have used up the share of polls, so that each gets its turn.
const STALE_READS_MIN: usize = 8;

/// GitHub has four lists of open runs, with this many runs on a page.
const LISTS: usize = 4;
const PAGE: usize = 100;

/// If polls pause for this long, people are told.
const PAUSE_NOTED: Duration = Duration::from_mins(2);

pub(crate) struct Listing {
    pub(crate) hints: Arc<JobHints>,
    shared: Arc<Shared>,
    polled_at: Option<Instant>,
    /// How many requests the last poll took.
    requests: usize,
    delivered_at: Option<Instant>,
    /// Whether there was a delivery since the last poll whose job we do not have.
    has_missed_news: bool,
    /// Since when polls have been failing, and the latest error.
    failure: Option<(Instant, ForgeError)>,
}

/// What the dispatcher knows about how urgent a poll is.
pub(crate) struct Demand {
    pub(crate) is_github: bool,
    /// The repository's polling interval.
    pub(crate) poll: Duration,
    /// Whether a runner has no job yet, or runners fail.
    pub(crate) is_busy: bool,
    /// Whether a runner has been without a job for longer than a delivery takes.
    pub(crate) has_idle_runner: bool,
    /// The Git host's ids of our runners.
    pub(crate) runners: BTreeSet<u64>,
}

impl Listing {
    pub(crate) fn new(shared: Arc<Shared>, hints: Arc<JobHints>) -> Self {
        Self {
            hints,
            shared,
            polled_at: None,
            requests: LISTS,
            delivered_at: None,
            has_missed_news: false,
            failure: None,
        }
    }

    /// All queued and running jobs, and perhaps other jobs of their runs.
    pub(crate) async fn jobs(&mut self, forge: &Forge, demand: &Demand) -> Result<Vec<Job>, ForgeError> {
        if !demand.is_github {
            drop(self.hints.take());
            let began = Instant::now();
            let jobs = forge.open_jobs().await?;
            self.shared.known_at.send_replace(began);
            return Ok(jobs);
        }
        self.take_deliveries();
        // A runner that is started now could not be registered.
        forge.check_not_limited()?;
        if let Err(error) = self.update(forge, demand).await {
            self.failure = Some((self.failure.take().map_or_else(Instant::now, |(since, _)| since), error));
        }
        if let Some((_, error)) = &self.failure {
            return Err(error.clone());
        }
        self.take_deliveries();
        let (jobs, known_at) = {
            let runs = self.shared.runs.lock();
            (runs.jobs(), runs.known_at())
        };
        self.shared.known_at.send_modify(|at| *at = known_at.unwrap_or(*at));
        Ok(jobs)
    }

    /// How long the dispatcher may wait for a delivery before its next pass.
    pub(crate) fn until_next_pass(&self, forge: &Forge, demand: &Demand) -> Duration {
        let longest = if demand.is_busy { POLL_BUSY } else { POLL_IDLE.min(demand.poll) };
        if !demand.is_github || forge.check_not_limited().is_err() {
            longest
        } else if self.failure.is_none() && self.shared.runs.lock().changed().next().is_some() {
            Duration::ZERO
        } else {
            self.until_poll(forge, demand).max(POLL_BUSY).min(longest)
        }
    }

    /// Why the jobs may be out of date.
    pub(crate) fn problem(forge: &Forge) -> Option<String> {
        let problem = "the rest of the Git host's hourly rate limit is kept for runners and statuses";
        (forge.poll_pause() > PAUSE_NOTED).then(|| problem.to_owned())
    }

    async fn update(&mut self, forge: &Forge, demand: &Demand) -> Result<(), ForgeError> {
        let is_due = self.until_poll(forge, demand).is_zero();
        if is_due {
            self.list_runs(forge, demand).await?;
        } else if self.failure.is_some() {
            return Ok(());
        }
        let changed: Vec<_> = self.shared.runs.lock().changed().take(READS_MAX).collect();
        for runs in changed.chunks(READS_AT_ONCE) {
            try_join_all(runs.iter().map(|run| self.read(*run, forge.jobs_of(*run)))).await?;
        }
        if is_due {
            self.read_stale_runs(forge, demand, &changed).await?;
        }
        self.failure = None;
        Ok(())
    }

    async fn list_runs(&mut self, forge: &Forge, demand: &Demand) -> Result<(), ForgeError> {
        let began = Instant::now();
        self.polled_at = Some(began);
        self.has_missed_news = false;
        // A short job may have come and gone between two polls.
        let wants_recent = self.is_awaited();
        let open = forge.open_runs().await?;
        let recent = if wants_recent { forge.recent_runs().await? } else { Vec::new() };
        self.requests = LISTS + open.len() / PAGE + usize::from(wants_recent);
        self.take_deliveries();
        self.shared.runs.lock().listed(open, recent, began, &demand.runners);
        Ok(())
    }

    async fn read_stale_runs(&mut self, forge: &Forge, demand: &Demand, just_read: &[u64]) -> Result<(), ForgeError> {
        let stale = self.shared.runs.lock().stale(&demand.runners);
        let stale: Vec<_> = stale.into_iter().filter(|run| !just_read.contains(run)).take(READS_MAX).collect();
        for (round, runs) in stale.chunks(READS_AT_ONCE).enumerate() {
            if round * READS_AT_ONCE >= STALE_READS_MIN && !forge.poll_pause().is_zero() {
                break;
            }
            self.requests += runs.len();
            try_join_all(runs.iter().map(|run| self.read(*run, forge.poll_jobs_of(*run)))).await?;
        }
        Ok(())
    }

    async fn read(&self, run: u64, jobs: impl Future<Output = Result<Vec<Job>, ForgeError>>) -> Result<(), ForgeError> {
        let began = Instant::now();
        let jobs = jobs.await?;
        self.shared.runs.lock().read(run, jobs, began);
        Ok(())
    }

    fn until_poll(&self, forge: &Forge, demand: &Demand) -> Duration {
        let Some(polled_at) = self.polled_at else { return Duration::ZERO };
        let has_deliveries = self.delivered_at.is_some_and(|at| at.elapsed() < POLL_IDLE);
        let expects_news = demand.is_busy || self.shared.runs.lock().is_settling();
        let lacks_news = self.has_missed_news || demand.has_idle_runner || self.is_awaited();
        let wanted = if let Some((since, _)) = &self.failure {
            backoff(*since)
        } else if lacks_news || expects_news && !has_deliveries {
            POLL_BUSY
        } else {
            POLL_IDLE.min(demand.poll)
        };
        let interval = forge.poll_interval(wanted, u32::try_from(self.requests).unwrap_or(u32::MAX));
        // A failure stops the deliveries' jobs too, so the poll that can end it does not yield.
        let pause = if self.failure.is_some() { Duration::ZERO } else { forge.poll_pause() };
        interval.saturating_sub(polled_at.elapsed()).max(pause)
    }

    /// Whether a runner waits to learn which job it has had.
    fn is_awaited(&self) -> bool {
        !self.shared.known_at.is_closed()
    }

    fn take_deliveries(&mut self) {
        let news = self.hints.take();
        self.has_missed_news |= news.is_incomplete;
        let mut runs = self.shared.runs.lock();
        for job in news.jobs {
            self.delivered_at = Some(Instant::now());
            runs.delivered(job);
        }
    }
}
