//! A step in earlier runs of its pipeline.

use longshore_core::view::{RunSummary, StepView};
use longshore_protocol::StepName;

use crate::api::find::FoundRun;
use crate::api::{ApiError, ApiState};
use crate::repositories::labels::REPOSITORY;
use crate::store::runs::{Cursor, RunFilter};

/// The history covers so many earlier runs of the pipeline.
const HISTORY: u32 = 20;

/// The step in the tenant's earlier runs of the same name and repository, newest first.
pub(super) async fn earlier(
    state: &ApiState,
    run: &RunSummary,
    name: &StepName,
) -> Result<Vec<(RunSummary, StepView)>, ApiError> {
    let filter = RunFilter {
        tenant: Some(run.tenant.clone()),
        name: Some(run.name.clone()),
        labels: run.labels.get(REPOSITORY).map(|name| format!("{REPOSITORY}={name}")).into_iter().collect(),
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
