//! A tenant's secrets: set, list, remove. No route returns a value.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::secrets::SecretLimits;
use longshore_wire::secrets::SecretList;
use schemars::JsonSchema;

/// The query parameters that limit which runs get a secret. Each may be repeated.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct Limits {
    /// A pattern for the branches whose runs get the secret.
    #[serde(default)]
    branch: Vec<String>,
    /// A pattern for the tags whose runs get the secret.
    #[serde(default)]
    tag: Vec<String>,
    /// The id of the only repository whose runs get the secret.
    repository: Option<String>,
}

/// Stores the request's body as the value of a secret. If `LIMITED` is set, the query parameters replace the rules for
/// which runs get the secret. Otherwise the secret keeps its current rules.
pub(crate) async fn set<const LIMITED: bool>(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let secrets = service.secrets_of(&caller)?;
    let Path(name) = name?;
    let limits = if LIMITED { Some(limits_in(&query?)) } else { None };
    secrets.set(name, bytes.into(), limits).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<SecretList>, ApiError> {
    Ok(Json(service.secrets_of(&caller)?.list().await?))
}

pub(crate) async fn remove(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    service.secrets_of(&caller)?.remove(name?.0).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn limits_in(query: &[(String, String)]) -> SecretLimits {
    let all =
        |wanted: &'static str| query.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.clone());
    SecretLimits {
        branches: all("branch").collect(),
        tags: all("tag").collect(),
        repository_id: all("repository").next(),
    }
}
