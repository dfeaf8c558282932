//! Summarizes a database, and adjusts one that is being restored.

use super::{Connection, SqlStore};
use crate::store::contents::{Adjustment, Contents, Credentials};
use crate::store::{StoreError, count, from_json, sql};

// The kinds of documents that a restore treats as credentials. They include a repository's ref tips and timers, because
// otherwise past pushes and schedules would start runs again.
macro_rules! credentials {
    () => {
        "FROM documents WHERE kind IN
         ('token', 'session', 'webhook', 'secret_rule', 'sign_in_app', 'signing_keys', 'repository',
          'removed_repository', 'tip', 'overview')"
    };
}

impl SqlStore {
    /// Whether the migration of this name was applied. A store that is only read keeps the schema of its own version.
    pub(super) async fn has_migration(&self, name: &'static str) -> Result<bool, StoreError> {
        if self.is_migrated {
            return Ok(true);
        }
        let query = sqlx::query_scalar("SELECT COUNT(*) FROM _sqlx_migrations WHERE description = $1");
        let count: i64 = query.bind(name).fetch_one(&self.readers).await?;
        Ok(count > 0)
    }

    /// Returns the database's id, or `None` if the schema is too old to have one. Closes the store.
    pub(crate) async fn id_if_any(self) -> Result<Option<String>, StoreError> {
        let id = if self.has_migration("cache and pins").await? { Some(self.id().await?) } else { None };
        crate::store::Store::close(&self).await;
        Ok(id)
    }

    /// Summarizes the database from one consistent snapshot.
    pub(crate) async fn contents(&self) -> Result<Contents, StoreError> {
        Self::contents_in(&mut *self.reading().await?).await
    }

    /// Passes the contents of a restored database to `decide`, applies the adjustment, and returns the contents. Call
    /// this in a transaction.
    pub(in crate::store) async fn adjust(
        database: &mut Connection,
        decide: impl FnOnce(&Contents) -> Adjustment,
    ) -> Result<Contents, StoreError> {
        let contents = Self::contents_in(database).await?;
        let Adjustment { epoch, credentials } = decide(&contents);
        sqlx::query("UPDATE epoch SET epoch = $1, renewed_at_ms = 0").bind(sql(epoch)).execute(&mut *database).await?;
        sqlx::query(concat!("DELETE ", credentials!())).execute(&mut *database).await?;
        sqlx::query("DELETE FROM secrets").execute(&mut *database).await?;
        for (kind, id, expires_at_ms, json) in credentials.documents {
            let insert = sqlx::query("INSERT INTO documents (kind, id, expires_at_ms, json) VALUES ($1, $2, $3, $4)");
            insert.bind(kind).bind(id).bind(expires_at_ms).bind(json).execute(&mut *database).await?;
        }
        for (tenant, name, set_at_ms, sealed) in credentials.secrets {
            let insert = sqlx::query("INSERT INTO secrets (tenant, name, set_at_ms, sealed) VALUES ($1, $2, $3, $4)");
            insert.bind(tenant).bind(name).bind(set_at_ms).bind(sealed).execute(&mut *database).await?;
        }
        Ok(contents)
    }

    async fn contents_in(database: &mut Connection) -> Result<Contents, StoreError> {
        let numbers = sqlx::query_as("SELECT store_id.id, epoch, (SELECT COUNT(*) FROM runs) FROM store_id, epoch");
        let (id, epoch, runs): (String, i64, i64) = numbers.fetch_one(&mut *database).await?;
        let open = sqlx::query_scalar("SELECT summary FROM runs WHERE state = 'open' ORDER BY submitted_at_ms");
        let open: Vec<String> = open.fetch_all(&mut *database).await?;
        let open = open.iter().map(|json| from_json("run", json)).collect::<Result<_, _>>()?;
        let documents =
            sqlx::query_as(concat!("SELECT kind, id, expires_at_ms, json ", credentials!(), " ORDER BY 1, 2"));
        let documents = documents.fetch_all(&mut *database).await?;
        let secrets = sqlx::query_as("SELECT tenant, name, set_at_ms, sealed FROM secrets ORDER BY 1, 2");
        let credentials = Credentials { documents, secrets: secrets.fetch_all(&mut *database).await? };
        Ok(Contents { id, epoch: count(epoch), runs: count(runs), open, credentials })
    }
}
