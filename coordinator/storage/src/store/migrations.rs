//! The schema migrations, in order. A released migration must never change, because a database records the hash of each
//! migration that it has applied.
//!
//! The migrations are listed by hand, because sqlx's macro would compile both databases' drivers a second time for
//! itself.

use sqlx::SqlSafeStr as _;
use sqlx::migrate::{Migration, MigrationType, Migrator};

pub(super) const SQLITE: &[(&str, &str)] = &[
    ("spine", include_str!("../../migrations/sqlite/0001_spine.sql")),
    ("runs of tenant", include_str!("../../migrations/sqlite/0002_runs_of_tenant.sql")),
    ("epoch of entry", include_str!("../../migrations/sqlite/0003_epoch_of_entry.sql")),
    ("cache and pins", include_str!("../../migrations/sqlite/0004_cache_and_pins.sql")),
    ("secrets", include_str!("../../migrations/sqlite/0005_secrets.sql")),
    ("service", include_str!("../../migrations/sqlite/0006_service.sql")),
    ("results", include_str!("../../migrations/sqlite/0007_results.sql")),
    ("sandbox runs", include_str!("../../migrations/sqlite/0008_sandbox_runs.sql")),
    ("sealed logs", include_str!("../../migrations/sqlite/0009_sealed_logs.sql")),
    ("long history", include_str!("../../migrations/sqlite/0010_long_history.sql")),
];

pub(super) const POSTGRES: &[(&str, &str)] = &[
    ("spine", include_str!("../../migrations/postgres/0001_spine.sql")),
    ("cache and pins", include_str!("../../migrations/postgres/0002_cache_and_pins.sql")),
    ("secrets", include_str!("../../migrations/postgres/0003_secrets.sql")),
    ("service", include_str!("../../migrations/postgres/0004_service.sql")),
    ("results", include_str!("../../migrations/postgres/0005_results.sql")),
    ("sandbox runs", include_str!("../../migrations/postgres/0006_sandbox_runs.sql")),
    ("older leader", include_str!("../../migrations/postgres/0007_older_leader.sql")),
    ("sealed logs", include_str!("../../migrations/postgres/0008_sealed_logs.sql")),
    ("long history", include_str!("../../migrations/postgres/0009_long_history.sql")),
];

pub(super) fn migrator(steps: &'static [(&str, &str)]) -> Migrator {
    let migration = |(version, (name, sql)): (i64, &(&'static str, &'static str))| {
        Migration::new(version, (*name).into(), MigrationType::Simple, (*sql).into_sql_str(), false)
    };
    Migrator::with_migrations((1..).zip(steps).map(migration).collect())
}

#[cfg(test)]
mod tests {
    use sqlx::{AssertSqlSafe, Connection as _, Row as _, SqliteConnection};

    use super::*;

    #[test]
    fn every_migration_is_listed_in_its_place() {
        for (database, steps) in [("sqlite", SQLITE), ("postgres", POSTGRES)] {
            let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("migrations").join(database);
            let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
            let mut files: Vec<String> = files.collect();
            files.sort();
            let listed = (1..).zip(steps).map(|(n, (name, _))| format!("{n:04}_{}.sql", name.replace(' ', "_")));
            assert_eq!(files, listed.collect::<Vec<_>>());
        }
    }

    #[tokio::test]
    async fn earlier_sandboxes_are_marked_and_the_list_of_runs_does_not_read_them() {
        let mut database = SqliteConnection::connect("sqlite::memory:").await.unwrap();
        migrator(&SQLITE[..7]).run(&mut database).await.unwrap();
        let earlier = "
            INSERT INTO runs (run, submitted_at_ms, tenant, pipeline_hash, done, change, summary)
                SELECT column1, 0, 't', '', TRUE, 0, '{}' FROM (VALUES ('plain'), ('box'), ('job'));
            INSERT INTO labels VALUES
                ('box', 'longshore.sandbox=a'), ('job', 'longshore.sandbox=a'), ('job', 'longshore.runner=b')";
        sqlx::raw_sql(earlier).execute(&mut database).await.unwrap();
        migrator(SQLITE).run(&mut database).await.unwrap();

        let marked = sqlx::query_scalar::<_, String>("SELECT run FROM runs WHERE sandbox");
        assert_eq!(marked.fetch_all(&mut database).await.unwrap(), ["box"]);
        for tenant in ["", "AND tenant IN ('t')"] {
            let list = format!(
                "EXPLAIN QUERY PLAN SELECT summary FROM runs WHERE TRUE {tenant} AND NOT sandbox
                 ORDER BY submitted_at_ms DESC, run DESC LIMIT 50"
            );
            let plan: String = sqlx::query(AssertSqlSafe(list)).fetch_one(&mut database).await.unwrap().get("detail");
            assert!(plan.contains("without_sandboxes"), "{plan}");
        }
    }
}
