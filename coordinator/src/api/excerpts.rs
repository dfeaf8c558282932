//! The [excerpt](crate::logs::excerpt) of a step's log, for the API, the page and a forge's check.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use longshore_core::view::StepView;
use longshore_protocol::{RunId, StepName};

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::steps::step_of;
use crate::logs::excerpt::LogExcerpt;
use crate::logs::reader::LogReader;
use crate::store::Store;
use crate::store::log_rows::Selection;

pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<LogExcerpt>, ApiError> {
    let Path((run, step)) = path?;
    let found = state.run_of(&caller, run).await?;
    Ok(Json(state.excerpt(&found.store, run, &step_of(&found, step).await?.1).await?))
}

impl ApiState {
    /// That of a step's last attempt.
    pub(crate) async fn excerpt(
        &self,
        store: &Arc<dyn Store>,
        run: RunId,
        step: &StepView,
    ) -> Result<LogExcerpt, ApiError> {
        let Some(attempt) = step.attempts.last() else { return Ok(LogExcerpt::default()) };
        let selection = || Selection { run, execution: Some(step.execution), attempt: Some(attempt.attempt) };
        let reader = || LogReader::new(Arc::clone(store), self.chunks.clone(), selection());
        Ok(self.excerpts.of((step.execution, attempt.attempt), attempt.log_closed, reader).await?)
    }
}
