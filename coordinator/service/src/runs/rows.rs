//! Finds the steps of a run that execute once for each data row (`for_each`).

use longshore_core::view::StepView;
use longshore_pipeline::select_names;
use longshore_protocol::{RunId, StepName};

use super::find::FoundRun;
use super::steps::step_of;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::results::Member;
use crate::service::Service;

impl Service {
    /// Finds the step whose rows are the baseline of a comparison.
    pub async fn other_member(
        &self,
        caller: &Caller,
        run: RunId,
        step: StepName,
    ) -> Result<(Member, StepView), ServiceError> {
        match member(&self.run_of(caller, run).await?, step).await {
            Err(ServiceError::NotFound(_)) => Err(ServiceError::NotFound("step with rows in the other run")),
            found => found,
        }
    }
}

/// Finds a step by the name that the user typed. The step must be one that runs once for each data row.
pub async fn member(found: &FoundRun, typed: StepName) -> Result<(Member, StepView), ServiceError> {
    let (_, view) = step_of(found, typed).await?;
    Ok((Member::of(&found.store, found.summary.run, &view).ok_or(ServiceError::NotFound("step with rows"))?, view))
}

/// Returns the steps that have data rows and match `typed`, which is a step name, a matrix name or a pattern. Fails if
/// no step matches.
pub async fn members(found: &FoundRun, typed: Option<&str>) -> Result<Vec<Member>, ServiceError> {
    let steps = found.view().await?.steps;
    let names = steps.iter().map(|step| step.step.as_str());
    let selected = typed.map_or_else(|| vec![true; steps.len()], |typed| select_names(typed, names));
    let selected = steps.iter().zip(selected).filter(|(_, is_selected)| *is_selected);
    let members: Vec<_> = selected.filter_map(|(step, _)| Member::of(&found.store, found.summary.run, step)).collect();
    if members.is_empty() { Err(ServiceError::NotFound("step with rows")) } else { Ok(members) }
}
