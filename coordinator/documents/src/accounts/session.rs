//! A browser that has signed in. Its cookie is a random secret, and the store has only that secret's hash. A session
//! has no rights of its own: each request looks at its token, so it ends when that is revoked or expires.

use longshore_core::journal::Millis;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_storage::store::{Store, StoreError};
use serde::{Deserialize, Serialize};

use super::person::Person;
use super::scope::Holder;
use super::stored::{StoredToken, token_holder};
use super::tokens::Tokens;
use crate::random;

/// People sign in once a week.
pub const SESSION_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// How long the rights that a forge has named count. Then the browser asks it again, which needs no click.
const RIGHTS_MS: Millis = 60 * 60 * 1000;

/// Who has a session.
pub enum SignedIn {
    Token(Holder),
    Person(Person),
    /// Their rights are old. It has the id of our application at their forge.
    Stale(String),
}

/// The document of a session.
#[derive(Serialize, Deserialize)]
pub struct Session {
    token: SessionToken,
    expires_at_ms: Millis,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SessionToken {
    /// The id of a stored token.
    Stored(String),
    /// The [`proof`] of one of the coordinator's own.
    Configured(String),
    /// None: a forge has vouched for it, until then.
    Forge(Person, Millis),
}

impl Session {
    /// Signs in with a token that is good. Returns the session's secret, and what to save.
    pub fn begin(holder: Holder, token: &str, now: Millis) -> (String, DocumentChanges) {
        let secret = random::hex::<32>();
        let configured = || SessionToken::Configured(proof(&secret, &blake3::hash(token.as_bytes())).to_string());
        Self::with(holder.stored.map_or_else(configured, SessionToken::Stored), secret, now)
    }

    /// Likewise with a forge.
    pub fn begin_as(person: Person, now: Millis) -> (String, DocumentChanges) {
        Self::with(SessionToken::Forge(person, now + RIGHTS_MS), random::hex::<32>(), now)
    }

    fn with(token: SessionToken, secret: String, now: Millis) -> (String, DocumentChanges) {
        let expires_at_ms = now + SESSION_MS;
        let document = Document::of(&Self { token, expires_at_ms }, Some(expires_at_ms));
        let changes = [((Kind::Session, id(&secret)), Some(document))].into();
        (secret, changes)
    }

    /// Signs out.
    pub fn end(secret: &str) -> DocumentChanges {
        [((Kind::Session, id(secret)), None)].into()
    }

    /// Who has the session with this secret.
    pub async fn find(
        store: &dyn Store,
        tokens: &Tokens,
        secret: &str,
        now: Millis,
    ) -> Result<Option<SignedIn>, StoreError> {
        let session: Option<Self> = store.read(Kind::Session, &id(secret)).await?;
        let holder = match session.filter(|session| now < session.expires_at_ms).map(|session| session.token) {
            None => None,
            Some(SessionToken::Stored(id)) => {
                store.read::<StoredToken>(Kind::Token, &id).await?.and_then(|stored| token_holder(stored.info, now))
            }
            Some(SessionToken::Configured(known)) => {
                blake3::Hash::from_hex(known).ok().and_then(|known| tokens.find(|hash| proof(secret, hash) == known))
            }
            Some(SessionToken::Forge(person, until)) if now < until => return Ok(Some(SignedIn::Person(person))),
            Some(SessionToken::Forge(person, _)) => return Ok(Some(SignedIn::Stale(person.forge))),
        };
        Ok(holder.map(SignedIn::Token))
    }
}

fn id(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

/// Names a token to those who have the session's secret. People choose these tokens, so a plain hash in a backup would
/// let its reader guess them.
fn proof(secret: &str, token: &blake3::Hash) -> blake3::Hash {
    blake3::keyed_hash(&blake3::derive_key("longshore session of a token", secret.as_bytes()), token.as_bytes())
}
