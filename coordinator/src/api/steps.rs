//! Single steps of a run: get, cancel and approve them, explain why one is in its state, download its summary.

use std::collections::{HashMap, HashSet};
use std::iter;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use longshore_core::journal::Entry;
use longshore_core::view::{RunView, StepView};
use longshore_core::why::Why;
use longshore_pipeline::{Parent, PlannedStep, RowId, find_name, select_names};
use longshore_protocol::features::SUMMARY_BYTES_MAX;
use longshore_protocol::{RunId, StepName};
use schemars::JsonSchema;
use serde::Serialize;

use super::auth::Caller;
use super::error::ApiError;
use super::find::FoundRun;
use super::state::ApiState;
use super::types::StepList;
use crate::accounts::{Action, Scope};
use crate::driver::request::Request;
use crate::store::{Store, StoreError};

/// A byte that is masked or is no UTF-8 may become three.
const STORED_SUMMARY_BYTES_MAX: usize = 3 * SUMMARY_BYTES_MAX;

/// 202: cancelling. A claimed attempt ends when its worker reports it (P11). A settled step stays as it is.
pub(super) async fn cancel(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
) -> Result<(StatusCode, Json<StepList>), ApiError> {
    let Path((run, typed)) = path?;
    Ok((StatusCode::ACCEPTED, Json(StepList { steps: state.cancel_steps(&caller, run, &typed).await? })))
}

/// 202: they may run. 409 if none of them waits for that, or if a newer commit has had the approval.
pub(super) async fn approve(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
) -> Result<(StatusCode, Json<StepList>), ApiError> {
    let Path((run, typed)) = path?;
    Ok((StatusCode::ACCEPTED, Json(StepList { steps: state.approve_steps(&caller, run, &typed).await? })))
}

/// What a step was asked to do.
#[derive(Debug, Serialize, JsonSchema)]
pub struct StepDefinition {
    /// The image that it, or the first of its parents, starts from.
    pub image: Option<String>,
    /// As it was submitted. For a row or a computed instance, the step that stands for it. The values of
    /// variables need the scope `submit` or `debug`.
    pub step: PlannedStep,
}

impl StepDefinition {
    pub(crate) async fn of(found: &FoundRun, caller: &Caller, name: &StepName) -> Result<Option<Self>, ApiError> {
        let Some(Entry::Submitted { pipeline, .. }) = found.store.first_entry(found.summary.run).await? else {
            return Ok(None);
        };
        let steps: HashMap<&str, &PlannedStep> = pipeline.steps.iter().map(|step| (step.name.as_str(), step)).collect();
        let of_row = || steps.get(RowId::of_name(name.as_str())?.0.as_str()).copied();
        // A computed instance has the values of its placeholder first.
        let is_placeholder = |step: &&PlannedStep| match step.name.as_str().strip_suffix(']') {
            Some(open) => name.as_str().starts_with(&format!("{open},")),
            None => step.name.as_str() == name.base(),
        };
        let step = steps.get(name.as_str()).copied().or_else(of_row);
        let Some(step) = step.or_else(|| pipeline.steps.iter().find(is_placeholder)) else { return Ok(None) };
        let mut parent = Some(&step.parent);
        while let Some(Parent::Step(name)) = parent {
            parent = steps.get(name.as_str()).map(|step| &step.parent);
        }
        let image = if let Some(Parent::Image(image)) = parent { Some(image.clone()) } else { None };
        let may_see_values = [Scope::Submit, Scope::Debug].into_iter().any(|scope| caller.grant.allows(scope));
        Ok(Some(Self { image, step: if may_see_values { step.clone() } else { without_values(step.clone()) } }))
    }
}

/// People put passwords there, although they are no secrets.
fn without_values(mut step: PlannedStep) -> PlannedStep {
    let of_services = step.spec.features.services.iter_mut().flat_map(|service| service.env.values_mut());
    step.spec.env.values_mut().chain(of_services).for_each(|value| "…".clone_into(value));
    (step.deferred, step.spec.features.build) = (None, None);
    step
}

