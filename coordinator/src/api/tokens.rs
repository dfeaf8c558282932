//! Tokens: add, list, revoke. Only the answer to the first has a token's text.

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::process::wall_ms;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::{NewToken, TokenList, TokenRequest};
use crate::accounts::{Action, Grant, StoredToken, TokenInfo};
use crate::driver::request::Request;
use crate::store::documents::{Document, DocumentRange, Kind};

/// Their list is one answer.
const TOKENS_MAX: usize = 10_000;

/// A hundred years: every date that follows can be written.
const LIFE_MS_MAX: u64 = 100 * 365 * DAY_MS;

/// How long a token is still listed when it has expired.
const LISTED_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Names and tenants stand in tables.
const NAME_CHARS_MAX: usize = 100;

pub(super) async fn add(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<TokenRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewToken>), ApiError> {
    let Json(TokenRequest { name, tenant, scopes, expires_in_ms }) = request?;
    if state.tokens.is_empty() {
        return Err(ApiError::NoTokens);
    }
    let tenant = tenant.unwrap_or_else(|| caller.grant.tenant.clone());
    if !is_text(&name) {
        return Err(ApiError::BadRequest(format!("a name has 1 to {NAME_CHARS_MAX} printable characters")));
    }
    check_tenant(&tenant)?;
    if scopes.is_empty() {
        return Err(ApiError::BadRequest("a token needs at least one scope".to_owned()));
    }
    if all(&state).await?.len() >= TOKENS_MAX {
        return Err(ApiError::TooLarge(format!("a fleet has at most {TOKENS_MAX} tokens")));
    }
    let now = wall_ms();
    let expires_at_ms = expires_in_ms.map(|ms| now + ms.min(LIFE_MS_MAX));
    let (stored, token) = StoredToken::new(name, Grant { tenant, scopes }, now, expires_at_ms);
    // It stays in the list for a while, which says why it is refused.
    let document = Document::of(&stored, expires_at_ms.map(|end| end + LISTED_MS));
    let changes = [((Kind::Token, stored.info.id.clone()), Some(document))].into();
    state
        .audited(&caller, (Action::AddToken, None, described(&stored.info)), |reply| Request::Documents {
            changes,
            reply,
        })
        .await?;
    Ok((StatusCode::CREATED, Json(NewToken { info: stored.info, token })))
}

pub(super) async fn list(State(state): State<Arc<ApiState>>) -> Result<Json<TokenList>, ApiError> {
    let mut tokens: Vec<_> = all(&state).await?.into_iter().map(|stored| stored.info).collect();
    tokens.sort_by_key(|token| token.created_at_ms);
    Ok(Json(TokenList { tokens }))
}

/// Its sessions end with it.
pub(super) async fn revoke(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(id) = id?;
    let stored: StoredToken = state.store.read(Kind::Token, &id).await?.ok_or(ApiError::NotFound("token"))?;
    let (deed, changes) = ((Action::RevokeToken, None, described(&stored.info)), [((Kind::Token, id), None)].into());
    state.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn described(TokenInfo { id, name, grant, .. }: &TokenInfo) -> String {
    let scopes: Vec<_> = grant.scopes.iter().map(|scope| scope.word()).collect();
    format!("{name} ({id}) of tenant {}: {}", grant.tenant, scopes.join(","))
}

async fn all(state: &ApiState) -> Result<Vec<StoredToken>, ApiError> {
    Ok(state.store.read_all(DocumentRange::first(Kind::Token, u32::MAX)).await?)
}

pub(super) fn check_tenant(tenant: &str) -> Result<(), ApiError> {
    if !is_text(tenant) {
        return Err(ApiError::BadRequest(format!("a tenant has 1 to {NAME_CHARS_MAX} printable characters")));
    }
    if tenant == "*" || tenant.contains(char::is_whitespace) || tenant.starts_with(FORK_TENANTS) {
        let reason = format!("a tenant is one word, is not `*`, and does not begin with `{FORK_TENANTS}`");
        return Err(ApiError::BadRequest(reason));
    }
    Ok(())
}

fn is_text(text: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&text.chars().count()) && !text.contains(char::is_control)
}
