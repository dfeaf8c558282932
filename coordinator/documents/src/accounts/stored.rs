//! Tokens that are added through the API: `lst_ID_SECRET`. The store has only their hashes.

use longshore_core::journal::Millis;
use longshore_storage::store::documents::Kind;
use longshore_storage::store::{Store, StoreError};
use longshore_wire::tokens::{Grant, TokenInfo};
use serde::{Deserialize, Serialize};

use super::scope::Holder;
use crate::random;

/// Lets scanners recognise a token that has leaked.
const PREFIX: &str = "lst_";

/// The document of a token. With 256 random bits in it, a fast hash is enough.
#[derive(Serialize, Deserialize)]
pub struct StoredToken {
    pub info: TokenInfo,
    hash: String,
}

/// `None` once it has expired.
pub fn token_holder(token: TokenInfo, now: Millis) -> Option<Holder> {
    let TokenInfo { id, name, grant, expires_at_ms, .. } = token;
    expires_at_ms.is_none_or(|end| now < end).then(|| Holder {
        grant,
        name: format!("{name} ({id})"),
        stored: Some(id),
    })
}

impl StoredToken {
    /// A new token: its document, and its text.
    pub fn new(name: String, grant: Grant, now: Millis, expires_at_ms: Option<Millis>) -> (Self, String) {
        let id = random::hex::<6>();
        let token = format!("{PREFIX}{id}_{}", random::hex::<32>());
        let hash = blake3::hash(token.as_bytes()).to_string();
        (Self { info: TokenInfo { id, name, grant, created_at_ms: now, expires_at_ms }, hash }, token)
    }

    /// The token with this text, unless it is revoked. It may have expired.
    pub async fn find(store: &dyn Store, token: &str) -> Result<Option<TokenInfo>, StoreError> {
        let Some((id, _)) = token.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')) else { return Ok(None) };
        let stored: Option<Self> = store.read(Kind::Token, id).await?;
        let hash = blake3::hash(token.as_bytes());
        let fits = |stored: &Self| blake3::Hash::from_hex(&stored.hash).is_ok_and(|known| known == hash);
        Ok(stored.filter(fits).map(|stored| stored.info))
    }
}
