//! The tests that steps have [reported](longshore_service::reports).

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::{Extension, Json};
use longshore_core::view::RunView;
use longshore_http::ApiError;
use longshore_http::paths::Id;
use longshore_protocol::debug::MEDIA_TYPE as JSON_LINES;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::reports::{repository_tests, run_tests};
use longshore_service::runs::steps::step_of;
use longshore_service::{Service, ServiceError};
use longshore_wire::reports::{RepositoryTests, RunTests};

use crate::blobs::download;

pub(crate) async fn of_run(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<Json<RunTests>, ApiError> {
    let found = service.run_of(&caller, run?.0).await?;
    let RunView { summary, steps } = found.view().await?;
    Ok(Json(run_tests(&*found.store, &service.blobs, &summary, &steps).await?))
}

pub(crate) async fn of_step(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Response, ApiError> {
    let Path((run, step)) = path?;
    let (_, view) = step_of(&service.run_of(&caller, run).await?, step).await?;
    let report = view.outputs.and_then(|outputs| outputs.tests).ok_or(ServiceError::NotFound("report"))?;
    download(&service, &report.blob, JSON_LINES).await
}

pub(crate) async fn of_repository(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    id: Id,
) -> Result<Json<RepositoryTests>, ApiError> {
    let repository = service.repository(&caller, &id?.0).await?.repository;
    Ok(Json(repository_tests(&*service.store, &service.blobs, &repository).await?))
}
