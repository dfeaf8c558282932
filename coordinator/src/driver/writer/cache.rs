//! Reads and changes cache records for the core (P25).

use std::collections::BTreeMap;

use longshore_protocol::process::blocking;

use super::{Changes, Writer};
use crate::core::journal::{CacheChange, CacheKey, CacheRecord, Input};
use crate::store::StoreError;

/// Each hit in a chain leads to the next lookup. After so many queries the batch is saved, and the next one goes on:
/// a transaction must come before the epoch lapses (P21).
const QUERIES_MAX: usize = 64;

/// The same for the keys of one batch: each hit writes four entries.
const KEYS_MAX: usize = 1000;

impl Writer {
    /// Answers the core's lookups, and puts its changes of records into the batch.
    pub(super) async fn serve_cache(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        self.change_records(changes).await?;
        let mut room = KEYS_MAX;
        for _ in 0..QUERIES_MAX {
            let keys: Vec<CacheKey> = self.core.cache_lookups().take(room).cloned().collect();
            if keys.is_empty() {
                break;
            }
            room -= keys.len();
            let mut stored = self.stored_records(keys.clone()).await?;
            for key in keys {
                let record = changes.batch.cache.get(&key).cloned().or_else(|| stored.remove(&key));
                let record = record.filter(|record| !changes.batch.deleted.contains(&record.log.run)).map(Box::new);
                self.apply(&Input::LookedUp { key, record }, changes);
            }
        }
        self.change_records(changes).await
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
        let records = match self.shared.local_cache.clone() {
            Some(local) => blocking(move || keys.iter().filter_map(|key| local.read(key)).collect()).await,
            None => self.shared.store.cache_records(&keys).await?,
        };
        Ok(records.into_iter().map(|record| (record.key.clone(), record)).collect())
    }

    /// Shows the records of a saved batch to the other runs on this machine.
    pub(super) async fn share_records(&self, changes: &mut Changes) {
        let Some(local) = self.shared.local_cache.as_ref().filter(|_| !changes.batch.cache.is_empty()).cloned() else {
            return;
        };
        let records = std::mem::take(&mut changes.batch.cache);
        if let Err(error) = blocking(move || records.values().try_for_each(|record| local.write(record))).await {
            tracing::warn!(%error, "cannot write a cache record; its step will run again");
        }
    }
}
