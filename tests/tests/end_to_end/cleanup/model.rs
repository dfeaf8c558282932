//! Compares a fleet's cleanup with the scan of all runs and blobs by which 0.4.0 decided, and local runs still do (P27).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt as _;
use longshore_core::CoreConfig;
use longshore_core::view::RunSummary;
use longshore_driver::request::Request;
use longshore_driver::retention::{Collector, KeptRun, Named, OwnRuns, References, Retention, add_blobs, garbage_of};
use longshore_driver::{LeaderLease, Shared};
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::process::{wall_ms, watch};
use longshore_protocol::topology::Topology;
use longshore_protocol::transfer::Location;
use longshore_protocol::{BlobHash, Epoch, RunId, SnapshotId};
use longshore_storage::blobs::Blobs;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::Store;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::postgres::PostgresStore;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_tests::Rng;
use longshore_tests::postgres::Database;
use longshore_wire::retention::{Garbage, KeptSnapshot};
use longshore_wire::runs::is_sandbox;
use tokio::sync::mpsc;

use super::history::{DAY_MS, History, NAMES, blob};

/// `SCALE` multiplies the rounds.
const ROUNDS: usize = 4;

#[tokio::test]
async fn p27_on_sqlite_a_cleanup_deletes_what_a_scan_of_everything_would() {
    let dir = tempfile::tempdir().unwrap();
    compare(Arc::new(SqliteStore::open(&dir.path().join("state.db")).await.unwrap())).await;
}

#[tokio::test]
async fn p27_on_postgres_a_cleanup_deletes_what_a_scan_of_everything_would() {
    let database = Database::create().await;
    compare(Arc::new(PostgresStore::open(&database.address().parse().unwrap()).await.unwrap())).await;
}

async fn compare(store: Arc<dyn Store>) {
    let mut history = History::new(store, Rng::new(Rng::seed())).await;
    let dir = tempfile::tempdir().unwrap();
    let blobs = Blobs::open(dir.path(), None, 0).await.unwrap();
    for _ in 0..ROUNDS * Rng::scale() {
        upload(dir.path(), &mut history.rng);
        history.go_on().await;
        let mut maybe =
            |most: usize, unit: u64| (history.rng.below(2) == 0).then(|| history.rng.below(most) as u64 * unit);
        let retention = Retention {
            keep_ms: maybe(14, DAY_MS),
            sandboxes_ms: maybe(6, DAY_MS),
            keep_bytes: maybe(150, 1000),
            ..Retention::default()
        };
        let (expected, staying) = scan(&history, &retention, &blobs).await;
        // Each round has a new leader, which knows nothing but the store.
        let (requests, received) = mpsc::channel(1);
        let (_leads, leading) = watch::channel(true);
        let writer = tokio::spawn(write(history.store.clone(), history.epoch, received));
        let own = OwnRuns::new(shared(history.store.clone(), blobs.clone(), dir.path()), requests, leading);
        let collector = Collector::new(retention, own, None);
        let planned = collector.collect(true).await.unwrap();
        let deleted = collector.collect(false).await.unwrap();
        history.forget(&ids(&expected));
        check_keepers(&collector, &history).await;
        drop(collector);
        let removed = writer.await.unwrap();

        for garbage in [&planned, &deleted] {
            assert_eq!(ids(garbage), ids(&expected), "{retention:?}");
            assert_eq!((garbage.blobs, garbage.bytes), (expected.blobs, expected.bytes), "{retention:?}");
            assert!(garbage.snapshots.keys().eq(&removed), "{retention:?}");
        }
        assert_eq!(listed(&blobs).await, staying, "{retention:?}");
        // The index also finds the snapshots of runs that an older leader has deleted, which a scan does not.
        assert!(expected.snapshots.keys().all(|snapshot| removed.contains(snapshot)));
        assert!(history.runs.values().all(|run| run.snapshots.is_disjoint(&removed)));
        let left =
            history.store.known_runs(&history.runs.keys().chain(&ids(&expected)).copied().collect::<Vec<_>>()).await;
        assert!(left.unwrap().iter().eq(history.runs.keys()));
    }
}

/// Uploads all blobs again. Some uploads are too recent to be deleted.
fn upload(dir: &Path, rng: &mut Rng) {
    for number in 0..NAMES {
        let hash = blob(number);
        let file = dir.join(&hash.as_str()[..2]).join(hash.as_str());
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        if !file.exists() {
            fs::write(&file, vec![0; number * 20]).unwrap();
        }
        let age = Duration::from_millis(if rng.below(6) == 0 { 0 } else { 2 * DAY_MS });
        File::open(file).unwrap().set_modified(SystemTime::now() - age).unwrap();
    }
}

