//! The routes that connect and remove a repository, and set up the sign-in with its Git host.

use std::sync::Arc;

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_http::paths::Id;
use longshore_repositories::Repositories;
use longshore_service::caller::Caller;
use longshore_wire::repositories::requests::{
    RemovedRepository, RepositoryRequest, RepositoryView, SignInRequest, SignInSet,
};

/// Connects a repository. Responds with 201 for a new repository, and with 200 if it was already connected.
pub(crate) async fn add(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<RepositoryRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<RepositoryView>), ApiError> {
    let (is_new, view) = repositories.connect(&caller, request?.0).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(view)))
}

pub(crate) async fn remove(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
) -> Result<Json<RemovedRepository>, ApiError> {
    Ok(Json(repositories.disconnect(&caller, &id?.0).await?))
}

pub(crate) async fn set_sign_in(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    request: Result<Json<SignInRequest>, JsonRejection>,
) -> Result<Json<SignInSet>, ApiError> {
    Ok(Json(repositories.set_sign_in(&caller, &id?.0, request?.0).await?))
}
