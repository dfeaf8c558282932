//! One step: why it is in its state, its attempts, its log, and how it did in earlier runs.

use std::slice;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Redirect};
use longshore_core::journal::Millis;
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::{RunId, StepName};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::history::earlier;
use super::render::{Answer, encoded, page};
use super::rows;
use super::status::Status;
use super::summaries::Summaries;
use super::table::Asked;
use super::usual::{command_ms, is_flaky, is_slow, usual_ms};
use crate::accounts::Scope;
use crate::api::auth::Caller;
use crate::api::find::FoundRun;
use crate::api::steps::{StepDefinition, step_of};
use crate::api::{ApiError, ApiState};
use crate::results::{Member, text_of};
use crate::store::results::Rows;

/// Whose log is shown.
#[derive(Deserialize)]
pub(super) struct Chosen {
    /// Without it, the newest.
    attempt: Option<u32>,
}

#[derive(Serialize)]
struct Past<'a> {
    run: &'a RunSummary,
    step: &'a StepName,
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
    asked: Result<Query<Asked>, QueryRejection>,
) -> Answer {
    let (Path((run, name)), Query(chosen)) = (path?, chosen?);
    let found = state.run_of(&caller, run).await?;
    let (name, step) = step_of(&found, name).await?;
    if let Some(member) = Member::of(&found.store, run, &step) {
        return rows::show(&state, &caller, &found, (member, &step), asked?.0).await;
    }
    let row = row_of(&found, &name).await?;
    let definition = StepDefinition::of(&found, &caller, &name).await?;
    let (step, why) = state.explain(&found, name).await?;
    let (done, summary) = (found.done || found.summary.interrupted, found.summary);
    let earlier = match &row {
        Some(row) => earlier_rows(&state, &summary, row).await?,
        None => earlier(&state, &summary, &step.step).await?,
    };
    let row = row.map(|row| {
        let fields: Vec<_> = row.fields.iter().map(|(name, value)| (name, text_of(value))).collect();
        json!({ "of": row.of, "key": row.key, "repeat": row.id.repeat, "fields": fields })
    });
    let summaries = Summaries::of(&state, slice::from_ref(&step)).await;
    let usual = usual_ms(earlier.iter().map(|(_, step)| step));
    let all = || [(&summary, &step)].into_iter().chain(earlier.iter().map(|(run, step)| (run, step)));
    let longest = all().filter_map(|(_, step)| command_ms(step)).max().unwrap_or(0).max(1);
    let history = all().map(|(run, step)| Past {
        run,
        step: &step.step,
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
        "row": row,
        "definition": definition,
        "is_own": found.is_own,
        "why": why,
        "observed": step.attempts.last().and_then(|last| last.observed.as_ref()).map(|it| it.lists()).unwrap_or_default(),
        "summaries": summaries,
        "attempts": step.attempts.iter().map(|view| (view, Status::of_attempt(view))).collect::<Vec<_>>(),
        "log": { "attempt": attempt, "class": of_log.map(|view| Status::of_attempt(view).class) },
        "usual_ms": usual,
        "history": history.collect::<Vec<_>>(),
    });
    Ok(page("step.html", Some(&caller), &shown))
}

pub(super) async fn cancel(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
) -> Answer {
    caller.require(Scope::Cancel)?;
    let Path((run, step)) = path?;
    state.cancel_steps(&caller, run, &step).await?;
    Ok(Redirect::to(&format!("/runs/{run}/steps/{}", encoded(&step))).into_response())
}

/// `None` unless it is the name of a row.
async fn row_of(found: &FoundRun, name: &StepName) -> Result<Option<RowView>, ApiError> {
    let Some((of, id)) = RowId::of_name(name.as_str()) else { return Ok(None) };
    let run = found.summary.run;
    let member = found.store.step(run, &of).await?.and_then(|view| Member::of(&found.store, run, &view));
    let Some(member) = member else { return Ok(None) };
    Ok(member.row(id).await?)
}

/// Like [`earlier`], for a row. It is found by its key, because its number changes with the file.
async fn earlier_rows(
    state: &ApiState,
    run: &RunSummary,
    row: &RowView,
) -> Result<Vec<(RunSummary, StepView)>, ApiError> {
    let mut found = Vec::new();
    for (run, step) in earlier(state, run, &row.of).await? {
        if let Some(member) = state.find(run.run).await?.and_then(|it| Member::of(&it.store, run.run, &step)) {
            let twin = member.read(Rows::WithKeys(&[&row.key], Some(row.id.repeat)), None, 1).await?.pop();
            found.extend(twin.map(|twin| (run, twin.view)));
        }
    }
    Ok(found)
}
