//! What a repository's jobs leave to later jobs. These documents are new in format 13.

use std::collections::BTreeSet;

use longshore_core::journal::Millis;
use longshore_protocol::BlobHash;
use longshore_storage::blobs::{Blobs, StoredBlob};
use longshore_storage::store::documents::{Collection as _, DocumentChanges, Kind, StringKeyed};
use longshore_storage::store::{Store, StoreError};
use serde::{Deserialize, Serialize};

/// How long an entry is kept after it was last saved or restored, as on GitHub.
const UNUSED_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// How many entries a cleanup reads at a time.
const PAGE: u32 = 1000;

/// An archive that a job on Gitea has saved with `actions/cache`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheEntry {
    /// `REPOSITORY/SCOPE/NAME`: the repository's id, a hash of the scope, and a hash of the key and the version.
    pub id: String,
    /// The key that the workflow has chosen.
    pub key: String,
    /// The client's hash of the cached paths and of their compression.
    pub version: String,
    /// A random prefix and the archive. INVARIANT: nothing else refers to this blob, so it can go with its entry.
    pub blob: BlobHash,
    /// The size of the archive.
    pub bytes: u64,
    /// When the entry was saved.
    pub saved_at_ms: Millis,
    /// When the entry was last saved or restored.
    pub used_at_ms: Millis,
}

impl CacheEntry {
    /// When the entry is deleted, unless it is used before.
    pub fn expires_at_ms(&self) -> Millis {
        self.used_at_ms + UNUSED_MS
    }

    /// The change that stores the entry.
    pub fn put(&self) -> DocumentChanges {
        CacheEntries::put(&self.id, self, Some(self.expires_at_ms()))
    }

    /// Frees the space of an entry that is no longer stored. If that fails, a later cleanup removes the blob.
    pub async fn remove_blob(&self, blobs: &Blobs) {
        let blob = StoredBlob { hash: self.blob.clone(), bytes: self.bytes, tenants: Vec::new() };
        if let Err(error) = blobs.remove(&blob, u64::MAX).await {
            tracing::warn!(blob = %self.blob, %error, "cannot remove the archive of a cache entry");
        }
    }
}

/// The entries of `actions/cache`, by their ids.
pub struct CacheEntries;

impl StringKeyed for CacheEntries {
    const KIND: Kind = Kind::ActionsCacheEntry;
    type Value = CacheEntry;
}

impl CacheEntries {
    /// The blobs of all entries that have not expired. A cleanup must keep these.
    pub async fn blobs(store: &dyn Store, now_ms: Millis) -> Result<BTreeSet<BlobHash>, StoreError> {
        let mut blobs = BTreeSet::new();
        let mut page = store.page::<Self>("", "", PAGE).await?;
        while let Some(last) = page.last() {
            blobs.extend(page.iter().filter(|entry| now_ms < entry.expires_at_ms()).map(|entry| entry.blob.clone()));
            page = store.page::<Self>("", &last.id, PAGE).await?;
        }
        Ok(blobs)
    }
}

/// How often each repository's warm directories were emptied, by the repository's id. The number is part of the keys of
/// warm layers, so a job that was running meanwhile cannot bring the directories back.
pub struct WarmGenerations;

impl StringKeyed for WarmGenerations {
    const KIND: Kind = Kind::WarmGeneration;
    type Value = u64;
}
