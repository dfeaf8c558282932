//! API tokens and their tenants.

use longshore_documents::accounts::{StoredToken, StoredTokens};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::audit::Action;
use longshore_wire::tokens::{Grant, NewToken, TokenInfo, TokenList, TokenRequest};

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

/// The maximum length of a token's or tenant's name, so that names fit into tables.
const NAME_CHARS_MAX: usize = 100;

/// The maximum number of stored tokens. They are all listed in one response.
const TOKENS_MAX: usize = 10_000;

/// The longest lifetime of a token is a hundred years, so that every expiry date can be formatted.
const LIFE_MS_MAX: u64 = 100 * 365 * DAY_MS;

/// How long an expired token stays in the list, where users can see why it is rejected.
const LISTED_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

impl Service {
    /// Creates a token. Its text is returned only here, because the store keeps just a hash.
    pub async fn add_token(&self, caller: &Caller, request: TokenRequest) -> Result<NewToken, ServiceError> {
        let TokenRequest { name, tenant, scopes, expires_in_ms } = request;
        if self.tokens.is_empty() {
            return Err(ServiceError::NoTokens);
        }
        let tenant = tenant.unwrap_or_else(|| caller.grant.tenant.clone());
        if !is_text(&name) {
            return Err(ServiceError::BadRequest(format!(
                "a name must have 1 to {NAME_CHARS_MAX} printable characters"
            )));
        }
        check_tenant(&tenant)?;
        if scopes.is_empty() {
            return Err(ServiceError::BadRequest("a token needs at least one scope".to_owned()));
        }
        if self.store.list::<StoredTokens>("").await?.len() >= TOKENS_MAX {
            return Err(ServiceError::TooLarge(format!("a fleet can have at most {TOKENS_MAX} tokens")));
        }
        let now = wall_ms();
        let expires_at_ms = expires_in_ms.map(|ms| now + ms.min(LIFE_MS_MAX));
        let (stored, token) = StoredToken::new(name, Grant { tenant, scopes }, now, expires_at_ms);
        let changes = StoredTokens::put(&stored.info.id, &stored, expires_at_ms.map(|end| end + LISTED_MS));
        self.save_audited(caller, Action::AddToken, described(&stored.info), changes).await?;
        Ok(NewToken { info: stored.info, token })
    }

    /// Lists the stored tokens of all tenants, oldest first.
    pub async fn list_tokens(&self) -> Result<TokenList, ServiceError> {
        let stored = self.store.list::<StoredTokens>("").await?;
        let mut tokens: Vec<_> = stored.into_iter().map(|stored| stored.info).collect();
        tokens.sort_by_key(|token| token.created_at_ms);
        Ok(TokenList { tokens })
    }

    /// Revokes a stored token, which also ends the browser sessions that signed in with it.
    pub async fn revoke_token(&self, caller: &Caller, id: &str) -> Result<(), ServiceError> {
        let stored = self.store.get::<StoredTokens>(id).await?.ok_or(ServiceError::NotFound("token"))?;
        let changes = StoredTokens::delete(id);
        self.save_audited(caller, Action::RevokeToken, described(&stored.info), changes).await
    }
}

fn described(TokenInfo { id, name, grant, .. }: &TokenInfo) -> String {
    let scopes: Vec<_> = grant.scopes.iter().map(|scope| scope.word()).collect();
    format!("{name} ({id}) of tenant {}: {}", grant.tenant, scopes.join(","))
}

/// Checks that a text is a valid name for a tenant.
pub fn check_tenant(tenant: &str) -> Result<(), ServiceError> {
    if !is_text(tenant) {
        return Err(ServiceError::BadRequest(format!("a tenant must have 1 to {NAME_CHARS_MAX} printable characters")));
    }
    if tenant == "*" || tenant.contains(char::is_whitespace) || tenant.starts_with(FORK_TENANTS) {
        let reason = format!("a tenant must be one word, must not be `*`, and must not begin with `{FORK_TENANTS}`");
        return Err(ServiceError::BadRequest(reason));
    }
    Ok(())
}

fn is_text(text: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&text.chars().count()) && !text.contains(char::is_control)
}
