//! Finds the baselines of a commit: the earlier runs with which a `paths` filter compares the commit.

use std::cmp::Reverse;

use longshore_core::journal::Entry;
use longshore_core::view::{RunOutcome, RunSummary};
use longshore_documents::repositories::BranchVerdicts;
use longshore_pipeline::{Baseline, EventName, Patterns};
use longshore_storage::store::runs::RunFilter;
use longshore_wire::repositories::labels::{self, BRANCH, COMMIT, EVENT, FILE, PULL_REQUEST, REPOSITORY};
use longshore_wire::repositories::trigger::Trigger;

use crate::problem::Problem;
use crate::rules::evidence::passed_steps;
use crate::watcher::Watcher;

/// How many runs are read in one search for earlier runs to compare with. This is more than the `KEPT` runs that are
/// used, because reruns of older commits can be listed before the run of the newest commit.
const LISTED: u32 = 10;

/// How many earlier runs from one search are compared with the new commit. Each comparison costs a `git diff`.
/// Comparing too few is safe: at worst, a step runs that could have been skipped.
const KEPT: usize = 2;

impl Watcher<'_> {
    /// Collects the earlier runs with which a `paths` filter compares a commit. The latest runs of the event's own ref
    /// come first, followed by runs of the merge base and of the base branch. Runs of other pull requests come last.
    /// They help when the pipeline file does not run on any branch. The run of an untrusted pull request is never used
    /// for other refs.
    pub(crate) async fn baselines(&self, trigger: &Trigger, file: &str) -> Result<Vec<Baseline>, Problem> {
        let mut runs = self.runs_of_ref(trigger, file).await?;
        let base = trigger.pull.as_ref().map_or(&self.overview.default_branch, |pull| &pull.base);
        if trigger.branch() != Some(base) {
            let tenant = Some(self.repository.tenant.clone());
            let fork_point = self.upstream.merge_base(&format!("refs/heads/{base}"), &trigger.commit).await?;
            let pushed = [(EVENT, EventName::Push.word()), (BRANCH, base)];
            if let Some(commit) = &fork_point {
                runs.extend(self.last_runs(file, tenant.clone(), &[(COMMIT, commit), pushed[0], pushed[1]]).await?);
            }
            runs.extend(self.last_runs(file, tenant.clone(), &pushed).await?);
            if trigger.pull.is_some() {
                runs.extend(self.last_runs(file, tenant, &[(EVENT, EventName::PullRequest.word())]).await?);
            }
        }
        let mut baselines = Vec::new();
        for (_, run) in runs.iter().enumerate().filter(|(index, run)| !runs[..*index].contains(run)) {
            baselines.extend(self.baseline(run, &trigger.commit).await?);
        }
        Ok(baselines)
    }

    /// Whether a pipeline file must run although the push changed nothing under `paths`. It must if its last run did
    /// not pass, or if files under `paths` have changed since that run. The last run is taken from the trigger's
    /// branch, or else from the default branch. A file that could not run on the default branch is in doubt too, because
    /// only planning it again shows whether its error is gone. Otherwise, a file that has never run is not.
    pub(crate) async fn is_in_doubt(&self, trigger: &Trigger, file: &str, paths: &Patterns) -> Result<bool, Problem> {
        let verdict = self.service.store.get::<BranchVerdicts>(&self.repository.id).await?;
        if verdict.is_some_and(|verdict| verdict.has_error(trigger, file)) {
            return Ok(true);
        }
        let mut runs = self.runs_of_ref(trigger, file).await?;
        if runs.is_empty() {
            let pushed = [(EVENT, EventName::Push.word()), (BRANCH, &self.overview.default_branch)];
            runs = self.last_runs(file, None, &pushed).await?;
        }
        let Some(last) = runs.first() else { return Ok(false) };
        let Some(commit) = last.labels.get(COMMIT).filter(|_| last.outcome == Some(RunOutcome::Passed)) else {
            return Ok(true);
        };
        let changed = self.upstream.changed(&format!("{commit}..{}", trigger.commit)).await?;
        Ok(changed.is_none_or(|changed| changed.iter().any(|path| paths.matches(path))))
    }

    async fn runs_of_ref(&self, trigger: &Trigger, file: &str) -> Result<Vec<RunSummary>, Problem> {
        let number = trigger.pull.as_ref().map(|pull| pull.number.to_string());
        let mut labels = vec![(BRANCH, trigger.branch().unwrap_or_default()), (EVENT, trigger.event.word())];
        labels.extend(number.as_deref().map(|number| (PULL_REQUEST, number)));
        self.last_runs(file, None, &labels).await
    }

    /// Returns the latest runs of a pipeline file that have these labels, newest event first.
    async fn last_runs(
        &self,
        file: &str,
        tenant: Option<String>,
        labels: &[(&str, &str)],
    ) -> Result<Vec<RunSummary>, Problem> {
        let labels = labels.iter().copied().chain([(REPOSITORY, self.repository.label()), (FILE, file)]);
        let filter = RunFilter { tenant, ..RunFilter::labelled(labels) };
        let mut runs = self.service.store.list_runs(&filter, LISTED).await?;
        runs.sort_by_key(|run| Reverse(labels::order_of(run)));
        runs.truncate(KEPT);
        Ok(runs)
    }

    /// Returns which steps passed in `run`, and which paths differ between its commit and the commit `new`. Returns
    /// `None` if the run or its commit is gone.
    async fn baseline(&self, run: &RunSummary, new: &str) -> Result<Option<Baseline>, Problem> {
        // Ignore a run whose order number is 0, which means that it predates storage format 12. Such a run is
        // unreliable, because its steps could have passed with the sources of another commit.
        let Some(commit) = run.labels.get(COMMIT).filter(|_| labels::order_of(run) > 0) else { return Ok(None) };
        let Some(changed) = self.upstream.changed(&format!("{commit}..{new}")).await? else { return Ok(None) };
        let Some(Entry::Submitted { pipeline, .. }) = self.service.store.first_entry(run.run).await? else {
            return Ok(None);
        };
        let Some(state) = self.service.store.run(run.run).await? else { return Ok(None) };
        Ok(Some(Baseline { commit: commit.clone(), changed, passed: passed_steps(&pipeline, &state.view) }))
    }
}
