//! Keeps as many runners available for a repository as it has queued jobs. A runner cannot ask for a particular job,
//! so only the numbers for each `runs-on` count.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_documents::repositories::{RunnersViews, StoredRepositories, StoredRepository};
use longshore_protocol::process::{wall_ms, watch};
use longshore_protocol::runners::RunnerPolicy;
use longshore_repositories::forges::{Forge, Job};
use longshore_sandboxes::SandboxError;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::ForgeKind;
use longshore_wire::repositories::runners::{QueuedJob, RunnersView};
use tokio::sync::{Notify, OnceCell};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::callers::Callers;
use crate::error::{Result, RunnerError};
use crate::fleet::{Fleet, backoff};
use crate::listing::{Demand, Listing};
use crate::open_runs::OpenRuns;
use crate::profile::Profile;
use crate::report::{self, Report};
use crate::runner::{Record, Runner, Shared, Sighting, Stage};
use crate::unclaimed::{Hold, Unclaimed};
use crate::warm;

/// The least time between two passes. Deliveries often come in bursts.
const GAP: Duration = Duration::from_millis(200);

/// How many runners for one `runs-on` wait in the fleet's queue.
const AVAILABLE_MAX: usize = 64;

/// How long a surplus runner stays. The list of jobs may lag behind the runners.
const SURPLUS_MAX: Duration = Duration::from_secs(15);

/// If a runner takes no queued job for this long, one more is started. Gitea offers nothing more to a runner that has
/// lost the race for a job.
const OVERLOOKED: Duration = Duration::from_secs(10);

/// A runner that takes no queued job for this long is replaced.
const IDLE_MAX: Duration = Duration::from_secs(90);

/// How long a job is remembered after it was last seen in the queue.
const SIGHTING_MS: u64 = 10 * 60 * 1000;

type RunsOn = Vec<String>;

pub(crate) struct Dispatcher {
    shared: Arc<Shared>,
    stored: StoredRepository,
    /// The policy of the last pass.
    policy: RunnerPolicy,
    listing: Listing,
    runners: Vec<Running>,
    failures: BTreeMap<RunsOn, Failure>,
    unclaimed: Unclaimed,
    callers: Callers,
    report: Report,
    listed_at: Instant,
    /// The warm layers of the generations before this one have been deleted.
    cleared_generation: u64,
}

struct Running {
    runner: Arc<Runner>,
    task: JoinHandle<Option<Result<()>>>,
}

/// While the runners for a `runs-on` fail, one at a time is tried, with growing pauses.
struct Failure {
    reason: String,
    since: Instant,
    next_try: Instant,
}

impl Dispatcher {
    pub(crate) fn new(fleet: &Arc<Fleet>, stored: StoredRepository) -> Result<Self> {
        let shared = Arc::new(Shared {
            fleet: Arc::clone(fleet),
            forge: connect(fleet, &stored)?.into(),
            sightings: BTreeMap::new().into(),
            runs: OpenRuns::default().into(),
            known_at: watch::Sender::new(Instant::now()),
        });
        Ok(Self {
            listing: Listing::new(Arc::clone(&shared), fleet.repositories.job_hints(&stored.repository.id)),
            shared,
            policy: RunnerPolicy::default(),
            report: Report::new(&stored.repository),
            runners: Vec::new(),
            failures: BTreeMap::new(),
            callers: Callers::default(),
            unclaimed: Unclaimed::default(),
            listed_at: Instant::now(),
            cleared_generation: 0,
            stored,
        })
    }

