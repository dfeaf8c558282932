//! Tests what a cleanup deletes (P27), and the blob directory's part in a cleanup.

use std::convert::Infallible;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use futures_util::StreamExt as _;
use longshore_core::LOST_WORKERS_KEPT;
use longshore_driver::retention::{KeptRun, Named, References, Retention, add_blobs, garbage_of};
use longshore_protocol::{BlobHash, RunId, SnapshotId};
use longshore_storage::blobs::{BlobError, BlobKind, Blobs, StoredBlob};
use longshore_storage::store::Store as _;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::cleanup::FORMER_LAYERS;
use longshore_storage::store::recover::JournalRow;
use longshore_storage::store::sqlite::SqliteStore;
use longshore_wire::retention::Garbage;
use serde_json::json;

use crate::support::{Fleet, ONE_STEP, ScriptedWorker, pipeline};

fn hash(text: &str) -> BlobHash {
    BlobHash::of(text.as_bytes())
}

/// Blobs of 100 bytes, and runs that refer to them.
struct Stored {
    dir: tempfile::TempDir,
    references: References,
}

impl Stored {
    /// Creates the given blobs, each with its upload time.
    async fn with(blobs: impl IntoIterator<Item = (impl AsRef<str>, u64)>) -> Self {
        let mut stored = Self { dir: tempfile::tempdir().unwrap(), references: References::default() };
        for (name, uploaded_at_ms) in blobs {
            let file = file_of(stored.dir.path(), name.as_ref());
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, [0; 100]).unwrap();
            File::open(file).unwrap().set_modified(UNIX_EPOCH + Duration::from_millis(uploaded_at_ms)).unwrap();
        }
        stored.references.list(&stored.blobs()).await.unwrap();
        stored
    }

    fn blobs(&self) -> Blobs {
        Blobs::without_uploads(self.dir.path())
    }

    /// A run of 10 bytes. Each snapshot has 1,000 bytes.
    async fn run(&mut self, settled_at_ms: u64, blobs: &[impl AsRef<str>], snapshots: &[impl AsRef<str>]) -> KeptRun {
        let summary = json!({
            "run": RunId::new(), "name": "p", "tenant": "t", "submitted_at_ms": 0, "settled_at_ms": settled_at_ms,
            "outcome": "passed", "cancelling": false, "steps_total": 1, "steps_settled": 1,
        });
        let run = KeptRun::new(serde_json::from_value(summary).unwrap(), 10, &mut self.references);
        let kept = json!({ "run": run.summary.run, "step": "s", "engine": "e", "copies": [], "bytes": 1000 });
        let kept = |name: &str| (SnapshotId(name.into()), serde_json::from_value(kept.clone()).unwrap());
        let named = Named {
            blobs: blobs.iter().map(|name| hash(name.as_ref())).collect(),
            snapshots: snapshots.iter().map(|name| kept(name.as_ref())).collect(),
        };
        self.references.add(&run, named).await.unwrap();
        run
    }

    /// Deletes these runs, and the unreferenced blobs that were uploaded up to time 5.
    async fn delete(&mut self, runs: &[KeptRun], deleted: &[usize]) -> Garbage {
        let deleted = deleted.iter().map(|run| runs[*run].summary.run).collect();
        let blobs = self.blobs();
        let mut garbage = garbage_of(runs, &deleted, &mut self.references).await.unwrap();
        add_blobs(&mut garbage, &mut self.references, 5, &[hash("in use")].into(), Some(&blobs)).await.unwrap();
        garbage
    }
}

const NONE: &[&str] = &[];

fn file_of(dir: &Path, text: &str) -> PathBuf {
    dir.join(&hash(text).as_str()[..2]).join(hash(text).as_str())
}

