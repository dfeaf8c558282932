//! Reads cache records (P25).

use longshore_core::journal::{CacheKey, CacheRecord};

use super::super::list;
use super::SqlStore;
use crate::store::{StoreError, from_json};

impl SqlStore {
    pub(super) async fn cache_records(&self, keys: &[CacheKey]) -> Result<Vec<CacheRecord>, StoreError> {
        let query = sqlx::query_as(concat!("SELECT record FROM cache WHERE key", in_list!("$1")));
        let query = query.bind(list(keys.iter().map(ToString::to_string)));
        Ok(readable(&query.fetch_all(&self.writer).await?))
    }

    #[allow(dead_code, reason = "only `longshore up` is asked, which has no Postgres")]
    pub(crate) async fn all_cache_records(&self) -> Result<Vec<CacheRecord>, StoreError> {
        Ok(readable(&sqlx::query_as("SELECT record FROM cache").fetch_all(&self.readers).await?))
    }
}

/// Parses cache records and skips damaged ones. A skipped record is a cache miss, so its step runs and replaces the
/// record.
fn readable(rows: &[(String,)]) -> Vec<CacheRecord> {
    let records = rows.iter().map(|(record,)| from_json("a cache record", record));
    records
        .filter_map(|record| record.inspect_err(|error| tracing::warn!(%error, "ignoring a cache record")).ok())
        .collect()
}
