//! Reopens a settled run.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_core::NotRetried;
use longshore_core::journal::NotPassed;
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::steps::selected_steps;
use super::types::RetryRequest;
use super::types::SANDBOX_LABEL;
use super::warnings::Lenient;
use crate::accounts::Action;
use crate::driver::request::Request;

/// 202: the steps that did not pass run again. 409: `run_open` or `nothing_to_retry`.
pub(super) async fn retry(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    request: Result<Lenient<RetryRequest>, ApiError>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    let (Path(run), Lenient(RetryRequest { only })) = (run?, request?);
    Ok((StatusCode::ACCEPTED, Json(state.retry(&caller, run, only, None).await?)))
}

/// The same for some steps, and those that wait for them.
pub(super) async fn retry_steps(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
    request: Result<Lenient<RetryRequest>, ApiError>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    let (Path((run, typed)), Lenient(RetryRequest { only })) = (path?, request?);
    Ok((StatusCode::ACCEPTED, Json(state.retry(&caller, run, only, Some(&typed)).await?)))
}

impl ApiState {
    pub(crate) async fn retry(
        &self,
        caller: &Caller,
        run: RunId,
        only: Vec<NotPassed>,
        typed: Option<&str>,
    ) -> Result<RunSummary, ApiError> {
        let found = self.own_run_of(caller, run).await?;
        let RunSummary { labels, tenant, .. } = &found.summary;
        if labels.contains_key(SANDBOX_LABEL) {
            return Err(ApiError::NothingToRetry("a sandbox never runs again"));
        }
        self.check_policy_again(run, tenant).await?;
        let named = match typed {
            Some(typed) => selected_steps(&found.view().await?, typed)?.iter().map(|step| step.execution).collect(),
            None => Vec::new(),
        };
        let deed = (Action::Retry, Some(run), typed.unwrap_or_default().to_owned());
        self.audited(caller, deed, |reply| Request::Retry { run, only, named, reply }).await?.map_err(|refused| {
            match refused {
                NotRetried::Open => ApiError::RunOpen,
                NotRetried::AllPassed | NotRetried::Nothing if typed.is_some() => {
                    ApiError::NothingToRetry("the step passed, or needs a step that would not be retried")
                }
                NotRetried::AllPassed => ApiError::NothingToRetry("every step of the run passed"),
                NotRetried::Nothing => ApiError::NothingToRetry(
                    "no step ended in that way, or each one that did needs a step that would not be retried",
                ),
                NotRetried::RowsAreScored => ApiError::NothingToRetry(
                    "a failed row has its result; `--only failed` gives such rows another try, which the summary counts",
                ),
                NotRetried::RowsAreRead => ApiError::NothingToRetry(
                    "that would repeat a step whose output gave another step its rows, and rows are read only once; \
                 retry fewer with `--only`, or start a new run",
                ),
                // The store has the run, or it would not have been found. So its journal is unreadable, which was logged.
                NotRetried::Unknown => ApiError::Internal("the run's journal cannot be read".to_owned()),
            }
        })?;
        Ok(self.run_of(caller, run).await?.summary)
    }
}
