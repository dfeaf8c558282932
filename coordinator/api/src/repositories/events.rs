//! The routes that list, start and approve the events of a repository.

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_http::paths::{EventPath, Id};
use longshore_repositories::Repositories;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::repositories::requests::{Approval, StartRequest, TriggerList};
use longshore_wire::repositories::trigger::Trigger;

use crate::page_query::Page;

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<TriggerList>, ApiError> {
    let repository = service.repository(&caller, &id?.0).await?.repository;
    let Query(Page { limit, cursor }) = page?;
    Ok(Json(repositories.events(&repository, limit, &cursor.unwrap_or_default()).await?))
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    path: EventPath,
) -> Result<Json<Trigger>, ApiError> {
    let Path((id, event)) = path?;
    Ok(Json(repositories.event(&service.repository(&caller, &id).await?.repository, event).await?))
}

/// Starts a pipeline file manually. Responds with 202 once the event is queued.
pub(crate) async fn start(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    request: Result<Json<StartRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<Trigger>), ApiError> {
    Ok((StatusCode::ACCEPTED, Json(repositories.start_event(&caller, &id?.0, request?.0).await?)))
}

/// Approves a pull request's commit. Responds with 202 once the commit's events are queued.
pub(crate) async fn approve(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    request: Result<Json<Approval>, JsonRejection>,
) -> Result<(StatusCode, Json<TriggerList>), ApiError> {
    let events = repositories.approve(&caller, &id?.0, &request?.commit).await?;
    Ok((StatusCode::ACCEPTED, Json(TriggerList { events, next_cursor: None })))
}
