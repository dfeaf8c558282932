//! Sets and shows the operator's policy.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use longshore_protocol::policy::Policy;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};

/// The size limit for a policy, which is enough for hundreds of pools. It is small because each coordinator holds the
/// policy in memory, and checks every submission against it.
pub(crate) const BODY_BYTES_MAX: usize = 256 * 1024;

pub(crate) async fn set(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    body: Bytes,
) -> Result<Json<Policy>, ApiError> {
    let text = decode(body.into())
        .map_err(|error| ServiceError::BadRequest(format!("the file cannot be read: {error}; {SAVE_AS_UTF8}")))?;
    Ok(Json(service.set_policy(&caller, text).await?))
}

pub(crate) async fn show(State(service): State<Arc<Service>>) -> Result<Json<Policy>, ApiError> {
    Ok(Json(service.policy().await?))
}
