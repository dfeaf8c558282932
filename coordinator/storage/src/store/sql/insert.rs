//! Builds SQL statements that write many rows at once.

use sqlx::QueryBuilder;
use sqlx::query_builder::Separated;

use super::super::Db;
use super::Connection;
use crate::store::StoreError;

/// The maximum number of rows in one statement. SQLite allows 32,766 bound values per statement, and Postgres 65,535.
/// The widest row has 10 values.
pub(super) const ROWS: usize = 500;

/// Statements with at most this many rows, as for a single event, stay prepared. The frequently used ones then fit into
/// a connection's cache of 100 statements.
pub(super) const ROWS_PREPARED: usize = 8;

/// Inserts many rows with one statement. Separate statements would each need a round trip to the database's thread.
/// With separate statements, saving a run of ten thousand steps took seven seconds, mostly in those round trips.
pub(super) async fn insert<T>(
    to: &mut Connection,
    head: &'static str,
    tail: &'static str,
    rows: &[T],
    mut values: impl FnMut(Separated<'_, Db, &'static str>, &T),
) -> Result<(), StoreError> {
    for rows in rows.chunks(ROWS) {
        let mut query = QueryBuilder::<Db>::new(head);
        query.push_values(rows, &mut values);
        query.push(tail);
        query.build().persistent(rows.len() <= ROWS_PREPARED).execute(&mut *to).await?;
    }
    Ok(())
}
