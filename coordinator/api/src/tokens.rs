//! Adds, lists and revokes tokens. A token's text is returned only when the token is added.

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::tokens::{NewToken, TokenList, TokenRequest};

pub(crate) async fn add(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<TokenRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewToken>), ApiError> {
    Ok((StatusCode::CREATED, Json(service.add_token(&caller, request?.0).await?)))
}

pub(crate) async fn list(State(service): State<Arc<Service>>) -> Result<Json<TokenList>, ApiError> {
    Ok(Json(service.list_tokens().await?))
}

pub(crate) async fn revoke(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    service.revoke_token(&caller, &id?.0).await?;
    Ok(StatusCode::NO_CONTENT)
}
