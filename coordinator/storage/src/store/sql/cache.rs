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

    pub(super) async fn pushed_records(
        &self,
        after: Option<&CacheKey>,
        limit: u32,
    ) -> Result<Vec<CacheRecord>, StoreError> {
        let mut after = after.map_or_default(ToString::to_string);
        loop {
            let query = sqlx::query_as("SELECT key, record FROM cache WHERE pushed AND key > $1 ORDER BY key LIMIT $2");
            let rows: Vec<(String, String)> =
                query.bind(&after).bind(i64::from(limit)).fetch_all(&self.readers).await?;
            let (mut keys, records): (Vec<_>, Vec<_>) = rows.into_iter().map(|(key, record)| (key, (record,))).unzip();
            // Callers treat an empty page as the last one, so skip a page that has only damaged records.
            match (readable(&records), keys.pop()) {
                (records, Some(last)) if records.is_empty() => after = last,
                (records, _) => return Ok(records),
            }
        }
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
