//! One step: why it is in its state, its attempts, its log, and how it did in earlier runs.

use std::slice;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use longshore_core::journal::Millis;
use longshore_core::view::{RunSummary, StepView};
use longshore_protocol::{RunId, StepName};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::render::{Answer, page};
use super::status::Status;
use super::summaries::Summaries;
use super::usual::{command_ms, is_flaky, is_slow, usual_ms};
use crate::api::auth::Caller;
use crate::api::find::FoundRun;
use crate::api::{ApiError, ApiState};
use crate::store::runs::{Cursor, RunFilter};

/// The history covers so many earlier runs of the pipeline.
const HISTORY: u32 = 20;

/// Whose log is shown.
#[derive(Deserialize)]
pub(super) struct Chosen {
    /// Without it, the newest.
    attempt: Option<u32>,
}

#[derive(Serialize)]
struct Past<'a> {
    run: &'a RunSummary,
    status: Status,
    command_ms: Option<Millis>,
    /// Of the longest one.
    percent: Millis,
    is_flaky: bool,
    is_slow: bool,
}

pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    chosen: Result<Query<Chosen>, QueryRejection>,
) -> Answer {
    let (Path((run, name)), Query(chosen)) = (path?, chosen?);
    let found = state.run_of(&caller, run).await?;
    let (step, why) = state.explain(&found, name).await?;
    let (done, summary) = (found.done || found.summary.interrupted, found.summary);
    let earlier = earlier(&state, &summary, &step.step).await?;
    let summaries = Summaries::of(&state, slice::from_ref(&step)).await;
    let usual = usual_ms(earlier.iter().map(|(_, step)| step));
    let all = || [(&summary, &step)].into_iter().chain(earlier.iter().map(|(run, step)| (run, step)));
    let longest = all().filter_map(|(_, step)| command_ms(step)).max().unwrap_or(0).max(1);
    let history = all().map(|(run, step)| Past {
        run,
        status: Status::of_step(step),
        command_ms: command_ms(step),
        percent: command_ms(step).unwrap_or(0) * 100 / longest,
        is_flaky: is_flaky(step),
        is_slow: is_slow(step, usual),
    });
    let attempt = chosen.attempt.or(step.attempts.last().map(|view| view.attempt.0)).unwrap_or(1);
    let of_log = step.attempts.iter().find(|view| view.attempt.0 == attempt);
    let shown = json!({
        "run": summary,
        "done": done,
        "step": step,
        "status": Status::of_step(&step),
        "why": why,
        "summaries": summaries,
        "attempts": step.attempts.iter().map(|view| (view, Status::of_attempt(view))).collect::<Vec<_>>(),
        "log": { "attempt": attempt, "class": of_log.map(|view| Status::of_attempt(view).class) },
        "usual_ms": usual,
        "history": history.collect::<Vec<_>>(),
    });
    Ok(page("step.html", Some(&caller), &shown))
}

/// The step in the tenant's earlier runs of the same name, newest first.
async fn earlier(state: &ApiState, run: &RunSummary, name: &StepName) -> Result<Vec<(RunSummary, StepView)>, ApiError> {
    let filter = RunFilter {
        tenant: Some(run.tenant.clone()),
        name: Some(run.name.clone()),
        before: Some(Cursor::at(run)),
        ..RunFilter::default()
    };
    let mut found = Vec::new();
    for run in state.list_runs(&filter, HISTORY).await? {
        if let Some(FoundRun { store, .. }) = state.find(run.run).await? {
            found.extend(store.step(run.run, name).await?.map(|step| (run, step)));
        }
    }
    Ok(found)
}
