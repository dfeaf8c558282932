//! A worker that has shown a token together with its key (P33).

use longshore_core::journal::Millis;
use longshore_protocol::WorkerId;
use longshore_protocol::secret::PublicKey;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_storage::store::{Store, StoreError, from_json};
use serde::{Deserialize, Serialize};

use super::stored::{StoredToken, token_holder};
use crate::random;

/// A worker renews its pass twice a minute. It outlasts a repair of the API, and ends soon after a `--token` was replaced.
const PASS_MS: Millis = 60 * 60 * 1000;

/// The document of a pass. Its secret is of no use without a token.
#[derive(Serialize, Deserialize)]
pub struct WorkerPass {
    pub worker: WorkerId,
    pub key: PublicKey,
    secret: String,
    /// The id of the token, if that is a stored one.
    token: Option<String>,
    expires_at_ms: Millis,
}

impl WorkerPass {
    /// The text of the pass, which stays the same while it is renewed, and what must be saved for it.
    pub async fn issue(
        store: &dyn Store,
        (worker, key): (WorkerId, PublicKey),
        token: Option<String>,
        now: Millis,
    ) -> Result<(String, DocumentChanges), StoreError> {
        let id = id(&worker, &key);
        let mut changes = DocumentChanges::new();
        let secret = match store.read::<Self>(Kind::WorkerPass, &id).await? {
            Some(known) if now + PASS_MS / 2 < known.expires_at_ms => known.secret,
            known => {
                let secret = known.map_or_else(random::hex::<16>, |known| known.secret);
                let pass = Self { worker, key, secret, token, expires_at_ms: now + PASS_MS };
                changes.insert((Kind::WorkerPass, id.clone()), Some(Document::of(&pass, Some(pass.expires_at_ms))));
                pass.secret
            }
        };
        Ok((format!("{id}.{secret}"), changes))
    }

    /// The pass with this text, while it holds.
    pub async fn find(store: &dyn Store, text: &str, now: Millis) -> Result<Option<Self>, StoreError> {
        let Some((id, secret)) = text.split_once('.') else { return Ok(None) };
        let fits = |pass: &Self| blake3::hash(pass.secret.as_bytes()) == blake3::hash(secret.as_bytes());
        Ok(store.read::<Self>(Kind::WorkerPass, id).await?.filter(|pass| fits(pass) && now < pass.expires_at_ms))
    }

    /// Whether a token that is still good has vouched for this key. For the writer.
    pub async fn exists(
        store: &dyn Store,
        worker: &WorkerId,
        key: &PublicKey,
        now: Millis,
    ) -> Result<bool, StoreError> {
        let Some(json) = store.document_for_writer(Kind::WorkerPass, &id(worker, key)).await? else { return Ok(false) };
        let pass: Self = from_json("a pass", &json)?;
        let is_good = match &pass.token {
            Some(token) => match store.document_for_writer(Kind::Token, token).await? {
                Some(json) => token_holder(from_json::<StoredToken>("a token", &json)?.info, now).is_some(),
                None => false,
            },
            None => true,
        };
        Ok(is_good && now < pass.expires_at_ms)
    }
}

fn id(worker: &WorkerId, key: &PublicKey) -> String {
    blake3::hash(format!("{worker} {}", key.as_str()).as_bytes()).to_string()
}
