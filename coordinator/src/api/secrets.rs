//! A tenant's secrets: set, list, remove. No route returns a value.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::secret::{SECRET_BYTES_MAX, SecretValue, check_secret_name};

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::{SecretInfo, SecretList};
use crate::accounts::Action;
use crate::driver::request::Request;
use crate::secrets::{SecretSource, SecretsKey};

/// Most secrets of a tenant: their list is one answer.
const SECRETS_MAX: usize = 1_000;

/// 204. The body is the value, which replaces an earlier one.
pub(super) async fn set(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let tenant = caller.own_tenant()?;
    let (Path(name), key) = (name?, key(&state)?);
    check_secret_name(&name).map_err(ApiError::BadRequest)?;
    let too_large = |_| ApiError::TooLarge(format!("a secret has at most {SECRET_BYTES_MAX} bytes"));
    let bytes = to_bytes(body, SECRET_BYTES_MAX).await.map_err(too_large)?;
    let not_text = |_| ApiError::BadRequest("the value is not UTF-8; encode it with base64".to_owned());
    let value = SecretValue(String::from_utf8(bytes.into()).map_err(not_text)?);
    value.check().map_err(ApiError::BadRequest)?;
    let names = state.store.secret_names(&tenant).await?;
    if names.len() >= SECRETS_MAX && !names.contains_key(&name) {
        return Err(ApiError::TooLarge(format!("a tenant has at most {SECRETS_MAX} secrets")));
    }
    let sealed = Some(key.seal(&tenant, &name, &value));
    state
        .audited(&caller, (Action::SetSecret, None, name.clone()), |reply| Request::Secret {
            tenant,
            name,
            sealed,
            reply,
        })
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn list(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<SecretList>, ApiError> {
    let tenant = caller.own_tenant()?;
    key(&state)?;
    let names = state.store.secret_names(&tenant).await?.into_iter();
    Ok(Json(SecretList { secrets: names.map(|(name, set_at_ms)| SecretInfo { name, set_at_ms }).collect() }))
}

/// 204. Steps that have the secret already keep it.
pub(super) async fn remove(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let tenant = caller.own_tenant()?;
    let (Path(name), _) = (name?, key(&state)?);
    if !state.store.secret_names(&tenant).await?.contains_key(&name) {
        return Err(ApiError::NotFound("secret"));
    }
    state
        .audited(&caller, (Action::RemoveSecret, None, name.clone()), |reply| Request::Secret {
            tenant,
            name,
            sealed: None,
            reply,
        })
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

fn key(state: &ApiState) -> Result<&SecretsKey, ApiError> {
    if let SecretSource::Stored(key) = &*state.secrets { Ok(key) } else { Err(ApiError::NoSecretsKey) }
}
