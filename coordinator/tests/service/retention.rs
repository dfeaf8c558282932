//! What a cleanup deletes (P27), and what the blob directory does for it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use longshore_coordinator::blobs::{BlobError, BlobKind, Blobs, Listed};
use longshore_coordinator::retention::{Garbage, KeptRun, Retention};
use longshore_protocol::{BlobHash, RunId, SnapshotId};
use serde_json::json;

fn hash(text: &str) -> BlobHash {
    BlobHash::of(text.as_bytes())
}

/// A run of 10 bytes with one source.
fn run(settled_at_ms: u64, source: &str) -> KeptRun {
    let summary = json!({
        "run": RunId::new(), "name": "p", "tenant": "t", "submitted_at_ms": 0, "settled_at_ms": settled_at_ms,
        "outcome": "passed", "cancelling": false, "steps_total": 1, "steps_settled": 1,
    });
    KeptRun { bytes: 10, blobs: [hash(source)].into(), ..KeptRun::new(serde_json::from_value(summary).unwrap()) }
}

/// Blobs of 100 bytes, each with the time of its upload.
fn listed(blobs: &[(&str, u64)]) -> BTreeMap<BlobHash, Listed> {
    blobs.iter().map(|&(name, uploaded_at_ms)| (hash(name), Listed { bytes: 100, uploaded_at_ms })).collect()
}

#[test]
fn runs_go_by_age_and_size_and_a_shared_source_counts_once() {
    let runs = [run(0, "pinned"), run(1, "a"), run(2, "b"), run(3, "b")];
    let [pinned, first, second, third] = runs.each_ref().map(|run| run.summary.run);
    let expired = |keep_ms, keep_bytes| {
        Retention { keep_ms, keep_bytes, ..Retention::default() }.expired(
            &runs,
            |run| run.run == pinned,
            &listed(&[("a", 0), ("b", 0)]),
            10,
        )
    };
    assert_eq!(expired(None, None), []);
    assert_eq!(expired(Some(9), None), [first]);
    assert_eq!(expired(Some(0), None), [first, second, third]);
    assert_eq!(expired(None, Some(120)), [first]);
    assert_eq!(expired(None, Some(0)), [first, second]);
}

#[test]
fn snapshots_of_local_runs_count_and_a_shared_one_counts_once() {
    let mut runs = [(1, "old"), (2, "shared"), (3, "shared")].map(|(settled_at_ms, snapshot)| {
        let run = run(settled_at_ms, "source");
        let kept = json!({ "run": run.summary.run, "step": "s", "engine": "e", "copies": [], "bytes": 1000 });
        KeptRun { snapshots: [(SnapshotId(snapshot.into()), serde_json::from_value(kept).unwrap())].into(), ..run }
    });
    let expired = |runs: &[KeptRun], count_snapshots| {
        let retention = Retention { keep_bytes: Some(1500), count_snapshots, ..Retention::default() };
        retention.expired(runs, |_| false, &listed(&[("source", 0)]), 10)
    };
    assert_eq!(expired(&runs, true), [runs[0].summary.run]);
    assert_eq!(expired(&runs, false), []);
    runs[0].summary.outcome = None;
    assert_eq!(expired(&runs, true), [], "a killed run has no ephemeral snapshots left");
}

#[test]
fn a_blob_goes_only_without_a_run_and_without_a_recent_upload() {
    let runs = [run(1, "own"), run(1, "shared"), run(2, "shared")];
    let deleted = [runs[0].summary.run, runs[1].summary.run].into();
    let (garbage, blobs) = Garbage::of(&runs, &deleted, listed(&[("own", 5), ("shared", 5), ("recent", 6)]), 5);
    assert_eq!((blobs, garbage.bytes), (vec![hash("own")], 120));
}

/// Uploads the blob `text`, and returns its file.
async fn upload(dir: &Path) -> (Blobs, PathBuf) {
    let (blobs, hash) = (Blobs::open(dir, None, 100).await.unwrap(), hash("text"));
    blobs.put(&hash, BlobKind::Source, futures_util::stream::iter([Ok::<_, Infallible>("text".into())])).await.unwrap();
    (blobs, dir.join(&hash.as_str()[..2]).join(hash.as_str()))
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
        blobs.remove(&hash("text"), 1_000).await.unwrap();
        assert_eq!(blobs.list().await.unwrap().len(), usize::from(is_renewed));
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
