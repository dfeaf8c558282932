//! A tenant's secrets: set, list, remove. No route returns a value.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::secret::{SecretValue, check_secret_name};
use schemars::JsonSchema;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::{SecretInfo, SecretList};
use crate::accounts::Action;
use crate::driver::request::Request;
use crate::repositories::SecretRule;
use crate::secrets::SecretsKey;
use crate::store::documents::{Document, DocumentChanges, Kind};

/// Most secrets of a tenant: their list is one answer.
const SECRETS_MAX: usize = 1_000;

/// The parameters of the query that limit a secret. Each may come several times.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(super) struct Limits {
    /// A pattern of the branches whose runs get it.
    #[serde(default)]
    branch: Vec<String>,
    /// A pattern of the tags whose runs get it.
    #[serde(default)]
    tag: Vec<String>,
    /// The id of the only repository whose runs get it.
    repository: Option<String>,
}

/// 204. The body is the value, which replaces an earlier one. Its limits stay, unless `LIMITED` brings new ones.
pub(super) async fn set<const LIMITED: bool>(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let tenant = caller.own_tenant()?;
    let (Path(name), key, mut rule) = (name?, state.secrets_key()?, DocumentChanges::new());
    if LIMITED {
        let document = Document::of(&rule_in(&state, &caller, &query?).await?, None);
        rule.insert((Kind::SecretRule, SecretRule::id(&tenant, &name)), Some(document));
    }
    check_secret_name(&name).map_err(ApiError::BadRequest)?;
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
            rule,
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
    state.secrets_key()?;
    let mut secrets = Vec::new();
    for (name, set_at_ms) in state.store.secret_names(&tenant).await? {
        let only = state.store.read(Kind::SecretRule, &SecretRule::id(&tenant, &name)).await?;
        secrets.push(SecretInfo { name, set_at_ms, only });
    }
    Ok(Json(SecretList { secrets }))
}

/// 204. Steps that have the secret already keep it.
pub(super) async fn remove(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let tenant = caller.own_tenant()?;
    let (Path(name), _) = (name?, state.secrets_key()?);
    if !state.store.secret_names(&tenant).await?.contains_key(&name) {
        return Err(ApiError::NotFound("secret"));
    }
    state
        .audited(&caller, (Action::RemoveSecret, None, name.clone()), |reply| Request::Secret {
            rule: [((Kind::SecretRule, SecretRule::id(&tenant, &name)), None)].into(),
            tenant,
            name,
            sealed: None,
            reply,
        })
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn rule_in(state: &ApiState, caller: &Caller, query: &[(String, String)]) -> Result<SecretRule, ApiError> {
    let all =
        |wanted: &'static str| query.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.clone());
    let repository = match all("repository").next() {
        Some(id) => Some(state.repository(caller, &id).await?.repository.label().to_owned()),
        None => None,
    };
    let rule = SecretRule { branches: all("branch").collect(), tags: all("tag").collect(), repository };
    rule.check().map(|()| rule).map_err(ApiError::BadRequest)
}

impl ApiState {
    pub(crate) fn secrets_key(&self) -> Result<&SecretsKey, ApiError> {
        self.secrets.key().ok_or(ApiError::NoSecretsKey)
    }
}
