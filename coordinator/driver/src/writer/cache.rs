//! Reads and changes cache records for the core (P25).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use longshore_core::journal::{CacheChange, CacheKey, CacheRecord, Input};
use longshore_protocol::BlobHash;
use longshore_protocol::process::blocking;
use longshore_storage::store::StoreError;
use tokio::time::{Instant, sleep};

use super::Writer;
use super::changes::Changes;

/// The maximum number of cache queries in one batch. In a chain of steps, each hit leads to another lookup. A longer
/// chain continues in the next batch, because leadership expires if too much time passes between transactions (P21).
const QUERIES_MAX: usize = 64;

/// How many keys one batch looks up. Each hit writes four entries, and the transaction must stay short.
const KEYS_MAX: usize = 1000;

/// How long the writer waits for a bucket to confirm that blobs exist. Without a response, a blob is assumed to exist.
const CHECK_MAX: Duration = Duration::from_millis(700);

/// The limit of concurrent requests to a bucket.
const CHECKS_MAX: usize = 64;

impl Writer {
    /// Answers the core's cache lookups, and adds the cache records that the core has changed to the batch.
    pub(super) async fn serve_cache(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        self.change_records(changes).await?;
        let mut room = KEYS_MAX;
        let began = Instant::now();
        for _ in 0..QUERIES_MAX {
            let keys: Vec<CacheKey> = self.core.cache_lookups().take(room).cloned().collect();
            if keys.is_empty() || began.elapsed() >= CHECK_MAX {
                break;
            }
            room -= keys.len();
            let mut stored = self.stored_records(keys.clone()).await?;
            self.drop_incomplete(&mut stored).await;
            for key in keys {
                let record = changes.batch.cache.get(&key).cloned().or_else(|| stored.remove(&key));
                let record = record.filter(|record| !changes.batch.deleted.contains(&record.log.run)).map(Box::new);
                self.apply(&Input::LookedUp { key, record }, changes);
            }
        }
        self.change_records(changes).await
    }

    /// Drops the cache records whose output blobs are gone, so that they count as misses. The existing blobs are marked
    /// as just uploaded, so that no cleanup deletes them.
    async fn drop_incomplete(&self, records: &mut BTreeMap<CacheKey, CacheRecord>) {
        let blobs_of = |record: &CacheRecord| -> Vec<BlobHash> {
            record.shared.result.outputs.iter().flat_map(|outputs| outputs.blobs()).cloned().collect()
        };
        let named: BTreeSet<BlobHash> = records.values().flat_map(blobs_of).collect();
        if named.is_empty() {
            return;
        }
        let blobs = &self.shared.blobs;
        let if_lost = |hash| async move { matches!(blobs.renew(&hash).await, Ok(None)).then_some(hash) };
        let answers = stream::iter(named).map(if_lost).buffer_unordered(CHECKS_MAX).take_until(sleep(CHECK_MAX));
        let lost: Vec<Option<BlobHash>> = answers.collect().await;
        let lost: BTreeSet<BlobHash> = lost.into_iter().flatten().collect();
        records.retain(|_, record| !blobs_of(record).iter().any(|hash| lost.contains(hash)));
    }

    async fn change_records(&self, changes: &mut Changes) -> Result<(), StoreError> {
        let updates = changes.cache.iter().filter(|(_, change)| !matches!(change, CacheChange::Made(_)));
        let stored = self.stored_records(updates.map(|(key, _)| key.clone()).collect()).await?;
        for (key, change) in changes.cache.drain(..) {
            let before = changes.batch.cache.get(&key).or(stored.get(&key)).cloned();
            changes.batch.cache.extend(change.apply(before).map(|record| (key, record)));
        }
        Ok(())
    }

    async fn stored_records(&self, keys: Vec<CacheKey>) -> Result<BTreeMap<CacheKey, CacheRecord>, StoreError> {
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        let records = match &self.shared.history {
            Some(history) => history.cache_records(keys, &*self.shared.store).await,
            None => self.shared.store.cache_records(&keys).await?,
        };
        Ok(records.into_iter().map(|record| (record.key.clone(), record)).collect())
    }

    /// Writes the cache records of a saved batch to the files that all runs on this machine share.
    pub(super) async fn share_records(&self, changes: &mut Changes) {
        let Some(history) = self.shared.history.as_ref().filter(|_| !changes.batch.cache.is_empty()).cloned() else {
            return;
        };
        let records = std::mem::take(&mut changes.batch.cache);
        if let Err(error) = blocking(move || records.values().try_for_each(|record| history.write_record(record))).await
        {
            tracing::warn!(%error, "cannot write a cache record; its step will run again");
        }
    }
}
