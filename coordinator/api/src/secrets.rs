//! A tenant's secrets: set, list, remove. No route returns a value.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_driver::request::Request;
use longshore_http::ApiError;
use longshore_protocol::secret::{SecretValue, check_secret_name};
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_wire::audit::Action;
use longshore_wire::repositories::secret_rule::SecretRule;
use longshore_wire::secrets::{SecretInfo, SecretList};
use schemars::JsonSchema;

/// Most secrets of a tenant: their list is one answer.
const SECRETS_MAX: usize = 1_000;

/// The parameters of the query that limit a secret. Each may come several times.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct Limits {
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
pub(crate) async fn set<const LIMITED: bool>(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    query: Result<Query<Vec<(String, String)>>, QueryRejection>,
    bytes: Bytes,
) -> Result<StatusCode, ApiError> {
    let tenant = caller.own_tenant()?;
    let Path(name) = name?;
    let key = service.secrets_key()?;
    let mut rule = DocumentChanges::new();
    if LIMITED {
        let document = Document::of(&rule_in(&service, &caller, &query?).await?, None);
        rule.insert((Kind::SecretRule, SecretRule::id(&tenant, &name)), Some(document));
    }
    check_secret_name(&name).map_err(ServiceError::BadRequest)?;
    let not_text = |_| ServiceError::BadRequest("the value is not UTF-8; encode it with base64".to_owned());
    let value = SecretValue(String::from_utf8(bytes.into()).map_err(not_text)?);
    value.check().map_err(ServiceError::BadRequest)?;
    let names = service.store.secret_names(&tenant).await?;
    if names.len() >= SECRETS_MAX && !names.contains_key(&name) {
        return Err(ServiceError::TooLarge(format!("a tenant has at most {SECRETS_MAX} secrets")).into());
    }
    let sealed = Some(key.seal(&tenant, &name, &value));
    service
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

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<SecretList>, ApiError> {
    let tenant = caller.own_tenant()?;
    service.secrets_key()?;
    let mut secrets = Vec::new();
    for (name, set_at_ms) in service.store.secret_names(&tenant).await? {
        let only = service.store.read(Kind::SecretRule, &SecretRule::id(&tenant, &name)).await?;
        secrets.push(SecretInfo { name, set_at_ms, only });
    }
    Ok(Json(SecretList { secrets }))
}

/// 204. Steps that have the secret already keep it.
pub(crate) async fn remove(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let tenant = caller.own_tenant()?;
    let (Path(name), _) = (name?, service.secrets_key()?);
    if !service.store.secret_names(&tenant).await?.contains_key(&name) {
        return Err(ServiceError::NotFound("secret").into());
    }
    service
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

async fn rule_in(service: &Service, caller: &Caller, query: &[(String, String)]) -> Result<SecretRule, ApiError> {
    let all =
        |wanted: &'static str| query.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.clone());
    let repository = match all("repository").next() {
        Some(id) => Some(service.repository(caller, &id).await?.repository.label().to_owned()),
        None => None,
    };
    let rule = SecretRule { branches: all("branch").collect(), tags: all("tag").collect(), repository };
    Ok(rule.check().map(|()| rule).map_err(ServiceError::BadRequest)?)
}
