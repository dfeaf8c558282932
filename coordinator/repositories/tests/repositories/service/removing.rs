//! Removing a repository, and clearing the caches of its jobs.

use longshore_documents::repositories::{CacheEntries, CacheEntry, Tips, WarmGenerations};
use longshore_fake_forge::{Dialect, Reply};
use longshore_memory_fleet::StatusCode;
use longshore_protocol::BlobHash;
use longshore_protocol::process::wall_ms;
use serde_json::json;

use super::{World, path};

#[tokio::test]
async fn a_removed_repository_leaves_no_webhook_and_no_tips() {
    let world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    assert_eq!(world.fleet.delete(&path(&repository, "")).await.json(), json!({ "warnings": [] }));
    assert!(world.app.state().hooks.is_empty());
    assert!(world.documents::<Tips>().await.is_empty());
    assert_eq!(world.fleet.get(&path(&repository, "")).await.status, StatusCode::NOT_FOUND);

    world.connect(json!({})).await;
    world.host.answer("GET /repos/acme/app/hooks", Reply::status(503));
    let removed = world.fleet.delete(&path(&repository, "")).await.ok();
    assert!(removed.text().contains("its webhook could not be removed"), "{removed:?}");
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn clearing_the_caches_deletes_only_the_entries_of_that_repository() {
    let mut world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    let entry = |id: String, bytes| CacheEntry {
        blob: BlobHash::of(id.as_bytes()),
        id,
        key: String::new(),
        version: String::new(),
        bytes,
        saved_at_ms: 0,
        used_at_ms: wall_ms(),
    };
    let entries =
        [entry(repository.prefix() + "a", 3), entry(repository.prefix() + "b", 4), entry("other/a".into(), 5)];
    world.store(entries.iter().flat_map(CacheEntry::put).collect()).await;
    for (generation, cleared) in [(1, json!({ "entries": 2, "bytes": 7 })), (2, json!({ "entries": 0, "bytes": 0 }))] {
        assert_eq!(world.fleet.delete(&path(&repository, "/caches")).await.json(), cleared);
        assert_eq!(world.documents::<WarmGenerations>().await, [generation]);
    }
    assert_eq!(world.documents::<CacheEntries>().await, entries[2..]);
    world.fleet.check_and_stop().await;
}