    /// Returns when the repository wants no runners any more, and its last job has ended.
    pub(crate) async fn run(mut self, inherited: Vec<Record>) {
        let service = Arc::clone(&self.shared.fleet.service);
        for record in inherited {
            self.spawn(record.profile.clone(), Some(record));
        }
        let mut failing_since = None;
        while self.stored.repository.runners.is_some() || !self.runners.is_empty() {
            let passed = self.pass().await;
            failing_since = passed.is_err().then(|| failing_since.unwrap_or_else(Instant::now));
            if let Err(error) = passed {
                drop(self.report.save_problem(&service, error.to_string(), self.listed_at.elapsed()).await);
                if self.listed_at.elapsed() > IDLE_MAX {
                    self.dismiss_available();
                }
            }
            let forge = Arc::clone(&self.shared.forge.lock());
            let demand = self.demand();
            let wait = self.listing.until_next_pass(&forge, &demand);
            // Failed requests count against GitHub's rate limit too, so deliveries must not repeat them at once.
            let gap = failing_since.filter(|_| demand.is_github).map_or(GAP, backoff);
            sleep(gap).await;
            drop(timeout(wait.saturating_sub(gap), self.listing.hints.notified()).await);
        }
        drop(service.save(RunnersViews::delete(&self.stored.repository.id)).await);
    }

    async fn pass(&mut self) -> Result<()> {
        self.reap().await;
        self.reload().await?;
        let service = Arc::clone(&self.shared.fleet.service);
        let forge = Arc::clone(&self.shared.forge.lock());
        let policy = service.policy().await?.runners.unwrap_or_default();
        if policy != self.policy {
            // The change may be what the runners lacked.
            self.unclaimed = Unclaimed::default();
            self.policy = policy.clone();
        }
        let mut takes_forks = forge.about_within(forge.idle_about_age()).await?.takes_forks();
        let demand = self.demand();
        let jobs = self.listing.jobs(&forge, &demand).await?;
        self.listed_at = Instant::now();
        self.tell_jobs(&jobs);
        let (mut queues, has_news) = self.take_in(&jobs);
        let is_gitea = self.stored.repository.forge == ForgeKind::Gitea;
        let turn = if is_gitea { self.callers.assign(&forge, &policy, &mut queues).await } else { None };
        self.failures.retain(|runs_on, _| queues.contains_key(runs_on));
        if has_news && (is_gitea || !takes_forks) {
            // The new job may be that of the first fork.
            takes_forks = forge.shared_about().await?.takes_forks();
        }
        let generation = self.warm_generation().await?;
        let mut view = RunnersView { takes_forks, problem: Listing::problem(&forge), ..RunnersView::default() };
        let mut served = Vec::new();
        for (runs_on, queue) in queues {
            let profile = Profile::of(&policy, &self.stored.repository, takes_forks, generation, &runs_on);
            let allowed = turn.as_ref().map_or(usize::MAX, |it| if it.runs_on == runs_on { it.runners_max } else { 0 });
            let holds = self.unclaimed.holds(&queue);
            let wanted = holds.iter().filter(|hold| hold.is_none()).count();
            if wanted == 0 && !queue.is_empty() {
                self.failures.remove(&runs_on);
            }
            let stages = self.balance(&runs_on, profile.as_ref().filter(|_| allowed > 0), &queue, wanted.min(allowed));
            let failure = self.failures.get(&runs_on).map(|it| it.reason.as_str());
            let mut position = 0;
            for (job, hold) in queue.into_iter().zip(holds) {
                let job = report::summary(job, self.shared.sightings.lock()[&job.id].first_ms);
                if profile.is_some() && hold != Some(Hold::GivenUp) {
                    served.push(job.queued_at_ms);
                }
                let reason = match (&profile, hold) {
                    (None, _) => report::no_label(&policy, &runs_on),
                    (Some(_), Some(hold)) => report::held(hold),
                    (Some(_), None) if position >= allowed => {
                        "a reusable workflow for another label must start first".to_owned()
                    }
                    (Some(profile), None) => report::reason(profile, stages.get(position).copied(), failure),
                };
                position += usize::from(hold.is_none());
                view.queued.push(QueuedJob { job, reason });
            }
        }
        view.busy = self.runners.iter().filter(|it| it.runner.has_job()).count();
        self.report.set_gauges(&served);
        self.report.save(&service, view).await
    }

