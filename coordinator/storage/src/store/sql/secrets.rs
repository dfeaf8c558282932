//! Reads and writes encrypted secrets (P29).

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_protocol::secret::Sealed;

use super::{Connection, SqlStore};
use crate::store::batch::{Batch, SecretRow};
use crate::store::{StoreError, count, sql};

const SET: &str = "INSERT INTO secrets (tenant, name, set_at_ms, sealed) VALUES ($1, $2, $3, $4) \
                   ON CONFLICT (tenant, name) DO UPDATE SET set_at_ms = excluded.set_at_ms, sealed = excluded.sealed";

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    for ((tenant, name), row) in &batch.secrets {
        let query = match row {
            Some(SecretRow { sealed, set_at_ms }) => {
                sqlx::query(SET).bind(tenant).bind(name).bind(sql(*set_at_ms)).bind(&sealed.0)
            }
            None => sqlx::query("DELETE FROM secrets WHERE tenant = $1 AND name = $2").bind(tenant).bind(name),
        };
        query.execute(&mut *to).await?;
    }
    Ok(())
}

impl SqlStore {
    pub(super) async fn secret(&self, tenant: &str, name: &str) -> Result<Option<Sealed>, StoreError> {
        let query = sqlx::query_scalar("SELECT sealed FROM secrets WHERE tenant = $1 AND name = $2");
        Ok(query.bind(tenant).bind(name).fetch_optional(&self.writer).await?.map(Sealed))
    }

    pub(super) async fn secret_names(&self, tenant: &str) -> Result<BTreeMap<String, Millis>, StoreError> {
        let query = sqlx::query_as("SELECT name, set_at_ms FROM secrets WHERE tenant = $1");
        let rows: Vec<(String, i64)> = query.bind(tenant).fetch_all(&self.readers).await?;
        Ok(rows.into_iter().map(|(name, at)| (name, count(at))).collect())
    }
}
