//! Finds, reads and stores a repository's cache entries, and evicts the least recently used ones.

use std::cmp::Reverse;
use std::future::ready;
use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_documents::random;
use longshore_documents::repositories::{CacheEntries, CacheEntry};
use longshore_pipeline::size_bytes;
use longshore_protocol::process::wall_ms;
use longshore_storage::blobs::BlobKind;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::repositories::Repository;
use tokio::sync::OwnedMutexGuard;
use tokio_util::bytes::Bytes;

use super::error::CacheError;
use super::scopes::Scopes;
use super::uploads::{Archive, Name, Pieces};
use crate::fleet::Fleet;
use crate::layers::key_of;

/// The size of a repository's cache unless the policy names one, as on GitHub.
const USUAL_BYTES: u64 = 10 << 30;

/// How many entries a repository keeps. Each search reads the entries of a scope, and each save reads all.
const ENTRIES_MAX: usize = 5000;

/// The length of the random text with which each blob begins.
const SALT_BYTES: usize = 32;

/// A repository's entries, as one job sees them.
pub(super) struct Entries<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) repository: &'a Repository,
    pub(super) scopes: &'a Scopes,
}

impl Entries<'_> {
    /// The entry to restore. A match in an earlier scope wins over a better match in a later one.
    pub(super) async fn find(&self, keys: &[&str], version: &str) -> Result<Option<CacheEntry>, CacheError> {
        for scope in self.scopes.readable() {
            let mut entries = self.fleet.service.store.list::<CacheEntries>(&self.prefix_of(scope)).await?;
            entries.retain(|entry| entry.version == version);
            while let Some(position) = best_match(&entries, keys) {
                let entry = entries.swap_remove(position);
                if self.is_usable(&entry).await? {
                    self.mark_used(&entry.id).await?;
                    return Ok(Some(entry));
                }
            }
        }
        Ok(None)
    }

    /// Whether the job's own scope has an entry with this name.
    pub(super) async fn has(&self, name: &Name) -> Result<bool, CacheError> {
        match self.fleet.service.store.get::<CacheEntries>(&self.id_of(name)).await? {
            Some(entry) => self.is_usable(&entry).await,
            None => Ok(false),
        }
    }

    /// The entry with this id, if the job may restore it.
    pub(super) async fn get(&self, id: &str) -> Result<CacheEntry, CacheError> {
        if !self.scopes.readable().iter().any(|scope| id.starts_with(&self.prefix_of(scope))) {
            return Err(CacheError::NotFound);
        }
        self.fleet.service.store.get::<CacheEntries>(id).await?.ok_or(CacheError::NotFound)
    }

    /// Streams a range of an entry's archive.
    pub(super) async fn read(&self, entry: &CacheEntry, range: Range<u64>) -> Result<Pieces, CacheError> {
        let (pieces, _) = self.fleet.service.blobs.read(&entry.blob).await?.ok_or(CacheError::NotFound)?;
        Ok(cut(pieces, range.start + SALT_BYTES as u64..range.end + SALT_BYTES as u64))
    }

    /// How many bytes the repository may keep.
    pub(super) async fn bytes_max(&self) -> Result<u64, CacheError> {
        let size = self.fleet.service.policy().await?.runners.and_then(|runners| runners.cache_size);
        size.map_or(Ok(USUAL_BYTES), |size| size_bytes(&size).map_err(CacheError::Refused))
    }

    /// Stores an archive in the job's own scope, in place of one with the same name. When this returns, other jobs can
    /// restore it.
    pub(super) async fn save(&self, archive: Archive) -> Result<(), CacheError> {
        let service = &self.fleet.service;
        let bytes_max = self.bytes_max().await?;
        let Archive { name, bytes, pieces } = archive;
        let salt = stream::once(ready(Ok(Bytes::from(random::hex::<{ SALT_BYTES / 2 }>()))));
        let blob = service.blobs.add(BlobKind::Layer, salt.chain(pieces)).await?;

        let alone = self.lock().await;
        let now = wall_ms();
        let id = self.id_of(&name);
        let new =
            CacheEntry { id, key: name.key, version: name.version, blob, bytes, saved_at_ms: now, used_at_ms: now };
        let displaced =
            displaced_by(&new, service.store.list::<CacheEntries>(&self.repository.prefix()).await?, bytes_max);
        let mut changes: DocumentChanges = displaced.iter().flat_map(|entry| CacheEntries::delete(&entry.id)).collect();
        changes.extend(new.put());
        service.save(changes).await?;
        drop(alone);
        for entry in displaced {
            entry.remove_blob(&service.blobs).await;
        }
        Ok(())
    }

    /// The blob may be missing after a restore from a backup, or on a coordinator with another disk.
    async fn is_usable(&self, entry: &CacheEntry) -> Result<bool, CacheError> {
        let blobs = &self.fleet.service.blobs;
        Ok(wall_ms() < entry.expires_at_ms() && blobs.read_range(&entry.blob, 0, 1).await?.is_some())
    }

    async fn mark_used(&self, id: &str) -> Result<(), CacheError> {
        let _alone = self.lock().await;
        if let Some(entry) = self.fleet.service.store.get::<CacheEntries>(id).await? {
            self.fleet.service.save(CacheEntry { used_at_ms: wall_ms(), ..entry }.put()).await?;
        }
        Ok(())
    }

    async fn lock(&self) -> OwnedMutexGuard<()> {
        self.fleet.lock(&format!("cache of {}", self.repository.id)).await
    }

    /// A job that outlives its repository saves nothing for a repository that is added under the same name.
    fn prefix_of(&self, scope: &str) -> String {
        format!("{}{}/", self.repository.prefix(), key_of(&[&self.repository.added_at_ms.to_string(), scope]))
    }

    fn id_of(&self, name: &Name) -> String {
        self.prefix_of(&self.scopes.own) + &key_of(&[&name.key, &name.version])
    }
}

