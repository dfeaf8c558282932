//! Copies Longshore's Postgres tables to files and back, using `COPY`. `pg_dump` is not used, because it would have to
//! be installed in a version at least as new as the server.

use std::path::Path;

use futures_util::TryStreamExt as _;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::fs::File;
use tokio::io::{AsyncWriteExt as _, BufWriter};

use super::StoreError;
use super::contents::{Adjustment, Contents};
use super::migrations::{POSTGRES, migrator};
use super::postgres::{PostgresAddress, PostgresStore};

/// How many migrations have been applied. `None` if the database has no Longshore tables.
pub(crate) async fn version(database: &mut PgConnection) -> Result<Option<usize>, StoreError> {
    let exists = sqlx::query_scalar("SELECT to_regclass('_sqlx_migrations') IS NOT NULL");
    if !exists.fetch_one(&mut *database).await? {
        return Ok(None);
    }
    let taken: i64 = sqlx::query_scalar("SELECT COUNT(*) FROM _sqlx_migrations").fetch_one(database).await?;
    Ok(usize::try_from(taken).ok().filter(|taken| *taken > 0))
}

/// Writes each table to a file in `dir`, from one consistent snapshot. Returns the schema [`version`].
pub(crate) async fn dump(address: &PostgresAddress, dir: &Path) -> Result<usize, StoreError> {
    let mut connection = address.connect().await?;
    let mut database = connection.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
    let version = version(&mut database).await?.ok_or_else(|| failed("no coordinator has used this database"))?;
    for table in tables(migrations(version)?) {
        let mut rows = database.copy_out_raw(&format!("COPY {table} TO STDOUT")).await?;
        let mut file = BufWriter::new(File::create(dir.join(table)).await.map_err(sqlx::Error::Io)?);
        while let Some(row) = rows.try_next().await? {
            file.write_all(&row).await.map_err(sqlx::Error::Io)?;
        }
        file.flush().await.map_err(sqlx::Error::Io)?;
    }
    Ok(version)
}

/// Replaces Longshore's tables with those of a [`dump`], in one transaction. Returns a summary of the dump's contents.
pub(crate) async fn restore(
    address: &PostgresAddress,
    dir: &Path,
    version: usize,
    decide: impl FnOnce(&Contents) -> Adjustment,
) -> Result<Contents, StoreError> {
    let mut connection = address.connect().await?;
    let mut database = connection.begin().await?;
    let all = tables(POSTGRES).collect::<Vec<_>>().join(", ");
    sqlx::raw_sql(AssertSqlSafe(format!("DROP TABLE IF EXISTS {all}, _sqlx_migrations")))
        .execute(&mut *database)
        .await?;
    migrator(migrations(version)?).run(&mut *database).await?;
    for table in tables(migrations(version)?) {
        sqlx::raw_sql(AssertSqlSafe(format!("TRUNCATE {table}"))).execute(&mut *database).await?;
        let file = File::open(dir.join(table)).await.map_err(sqlx::Error::Io)?;
        let mut rows = database.copy_in_raw(&format!("COPY {table} FROM STDIN")).await?;
        rows.read_from(file).await?;
        rows.finish().await?;
    }
    migrator(POSTGRES).run(&mut *database).await?;
    // Forget the registered state directory, because it might have moved. The first coordinator that starts registers
    // its directory again.
    sqlx::query("DELETE FROM directory").execute(&mut *database).await?;
    let contents = PostgresStore::adjust(&mut database, decide).await?;
    database.commit().await?;
    Ok(contents)
}

fn migrations(version: usize) -> Result<&'static [(&'static str, &'static str)], StoreError> {
    POSTGRES.get(..version).ok_or_else(|| failed("its tables were created by a newer Longshore"))
}

/// The tables that these migrations create. The database may also have tables of other programs.
fn tables(migrations: &'static [(&str, &str)]) -> impl Iterator<Item = &'static str> {
    migrations
        .iter()
        .flat_map(|(_, sql)| sql.lines())
        .filter_map(|line| line.strip_prefix("CREATE TABLE ")?.split(' ').next())
}

fn failed(reason: &str) -> StoreError {
    StoreError::Failed(reason.into())
}
