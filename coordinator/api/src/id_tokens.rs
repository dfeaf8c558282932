//! The routes through which a cloud verifies the ID tokens of steps, and through which an admin replaces their keys.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::id_tokens::{JsonWebKeySet, OpenIdConfiguration};

pub(crate) async fn configuration(State(service): State<Arc<Service>>) -> Json<OpenIdConfiguration> {
    Json(service.openid_configuration())
}

pub(crate) async fn keys(State(service): State<Arc<Service>>) -> Result<Json<JsonWebKeySet>, ApiError> {
    Ok(Json(service.public_keys().await?))
}

pub(crate) async fn replace_keys(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<JsonWebKeySet>, ApiError> {
    Ok(Json(service.replace_signing_keys(&caller).await?))
}
