//! Tokens: add, list, revoke. Only the answer to the first has a token's text.

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_documents::accounts::StoredToken;
use longshore_driver::request::Request;
use longshore_http::ApiError;
use longshore_protocol::process::wall_ms;
use longshore_service::caller::Caller;
use longshore_service::tokens::{NAME_CHARS_MAX, check_tenant, is_text};
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{Document, DocumentRange, Kind};
use longshore_wire::audit::Action;
use longshore_wire::tokens::{Grant, NewToken, TokenInfo, TokenList, TokenRequest};

/// Their list is one answer.
const TOKENS_MAX: usize = 10_000;

/// A hundred years: every date that follows can be written.
const LIFE_MS_MAX: u64 = 100 * 365 * DAY_MS;

/// How long a token is still listed when it has expired.
const LISTED_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

pub(crate) async fn add(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<TokenRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewToken>), ApiError> {
    let Json(TokenRequest { name, tenant, scopes, expires_in_ms }) = request?;
    if service.tokens.is_empty() {
        return Err(ServiceError::NoTokens.into());
    }
    let tenant = tenant.unwrap_or_else(|| caller.grant.tenant.clone());
    if !is_text(&name) {
        return Err(ServiceError::BadRequest(format!("a name has 1 to {NAME_CHARS_MAX} printable characters")).into());
    }
    check_tenant(&tenant)?;
    if scopes.is_empty() {
        return Err(ServiceError::BadRequest("a token needs at least one scope".to_owned()).into());
    }
    if all(&service).await?.len() >= TOKENS_MAX {
        return Err(ServiceError::TooLarge(format!("a fleet has at most {TOKENS_MAX} tokens")).into());
    }
    let now = wall_ms();
    let expires_at_ms = expires_in_ms.map(|ms| now + ms.min(LIFE_MS_MAX));
    let (stored, token) = StoredToken::new(name, Grant { tenant, scopes }, now, expires_at_ms);
    // It stays in the list for a while, which says why it is refused.
    let document = Document::of(&stored, expires_at_ms.map(|end| end + LISTED_MS));
    let changes = [((Kind::Token, stored.info.id.clone()), Some(document))].into();
    service
        .audited(&caller, (Action::AddToken, None, described(&stored.info)), |reply| Request::Documents {
            changes,
            reply,
        })
        .await?;
    Ok((StatusCode::CREATED, Json(NewToken { info: stored.info, token })))
}

pub(crate) async fn list(State(service): State<Arc<Service>>) -> Result<Json<TokenList>, ApiError> {
    let mut tokens: Vec<_> = all(&service).await?.into_iter().map(|stored| stored.info).collect();
    tokens.sort_by_key(|token| token.created_at_ms);
    Ok(Json(TokenList { tokens }))
}

/// Its sessions end with it.
pub(crate) async fn revoke(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(id) = id?;
    let stored: StoredToken = service.store.read(Kind::Token, &id).await?.ok_or(ServiceError::NotFound("token"))?;
    let deed = (Action::RevokeToken, None, described(&stored.info));
    let changes = [((Kind::Token, id), None)].into();
    service.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn described(TokenInfo { id, name, grant, .. }: &TokenInfo) -> String {
    let scopes: Vec<_> = grant.scopes.iter().map(|scope| scope.word()).collect();
    format!("{name} ({id}) of tenant {}: {}", grant.tenant, scopes.join(","))
}

async fn all(service: &Service) -> Result<Vec<StoredToken>, ApiError> {
    Ok(service.store.read_all(DocumentRange::first(Kind::Token, u32::MAX)).await?)
}
