//! Reads and writes documents, such as tokens, sessions and webhooks.

use std::collections::BTreeMap;

use sqlx::Pool;

use super::super::{Db, insert, list};
use super::{Connection, SqlStore};
use crate::store::batch::Batch;
use crate::store::documents::{DocumentRange, Kind};
use crate::store::value::row;
use crate::store::{StoreError, sql};

/// Deletes a limited number of expired documents, so that the transaction stays short (P21). Deletion still keeps up,
/// because no batch adds more documents than this limit unless it finishes a huge run.
const DELETE_EXPIRED: &str = "DELETE FROM documents WHERE (kind, id) IN \
                              (SELECT kind, id FROM documents WHERE expires_at_ms < $1 LIMIT 5000)";

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    if let Some(now) = batch.expire_documents {
        sqlx::query(DELETE_EXPIRED).bind(sql(now)).execute(&mut *to).await?;
    }
    let mut set = Vec::new();
    let mut removed: BTreeMap<Kind, Vec<&str>> = BTreeMap::new();
    for ((kind, id), document) in &batch.documents {
        match document {
            Some(document) => set.push(row![kind.word(), &**id, document.expires_at_ms.map(sql), &*document.json]),
            None => removed.entry(*kind).or_default().push(id),
        }
    }
    for (kind, ids) in removed {
        let delete = sqlx::query(concat!("DELETE FROM documents WHERE kind = $1 AND id", in_list!("$2")));
        delete.bind(kind.word()).bind(list(ids)).execute(&mut *to).await?;
    }
    let tail = "ON CONFLICT (kind, id) DO UPDATE SET expires_at_ms = excluded.expires_at_ms, json = excluded.json";
    insert(to, "INSERT INTO documents (kind, id, expires_at_ms, json)", tail, set).await
}

pub(super) async fn by_id(pool: &Pool<Db>, kind: Kind, ids: &[String]) -> Result<BTreeMap<String, String>, StoreError> {
    let ids = ids.iter().map(String::as_str).filter(|id| !id.contains('\0')); // Postgres rejects text that contains a NUL
    let query = sqlx::query_as(concat!("SELECT id, json FROM documents WHERE kind = $1 AND id", in_list!("$2")));
    let query = query.bind(kind.word()).bind(list(ids));
    Ok(query.fetch_all(pool).await?.into_iter().collect())
}

impl SqlStore {
    pub(super) async fn document(&self, kind: Kind, id: &str) -> Result<Option<String>, StoreError> {
        Ok(by_id(&self.readers, kind, &[id.to_owned()]).await?.into_values().next())
    }

    pub(super) async fn documents(&self, range: DocumentRange<'_>) -> Result<Vec<String>, StoreError> {
        let (after, before) = range.bounds();
        if after.contains('\0') {
            return Ok(Vec::new());
        }
        let query = sqlx::query_scalar(
            "SELECT json FROM documents WHERE kind = $1 AND id > $2 AND id < $3 ORDER BY id LIMIT $4",
        );
        let query = query.bind(range.kind.word()).bind(after).bind(before).bind(i64::from(range.limit));
        Ok(query.fetch_all(&self.readers).await?)
    }
}
