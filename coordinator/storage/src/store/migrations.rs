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
];

pub(super) const POSTGRES: &[(&str, &str)] = &[
    ("spine", include_str!("../../migrations/postgres/0001_spine.sql")),
    ("cache and pins", include_str!("../../migrations/postgres/0002_cache_and_pins.sql")),
    ("secrets", include_str!("../../migrations/postgres/0003_secrets.sql")),
    ("service", include_str!("../../migrations/postgres/0004_service.sql")),
    ("results", include_str!("../../migrations/postgres/0005_results.sql")),
];

pub(super) fn migrator(steps: &'static [(&str, &str)]) -> Migrator {
    let migration = |(version, (name, sql)): (i64, &(&'static str, &'static str))| {
        Migration::new(version, (*name).into(), MigrationType::Simple, (*sql).into_sql_str(), false)
    };
    Migrator::with_migrations((1..).zip(steps).map(migration).collect())
}

#[cfg(test)]
mod tests {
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
}
