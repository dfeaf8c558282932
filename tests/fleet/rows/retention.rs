//! The disk usage of a fleet with `--keep-bytes` does not grow.
//!
//! Every run leaves something of each kind: a source, a cache record, a snapshot on two hosts, its blobs, and logs.
//! Files count in whole blocks. Directories do not count, because ext4 never shrinks one. Only the database and the
//! workers' record files may grow, by the allowances below. The database may not have more rows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use longshore_protocol::RunId;
use longshore_tests::engine::docker;
use longshore_tests::fan_out::FanOut;
use longshore_tests::journal::open_sqlite;
use sqlx::AssertSqlSafe;

use crate::scenario::{MOVE, Scenario, hosts, until};
use crate::{engines, files};

const HOSTS: [&str; 2] = ["one", "two"];

/// How many runs are submitted at once. They all fit within `--keep-bytes`, so none is deleted before the test has
/// checked it.
const BATCH: usize = 4;

/// A run takes about 115 KiB with its source and journal. Four runs therefore fit, even though the length of their
/// timestamps varies.
const KEEP_BYTES: &str = "512KiB";
const RUN: FanOut =
    FanOut { bytes: 100_000, children: 1, keys: &["cache: true", "sources: [{path: source, target: /src}]"], ..MOVE };

/// Longer than the time between uploading a blob and using it.
const KEEP_UPLOADS: Duration = Duration::from_secs(5);

/// SQLite starts to reuse its write-ahead log at 4,096 pages, or 16.1 MiB. The margin allows for the log's index and
/// the last transactions.
const WAL_KIB_MAX: u64 = 18 * 1024;

/// The same rows may need more pages, because random keys split B-trees differently. A leak of 730 bytes per run would
/// exceed this allowance.
const PAGES_KIB_SLACK: u64 = 128;

/// A worker appends to `records.log`, and rewrites it at 1 MiB. The `changes` of a store of layers start over at that
/// size too. The margin allows for the last append.
const RECORDS_KIB_MAX: u64 = 1024 + 16;

pub(super) async fn disk_use() -> String {
    let uploads = format!("{}s", KEEP_UPLOADS.as_secs());
    let fleet = hosts(&["default", "other"], &["--sources", "32KiB"]);
    let fleet = fleet.coordinator_args(&["--keep-bytes", KEEP_BYTES, "--keep-uploads", &uploads]);
    let scenario = Scenario::start(fleet.prepare(), &HOSTS).await;
    let pinned = submit(&scenario).await;
    scenario.fleet.cli(&["pin", &pinned.to_string()]).await;
    scenario.passes(pinned).await;
    let (_, snapshot) = scenario.prepared(pinned).await;

    let before = usage_after(&scenario, 20).await;
    let after = usage_after(&scenario, 180).await;
    let evidence = compare(&before, &after);

    scenario.passes(pinned).await;
    assert!(scenario.fleet.cli(&["snapshots"]).await.contains(&snapshot), "the pinned run lost its snapshot");
    assert!(scenario.fleet.cli(&["gc", "--dry-run"]).await.contains(&pinned.to_string()), "gc does not list the pin");
    scenario.fleet.cli(&["unpin", &pinned.to_string()]).await;
    scenario.fleet.cli(&["gc"]).await;
    assert!(!scenario.fleet.forget_deleted_runs().await.contains(&pinned), "it stays without its pin");
    scenario.finish(format!("{evidence}; the pinned run survived; replay: same")).await
}

/// A run with a new source of about 5 KiB when packed.
async fn submit(scenario: &Scenario) -> RunId {
    let text: String = (0..280).map(|_| uuid::Uuid::new_v4().simple().to_string()).collect();
    files::write_source(&scenario.fleet, "source", &text);
    scenario.submit_file(&RUN.pipeline(), &[]).await
}

async fn usage_after(scenario: &Scenario, runs: usize) -> Usage {
    let fleet = &scenario.fleet;
    for _ in 0..runs / BATCH {
        let mut batch = Vec::new();
        for _ in 0..BATCH {
            batch.push(submit(scenario).await);
        }
        for run in batch {
            scenario.passes(run).await;
        }
        fleet.cli(&["gc"]).await;
    }
    // If the first measurement included garbage that is deleted later, it would hide a leak.
    let is_old =
        |blob: &std::fs::Metadata| blob.modified().is_ok_and(|at| at.elapsed().is_ok_and(|age| age > KEEP_UPLOADS));
    until("no upload is recent", || async { files::blobs(fleet).iter().all(|(_, blob)| is_old(blob)) }).await;
    fleet.cli(&["gc"]).await;
    let kept = fleet.forget_deleted_runs().await.len();
    for host in HOSTS {
        fleet.no_container_left(host, &scenario.ids[host]).await;
        until("only kept runs have snapshots", || async { engines::snapshots(fleet.engine_of(host)).len() <= kept })
            .await;
    }
    measure(scenario).await
}

