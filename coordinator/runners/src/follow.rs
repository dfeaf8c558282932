//! Follows a runner to its end. Everything here may be repeated by the next leader.
//!
//! Nothing that the sandbox says is trusted, and both runner programs exit with 0 after a failed job. Only the Git host
//! says which job a runner took, and how that ended.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use longshore_documents::repositories::TakenJobs;
use longshore_protocol::process::wall_ms;
use longshore_repositories::forges::{ForgeError, Job, WorkflowRun};
use longshore_sandboxes::{Sandbox, SandboxError};
use longshore_storage::store::documents::Collection as _;
use longshore_supervisor::calls::{Call, Which};
use longshore_wire::repositories::runners::TakenJob;
use tokio::time::{Instant, sleep, timeout};

use crate::command::TAG;
use crate::error::{Result, RunnerError};
use crate::fleet::{backoff, retrying, script};
use crate::runner::{Record, Records, Runner, Stage};
use crate::{cache, report, warm};

/// How long a sandbox is kept for an answer of its Git host.
const OUTAGE_MAX: Duration = Duration::from_mins(10);

/// How long the Git host may take to show the result that a runner has sent, and the program to end after that.
const RESULT_LAG: Duration = Duration::from_secs(20);

/// How often the removal of an unwanted runner is tried.
const RETIRE_PAUSE: Duration = Duration::from_mins(1);

/// The same for a dead runner, which GitHub believes to be busy for some minutes. A lost host leaves many of them.
const BUSY_PAUSE: Duration = Duration::from_mins(5);

/// GitHub removes an ephemeral runner itself after a day.
const REMOVAL_MAX: Duration = Duration::from_hours(24);

/// Git hosts keep logs for 90 days by default.
const JOB_KEEP_MS: u64 = 90 * 24 * 60 * 60 * 1000;

/// How long the cleanup steps of a cancelled job may take, as on GitHub.
const CLEANUP_MAX: Duration = Duration::from_mins(5);

/// How long Gitea may take to assign a job that a runner has asked for.
const ASSIGNMENT_LAG: Duration = Duration::from_secs(5);

const SIGTERM: u8 = 15;
const SIGCONT: u8 = 18;
const SIGSTOP: u8 = 19;

impl Runner {
    /// Fails if the runner has ended by itself without a job.
    pub(crate) async fn follow(&self, record: Record) -> Result<()> {
        let fleet = &self.shared.fleet;
        let sandbox = match retrying(Duration::MAX, || async { Ok(fleet.sandboxes.find(&record.sandbox).await?) }).await
        {
            Err(RunnerError::Sandbox(SandboxError::Unknown(_))) => None,
            found => Some(found?),
        };
        let exit_code = match sandbox.as_ref().zip(record.id) {
            Some((sandbox, id)) => Box::pin(self.attend(sandbox, &record, id)).await,
            None => Ok(None),
        };
        *self.stage.lock() = Stage::Ending;
        if let Some(sandbox) = &sandbox {
            let code = *exit_code.as_ref().unwrap_or(&Some(1));
            retrying(Duration::MAX, || async { Ok(fleet.sandboxes.conclude(sandbox, code).await?) }).await?;
        }
        cache::remove_uploads(fleet, &record.sandbox).await;
        // GitHub removes an ephemeral runner itself when it has the result of the runner's job.
        let has_result =
            matches!(exit_code, Ok(Some(_))) && self.job.borrow().as_ref().is_some_and(|job| job.conclusion.is_some());
        if !(self.profile.is_github() && has_result)
            && let Err(error) = retrying(REMOVAL_MAX, || self.unregister(&record)).await
        {
            tracing::warn!(%error, runner = record.name(), "cannot remove a runner from its Git host");
        }
        fleet.service.save(Records::delete(&record.sandbox)).await?;
        exit_code.map(drop)
    }

    /// Returns the exit code for the runner's run, or `None` to cancel the run.
    async fn attend(&self, sandbox: &Arc<Sandbox>, record: &Record, id: u64) -> Result<Option<u8>> {
        *self.stage.lock() = Stage::Listening { since: Instant::now(), id };
        let last_words = tokio::select! {
            biased;
            output = retrying(Duration::MAX, || self.await_program(sandbox)) => output.unwrap_or_else(|it| it.to_string()),
            () = self.retire(sandbox, id) => return Ok(None),
            () = self.watch_job(sandbox, record, id) => String::new(),
            never = Box::pin(cache::serve(self, sandbox, id)) => match never {},
        };
        *self.stage.lock() = Stage::Ending;
        let Some(job) = retrying(OUTAGE_MAX, || self.result(record, id)).await? else {
            let reason = format!("the runner program has ended without a job: {last_words}");
            return if self.unwanted.is_cancelled() || self.has_job() {
                Ok(None)
            } else {
                Err(RunnerError::Unusable(reason))
            };
        };
        self.job.send_replace(Some(job.clone()));
        let (result, code) = match job.conclusion.as_deref() {
            Some("success" | "skipped") => ("passed", Some(0)),
            Some("cancelled") => ("cancelled", None),
            Some(_) => ("failed", Some(1)),
            None => ("lost", Some(1)),
        };
        metrics::counter!("longshore_runner_jobs_total", "result" => result).increment(1);
        if let Err(error) = retrying(RESULT_LAG, || Box::pin(self.keep(sandbox, record, &job))).await {
            tracing::warn!(%error, run = %record.run, "cannot keep the details or the warm directories of a job");
        }
        Ok(code)
    }

