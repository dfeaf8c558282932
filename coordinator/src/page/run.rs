//! One run: its failures first, then its summaries, its graph, its timeline, its matrices and its outputs.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect};
use indexmap::IndexMap;
use longshore_core::journal::Entry;
use longshore_core::view::StepView;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{RunId, StepName};
use serde::Serialize;
use serde_json::json;

use super::graph::Graph;
use super::grid::Grid;
use super::render::{Answer, page};
use super::status::{Class, Status};
use super::summaries::Summaries;
use super::timeline::Timeline;
use crate::accounts::Scope;
use crate::api::auth::Caller;
use crate::api::find::FoundRun;
use crate::api::{ApiError, ApiState};
use crate::logs::event::LogEvent;
use crate::logs::reader::LogReader;
use crate::logs::scan::plain;
use crate::store::log_rows::Selection;
use crate::store::runs::RunState;

/// Failures that are shown with their last lines. More usually have one cause.
const FAILURES_MAX: usize = 10;
const LAST_LINES: usize = 15;
const LINE_CHARS_MAX: usize = 400;

/// A matrix with more instances is a grid, and not rows of the timeline.
const ROWS_OF_MATRIX_MAX: usize = 12;

/// Steps whose outputs are listed. The others have them on their own pages.
const OUTPUTS_MAX: usize = 100;

#[derive(Serialize)]
struct Failure<'a> {
    step: &'a StepName,
    status: Status,
    lines: Vec<LastLine>,
}

#[derive(Serialize)]
struct LastLine {
    /// `None` for the note of a gap.
    n: Option<u64>,
    text: String,
}

type RunPath = Result<Path<RunId>, PathRejection>;

pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: RunPath,
) -> Answer {
    let Path(run) = run?;
    let found = state.run_of(&caller, run).await?;
    let RunState { view, done, .. } = &found.state().await?;
    let Some(Entry::Submitted { pipeline, .. }) = found.store.first_entry(run).await? else {
        return Err(ApiError::NotFound("run").into());
    };
    let has_failed = |step: &&StepView| Status::of_step(step).class <= Class::Infra;
    let mut failures = Vec::new();
    for step in view.steps.iter().filter(has_failed).take(FAILURES_MAX) {
        let lines = last_lines(&state, &found, step).await?;
        failures.push(Failure { step: &step.step, status: Status::of_step(step), lines });
    }
    let summaries = Summaries::of(&state, &view.steps).await;
    let groups = by_name_in_file(&view.steps);
    let (large, small): (Vec<_>, Vec<_>) = groups.iter().partition(|(_, steps)| steps.len() > ROWS_OF_MATRIX_MAX);
    let rows = small.into_iter().flat_map(|(_, steps)| steps.iter().copied());
    let with_files = view.steps.iter().filter_map(|step| Some((&step.step, step.outputs.as_ref()?.files.as_ref()?)));
    let shown = json!({
        "run": view.summary,
        "status": Status::of_run(&view.summary),
        "took_ms": view.summary.took_ms(),
        "done": *done || view.summary.interrupted,
        "is_own": found.is_own,
        "failures": failures,
        "failed": view.steps.iter().filter(has_failed).count(),
        "summaries": summaries,
        "graph": Graph::of(&pipeline, &groups),
        "timeline": Timeline::of(&pipeline, view, rows, wall_ms()),
        "grids": large.into_iter().map(|(name, steps)| Grid::of(name, steps)).collect::<Vec<_>>(),
        "outputs": with_files.take(OUTPUTS_MAX).collect::<Vec<_>>(),
    });
    Ok(page("run.html", Some(&caller), &shown))
}

pub(super) async fn cancel(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: RunPath,
) -> Answer {
    caller.require(Scope::Cancel)?;
    let run = state.cancel(&caller, run?.0).await?.run;
    Ok(Redirect::to(&format!("/runs/{run}")).into_response())
}

pub(super) async fn retry(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: RunPath,
) -> Answer {
    caller.require(Scope::Submit)?;
    let run = state.retry(&caller, run?.0, Vec::new()).await?.run;
    Ok(Redirect::to(&format!("/runs/{run}")).into_response())
}

/// The instances of each step of the file. Those of a computed matrix take the place of their placeholder.
fn by_name_in_file(steps: &[StepView]) -> IndexMap<&str, Vec<&StepView>> {
    let mut groups: IndexMap<&str, Vec<&StepView>> = IndexMap::new();
    for step in steps {
        groups.entry(step.step.base()).or_default().push(step);
    }
    for (name, steps) in groups.iter_mut().filter(|(_, steps)| steps.len() > 1) {
        steps.retain(|step| step.step.as_str() != *name || !step.attempts.is_empty());
    }
    groups
}

async fn last_lines(state: &ApiState, found: &FoundRun, step: &StepView) -> Result<Vec<LastLine>, ApiError> {
    let Some(attempt) = step.attempts.last() else { return Ok(Vec::new()) };
    let selection =
        Selection { run: found.summary.run, execution: Some(step.execution), attempt: Some(attempt.attempt) };
    let reader = LogReader::new(found.store.clone(), state.chunks.clone(), selection);
    let lines =
        reader.tail(LAST_LINES as u64).await?.next_lines().await?.into_iter().filter_map(|(_, event)| match event {
            LogEvent::Line(line) => {
                // Of a progress bar only the last state.
                let text = plain(&line.data.0);
                let text = text.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default();
                Some(LastLine { n: Some(line.n), text: text.chars().take(LINE_CHARS_MAX).collect() })
            }
            LogEvent::Gap { text, .. } => Some(LastLine { n: None, text }),
            LogEvent::Partial(_) | LogEvent::End => None,
        });
    Ok(lines.take(LAST_LINES + 1).collect())
}