struct Usage {
    /// The size of each file in KiB, grouped by the component that owns it.
    files: [(&'static str, BTreeMap<PathBuf, u64>); 3],
    /// The number of rows in each database table.
    rows: BTreeMap<String, u64>,
    /// The size of the database once its write-ahead log is applied, free pages included.
    pages_kib: u64,
    wal_kib: u64,
    /// The largest `records.log` or `changes`.
    records_kib: u64,
}

async fn measure(scenario: &Scenario) -> Usage {
    let fleet = &scenario.fleet;
    let root = |host| PathBuf::from(docker(fleet.engine_of(host), &["info", "--format", "{{.DockerRootDir}}"]));
    let is = |path: &Path, extension: &str| path.extension().is_some_and(|other| other == extension);
    let mut coordinator = sizes(&[fleet.coordinator_state()]);
    let wal_kib =
        coordinator.extract_if(.., |path, _| is(path, "db-wal") || is(path, "db-shm")).map(|(_, kib)| kib).sum();
    coordinator.retain(|path, _| !is(path, "db"));
    let mut workers = sizes(&HOSTS.map(|host| fleet.worker_state(host).to_owned()));
    let records = workers.extract_if(.., |path, _| path.ends_with("records.log"));
    let mut engines = sizes(&HOSTS.map(root));
    let changes = engines.extract_if(.., |path, _| path.ends_with("longshore-layers/_data/changes"));
    let records_kib = records.chain(changes).map(|(_, kib)| kib).max().unwrap_or(0);
    let files = [("Engines", engines), ("workers", workers), ("blobs and logs", coordinator)];

    let mut database = open_sqlite(&fleet.coordinator_state()).await;
    let tables = sqlx::query_scalar("SELECT name FROM sqlite_schema WHERE type = 'table'");
    let tables: Vec<String> = tables.fetch_all(&mut database).await.expect("it has tables");
    let mut rows = BTreeMap::new();
    for table in tables {
        let count = sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {table}")));
        rows.insert(table, count.fetch_one(&mut database).await.expect("it was listed"));
    }
    let pages = sqlx::query_scalar("SELECT page_count * page_size / 1024 FROM pragma_page_count, pragma_page_size");
    Usage { files, rows, pages_kib: pages.fetch_one(&mut database).await.expect("it has pages"), wal_kib, records_kib }
}

fn sizes(dirs: &[PathBuf]) -> BTreeMap<PathBuf, u64> {
    dirs.iter().flat_map(|dir| files::below(dir)).map(|(path, file)| (path, file.len().div_ceil(4096) * 4)).collect()
}

/// Checks that nothing has grown, and returns the figures.
fn compare(before: &Usage, after: &Usage) -> String {
    let mut figures = Vec::new();
    let mut grown = Vec::new();
    for ((whose, old), (_, new)) in before.files.iter().zip(&after.files) {
        let [from, to] = [old, new].map(|files| files.values().sum::<u64>());
        figures.push(format!("{whose} {from} → {to} KiB"));
        let changed = new.iter().filter(|(path, kib)| to > from && old.get(*path) != Some(kib));
        grown.extend(changed.map(|(path, kib)| format!("{}: {:?} → {kib} KiB", path.display(), old.get(path))));
    }
    let [from, to] = [before, after].map(|usage| usage.rows.values().sum::<u64>());
    grown.extend((to > from).then(|| format!("rows: {:?} → {:?}", before.rows, after.rows)));
    figures.push(format!("database {from} → {to} rows"));
    figures.push(format!("{} → {} KiB (allowed: +{PAGES_KIB_SLACK})", before.pages_kib, after.pages_kib));
    figures.push(format!("its WAL {} → {} KiB (allowed: {WAL_KIB_MAX})", before.wal_kib, after.wal_kib));
    figures
        .push(format!("records.log {} → {} KiB (allowed: {RECORDS_KIB_MAX})", before.records_kib, after.records_kib));
    let is_bounded = after.records_kib <= RECORDS_KIB_MAX
        && after.pages_kib <= before.pages_kib + PAGES_KIB_SLACK
        && after.wal_kib <= WAL_KIB_MAX;
    let figures = figures.join(", ");
    assert!(grown.is_empty() && is_bounded, "{figures}\n{}", grown.join("\n"));
    figures
}
