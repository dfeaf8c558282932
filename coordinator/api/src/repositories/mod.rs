//! The routes for repositories. This file lists and shows repositories and empties their caches, [`connect`] adds and
//! removes them, [`events`] starts and approves events, and [`deliveries`] and [`reruns`] receive webhooks.

pub(crate) mod connect;
pub(crate) mod deliveries;
pub(crate) mod events;
pub(crate) mod reruns;

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_http::paths::Id;
use longshore_repositories::Repositories;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::repositories::requests::{RepositoryList, RepositoryView};
use longshore_wire::repositories::runners::ClearedCaches;

pub(crate) async fn list(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<RepositoryList>, ApiError> {
    Ok(Json(RepositoryList { repositories: repositories.repository_views(&caller).await? }))
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
) -> Result<Json<RepositoryView>, ApiError> {
    Ok(Json(repositories.view_of(&caller, service.repository(&caller, &id?.0).await?.repository).await?))
}

pub(crate) async fn clear_caches(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
) -> Result<Json<ClearedCaches>, ApiError> {
    Ok(Json(repositories.clear_caches(&caller, &id?.0).await?))
}