/// For each key in turn: the entry with that key, or else the newest entry whose key begins with it.
fn best_match(entries: &[CacheEntry], keys: &[&str]) -> Option<usize> {
    keys.iter().find_map(|key| {
        let matching = entries.iter().enumerate().filter(|(_, entry)| entry.key.starts_with(key));
        matching.max_by_key(|(_, entry)| (entry.key == *key, entry.saved_at_ms)).map(|(position, _)| position)
    })
}

/// The entry that a new one replaces, and the least recently used entries that no longer fit beside it.
fn displaced_by(new: &CacheEntry, stored: Vec<CacheEntry>, bytes_max: u64) -> Vec<CacheEntry> {
    let (mut displaced, mut others): (Vec<_>, Vec<_>) = stored.into_iter().partition(|entry| entry.id == new.id);
    others.sort_by_key(|entry| Reverse(entry.used_at_ms));
    let mut bytes = new.bytes;
    let fitting = others.iter().take(ENTRIES_MAX - 1).take_while(|entry| {
        bytes += entry.bytes;
        bytes <= bytes_max
    });
    let kept = fitting.count();
    displaced.extend(others.split_off(kept));
    displaced
}

/// The bytes of a stream that lie in a range.
fn cut(pieces: Pieces, range: Range<u64>) -> Pieces {
    stream::try_unfold((pieces, 0), move |(mut pieces, offset): (Pieces, u64)| {
        let range = range.clone();
        async move {
            let piece = if offset < range.end { pieces.try_next().await? } else { None };
            Ok(piece.map(|piece| {
                let within =
                    |at: u64| usize::try_from(at.saturating_sub(offset)).unwrap_or(usize::MAX).min(piece.len());
                (piece.slice(within(range.start)..within(range.end)), (pieces, offset + piece.len() as u64))
            }))
        }
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use longshore_protocol::BlobHash;

    use super::*;

    fn entry(key: &str, bytes: u64, at_ms: u64) -> CacheEntry {
        let blob = BlobHash::finish(&blake3::Hasher::new());
        CacheEntry {
            id: key.into(),
            key: key.into(),
            version: "v".into(),
            blob,
            bytes,
            saved_at_ms: at_ms,
            used_at_ms: at_ms,
        }
    }

    #[test]
    fn an_earlier_key_wins_then_an_exact_match_then_the_newest() {
        let entries = [entry("a", 1, 1), entry("a-old", 1, 2), entry("a-new", 1, 3), entry("b", 1, 4)];
        let found = |keys: &[&str]| best_match(&entries, keys).map(|position| entries[position].key.as_str());
        assert_eq!(found(&["a"]), Some("a"));
        assert_eq!(found(&["a-", "b"]), Some("a-new"));
        assert_eq!(found(&["c", "b", "a"]), Some("b"));
        assert_eq!(found(&["a-newer"]), None);
    }

    #[test]
    fn a_new_entry_displaces_its_namesake_and_what_was_not_used_for_the_longest_time() {
        let stored = vec![entry("old", 1, 1), entry("same", 9, 5), entry("used", 4, 4), entry("large", 3, 2)];
        let displaced = displaced_by(&entry("same", 4, 6), stored, 10);
        assert_eq!(displaced.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["same", "large", "old"]);

        let many = (0..ENTRIES_MAX as u64).map(|number| entry(&number.to_string(), 0, number)).collect();
        assert_eq!(displaced_by(&entry("new", 0, 9999), many, 10), [entry("0", 0, 0)]);
    }

    #[tokio::test]
    async fn every_range_of_a_stream_has_its_bytes() {
        let whole = b"0123456789";
        for (start, end) in (0..=10u8).flat_map(|start| (start..=10).map(move |end| (start, end))) {
            let pieces = stream::iter(whole.chunks(3)).map(|piece| Ok(Bytes::from_static(piece))).boxed();
            let read: Vec<Bytes> = cut(pieces, start.into()..end.into()).try_collect().await.unwrap();
            assert_eq!(read.concat(), whole[usize::from(start)..usize::from(end)]);
        }
    }
}
