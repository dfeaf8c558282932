//! What is known about the open runs of a repository on GitHub, and which of them are worth reading again.
//!
//! GitHub lists jobs only by run, and a running job changes with each step. So reading every run in every poll would
//! use up the hourly rate limit. Instead, the jobs are remembered, and deliveries keep them current. The lists of runs
//! show which changes no delivery has reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_repositories::forges::{Job, WorkflowRun};
use tokio::time::Instant;

/// How long GitHub's API may lag behind a delivery.
const API_LAG: Duration = Duration::from_mins(1);

/// How long GitHub may take to queue the jobs that needed a job which has ended.
const SETTLING: Duration = Duration::from_secs(10);

/// A run has ended if this many polls in a row did not list it. One poll can miss a run that moves to another page.
const MISSES_MAX: u32 = 2;

/// How long an ended run is remembered, so that it does not look new among the recent runs.
const MEMORY: Duration = Duration::from_mins(10);

/// How soon a run is worth reading again if it can change without our runners or the lists showing it.
const AGE_OPEN: Duration = Duration::from_secs(10);

/// The same if its only job is queued. The run's status changes when that job starts.
const AGE_QUEUED: Duration = Duration::from_mins(2);

/// The same if our runners have all its open jobs. Each of them tells us when its job ends.
const AGE_OURS: Duration = Duration::from_mins(30);

#[derive(Default)]
pub(crate) struct OpenRuns {
    runs: BTreeMap<u64, Run>,
    /// When the last successful poll began.
    listed_at: Option<Instant>,
}

struct Run {
    /// The run as it was last listed. `None` if only deliveries have named it.
    details: Option<WorkflowRun>,
    jobs: BTreeMap<u64, Job>,
    is_listed: bool,
    misses: u32,
    /// Whether the lists have shown a change that no delivery explains.
    has_changed: bool,
    was_read: bool,
    /// When the jobs were last read, or else when the run was first seen.
    read_at: Instant,
    delivered_at: Option<Instant>,
    /// A read before this time may lack some jobs.
    settles_at: Option<Instant>,
}

impl OpenRuns {
    /// The known jobs. GitHub can leave a job queued in a run that has ended, and such a job is left out.
    pub(crate) fn jobs(&self) -> Vec<Job> {
        let all =
            self.runs.values().flat_map(|run| run.jobs.values().filter(|job| !(run.has_ended() && job.is_queued())));
        all.cloned().collect()
    }

    pub(crate) fn job_of(&self, runner: u64) -> Option<Job> {
        self.runs.values().flat_map(|run| run.jobs.values()).find(|job| job.runner_id == Some(runner)).cloned()
    }

    pub(crate) fn details(&self, run: u64) -> Option<WorkflowRun> {
        self.runs.get(&run)?.details.clone()
    }

    /// Each job that a runner took before this time is known with its runner.
    pub(crate) fn known_at(&self) -> Option<Instant> {
        let doubtful = self.runs.values().filter(|run| run.may_hide_a_start()).map(|run| run.read_at);
        self.listed_at
            .filter(|_| self.changed().next().is_none())
            .map(|listed_at| doubtful.fold(listed_at, Instant::min))
    }

    /// Whether the end of a job may have queued others that are not known yet.
    pub(crate) fn is_settling(&self) -> bool {
        self.runs.values().any(|run| run.is_listed && run.is_settling())
    }

    /// The runs that must be read, oldest first.
    pub(crate) fn changed(&self) -> impl Iterator<Item = u64> {
        self.runs.iter().filter(|(_, run)| run.has_changed).map(|(id, _)| *id)
    }

    /// The other runs that are worth reading, the most overdue first. `ours` has the ids of our runners.
    pub(crate) fn stale(&self, ours: &BTreeSet<u64>) -> Vec<u64> {
        let unchanged = self.runs.iter().filter(|(_, run)| !run.has_changed);
        let due: BTreeSet<_> =
            unchanged.filter_map(|(id, run)| Some((run.read_at + run.age_max(ours)?, *id))).collect();
        due.into_iter().take_while(|(at, _)| *at <= Instant::now()).map(|(_, id)| id).collect()
    }

    /// Takes in the lists of a poll. `recent` has the newest runs of any status, if they were asked for.
    pub(crate) fn listed(
        &mut self,
        open: Vec<WorkflowRun>,
        recent: Vec<WorkflowRun>,
        began: Instant,
        ours: &BTreeSet<u64>,
    ) {
        let previous = self.listed_at.replace(began);
        let open: BTreeMap<_, _> = open.into_iter().map(|run| (run.id, run)).collect();
        let listed: BTreeSet<_> = open.keys().copied().collect();
        for details in recent.into_iter().filter(|run| !listed.contains(&run.id)).chain(open.into_values()) {
            let run = self.runs.entry(details.id).or_insert_with(Run::new);
            let progress = |run: &WorkflowRun| (run.status.clone(), run.run_attempt);
            let is_explained = previous.is_some() && run.delivered_at >= previous;
            run.has_changed |= !is_explained && run.details.as_ref().map(progress) != Some(progress(&details));
            run.details = Some(details);
        }
        for (id, run) in &mut self.runs {
            run.is_listed = listed.contains(id);
            if run.is_listed || run.is_ahead_of_api() {
                run.misses = 0;
            } else {
                run.has_changed |= run.misses == 0 && run.open_jobs().next().is_some();
                run.misses = run.misses.saturating_add(1);
            }
        }
        self.runs.retain(|_, run| {
            let is_recent = run.delivered_at.unwrap_or(run.read_at).max(run.read_at).elapsed() < MEMORY;
            !run.has_ended() || run.has_changed || is_recent || run.open_jobs().any(|job| is_on(ours, job))
        });
    }