    fn demand(&self) -> Demand {
        let all = || self.runners.iter().map(|it| &it.runner);
        let without_job = || all().filter(|runner| !runner.has_job());
        let id = |stage| if let Stage::Listening { id, .. } = stage { Some(id) } else { None };
        Demand {
            is_github: self.stored.repository.forge == ForgeKind::Github,
            poll: Duration::from_millis(self.stored.repository.poll_ms),
            is_busy: !self.failures.is_empty() || without_job().next().is_some(),
            has_idle_runner: without_job().any(|runner| runner.stage().idle_at(Instant::now()) > Some(OVERLOOKED)),
            runners: all().filter_map(|runner| id(runner.stage())).collect(),
        }
    }

    /// Follows a change of the repository's settings or credentials.
    async fn reload(&mut self) -> Result<()> {
        match self.shared.fleet.service.store.get::<StoredRepositories>(&self.stored.repository.id).await? {
            Some(stored) if stored == self.stored => {}
            Some(stored) => {
                *self.shared.forge.lock() = connect(&self.shared.fleet, &stored)?;
                self.stored = stored;
                self.failures.clear();
                self.unclaimed = Unclaimed::default();
            }
            None => self.stored.repository.runners = None,
        }
        if self.stored.repository.runners.is_none() {
            self.dismiss_available();
        }
        Ok(())
    }

    /// Reads how often the warm directories were emptied, and deletes the layers from before.
    async fn warm_generation(&mut self) -> Result<u64> {
        let generation = warm::generation(&self.shared.fleet, &self.stored.repository).await?;
        if self.cleared_generation != generation {
            warm::discard_outdated(&self.shared.fleet, &self.stored.repository, generation).await?;
            self.cleared_generation = generation;
        }
        Ok(generation)
    }

    /// Tells each runner which job it has taken, or that its job may have ended.
    fn tell_jobs(&mut self, jobs: &[Job]) {
        let taken: BTreeMap<_, _> = jobs.iter().filter_map(|job| Some((job.runner_id?, job))).collect();
        for Running { runner, .. } in &self.runners {
            let Stage::Listening { id, .. } = runner.stage() else { continue };
            let listed = taken.get(&id).copied();
            if listed.is_some() && !runner.has_job() {
                runner.job.send_replace(listed.cloned());
                self.failures.remove(&runner.profile.runs_on);
            }
            if runner.has_job() && listed.is_none_or(|job| job.conclusion.is_some()) {
                runner.job_unlisted.notify_one();
            }
        }
    }

