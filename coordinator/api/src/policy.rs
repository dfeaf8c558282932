//! The operator's policy: set it, show it, and check a run by it.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::{Extension, Json};
use longshore_driver::request::Request;
use longshore_http::ApiError;
use longshore_pipeline::parse_policy;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use longshore_protocol::policy::Policy;
use longshore_protocol::process::blocking;
use longshore_service::caller::Caller;
use longshore_service::policy::ID;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{Document, Kind};
use longshore_wire::audit::Action;

/// Each submit reads it. That is hundreds of pools.
pub(crate) const BODY_BYTES_MAX: usize = 256 * 1024;

/// Replaces it. Runs that were taken before meet it on their workers.
pub(crate) async fn set(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    body: Bytes,
) -> Result<Json<Policy>, ApiError> {
    let text = decode(body.into())
        .map_err(|error| ServiceError::BadRequest(format!("the file cannot be read: {error}; {SAVE_AS_UTF8}")))?;
    let policy = blocking(move || parse_policy("policy.yaml", &text)).await;
    let policy = policy.map_err(|errors| ServiceError::InvalidPolicy(format!("{errors:#}")))?;
    let document = Document::of(&policy, None);
    let deed = (Action::SetPolicy, None, document.json.clone());
    let changes = [((Kind::Policy, ID.to_owned()), Some(document))].into();
    service.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
    Ok(Json(policy))
}

pub(crate) async fn show(State(service): State<Arc<Service>>) -> Result<Json<Policy>, ApiError> {
    Ok(Json(service.policy().await?))
}
