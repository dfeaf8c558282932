//! Finds, cancels, approves and explains the steps of a run.

use std::collections::{HashMap, HashSet};
use std::iter;

use futures_util::TryStreamExt as _;
use longshore_core::journal::Entry;
use longshore_core::view::{RunView, StepView};
use longshore_core::why::Why;
use longshore_driver::request::Request;
use longshore_pipeline::{Parent, PlannedStep, RowId, find_name, select_names};
use longshore_protocol::features::SUMMARY_BYTES_MAX;
use longshore_protocol::{RunId, StepName};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::audit::Action;
use longshore_wire::runs::StepDefinition;
use longshore_wire::tokens::Scope;

use super::find::FoundRun;
use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// The size limit for a stored step summary. It is three times the size that a step may write, because masking secrets
/// and replacing invalid UTF-8 can turn one byte into three.
const STORED_SUMMARY_BYTES_MAX: usize = 3 * SUMMARY_BYTES_MAX;

/// A step as it was submitted. Environment values are hidden unless the caller has the scope `submit` or `debug`.
pub async fn step_definition(
    found: &FoundRun,
    caller: &Caller,
    name: &StepName,
) -> Result<Option<StepDefinition>, ServiceError> {
    let Some(Entry::Submitted { pipeline, .. }) = found.store.first_entry(found.summary.run).await? else {
        return Ok(None);
    };
    let steps: HashMap<&str, &PlannedStep> = pipeline.steps.iter().map(|step| (step.name.as_str(), step)).collect();
    let of_row = || steps.get(RowId::of_name(name.as_str())?.0.as_str()).copied();
    // The instances of a matrix that is computed at run time are not in the submitted pipeline, so find the placeholder
    // step that stands for them. An instance's name starts with the placeholder's name and matrix values.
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
    Ok(Some(StepDefinition { image, step: if may_see_values { step.clone() } else { without_values(step.clone()) } }))
}

/// Hides a step's environment values and build settings, because people sometimes put passwords there without declaring
/// them as secrets.
fn without_values(mut step: PlannedStep) -> PlannedStep {
    let of_services = step.spec.features.services.iter_mut().flat_map(|service| service.env.values_mut());
    let of_push = step.spec.features.push.iter_mut().flat_map(|push| push.env.values_mut());
    step.spec.env.values_mut().chain(of_services).chain(of_push).for_each(|value| "…".clone_into(value));
    step.deferred = None;
    step.spec.features.build = None;
    for service in &mut step.spec.features.services {
        service.build = None;
    }
    step
}

impl Service {
    /// Cancels the steps that match a name or pattern, and returns their new state.
    pub async fn cancel_steps(&self, caller: &Caller, run: RunId, typed: &str) -> Result<Vec<StepView>, ServiceError> {
        let found = self.own_run_of(caller, run).await?;
        let steps = selected_steps(&found.view().await?, typed)?.iter().map(|step| step.execution).collect();
        let entry = Audited { action: Action::Cancel, run: Some(run), subject: typed.to_owned() };
        self.audited(caller, entry, |reply| Request::CancelSteps { run, steps, reply }).await?;
        Ok(selected_steps(&found.view().await?, typed)?.into_iter().cloned().collect())
    }

    /// Approves the matching steps that are waiting for approval, and returns their new state.
    pub async fn approve_steps(&self, caller: &Caller, run: RunId, typed: &str) -> Result<Vec<StepView>, ServiceError> {
        let found = self.own_run_of(caller, run).await?;
        let view = found.view().await?;
        // Match steps by their base name too. For a matrix that is computed at run time, `selected_steps` returns only
        // the placeholder step, and not the instances that need the approval.
        let whole: HashSet<_> = selected_steps(&view, typed)?.into_iter().map(|step| step.step.as_str()).collect();
        let is_meant = |step: &&StepView| whole.contains(step.step.as_str()) || whole.contains(step.step.base());
        let waiting = view.steps.iter().filter(|step| step.awaits_approval.is_some());
        let (steps, names): (Vec<_>, Vec<_>) =
            waiting.filter(is_meant).map(|step| (step.execution, &step.step)).unzip();
        if steps.is_empty() {
            return Err(ServiceError::NothingToApprove);
        }
        self.check_not_superseded(&found.summary, &names).await?;
        let approved: HashSet<_> = steps.iter().copied().collect();
        let by = caller.holder().map_or_default(|holder| holder.name);
        let entry = Audited { action: Action::Approve, run: Some(run), subject: typed.to_owned() };
        self.audited(caller, entry, |reply| Request::Approve { run, steps, by, reply }).await?;
        Ok(found.view().await?.steps.into_iter().filter(|step| approved.contains(&step.execution)).collect())
    }

