//! Tokens that are added through the API: `lst_ID_SECRET`. The store has only their hashes.

use longshore_core::journal::Millis;
use longshore_storage::store::documents::{Kind, StringKeyed};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::tokens::{Grant, TokenInfo};
use serde::{Deserialize, Serialize};

use super::holder::Holder;
use crate::random;

/// The prefix of every stored token, by which secret scanners recognise a leaked token.
const PREFIX: &str = "lst_";

/// The tokens that were added through the API, by id.
pub struct StoredTokens;

impl StringKeyed for StoredTokens {
    const KIND: Kind = Kind::Token;
    type Value = StoredToken;
}

/// A stored token. A token has 256 random bits, so a fast hash is enough to protect it.
#[derive(Serialize, Deserialize)]
pub struct StoredToken {
    /// What the API shows about the token.
    pub info: TokenInfo,
    hash: String,
}

/// The holder of a stored token, or `None` if the token has expired.
pub fn token_holder(token: TokenInfo, now: Millis) -> Option<Holder> {
    let TokenInfo { id, name, grant, expires_at_ms, .. } = token;
    expires_at_ms.is_none_or(|end| now < end).then(|| Holder {
        grant,
        name: format!("{name} ({id})"),
        stored: Some(id),
    })
}

impl StoredToken {
    /// Generates a token. Returns the document to store and the text to give to the user.
    pub fn new(name: String, grant: Grant, now: Millis, expires_at_ms: Option<Millis>) -> (Self, String) {
        let id = random::hex::<6>();
        let token = format!("{PREFIX}{id}_{}", random::hex::<32>());
        let hash = blake3::hash(token.as_bytes()).to_string();
        (Self { info: TokenInfo { id, name, grant, created_at_ms: now, expires_at_ms }, hash }, token)
    }

    /// Looks up a token by the string that a client presented. Returns `None` for a revoked token, but does not check
    /// whether the token has expired.
    pub async fn find(store: &dyn Store, token: &str) -> Result<Option<TokenInfo>, StoreError> {
        let Some((id, _)) = token.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')) else { return Ok(None) };
        let stored = store.get::<StoredTokens>(id).await?;
        let hash = blake3::hash(token.as_bytes());
        let fits = |stored: &Self| blake3::Hash::from_hex(&stored.hash).is_ok_and(|known| known == hash);
        Ok(stored.filter(fits).map(|stored| stored.info))
    }
}
