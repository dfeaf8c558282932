//! Tokens: add, list, revoke. Only the answer to the first has a token's text.

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::process::wall_ms;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::{NewToken, TokenList, TokenRequest};
use crate::accounts::{Grant, StoredToken};
use crate::store::documents::{Document, DocumentRange, Kind};

/// Their list is one answer.
const TOKENS_MAX: usize = 10_000;

/// Names and tenants stand in tables.
const NAME_CHARS_MAX: usize = 100;

pub(super) async fn add(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<TokenRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<NewToken>), ApiError> {
    let Json(TokenRequest { name, tenant, scopes }) = request?;
    if state.tokens.is_empty() {
        return Err(ApiError::NoTokens);
    }
    let tenant = tenant.unwrap_or(caller.grant.tenant);
    let is_text = |text: &str| (1..=NAME_CHARS_MAX).contains(&text.chars().count()) && !text.contains(char::is_control);
    if !is_text(&name) || !is_text(&tenant) {
        return Err(ApiError::BadRequest(format!(
            "a name and a tenant have 1 to {NAME_CHARS_MAX} printable characters"
        )));
    }
    if tenant == "*" || tenant.contains(char::is_whitespace) {
        return Err(ApiError::BadRequest("a tenant is one word, and not `*`".to_owned()));
    }
    if scopes.is_empty() {
        return Err(ApiError::BadRequest("a token needs at least one scope".to_owned()));
    }
    if all(&state).await?.len() >= TOKENS_MAX {
        return Err(ApiError::TooLarge(format!("a fleet has at most {TOKENS_MAX} tokens")));
    }
    let (stored, token) = StoredToken::new(name, Grant { tenant, scopes }, wall_ms());
    state.save([((Kind::Token, stored.info.id.clone()), Some(Document::of(&stored, None)))].into()).await?;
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
    id: Result<Path<String>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(id) = id?;
    state.store.document(Kind::Token, &id).await?.ok_or(ApiError::NotFound("token"))?;
    state.save([((Kind::Token, id), None)].into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn all(state: &ApiState) -> Result<Vec<StoredToken>, ApiError> {
    Ok(state.store.read_all(DocumentRange::first(Kind::Token, u32::MAX)).await?)
}
