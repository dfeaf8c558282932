//! Looks up a step's results in earlier runs of its pipeline.

use longshore_core::view::{RunSummary, StepView};
use longshore_http::ApiError;
use longshore_protocol::{Outcome, StepName};
use longshore_service::Service;
use longshore_storage::store::runs::{Cursor, RunFilter};
use longshore_wire::repositories::labels::{BRANCH, REPEATS, REPOSITORY};
use serde::Serialize;

/// The history covers this many earlier runs of the pipeline.
const HISTORY: u32 = 20;
/// How many runs are searched for the one in which a step started to fail.
const RED_RUNS_MAX: u32 = 100;

/// Since when a step has been failing on a branch. Runs in which it neither passed nor failed do not count.
#[derive(Serialize)]
pub(crate) struct Red {
    /// The first run in the step's current streak of failures. `runs` is the length of the streak, including this first
    /// run.
    since: RunSummary,
    runs: usize,
    /// The last run in which the step passed, or `None` if none is known.
    passed: Option<RunSummary>,
}

/// Selects the runs of the same pipeline, which have the same tenant, name and repository.
pub(crate) fn of_pipeline(run: &RunSummary, branch: Option<&str>) -> RunFilter {
    let labels = [(REPOSITORY, run.labels.get(REPOSITORY).map(String::as_str)), (BRANCH, branch)];
    let labelled = RunFilter::labelled(labels.into_iter().filter_map(|(key, value)| Some((key, value?))));
    RunFilter { tenant: Some(run.tenant.clone()), name: Some(run.name.clone()), ..labelled }
}

/// Returns the step's results in earlier runs of the pipeline on any branch, newest first.
pub(crate) async fn earlier(
    service: &Service,
    run: &RunSummary,
    name: &StepName,
) -> Result<Vec<(RunSummary, StepView)>, ApiError> {
    let filter = RunFilter { before: Some(Cursor::at(run)), ..of_pipeline(run, None) };
    let mut found = Vec::new();
    for run in service.list_runs(&filter, HISTORY).await? {
        found.extend(step_in(service, &run, name).await?.map(|step| (run, step)));
    }
    Ok(found)
}

async fn step_in(service: &Service, run: &RunSummary, name: &StepName) -> Result<Option<StepView>, ApiError> {
    let Some(found) = service.find(run.run).await? else { return Ok(None) };
    Ok(found.store.step(run.run, name).await?)
}

/// The runs of a branch, up to a given run.
pub(crate) struct Branch<'a> {
    run: &'a RunSummary,
    /// The earlier runs, newest first.
    before: Vec<RunSummary>,
}

impl<'a> Branch<'a> {
    /// Loads the runs of the branch that came before `run`. Returns `None` if `run` has no branch, or repeats an older
    /// run.
    pub(crate) async fn up_to(service: &Service, run: &'a RunSummary) -> Result<Option<Self>, ApiError> {
        let is_in_order = |run: &RunSummary| !run.labels.contains_key(REPEATS);
        let Some(branch) = run.labels.get(BRANCH).filter(|_| is_in_order(run)) else { return Ok(None) };
        let filter = RunFilter { before: Some(Cursor::at(run)), ..of_pipeline(run, Some(branch)) };
        let before = service.list_runs(&filter, RED_RUNS_MAX).await?.into_iter().filter(is_in_order).collect();
        Ok(Some(Self { run, before }))
    }

    /// Finds out since when a step has been failing. The step must have failed in the latest of these runs.
    pub(crate) async fn red(&self, service: &Service, name: &StepName) -> Result<Red, ApiError> {
        let mut red = Red { since: self.run.clone(), runs: 1, passed: None };
        for run in &self.before {
            match step_in(service, run, name).await?.and_then(|step| step.outcome) {
                Some(Outcome::Passed) => return Ok(Red { passed: Some(run.clone()), ..red }),
                Some(outcome) if outcome.is_users_failure() => (red.since, red.runs) = (run.clone(), red.runs + 1),
                _ => {}
            }
        }
        Ok(red)
    }
}
