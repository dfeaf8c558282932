//! Reads cache records (P25).

use longshore_core::journal::{CacheKey, CacheRecord};
use sqlx::QueryBuilder;

use super::super::Db;
use super::SqlStore;
use super::insert::ROWS;
use crate::store::{StoreError, from_json};

impl SqlStore {
    pub(super) async fn cache_records(&self, keys: &[CacheKey]) -> Result<Vec<CacheRecord>, StoreError> {
        let mut rows = Vec::new();
        for keys in keys.chunks(ROWS) {
            let mut query = QueryBuilder::<Db>::new("SELECT record FROM cache WHERE key IN (");
            let mut list = query.separated(", ");
            for key in keys {
                list.push_bind(key.to_string());
            }
            list.push_unseparated(")");
            rows.extend(query.build_query_as().persistent(keys.len() == 1).fetch_all(&self.writer).await?);
        }
        Ok(readable(&rows))
    }

    pub(super) async fn pushed_records(&self) -> Result<Vec<CacheRecord>, StoreError> {
        Ok(readable(&sqlx::query_as("SELECT record FROM cache WHERE pushed").fetch_all(&self.readers).await?))
    }

    #[allow(dead_code, reason = "only `longshore up` is asked, which has no Postgres")]
    pub(crate) async fn all_cache_records(&self) -> Result<Vec<CacheRecord>, StoreError> {
        Ok(readable(&sqlx::query_as("SELECT record FROM cache").fetch_all(&self.readers).await?))
    }
}

/// A damaged record is a miss: its step runs and replaces it.
fn readable(rows: &[(String,)]) -> Vec<CacheRecord> {
    let records = rows.iter().map(|(record,)| from_json("a cache record", record));
    records
        .filter_map(|record| record.inspect_err(|error| tracing::warn!(%error, "ignores a cache record")).ok())
        .collect()
}