    async fn keep(&self, sandbox: &Arc<Sandbox>, record: &Record, job: &Job) -> Result<()> {
        let run = self.describe(record, job).await?;
        let has_passed = job.conclusion.as_deref() == Some("success");
        if self.profile.is_warm && has_passed && self.forge().is_push_to_default(run).await? {
            warm::renew(&self.shared.fleet, &self.profile, sandbox).await?;
        }
        Ok(())
    }

    /// Returns the last line of the program's output.
    async fn await_program(&self, sandbox: &Arc<Sandbox>) -> Result<String> {
        let program =
            self.shared.fleet.sandboxes.attach(Arc::clone(sandbox).into(), Which::Tag(TAG.to_owned())).await?;
        Ok(program.without_limit().finish().await?.1.lines().last().unwrap_or_default().to_owned())
    }

    /// Stops an unwanted runner without harming a job that has just arrived. Returns when the sandbox can go.
    async fn retire(&self, sandbox: &Arc<Sandbox>, id: u64) {
        // The previous leader may have ended between the two signals below.
        self.signal_gitea_runner(sandbox, SIGCONT).await;
        self.unwanted.cancelled().await;
        while !self.has_job() {
            // Gitea would also remove a runner that has a job, so the program must not ask for one meanwhile.
            if self.signal_gitea_runner(sandbox, SIGSTOP).await {
                sleep(ASSIGNMENT_LAG).await;
            }
            let forge = self.forge();
            // GitHub refuses to remove a runner that has a job.
            let is_idle = self.profile.is_github()
                || forge.open_jobs().await.is_ok_and(|jobs| jobs.iter().all(|job| job.runner_id != Some(id)));
            let removal = if is_idle { forge.remove_runner(id).await.ok() } else { None };
            self.signal_gitea_runner(sandbox, SIGCONT).await;
            if let Some(has_existed) = removal {
                // The Git host removes a runner itself when its job has ended or was cancelled.
                return sleep(if has_existed { Duration::ZERO } else { RESULT_LAG }).await;
            }
            sleep(RETIRE_PAUSE).await;
        }
        pending::<()>().await;
    }

    /// Returns whether the signal was delivered. GitHub's runner gets none.
    async fn signal_gitea_runner(&self, sandbox: &Arc<Sandbox>, signal: u8) -> bool {
        let call = Call::SignalAlone { process: Which::Tag(TAG.to_owned()), signal, only_if_handled: false };
        let send = || async { Ok(self.shared.fleet.sandboxes.call(&Arc::clone(sandbox).into(), &call).await?) };
        !self.profile.is_github() && retrying(OUTAGE_MAX, send).await.is_ok()
    }

    /// Shows the runner's job on its run. Returns if the program outlives the job.
    async fn watch_job(&self, sandbox: &Arc<Sandbox>, record: &Record, id: u64) {
        drop(self.job.subscribe().wait_for(Option::is_some).await);
        let Some(job) = self.job.borrow().clone() else { return };
        // This is tried again at the job's end.
        drop(self.describe(record, &job).await);
        let is_over = |job: Option<Job>| job.is_none_or(|job| job.conclusion.is_some());
        loop {
            // The dispatcher watches all jobs at once, and repeats this signal in each pass.
            self.job_unlisted.notified().await;
            let Ok(now) = retrying(OUTAGE_MAX, || self.read_again(&job, id)).await else {
                sleep(RESULT_LAG).await;
                continue;
            };
            // At a cancel Gitea removes an ephemeral runner, which therefore never hears of it.
            if now.as_ref().is_some_and(|job| job.conclusion.as_deref() == Some("cancelled")) {
                drop(self.shared.fleet.run(sandbox, script("touch /opt/longshore/cancelled", &[])).await);
                if self.signal_gitea_runner(sandbox, SIGTERM).await {
                    sleep(CLEANUP_MAX).await;
                }
                return;
            }
            if is_over(now) {
                sleep(RESULT_LAG).await;
                if self.read_again(&job, id).await.is_ok_and(is_over) {
                    return;
                }
            }
        }
    }