    /// Returns the queue of each `runs-on` that has jobs or runners, and whether a job is new.
    fn take_in<'a>(&mut self, jobs: &'a [Job]) -> (BTreeMap<RunsOn, Vec<&'a Job>>, bool) {
        let mut queues: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for Running { runner, .. } in self.runners.iter().filter(|it| !it.runner.has_job()) {
            queues.entry(runner.profile.runs_on.clone()).or_default();
        }
        let now = wall_ms();
        let mut sightings = self.shared.sightings.lock();
        let known = sightings.len();
        for job in jobs.iter().filter(|job| job.is_queued()) {
            sightings.entry(job.id).or_insert(Sighting { run: job.run_id, first_ms: now, last_ms: now }).last_ms = now;
            queues.entry(job.runs_on()).or_default().push(job);
        }
        let has_news = sightings.len() > known;
        sightings.retain(|_, it| now < it.last_ms + SIGHTING_MS);
        self.unclaimed.update(jobs, |job| sightings.contains_key(&job));
        (queues, has_news)
    }

    /// Starts and dismisses runners for `queued` jobs of the queue. Returns the stages of those that stay, the most
    /// advanced first.
    fn balance(&mut self, runs_on: &RunsOn, profile: Option<&Profile>, queue: &[&Job], queued: usize) -> Vec<Stage> {
        // A runner may have taken a job since then.
        let known_at = *self.shared.known_at.borrow();
        let own =
            self.runners.iter().map(|it| &it.runner).filter(|it| it.profile.runs_on == *runs_on && it.is_available());
        let mut own: Vec<_> = own.map(|runner| (runner.stage(), Arc::clone(runner))).collect();
        own.sort_by_key(|(stage, _)| Reverse(*stage));
        let is_overlooked = queued > 0 && own.iter().any(|(stage, _)| stage.idle_at(known_at) > Some(OVERLOOKED));
        let wanted = queued + usize::from(is_overlooked && self.stored.repository.forge == ForgeKind::Gitea);
        let mut stages = Vec::new();
        for (stage, runner) in own {
            let is_surplus = stages.len() >= wanted;
            let is_over = stage
                .idle_at(known_at)
                .map_or(is_surplus, |idle| idle > if is_surplus { SURPLUS_MAX } else { IDLE_MAX });
            if let Some(since) = stage.listening_since().filter(|_| is_over && !is_surplus) {
                self.unclaimed.miss(queue, since);
                self.fail(runs_on, "it has taken no job; its run shows the hosts that it could not reach".to_owned());
            }
            if is_over || Some(&runner.profile) != profile {
                runner.unwanted.cancel();
            } else {
                stages.push(stage);
            }
        }
        let Some(profile) = profile else { return stages };
        let limit = self.failures.get(runs_on).map_or(AVAILABLE_MAX, |it| usize::from(Instant::now() >= it.next_try));
        while stages.len() < wanted.min(limit) {
            self.spawn(profile.clone(), None);
            stages.push(Stage::New);
            self.failures.entry(runs_on.clone()).and_modify(|it| it.next_try = Instant::now() + backoff(it.since));
        }
        stages
    }

    fn dismiss_available(&self) {
        self.runners.iter().filter(|it| it.runner.is_available()).for_each(|it| it.runner.unwanted.cancel());
    }

    fn spawn(&mut self, profile: Profile, inherited: Option<Record>) {
        let stage = inherited.as_ref().map_or(Stage::New, |record| {
            record.id.map_or(Stage::Ending, |id| Stage::Listening { since: Instant::now(), id })
        });
        let runner = Arc::new(Runner {
            shared: Arc::clone(&self.shared),
            profile,
            stage: stage.into(),
            job: watch::Sender::new(None),
            run: OnceCell::new(),
            job_unlisted: Notify::new(),
            unwanted: CancellationToken::new(),
        });
        let own = Arc::clone(&runner);
        let hints = Arc::clone(&self.listing.hints);
        let task = self.shared.fleet.term.spawn(async move {
            let ended = if let Some(record) = inherited {
                Box::pin(own.follow(record)).await
            } else {
                Box::pin(own.serve()).await
            };
            // The job's end may have queued others.
            hints.notify_one();
            ended
        });
        self.runners.push(Running { runner, task });
    }

    async fn reap(&mut self) {
        for Running { runner, task } in self.runners.extract_if(.., |it| it.task.is_finished()).collect::<Vec<_>>() {
            let runs_on = &runner.profile.runs_on;
            match task.await {
                Ok(Some(Ok(()))) if runner.has_job() => drop(self.failures.remove(runs_on)),
                Ok(None | Some(Ok(()) | Err(RunnerError::Sandbox(SandboxError::Abandoned)))) => {}
                Ok(Some(Err(error))) => self.fail(runs_on, error.to_string()),
                Err(panic) => self.fail(runs_on, panic.to_string()),
            }
        }
    }

    fn fail(&mut self, runs_on: &RunsOn, reason: String) {
        tracing::info!(repository = self.stored.repository.name, reason, "a runner has failed");
        let since = self.failures.get(runs_on).map_or_else(Instant::now, |failure| failure.since);
        self.failures.insert(runs_on.clone(), Failure { reason, since, next_try: Instant::now() + backoff(since) });
    }
}

fn connect(fleet: &Fleet, stored: &StoredRepository) -> Result<Arc<Forge>> {
    let forge = fleet.repositories.connection(stored).map_err(RunnerError::Unusable)?.forge;
    forge.map(Arc::new).ok_or_else(|| RunnerError::Unusable("a plain Git remote has no jobs".to_owned()))
}