    /// Explains why a step is in its state. Uses the journal and, if this process is the leader, the scheduler's live
    /// state.
    pub async fn explain(&self, found: &FoundRun, step: StepName) -> Result<(StepView, Why), ServiceError> {
        let run = found.summary.run;
        let (step, view) = step_of(found, step).await?;
        // Ask the scheduler before reading the journal, so that the scheduler's answer is never newer than the journal.
        let leads = found.is_own && self.live.as_ref().is_some_and(|live| *live.leading.borrow());
        let present = if leads && view.outcome.is_none() {
            let execution = view.execution;
            self.command(|reply| Request::LiveStep { run, execution, reply }).await?
        } else {
            None
        };
        let entries = found.store.entries_of_step(run, &step).await?;
        let why =
            longshore_core::why::why(run, &step, &entries, present.as_ref()).ok_or(ServiceError::NotFound("step"))?;
        Ok((view, why))
    }

    /// The Markdown summary that a settled step wrote. Returns `None` if there is none, or if its blob is lost.
    pub async fn summary_of(&self, step: &StepView) -> Result<Option<String>, ServiceError> {
        let Some(blob) = step.outputs.as_ref().and_then(|outputs| outputs.summary.as_ref()) else { return Ok(None) };
        let Some((pieces, size)) = self.blobs.read(blob).await? else { return Ok(None) };
        let unreadable = |reason| ServiceError::Internal(format!("the summary {blob} cannot be read: {reason}"));
        if size > STORED_SUMMARY_BYTES_MAX as u64 {
            return Err(unreadable(format!("it has {size} bytes")));
        }
        let bytes = pieces.map_ok(Vec::from).try_concat().await.map_err(|error| unreadable(error.to_string()))?;
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }
}

/// Looks up a step by the name that the user typed. Returns the step's exact name and its current state.
pub async fn step_of(run: &FoundRun, typed: StepName) -> Result<(StepName, StepView), ServiceError> {
    let step = known_name(&*run.store, run.summary.run, typed).await?;
    let view = run.store.step(run.summary.run, &step).await?.ok_or(ServiceError::NotFound("step"))?;
    Ok((step, view))
}

/// Resolves a name that the user typed to the stored name of a step or rebuild. An unknown name is returned unchanged.
pub async fn known_name(store: &dyn Store, run: RunId, typed: StepName) -> Result<StepName, StoreError> {
    if store.step(run, &typed).await?.is_some() {
        return Ok(typed);
    }
    let Some(state) = store.run(run).await? else { return Ok(typed) };
    let names =
        state.view.steps.iter().flat_map(|step| iter::once(&step.step).chain(step.rebuilds.iter().map(|it| &it.name)));
    Ok(find_name(typed.as_str(), names.map(StepName::as_str)).map_or(typed, StepName::from))
}

/// The steps that match a step name, a matrix name or a pattern. Fails if none match.
pub(super) fn selected_steps<'a>(view: &'a RunView, typed: &str) -> Result<Vec<&'a StepView>, ServiceError> {
    let selected: Vec<bool> = select_names(typed, view.steps.iter().map(|step| step.step.as_str()));
    if let Some((of, _)) = RowId::of_name(typed).filter(|_| !selected.contains(&true))
        && view.steps.iter().any(|step| step.step == of && step.rows.is_some())
    {
        let why =
            format!("`{typed}` is a row, which cannot be cancelled or retried alone: name `{of}` with all its rows");
        return Err(ServiceError::BadRequest(why));
    }
    let steps: Vec<_> =
        view.steps.iter().zip(selected).filter_map(|(step, selected)| selected.then_some(step)).collect();
    if steps.is_empty() { Err(ServiceError::NotFound("step")) } else { Ok(steps) }
}