    /// The runner's job. It has no conclusion if the runner has died.
    async fn result(&self, record: &Record, id: u64) -> Result<Option<Job>> {
        let mut job = self.find_job(record, id).await?;
        let since = Instant::now();
        while let Some(open) = job.as_ref().filter(|job| job.conclusion.is_none() && since.elapsed() < RESULT_LAG) {
            sleep(backoff(since)).await;
            job = self.read_again(open, id).await?;
        }
        Ok(job)
    }

    /// A short job may have come and gone between two lists.
    async fn find_job(&self, record: &Record, id: u64) -> Result<Option<Job>> {
        let mut known = self.job.borrow().clone();
        if known.is_none() && self.profile.is_github() {
            known = self.await_listing(id).await?;
        }
        if let Some(job) = known {
            return self.read_again(&job, id).await;
        } else if self.profile.is_github() {
            return Ok(None);
        }
        let sighted: BTreeSet<_> = self
            .shared
            .sightings
            .lock()
            .values()
            .filter(|it| it.last_ms >= record.wanted_at_ms)
            .map(|it| it.run)
            .collect();
        if let Some(job) = self.job_in(sighted, id).await? {
            return Ok(Some(job));
        }
        let recent: Vec<_> = self.forge().recent_runs().await?.iter().map(|run| run.id).collect();
        self.job_in(recent, id).await
    }

    /// Waits until the dispatcher has seen the runner's job, or would have seen it. If each runner searched the runs on
    /// GitHub itself, the requests would grow with the square of their number.
    async fn await_listing(&self, id: u64) -> Result<Option<Job>> {
        let mut known_at = self.shared.known_at.subscribe();
        let ended_at = Instant::now();
        let job = || self.shared.runs.lock().job_of(id);
        let is_known = timeout(OUTAGE_MAX, known_at.wait_for(|at| *at > ended_at || job().is_some())).await.is_ok();
        if is_known { Ok(job()) } else { Err(ForgeError::Unavailable("its jobs cannot be listed".to_owned()).into()) }
    }

    /// `None` if the job was started again, and so is no longer this runner's.
    async fn read_again(&self, job: &Job, id: u64) -> Result<Option<Job>> {
        let job = self.forge().job(job.id).await?;
        if self.profile.is_github() {
            self.shared.runs.lock().read_job(job.clone());
        }
        Ok(Some(job).filter(|job| job.runner_id == Some(id)))
    }

    async fn job_in(&self, runs: impl IntoIterator<Item = u64>, id: u64) -> Result<Option<Job>> {
        for run in runs {
            if let Some(job) = self.forge().jobs_of(run).await?.into_iter().find(|job| job.runner_id == Some(id)) {
                return Ok(Some(job));
            }
        }
        Ok(None)
    }

    /// Saves what the run's page shows, once.
    async fn describe(&self, record: &Record, job: &Job) -> Result<&WorkflowRun> {
        let service = &self.shared.fleet.service;
        let read = || async {
            let listed = self.shared.runs.lock().details(job.run_id);
            if let Some(run) = listed { Ok(run) } else { self.forge().run_of(job).await }
        };
        let run = self.run.get_or_try_init(read).await?;
        if service.store.get::<TakenJobs>(record.run).await?.is_some() {
            return Ok(run);
        }
        let queued_at_ms = self.shared.sightings.lock().get(&job.id).map_or(record.wanted_at_ms, |it| it.first_ms);
        let started_at_ms =
            job.started_at.and_then(|at| u64::try_from(at.as_millisecond()).ok()).unwrap_or_else(wall_ms);
        let taken = TakenJob {
            run: record.run,
            job: report::summary(job, queued_at_ms),
            workflow: run.file().to_owned(),
            title: run.display_title.clone(),
            event: run.event.clone(),
            waited_ms: started_at_ms.saturating_sub(queued_at_ms),
            was_warm: record.was_warm,
        };
        service.save(TakenJobs::put(record.run, &taken, Some(wall_ms() + JOB_KEEP_MS))).await?;
        Ok(run)
    }

    async fn unregister(&self, record: &Record) -> Result<()> {
        let forge = self.forge();
        let ids = if let Some(id) = record.id { vec![id] } else { forge.runners_named(&record.name()).await? };
        for id in ids {
            match forge.remove_runner(id).await {
                Err(ForgeError::Rejected(reason)) => {
                    if self.profile.is_github() {
                        sleep(BUSY_PAUSE.max(forge.poll_pause())).await;
                    }
                    return Err(ForgeError::Failed(reason).into());
                }
                removed => _ = removed?,
            }
        }
        Ok(())
    }
}