#[tokio::test]
async fn runs_go_by_age_and_size_and_a_shared_source_counts_once() {
    let mut stored = Stored::with([("a", 0), ("b", 0)]).await;
    let mut runs = Vec::new();
    for (at, source) in (0..).zip(["pinned", "a", "b", "b"]) {
        runs.push(stored.run(at, &[source], NONE).await);
    }
    let [pinned, first, second, third] = [0, 1, 2, 3].map(|run| runs[run].summary.run);
    let mut expired = async |keep_ms, keep_bytes| {
        let retention = Retention { keep_ms, keep_bytes, ..Retention::default() };
        retention.expired(&runs, |run| run.run == pinned, &mut stored.references, 10).await.unwrap()
    };
    assert_eq!(expired(None, None).await, []);
    assert_eq!(expired(Some(9), None).await, [first]);
    assert_eq!(expired(Some(0), None).await, [first, second, third]);
    assert_eq!(expired(None, Some(120)).await, [first]);
    assert_eq!(expired(None, Some(0)).await, [first, second]);
}

#[tokio::test]
async fn snapshots_of_local_runs_count_and_a_shared_one_counts_once() {
    let mut stored = Stored::with([("source", 0)]).await;
    let mut runs = Vec::new();
    for (at, snapshot) in (1..).zip(["old", "shared", "shared"]) {
        runs.push(stored.run(at, &["source"], &[snapshot]).await);
    }
    let mut expired = async |runs: &[KeptRun], count_snapshots| {
        let retention = Retention { keep_bytes: Some(1500), count_snapshots, ..Retention::default() };
        retention.expired(runs, |_| false, &mut stored.references, 10).await.unwrap()
    };
    assert_eq!(expired(&runs, true).await, [runs[0].summary.run]);
    assert_eq!(expired(&runs, false).await, []);
    runs[0].summary.outcome = None;
    assert_eq!(expired(&runs, true).await, [], "a killed run has no ephemeral snapshots left");
}

#[tokio::test]
async fn a_blob_goes_only_without_a_run_and_without_a_recent_upload() {
    let blobs = [("own", 5), ("shared", 5), ("recent", 6), ("in use", 5)];
    let mut stored = Stored::with(blobs).await;
    let mut runs = Vec::new();
    for name in ["own", "shared", "shared"] {
        runs.push(stored.run(1, &[name], &[name]).await);
    }
    let garbage = stored.delete(&runs, &[0, 1]).await;
    assert_eq!(blobs.map(|(name, _)| file_of(stored.dir.path(), name).exists()), [false, true, true, true]);
    assert_eq!((garbage.blobs, garbage.bytes), (1, 120));
    assert_eq!(garbage.snapshots.into_keys().collect::<Vec<_>>(), [SnapshotId("own".into())]);
}

#[tokio::test]
async fn p32_what_many_rows_name_goes_a_page_at_a_time() {
    let names: Vec<String> = (0..10_700).map(|row| row.to_string()).collect();
    let mut stored = Stored::with(names[..1_300].iter().map(|name| (name, 0))).await;
    let runs = [stored.run(1, &names, &names).await, stored.run(2, &names[..100], &names[..100]).await];
    let garbage = stored.delete(&runs, &[0]).await;
    assert_eq!((garbage.blobs, garbage.snapshots.len(), garbage.more_snapshots), (1_200, 10_000, 600));
    assert_eq!(stored.blobs().list().count().await, 100);

    stored.references.choose(runs.iter().rev(), &[].into()).await.unwrap();
    let kept = stored.references.keepers(&["0", "100", "none"].map(|name| SnapshotId(name.into()))).await.unwrap();
    assert_eq!(kept.values().map(|kept| kept.run).collect::<Vec<_>>(), [runs[1].summary.run, runs[0].summary.run]);
}

/// Uploads the blob `text`, and returns its file.
async fn upload(dir: &Path) -> (Blobs, PathBuf) {
    let blobs = Blobs::open(dir, None, 100).await.unwrap();
    let hash = hash("text");
    blobs.put(&hash, BlobKind::Source, futures_util::stream::iter([Ok::<_, Infallible>("text".into())])).await.unwrap();
    (blobs, file_of(dir, "text"))
}

