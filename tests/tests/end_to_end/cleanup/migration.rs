//! The index of references takes over what a coordinator of 0.4.0 has stored, and what it stores after the migration.

use std::path::Path;

use longshore_tests::postgres::Database;
use sqlx::sqlite::SqliteConnection;
use sqlx::{AssertSqlSafe, Connection as _};

/// Rows as 0.4.0 writes them. `@` stands for a number.
const ROWS: &str = r#"
    INSERT INTO runs (run, submitted_at_ms, tenant, pipeline_hash, done, change, summary, name, state, sandbox)
        VALUES ('r@', @, 't', '', TRUE, @, '{}', 'n', 'passed', FALSE);
    INSERT INTO cache (key, run, pushed, record) VALUES
        ('k@', 'r@', TRUE, '{"value":"\u0000","pushed":{"kind":"blobs","manifest":"m@","parts":["p","p"]}}'),
        ('l@', 'r@', TRUE, '{"pushed":{"kind":"registry","reference":"r"}}');
    INSERT INTO journal (seq, run, worker, at_ms, entry) VALUES
        (@1, NULL, NULL, 5, '{"type":"joined","worker":"lost@","hello":{"host":"\u0000"}}'),
        (@2, NULL, NULL, 6, '{"type":"lease_ended","worker":"lost@"}'),
        (@3, NULL, NULL, 7, '{"type":"lease_ended","worker":"back@"}'),
        (@4, NULL, NULL, 8, '{"type":"back","worker":"back@"}'),
        (@5, NULL, 'lost@', 9, '{"type":"heard","worker":"lost@"}');"#;
const LABEL: &str = "INSERT INTO labels (run, label) VALUES ('r@', 'a=b');";
const DAMAGED: &str = "INSERT INTO cache (key, run, pushed, record) VALUES ('damaged', 'r1', TRUE, '{'); \
    INSERT INTO journal (seq, at_ms, entry) VALUES (1, 1, '{');";

const INDEX: &str = "
    SELECT run || ' ' || cache_key || ' ' || target FROM run_references
    UNION ALL SELECT blob FROM referenced_blobs
    UNION ALL SELECT worker || ' ' || COALESCE(lost_at_ms, 0) FROM known_workers
    UNION ALL SELECT 'entries ' || COUNT(*) FROM worker_entries
    UNION ALL SELECT run || ' label ' || submitted_at_ms FROM labels
    UNION ALL SELECT run || ' unrecorded' FROM runs WHERE recorded <> change";

#[tokio::test]
async fn the_index_has_what_an_older_leader_has_stored_before_and_after_the_migration() {
    let mut sqlite = SqliteConnection::connect("sqlite::memory:").await.unwrap();
    sqlx::raw_sql(AssertSqlSafe(script("sqlite", ROWS))).execute(&mut sqlite).await.unwrap();
    let mut on_sqlite: Vec<String> = sqlx::query_scalar(INDEX).fetch_all(&mut sqlite).await.unwrap();
    // Only on Postgres can an older leader go on writing, and so write a label without its time.
    on_sqlite.push("r2 label 2".to_owned());

    // A restore by 0.4.0 leaves the newer tables behind.
    let database = Database::create().await;
    database.load("CREATE TABLE recorded_runs (run TEXT); CREATE TABLE known_workers (worker TEXT)".to_owned()).await;
    database.load(script("postgres", &format!("{ROWS}{LABEL}"))).await;
    let on_postgres = sqlx::query_scalar(INDEX).fetch_all(&mut database.connect().await).await.unwrap();
    for mut found in [on_sqlite, on_postgres] {
        found.sort();
        let expected = "back1 0, back2 0, entries 8, lost1 6, lost2 6, m1, m2, p, r1 k1 m1, r1 k1 p, r1 label 1, \
                        r1 unrecorded, r2 k2 m2, r2 k2 p, r2 label 2, r2 unrecorded";
        assert_eq!(found.join(", "), expected);
    }
}

/// All migrations of a database, with some rows before the one that adds the index, and the rows `after` it.
fn script(database: &str, after: &str) -> String {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../coordinator/storage/migrations").join(database);
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let with_rows = |file: &Path| {
        let migration = std::fs::read_to_string(file).unwrap();
        if !file.to_string_lossy().ends_with("long_history.sql") {
            return migration;
        }
        [numbered(&format!("{ROWS}{LABEL}"), "1"), DAMAGED.to_owned(), migration, numbered(after, "2")].join("\n")
    };
    files.iter().map(|file| with_rows(file)).collect()
}

fn numbered(rows: &str, number: &str) -> String {
    rows.replace('@', number)
}
