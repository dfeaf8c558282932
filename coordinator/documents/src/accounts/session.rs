//! Browser sessions. The cookie holds a random secret, and the store has only the secret's hash. A session has no
//! rights of its own: its token is checked on every request, so the session ends when the token is revoked or expires.

use longshore_core::journal::Millis;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_storage::store::{Store, StoreError};
use serde::{Deserialize, Serialize};

use super::holder::Holder;
use super::person::Person;
use super::stored::{StoredTokens, token_holder};
use super::tokens::Tokens;
use crate::random;

/// The lifetime of a session. Users sign in again once a week.
pub const SESSION_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// How long the rights reported by a Git host are trusted. After that, the browser signs in at the Git host again,
/// without any action by the user.
const RIGHTS_MS: Millis = 60 * 60 * 1000;

/// The user to whom a session belongs.
pub enum SignedIn {
    /// The user signed in with a token.
    Token(Holder),
    /// The user signed in through a Git host.
    Person(Person),
    /// The user's rights must be refreshed. The value is the id of our OAuth application at their Git host.
    Stale(String),
}

/// The browser sessions. The key is the cookie's secret, and only its hash is stored.
struct Sessions;

impl Collection for Sessions {
    const KIND: Kind = Kind::Session;
    type Value = Session;
    type Key<'a> = &'a str;

    fn id(secret: &str) -> String {
        blake3::hash(secret.as_bytes()).to_string()
    }
}

/// A browser session, as it is stored in the database.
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
    /// The user signed in with a token that was configured at startup. The value is a keyed hash of the token, computed
    /// by [`proof`].
    Configured(String),
    /// There is no token. A Git host authenticated this person, and their rights are trusted until the given time.
    Forge(Person, Millis),
}

impl Session {
    /// Signs in with a token that has already been verified. Returns the session's secret and the changes to save.
    pub fn begin(holder: Holder, token: &str, now: Millis) -> (String, DocumentChanges) {
        let secret = random::hex::<32>();
        let configured = || SessionToken::Configured(proof(&secret, &blake3::hash(token.as_bytes())).to_string());
        Self::with(holder.stored.map_or_else(configured, SessionToken::Stored), secret, now)
    }

    /// Signs in a person whom a Git host has authenticated. Returns the session's secret and the changes to save.
    pub fn begin_as(person: Person, now: Millis) -> (String, DocumentChanges) {
        Self::with(SessionToken::Forge(person, now + RIGHTS_MS), random::hex::<32>(), now)
    }

    fn with(token: SessionToken, secret: String, now: Millis) -> (String, DocumentChanges) {
        let expires_at_ms = now + SESSION_MS;
        let changes = Sessions::put(&secret, &Self { token, expires_at_ms }, Some(expires_at_ms));
        (secret, changes)
    }

    /// Signs out.
    pub fn end(secret: &str) -> DocumentChanges {
        Sessions::delete(secret)
    }

    /// Finds the user of the session with this secret.
    pub async fn find(
        store: &dyn Store,
        tokens: &Tokens,
        secret: &str,
        now: Millis,
    ) -> Result<Option<SignedIn>, StoreError> {
        let session = store.get::<Sessions>(secret).await?;
        let holder = match session.filter(|session| now < session.expires_at_ms).map(|session| session.token) {
            None => None,
            Some(SessionToken::Stored(id)) => {
                store.get::<StoredTokens>(&id).await?.and_then(|stored| token_holder(stored.info, now))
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

/// A hash of a token, keyed with the session's secret. Configured tokens are chosen by people and may be weak, so
/// anybody with a backup could brute-force a plain hash.
fn proof(secret: &str, token: &blake3::Hash) -> blake3::Hash {
    blake3::keyed_hash(&blake3::derive_key("longshore session of a token", secret.as_bytes()), token.as_bytes())
}
