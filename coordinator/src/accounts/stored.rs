//! Tokens that are added through the API: `lst_ID_SECRET`. The store has only their hashes.

use longshore_core::journal::Millis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::scope::{Grant, Holder};
use crate::random;
use crate::store::documents::Kind;
use crate::store::{Store, StoreError};

/// Lets scanners recognise a token that has leaked.
const PREFIX: &str = "lst_";

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenInfo {
    /// Its id, which is also the part of the token after `lst_`.
    pub id: String,
    /// What it is for, for people.
    pub name: String,
    /// Its tenant and its scopes.
    #[serde(flatten)]
    pub grant: Grant,
    /// When it was added, in milliseconds since the Unix epoch.
    pub created_at_ms: Millis,
    /// From when on it is refused. `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<Millis>,
}

/// The document of a token. With 256 random bits in it, a fast hash is enough.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredToken {
    pub(crate) info: TokenInfo,
    hash: String,
}

impl TokenInfo {
    /// `None` once it has expired.
    pub(crate) fn holder(self, now: Millis) -> Option<Holder> {
        let Self { id, name, grant, expires_at_ms, .. } = self;
        expires_at_ms.is_none_or(|end| now < end).then(|| Holder {
            grant,
            name: format!("{name} ({id})"),
            stored: Some(id),
        })
    }
}

impl StoredToken {
    /// A new token: its document, and its text.
    pub(crate) fn new(name: String, grant: Grant, now: Millis, expires_at_ms: Option<Millis>) -> (Self, String) {
        let id = random::hex::<6>();
        let token = format!("{PREFIX}{id}_{}", random::hex::<32>());
        let hash = blake3::hash(token.as_bytes()).to_string();
        (Self { info: TokenInfo { id, name, grant, created_at_ms: now, expires_at_ms }, hash }, token)
    }

    /// The token with this text, unless it is revoked. It may have expired.
    pub(crate) async fn find(store: &dyn Store, token: &str) -> Result<Option<TokenInfo>, StoreError> {
        let Some((id, _)) = token.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')) else { return Ok(None) };
        let stored: Option<Self> = store.read(Kind::Token, id).await?;
        let hash = blake3::hash(token.as_bytes());
        let fits = |stored: &Self| blake3::Hash::from_hex(&stored.hash).is_ok_and(|known| known == hash);
        Ok(stored.filter(fits).map(|stored| stored.info))
    }
}