/// Returns what a scan would delete, and the blobs that would stay. The scan has no rule for sandboxes, so their runs
/// are deleted first.
async fn scan(history: &History, retention: &Retention, blobs: &Blobs) -> (Garbage, BTreeSet<BlobHash>) {
    let now = wall_ms();
    let mut references = References::default();
    references.list(blobs).await.unwrap();
    let sizes = history.store.sizes_of_runs(&Vec::from_iter(history.runs.keys().copied())).await.unwrap();
    let layers = |run: RunId| {
        let records = history.cache.values().filter(move |record| record.log.run == run);
        records.flat_map(|record| &record.pushed).flat_map(Location::blobs)
    };
    let mut runs = Vec::new();
    for (id, run) in &history.runs {
        let kept = KeptRun::new(run.summary.clone(), sizes[id], &mut references);
        let described = KeptSnapshot { run: *id, step: None, engine: "e".into(), copies: [].into(), bytes: None };
        let snapshots = run.snapshots.iter().map(|snapshot| (snapshot.clone(), described.clone())).collect();
        let blobs = run.blobs.iter().cloned().chain(layers(*id)).collect();
        references.add(&kept, Named { blobs, snapshots }).await.unwrap();
        runs.push(kept);
    }
    let is_protected = |run: &RunSummary| run.outcome.is_none() || history.pins.contains(&run.run);
    let is_old_sandbox = |run: &RunSummary| {
        let is_old = run.settled_at_ms.zip(retention.sandboxes_ms).is_some_and(|(end, keep)| end + keep <= now);
        is_old && is_sandbox(run) && !is_protected(run)
    };
    let expired = retention.expired(&runs, |run| is_protected(run) || is_old_sandbox(run), &mut references, now).await;
    let mut expired = BTreeSet::from_iter(expired.unwrap());
    expired.extend(runs.iter().filter(|run| is_old_sandbox(&run.summary)).map(|run| run.summary.run));
    let mut garbage = garbage_of(&runs, &expired, &mut references).await.unwrap();
    let uploaded_before = retention.uploaded_before(now);
    add_blobs(&mut garbage, &mut references, uploaded_before, &[blob(0)].into(), None).await.unwrap();

    let mut staying = BTreeSet::from([blob(0)]);
    for (id, run) in history.runs.iter().filter(|(id, _)| !expired.contains(id)) {
        staying.extend(run.blobs.iter().cloned().chain(layers(*id)));
    }
    let files: Vec<_> = blobs.list().try_collect().await.unwrap();
    staying.extend(files.into_iter().filter(|file| file.uploaded_at_ms > uploaded_before).map(|file| file.hash));
    (garbage, staying)
}

async fn check_keepers(collector: &Collector, history: &History) {
    let all: Vec<_> = (0..NAMES).map(|number| SnapshotId(format!("longshore/cache:{number}"))).collect();
    for tenant in [None, Some("t0")] {
        let keepers = collector.keepers(&all, tenant).await.unwrap();
        for snapshot in &all {
            let seen = history.runs.values().filter(|run| tenant.is_none_or(|tenant| tenant == run.summary.tenant));
            let newest =
                seen.filter(|run| run.snapshots.contains(snapshot)).max_by_key(|run| run.summary.submitted_at_ms);
            assert_eq!(keepers.get(snapshot).map(|kept| kept.run), newest.map(|run| run.summary.run), "{snapshot}");
        }
    }
}

/// Stands in for the writer, whose core could not replay the generated journals. Returns the removed snapshots.
async fn write(store: Arc<dyn Store>, epoch: Epoch, mut requests: mpsc::Receiver<Request>) -> BTreeSet<SnapshotId> {
    let mut removed = BTreeSet::new();
    while let Some(request) = requests.recv().await {
        match request {
            Request::BlobsInUse { reply } => reply.send([blob(0)].into()).unwrap(),
            Request::Cleanup { changes, reply } => {
                store.save(epoch, &Batch { cleanup: changes, ..Batch::default() }).await.unwrap();
                reply.send(()).unwrap();
            }
            Request::Delete { runs, reply } => {
                store.save(epoch, &Batch { deleted: runs.clone(), ..Batch::default() }).await.unwrap();
                reply.send(runs).unwrap();
            }
            Request::RemoveSnapshots { snapshots, reply } => {
                removed.extend(snapshots.into_iter().map(|(snapshot, _)| snapshot));
                reply.send(()).unwrap();
            }
            other => panic!("a cleanup does not ask for {other:?}"),
        }
    }
    removed
}

fn shared(store: Arc<dyn Store>, blobs: Blobs, dir: &Path) -> Shared {
    let lease = Duration::from_secs(30);
    Shared {
        broker: Arc::new(MemoryBroker::new()),
        topology: Topology::new("t", lease),
        store,
        blobs,
        chunks: ChunkFiles::in_blobs(dir),
        history: None,
        secrets: Arc::default(),
        feed: Arc::default(),
        leader_lease: LeaderLease::default(),
        core: CoreConfig::default(),
        tick: lease,
        lease,
        url: String::new(),
        deliver_webhooks: false,
        strict_workers: false,
        paused: watch::channel(false).1,
        workers: watch::channel(Vec::new()).0,
    }
}

fn ids(garbage: &Garbage) -> BTreeSet<RunId> {
    garbage.runs.iter().map(|run| run.run).collect()
}

async fn listed(blobs: &Blobs) -> BTreeSet<BlobHash> {
    blobs.list().map_ok(|file| file.hash).try_collect().await.unwrap()
}