#[tokio::test]
async fn an_upload_that_finds_a_blob_renews_it() {
    for is_renewed in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (blobs, file) = upload(dir.path()).await;
        blobs.hold(&hash("text")).await;
        File::open(&file).unwrap().set_modified(UNIX_EPOCH).unwrap();
        if is_renewed {
            upload(dir.path()).await;
        }
        blobs.remove(&StoredBlob { hash: hash("text"), bytes: 4, tenants: Vec::new() }, 1_000).await.unwrap();
        assert_eq!(blobs.list().count().await > 0, is_renewed);
    }
}

#[tokio::test]
async fn a_deleted_source_comes_back_and_a_damaged_blob_goes() {
    let dir = tempfile::tempdir().unwrap();
    let (blobs, file) = upload(dir.path()).await;
    blobs.hold(&hash("text")).await;
    fs::remove_file(&file).unwrap();
    blobs.verify(&hash("text")).await.unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"text");

    fs::write(&file, "test").unwrap();
    blobs.verify(&hash("text")).await.unwrap();
    assert_eq!(blobs.renew(&hash("text")).await.unwrap(), None);
}

#[tokio::test]
async fn blobs_have_one_owner_and_layers_cannot_fill_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (blobs, _) = upload(dir.path()).await;
    for (database, owns) in [("first", true), ("second", false), ("first", true)] {
        assert_eq!(blobs.claim(database).await.unwrap(), owns);
    }
    assert!(matches!(blobs.check_room_for_layer(1 << 60).await, Err(BlobError::NoRoom)));
}

/// A second `Joined` entry for the same start would make the journal illegal for an older standby (P10).
#[tokio::test]
async fn a_forgotten_worker_that_returns_is_recognized() {
    let mut fleet = Fleet::stopped(|_| {});
    let hello = json!({ "engine": "e", "pool": "default", "slots": 1, "version": "0", "host": "h", "records": [] });
    let journal = (0..LOST_WORKERS_KEPT + 2).flat_map(|number| {
        let worker = format!("w{number}");
        let joined =
            json!({ "type": "joined", "worker": worker, "incarnation": { "start": 1, "nonce": 7 }, "hello": hello });
        [joined, json!({ "type": "lease_ended", "worker": worker })]
    });
    let row = |(seq, entry)| JournalRow { seq, at_ms: seq, entry: serde_json::from_value(entry).unwrap() };
    let store = SqliteStore::open(&fleet.file()).await.unwrap();
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    store.save(epoch, &Batch { entries: (1..).zip(journal).map(row).collect(), ..Batch::default() }).await.unwrap();
    store.release_epoch(epoch).await.unwrap();
    fleet.restart().await;

    // The worker's `hello` names the start that the journal has. The new worker's is handled after it.
    let _returned = ScriptedWorker::join(&fleet, "w0").await;
    fleet.idle_worker("new", 1).await;
    let journal = store.journal_of_workers().await.unwrap().into_iter().skip(2 * (LOST_WORKERS_KEPT + 2));
    let added: Vec<_> = journal.map(|row| format!("{} of {}", row.entry.word(), row.entry.subject())).collect();
    assert_eq!(added, ["heard of worker w0", "joined of worker new", "heard of worker new"]);
    let listed = fleet.get("/v1/workers").await.1.to_string();
    assert!(listed.contains(r#""w2""#) && !listed.contains(r#""w1""#));
    fleet.stop().await;
}

#[tokio::test]
async fn the_id_under_which_former_layers_are_kept_is_refused() {
    let mut fleet = Fleet::start().await;
    let (status, _) = fleet.submit(FORMER_LAYERS, &pipeline(ONE_STEP)).await;
    assert_eq!(status, 400);
    fleet.stop().await;
}