pub(super) async fn definition(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<StepDefinition>, ApiError> {
    let Path((run, step)) = path?;
    let found = state.run_of(&caller, run).await?;
    let definition = StepDefinition::of(&found, &caller, &step_of(&found, step).await?.0).await?;
    definition.map(Json).ok_or(ApiError::NotFound("step"))
}

pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<StepView>, ApiError> {
    let Path((run, step)) = path?;
    Ok(Json(step_of(&state.run_of(&caller, run).await?, step).await?.1))
}

pub(super) async fn why(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<Why>, ApiError> {
    let Path((run, step)) = path?;
    Ok(Json(state.explain(&state.run_of(&caller, run).await?, step).await?.1))
}

impl ApiState {
    /// Returns them as they are then.
    pub(crate) async fn cancel_steps(
        &self,
        caller: &Caller,
        run: RunId,
        typed: &str,
    ) -> Result<Vec<StepView>, ApiError> {
        let found = self.own_run_of(caller, run).await?;
        let steps = selected_steps(&found.view().await?, typed)?.iter().map(|step| step.execution).collect();
        let deed = (Action::Cancel, Some(run), typed.to_owned());
        self.audited(caller, deed, |reply| Request::CancelSteps { run, steps, reply }).await?;
        Ok(selected_steps(&found.view().await?, typed)?.into_iter().cloned().collect())
    }

    /// Returns those that have waited for it, as they are then.
    pub(crate) async fn approve_steps(
        &self,
        caller: &Caller,
        run: RunId,
        typed: &str,
    ) -> Result<Vec<StepView>, ApiError> {
        let found = self.own_run_of(caller, run).await?;
        let view = found.view().await?;
        // The name of a computed matrix selects only the step that stands for its instances.
        let whole: HashSet<_> = selected_steps(&view, typed)?.into_iter().map(|step| step.step.as_str()).collect();
        let is_meant = |step: &&StepView| whole.contains(step.step.as_str()) || whole.contains(step.step.base());
        let waiting = view.steps.iter().filter(|step| step.awaits_approval.is_some());
        let (steps, names): (Vec<_>, Vec<_>) =
            waiting.filter(is_meant).map(|step| (step.execution, &step.step)).unzip();
        if steps.is_empty() {
            return Err(ApiError::NothingToApprove);
        }
        self.check_not_superseded(&found.summary, &names).await?;
        let approved: HashSet<_> = steps.iter().copied().collect();
        let by = caller.holder().map(|holder| holder.name).unwrap_or_default();
        let deed = (Action::Approve, Some(run), typed.to_owned());
        self.audited(caller, deed, |reply| Request::Approve { run, steps, by, reply }).await?;
        Ok(found.view().await?.steps.into_iter().filter(|step| approved.contains(&step.execution)).collect())
    }

    /// Explains one step from the journal and, if this process leads, from the core.
    pub(crate) async fn explain(&self, found: &FoundRun, step: StepName) -> Result<(StepView, Why), ApiError> {
        let (run, (step, view)) = (found.summary.run, step_of(found, step).await?);
        // The core is asked before the journal is read, so that its answer is never newer than the journal.
        let leads = found.is_own && self.live.as_ref().is_some_and(|live| *live.leading.borrow());
        let present = if leads && view.outcome.is_none() {
            let execution = view.execution;
            self.command(|reply| Request::LiveStep { run, execution, reply }).await?
        } else {
            None
        };
        let entries = found.store.entries_of_step(run, &step).await?;
        let why = longshore_core::why::why(run, &step, &entries, present.as_ref()).ok_or(ApiError::NotFound("step"))?;
        Ok((view, why))
    }
}

pub(super) async fn summary(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Response, ApiError> {
    let Path((run, step)) = path?;
    let (_, view) = step_of(&state.run_of(&caller, run).await?, step).await?;
    let markdown = state.summary_of(&view).await?.ok_or(ApiError::NotFound("summary"))?;
    Ok(([(CONTENT_TYPE, "text/markdown; charset=utf-8")], markdown).into_response())
}

impl ApiState {
    /// The Markdown that a settled step wrote. `None` also if its blob is lost.
    pub(crate) async fn summary_of(&self, step: &StepView) -> Result<Option<String>, ApiError> {
        let Some(blob) = step.outputs.as_ref().and_then(|outputs| outputs.summary.as_ref()) else { return Ok(None) };
        let Some((pieces, _)) = self.blobs.read(blob).await? else { return Ok(None) };
        let read = to_bytes(Body::from_stream(pieces), STORED_SUMMARY_BYTES_MAX).await;
        let bytes = read.map_err(|error| ApiError::Internal(format!("the summary {blob} cannot be read: {error}")))?;
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }
}

/// The stored name and the view of a step.
pub(crate) async fn step_of(run: &FoundRun, typed: StepName) -> Result<(StepName, StepView), ApiError> {
    let step = known_name(&*run.store, run.summary.run, typed).await?;
    let view = run.store.step(run.summary.run, &step).await?.ok_or(ApiError::NotFound("step"))?;
    Ok((step, view))
}

/// The stored name of a step or rebuild for a typed one. If there is none, the typed name.
pub(super) async fn known_name(store: &dyn Store, run: RunId, typed: StepName) -> Result<StepName, StoreError> {
    if store.step(run, &typed).await?.is_some() {
        return Ok(typed);
    }
    let Some(state) = store.run(run).await? else { return Ok(typed) };
    let names =
        state.view.steps.iter().flat_map(|step| iter::once(&step.step).chain(step.rebuilds.iter().map(|it| &it.name)));
    Ok(find_name(typed.as_str(), names.map(StepName::as_str)).map_or(typed, StepName::from))
}

/// The steps that a typed name, a matrix step's name or a pattern selects; at least one.
pub(super) fn selected_steps<'a>(view: &'a RunView, typed: &str) -> Result<Vec<&'a StepView>, ApiError> {
    let selected: Vec<bool> = select_names(typed, view.steps.iter().map(|step| step.step.as_str()));
    if let Some((of, _)) = RowId::of_name(typed).filter(|_| !selected.contains(&true))
        && view.steps.iter().any(|step| step.step == of && step.rows.is_some())
    {
        let why =
            format!("`{typed}` is a row, which cannot be cancelled or retried alone: name `{of}` with all its rows");
        return Err(ApiError::BadRequest(why));
    }
    let steps: Vec<_> =
        view.steps.iter().zip(selected).filter_map(|(step, selected)| selected.then_some(step)).collect();
    if steps.is_empty() { Err(ApiError::NotFound("step")) } else { Ok(steps) }
}
