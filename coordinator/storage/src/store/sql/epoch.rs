//! The SQL for leader election: takes and renews the epoch, a database row that names the current leader (P21).

use longshore_protocol::Epoch;

use super::super::LOCKED;
use super::{Connection, SqlStore};
use crate::store::epoch::LAPSE_MS;
use crate::store::{StoreError, count, sql};

// Takes the epoch if it has expired. A renewal time in the future means that the store's clock was set back. A live
// leader would have renewed the epoch again by now, so `ABS` treats that case as expired too.
const TAKE: &str = concat!(
    "UPDATE epoch SET epoch = epoch + 1, holder = $2, renewed_at_ms = ",
    now_ms!(),
    " WHERE id = 1 AND epoch = $1 AND ABS(",
    now_ms!(),
    " - renewed_at_ms) >= $3"
);
const CURRENT: &str = "SELECT epoch FROM epoch WHERE id = 1";
const HOLDER: &str =
    concat!("SELECT holder FROM epoch WHERE id = 1 AND ABS(", now_ms!(), " - renewed_at_ms) < $1 AND epoch > 0");
const RENEW: &str = concat!("UPDATE epoch SET renewed_at_ms = ", now_ms!(), " WHERE epoch = $1");

impl SqlStore {
    pub(super) async fn take_epoch(&self, holder: &str) -> Result<Option<Epoch>, StoreError> {
        // Uses the writer's connections: a standby must not wait for readers.
        let (seen,): (i64,) = sqlx::query_as(CURRENT).fetch_one(&self.writer).await?;
        let taken = sqlx::query(TAKE).bind(seen).bind(holder).bind(sql(LAPSE_MS)).execute(&self.writer).await;
        match taken {
            Ok(taken) => Ok((taken.rows_affected() == 1).then(|| Epoch(count(seen) + 1))),
            // A locked row means that the leader is in a long transaction, so this coordinator does not take over.
            Err(error) if is_locked(&error) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) async fn leader(&self) -> Result<Option<String>, StoreError> {
        let holder: Option<(String,)> =
            sqlx::query_as(HOLDER).bind(sql(LAPSE_MS)).fetch_optional(&self.readers).await?;
        Ok(holder.map(|(holder,)| holder))
    }

    pub(super) async fn epoch(&self) -> Result<Epoch, StoreError> {
        let (epoch,): (i64,) = sqlx::query_as(CURRENT).fetch_one(&self.readers).await?;
        Ok(Epoch(count(epoch)))
    }

    pub(super) async fn renew_epoch(&self, epoch: Epoch) -> Result<(), StoreError> {
        renew(&mut *self.writer.acquire().await?, epoch).await
    }

    pub(super) async fn release_epoch(&self, epoch: Epoch) -> Result<(), StoreError> {
        sqlx::query("UPDATE epoch SET renewed_at_ms = 0 WHERE epoch = $1")
            .bind(sql(epoch.0))
            .execute(&self.writer)
            .await?;
        Ok(())
    }
}

fn is_locked(error: &sqlx::Error) -> bool {
    error.as_database_error().and_then(sqlx::error::DatabaseError::code).is_some_and(|code| code == LOCKED)
}

/// P21: renews the epoch only if it is still the current one. This update keeps a deposed leader from writing, which a
/// plain read would not do.
pub(super) async fn renew(connection: &mut Connection, epoch: Epoch) -> Result<(), StoreError> {
    let renewed = sqlx::query(RENEW).bind(sql(epoch.0)).execute(connection).await?.rows_affected();
    if renewed == 1 { Ok(()) } else { Err(StoreError::Deposed(epoch)) }
}
