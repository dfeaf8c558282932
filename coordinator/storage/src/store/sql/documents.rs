//! Reads and writes documents, such as tokens, sessions and webhooks.

use sqlx::Pool;

use super::super::Db;
use super::insert::insert;
use super::{Connection, SqlStore};
use crate::store::batch::Batch;
use crate::store::documents::{DocumentRange, Kind};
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
    for ((kind, id), document) in &batch.documents {
        if let Some(document) = document {
            set.push((kind, id, document));
        } else {
            let delete = sqlx::query("DELETE FROM documents WHERE kind = $1 AND id = $2");
            delete.bind(kind.word()).bind(id).execute(&mut *to).await?;
        }
    }
    insert(
        to,
        "INSERT INTO documents (kind, id, expires_at_ms, json) ",
        " ON CONFLICT (kind, id) DO UPDATE SET expires_at_ms = excluded.expires_at_ms, json = excluded.json",
        &set,
        |mut values, (kind, id, document)| {
            values.push_bind(kind.word()).push_bind((*id).clone());
            values.push_bind(document.expires_at_ms.map(sql)).push_bind(document.json.clone());
        },
    )
    .await
}

pub(super) async fn one(pool: &Pool<Db>, kind: Kind, id: &str) -> Result<Option<String>, StoreError> {
    if id.contains('\0') {
        return Ok(None); // Postgres rejects text that contains a NUL
    }
    let query = sqlx::query_scalar("SELECT json FROM documents WHERE kind = $1 AND id = $2");
    Ok(query.bind(kind.word()).bind(id).fetch_optional(pool).await?)
}

impl SqlStore {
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
