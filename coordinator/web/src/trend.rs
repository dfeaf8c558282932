//! The web page that shows a pipeline's history on one branch: run durations, the pass rate, and how long each failing
//! step has been failing.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use indexmap::IndexSet;
use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, RunSummary};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::repositories::labels::{BRANCH, REPEATS};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::frame::Frame;
use crate::history::{Branch, of_pipeline};
use crate::render::Answer;
use crate::runs::Row;
use crate::usual::Figures;

/// The chart shows this many runs. The statistics compare the newer half with the older half.
const RUNS: u32 = 60;
/// The branch selector offers the branches of this many recent runs.
const RECENT: u32 = 300;
const BRANCHES_MAX: usize = 12;
/// The maximum number of failing steps that are traced back to their first failure. Tracing a step is expensive,
/// because it reads many runs.
const RED_MAX: usize = 10;
/// The pass rate is a moving average over this many runs.
const WINDOW: usize = 10;

#[derive(Deserialize)]
pub(crate) struct Wanted {
    /// The branch to show. The default is the run's own branch. An empty string selects all branches.
    branch: Option<String>,
}

/// One run in the chart.
#[derive(Serialize)]
struct Column<'a> {
    #[serde(flatten)]
    row: Row<'a>,
    /// The run's duration, in percent of the longest duration.
    height: Millis,
    pass_percent: Option<usize>,
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    wanted: Result<Query<Wanted>, QueryRejection>,
) -> Answer {
    let frame = Frame::of(&service, &caller, run?.0).await?;
    let run = &frame.view.summary;
    let branch = wanted?.0.branch.or_else(|| run.labels.get(BRANCH).cloned()).filter(|branch| !branch.is_empty());
    let runs = service.list_runs(&of_pipeline(run, branch.as_deref()), RUNS).await?;
    let recent = service.list_runs(&of_pipeline(run, None), RECENT).await?;
    let branches: IndexSet<_> = branch.iter().chain(recent.iter().filter_map(|run| run.labels.get(BRANCH))).collect();
    let mut branches: Vec<_> = branches.into_iter().take(BRANCHES_MAX).collect();
    branches.sort_unstable();
    let (newer, older) = runs.split_at(runs.len().div_ceil(2));
    let shown = json!({
        "tab": "history",
        "branch": branch,
        "branches": branches,
        "halves": [(newer.len(), Figures::of(newer)), (older.len(), Figures::of(older))],
        "longest_ms": runs.iter().filter_map(RunSummary::took_ms).max(),
        "columns": columns(&runs),
        "red": if branch.is_some() { red_steps(&service, &runs).await? } else { Vec::new() },
    });
    frame.page("trend.html", shown).await
}

/// The chart's columns, oldest first.
fn columns(newest_first: &[RunSummary]) -> Vec<Column<'_>> {
    let longest = newest_first.iter().filter_map(RunSummary::took_ms).max().unwrap_or(0).max(1);
    let columns = newest_first.iter().enumerate().rev().map(|(at, run)| Column {
        row: Row::of(run),
        height: (run.took_ms().unwrap_or(0) * 100 / longest).max(2),
        pass_percent: Figures::of(newest_first[at..].iter().take(WINDOW)).pass_percent,
    });
    columns.collect()
}

/// Finds the failed steps of the newest run that either passed or failed, and since when each step has been failing.
async fn red_steps(service: &Service, newest_first: &[RunSummary]) -> Result<Vec<Value>, ApiError> {
    let is_judged = |run: &&RunSummary| matches!(run.outcome, Some(RunOutcome::Passed | RunOutcome::Failed));
    let Some(run) = newest_first.iter().filter(is_judged).find(|run| !run.labels.contains_key(REPEATS)) else {
        return Ok(Vec::new());
    };
    let Some((found, branch)) = service.find(run.run).await?.zip(Branch::up_to(service, run).await?) else {
        return Ok(Vec::new());
    };
    let mut red = Vec::new();
    let steps = found.state().await?.view.steps;
    let failed = steps.iter().filter(|step| step.fails_its_run() || step.failure_allowed);
    for step in failed.take(RED_MAX).collect::<Vec<_>>() {
        red.push(json!({ "run": run.run, "step": step.step, "red": branch.red(service, &step.step).await? }));
    }
    Ok(red)
}
