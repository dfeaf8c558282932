//! Worker passes. A pass proves that a worker has presented a valid token together with its public key (P33).

use longshore_core::journal::Millis;
use longshore_protocol::WorkerId;
use longshore_protocol::secret::PublicKey;
use longshore_storage::store::documents::{Collection as _, DocumentChanges, Kind, StringKeyed};
use longshore_storage::store::{Store, StoreError};
use serde::{Deserialize, Serialize};

use super::stored::{StoredTokens, token_holder};
use crate::random;

/// The lifetime of a pass, which workers renew twice a minute. An hour is long enough to survive an API outage, and
/// short enough that passes expire soon after `--token` is replaced.
const PASS_MS: Millis = 60 * 60 * 1000;

/// The workers' passes. The key is the result of [`id`], which is also the first part of a pass's text.
struct WorkerPasses;

impl StringKeyed for WorkerPasses {
    const KIND: Kind = Kind::WorkerPass;
    type Value = WorkerPass;
}

/// A stored worker pass, which proves that a worker has presented a valid token. The pass's secret gives no access
/// unless it is sent together with a token.
#[derive(Serialize, Deserialize)]
pub struct WorkerPass {
    /// The worker to which the pass was issued.
    pub worker: WorkerId,
    /// The worker's public key.
    pub key: PublicKey,
    secret: String,
    /// The id of the token that the worker presented, if that token was created through the API.
    token: Option<String>,
    expires_at_ms: Millis,
}

impl WorkerPass {
    /// Issues or renews a worker's pass. Returns the pass as a string for the worker, and the changes to save. A
    /// renewed pass keeps the same string.
    pub async fn issue(
        store: &dyn Store,
        worker: WorkerId,
        key: PublicKey,
        token: Option<String>,
        now: Millis,
    ) -> Result<(String, DocumentChanges), StoreError> {
        let id = id(&worker, &key);
        let mut changes = DocumentChanges::new();
        let secret = match store.get::<WorkerPasses>(&id).await? {
            Some(known) if now + PASS_MS / 2 < known.expires_at_ms => known.secret,
            known => {
                let secret = known.map_or_else(random::hex::<16>, |known| known.secret);
                let pass = Self { worker, key, secret, token, expires_at_ms: now + PASS_MS };
                changes.extend(WorkerPasses::put(&id, &pass, Some(pass.expires_at_ms)));
                pass.secret
            }
        };
        Ok((format!("{id}.{secret}"), changes))
    }

    /// Looks up a pass by its text. Returns `None` if the pass is unknown or has expired.
    pub async fn find(store: &dyn Store, text: &str, now: Millis) -> Result<Option<Self>, StoreError> {
        let Some((id, secret)) = text.split_once('.') else { return Ok(None) };
        let fits = |pass: &Self| blake3::hash(pass.secret.as_bytes()) == blake3::hash(secret.as_bytes());
        Ok(store.get::<WorkerPasses>(id).await?.filter(|pass| fits(pass) && now < pass.expires_at_ms))
    }

    /// Whether this worker and key have an unexpired pass whose token is still valid. The driver's writer calls this.
    pub async fn exists(
        store: &dyn Store,
        worker: &WorkerId,
        key: &PublicKey,
        now: Millis,
    ) -> Result<bool, StoreError> {
        let Some(pass) = store.get_for_writer::<WorkerPasses>(&id(worker, key)).await? else { return Ok(false) };
        let is_good = match &pass.token {
            Some(token) => {
                let stored = store.get_for_writer::<StoredTokens>(token).await?;
                stored.is_some_and(|stored| token_holder(stored.info, now).is_some())
            }
            None => true,
        };
        Ok(is_good && now < pass.expires_at_ms)
    }
}

fn id(worker: &WorkerId, key: &PublicKey) -> String {
    blake3::hash(format!("{worker} {}", key.as_str()).as_bytes()).to_string()
}