    /// Takes in all jobs of a run, from a request that was sent at `began`.
    pub(crate) fn read(&mut self, id: u64, jobs: Vec<Job>, began: Instant) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if !run.is_ahead_of_api() {
            run.jobs.retain(|known, _| jobs.iter().any(|job| job.id == *known));
        }
        for job in jobs {
            run.take_from_api(job);
        }
        run.has_changed = false;
        run.was_read = true;
        run.read_at = began;
    }

    /// Takes in a job that a runner has read.
    pub(crate) fn read_job(&mut self, job: Job) {
        self.runs.entry(job.run_id).or_insert_with(Run::new).take_from_api(job);
    }

    /// Takes in a delivery. It is ignored if the job is known to be further along, because deliveries have no order.
    pub(crate) fn delivered(&mut self, job: Job) {
        let run = self.runs.entry(job.run_id).or_insert_with(Run::new);
        if run.jobs.get(&job.id).is_none_or(|known| progress(known) < progress(&job)) {
            run.delivered_at = Some(Instant::now());
            run.misses = 0;
            run.insert(job);
        }
    }
}

impl Run {
    fn new() -> Self {
        Self {
            details: None,
            jobs: BTreeMap::new(),
            is_listed: false,
            misses: 0,
            has_changed: false,
            was_read: false,
            read_at: Instant::now(),
            delivered_at: None,
            settles_at: None,
        }
    }

    /// How old the last read may get. `None` if the run is not worth reading.
    fn age_max(&self, ours: &BTreeSet<u64>) -> Option<Duration> {
        let open: Vec<_> = self.open_jobs().collect();
        if self.has_ended() || !self.is_listed && open.is_empty() {
            return open.iter().any(|job| is_on(ours, job)).then_some(AGE_OURS);
        }
        let lacks_a_job = match self.status() {
            Some("queued") => !open.iter().any(|job| job.is_queued()),
            Some("in_progress") => open.is_empty(),
            _ => false,
        };
        Some(if lacks_a_job || self.may_hide_a_start() || self.is_settling() {
            Duration::ZERO
        } else if !self.was_read || open.is_empty() {
            AGE_OPEN
        } else if open.iter().all(|job| is_on(ours, job)) {
            AGE_OURS
        } else if open.iter().all(|job| job.is_queued()) {
            AGE_QUEUED
        } else {
            AGE_OPEN
        })
    }

    /// Whether a runner could have taken one of the jobs without a change in the lists. A run can have the status
    /// `queued` while some of its jobs are running.
    fn may_hide_a_start(&self) -> bool {
        let lacks_runner = |job: &Job| job.is_queued() || job.is_running() && job.runner_id.unwrap_or(0) == 0;
        let would_show = self.status() == Some("queued") && self.jobs.len() == 1;
        !self.has_ended() && !would_show && self.jobs.values().any(lacks_runner)
    }

    /// A job that has ended never starts again, but GitHub queues a job again if its runner does not pick it up.
    fn take_from_api(&mut self, job: Job) {
        let further = self.jobs.get(&job.id).filter(|known| progress(known) > progress(&job));
        if further.is_some_and(|known| known.conclusion.is_some() || self.is_ahead_of_api()) {
            self.settles_at = Some(Instant::now() + SETTLING);
        } else {
            self.insert(job);
        }
    }

    fn insert(&mut self, job: Job) {
        let has_ended = job.conclusion.is_some();
        if self.jobs.insert(job.id, job).is_none_or(|before| before.conclusion.is_none()) && has_ended {
            self.settles_at = Some(Instant::now() + SETTLING);
        }
    }

    fn open_jobs(&self) -> impl Iterator<Item = &Job> {
        self.jobs.values().filter(|job| job.conclusion.is_none())
    }

    fn status(&self) -> Option<&str> {
        self.details.as_ref()?.status.as_deref()
    }

    fn has_ended(&self) -> bool {
        self.misses >= MISSES_MAX
    }

    fn is_settling(&self) -> bool {
        self.settles_at.is_some_and(|at| self.read_at < at)
    }

    fn is_ahead_of_api(&self) -> bool {
        self.delivered_at.is_some_and(|at| at.elapsed() < API_LAG)
    }
}

fn is_on(runners: &BTreeSet<u64>, job: &Job) -> bool {
    job.runner_id.is_some_and(|runner| runners.contains(&runner))
}

/// Orders the states of one job. GitHub sometimes reports a start before it names the runner.
fn progress(job: &Job) -> [bool; 4] {
    [job.conclusion.is_some(), job.runner_id.unwrap_or(0) != 0, job.is_running(), job.is_queued()]
}
