//! How Docker's containerd image store differs: removed images stay if others were made from them, and listings are
//! slow, and fail while images are removed. A fake Engine answers as version 28.5 did.

mod store;

use std::time::Duration;

use longshore_engine::SnapshotChange;
use longshore_engine::prelude::*;
use longshore_protocol::SnapshotId;
use store::Store;
use tokio::time::timeout;

/// A timeout that only a failing test reaches.
const PATIENCE: Duration = Duration::from_mins(1);

fn snapshot(attempt: u32) -> SnapshotId {
    SnapshotId(format!("longshore/w-1:{}-{attempt}", "0a".repeat(16)))
}

#[tokio::test]
async fn images_are_removed_before_their_children() {
    let store = Store::start();
    let engine = store.connect().await;
    for attempt in 1..=8 {
        store.commit(snapshot(attempt).as_str());
    }
    for attempt in 1..=8 {
        engine.remove_snapshot(&snapshot(attempt)).await.unwrap();
        assert_eq!(store.images(), 8 - attempt as usize, "after the end of {attempt}");
    }
}

#[tokio::test]
async fn snapshots_are_listed_once_and_followed_by_events() {
    let store = Store::start();
    let engine = store.connect().await;
    store.commit(snapshot(1).as_str());
    let mut watch = engine.watch_snapshots().await.unwrap();
    assert_eq!(watch.here, [snapshot(1)]);
    // Another client of the Engine commits and removes images.
    store.commit(snapshot(2).as_str());
    store.commit("somebody/else:1");
    store.remove(snapshot(1).as_str());
    let mut told = Vec::new();
    while told.len() < 2 {
        told.push(timeout(PATIENCE, watch.changes.recv()).await.expect("it is told").unwrap());
    }
    told.sort_by_key(|change| matches!(change, SnapshotChange::Removed(_)));
    assert_eq!(told, [SnapshotChange::Made(snapshot(2)), SnapshotChange::Removed(snapshot(1))]);
    assert_eq!(store.listings(), 1);

    store.break_events_off();
    let end = timeout(PATIENCE, watch.changes.recv()).await.expect("whoever follows has to know");
    assert_eq!(end, None);
    assert_eq!(engine.watch_snapshots().await.unwrap().here, [snapshot(2)]);
    assert_eq!(store.listings(), 2);
}

#[tokio::test]
async fn a_listing_is_retried_when_an_image_is_removed() {
    let store = Store::start();
    let engine = store.connect().await;
    store.commit(snapshot(1).as_str());
    store.fail_listings(3);
    assert_eq!(engine.snapshots().await.unwrap(), [snapshot(1)]);
    assert_eq!(store.listings(), 4);
}
