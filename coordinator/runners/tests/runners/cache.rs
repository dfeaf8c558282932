//! The two protocols of `actions/cache`, as a job speaks them through its relay.

use axum::body::{Body, to_bytes};
use axum::http::Request;
use hyper_util::rt::TokioIo;
use longshore_fake_forge::Dialect;
use longshore_memory_fleet::{Answer, within};
use longshore_supervisor::calls::Reply;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use crate::world::{Runner, World};

const V1: &str = "/_apis/artifactcache";
const V2: &str = "/twirp/github.actions.results.api.v1.CacheService";

/// A job's client of the cache. Its entries have the version `v`.
pub(crate) struct Cache<'a> {
    pub(crate) world: &'a World,
    pub(crate) runner: &'a Runner,
}

impl Cache<'_> {
    /// Saves an archive by version 1 of the protocol.
    pub(crate) async fn save(&self, key: &str, archive: &str) {
        let upload = self.begin(key).await;
        self.send("PATCH", &upload, &[("content-range", "bytes 0-/*")], archive).await.ok();
        self.send("POST", &upload, &[], "").await.ok();
    }

    /// Finds an entry by version 1 of the protocol, and returns its address.
    pub(crate) async fn find(&self, keys: &str) -> Option<String> {
        let found = self.get(&format!("{V1}/cache?keys={keys}&version=v")).await.ok();
        found.json()["archiveLocation"].as_str().map(str::to_owned)
    }

    pub(crate) async fn get(&self, address: &str) -> Answer {
        self.send("GET", address, &[], "").await
    }

    async fn restore(&self, keys: &str) -> Option<String> {
        Some(self.get(&self.find(keys).await?).await.ok().text())
    }

    async fn begin(&self, key: &str) -> String {
        let begun = self.post(&format!("{V1}/caches"), json!({ "key": key, "version": "v" })).await.ok();
        format!("{V1}/caches/{}", begun.json()["cacheId"])
    }

    async fn post(&self, path: &str, body: Value) -> Answer {
        self.send("POST", path, &[], &body.to_string()).await
    }

    async fn send(&self, method: &str, address: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let request = Request::builder().method(method).uri(address.trim_start_matches("http://127.0.0.1:61731"));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let exchange = async {
            let mut relays = self.world.relays.lock().await;
            let mut relay = relays.recv().await.unwrap();
            while relay.container.name != self.runner.program.container.name {
                relay = relays.recv().await.unwrap();
            }
            relay.reply(&Reply::Done).await;
            // One byte tells the coordinator that a client has come.
            relay.socket.write_u8(0).await.unwrap();
            let (mut sender, connection) =
                hyper::client::conn::http1::handshake(TokioIo::new(relay.socket)).await.unwrap();
            tokio::spawn(connection);
            let response = sender.send_request(request.body(Body::from(body.to_owned())).unwrap()).await.unwrap();
            let (head, body) = response.into_parts();
            let body = to_bytes(Body::new(body), usize::MAX).await.unwrap().into();
            Answer { status: head.status, headers: head.headers, body }
        };
        within(address, exchange).await
    }
}

fn refusal(answer: &Answer) -> String {
    format!("{} {}", answer.status.as_u16(), answer.json()["message"].as_str().unwrap_or_default())
}

/// The unfinished uploads on the coordinator's disk, as the number in each job's directory.
fn uploads(world: &World) -> Vec<usize> {
    let all = walkdir::WalkDir::new(world.fleet.dir().join("blobs")).into_iter().flatten();
    let of_jobs = all.filter(|entry| entry.file_name().to_string_lossy().starts_with("cache-"));
    of_jobs.map(|entry| std::fs::read_dir(entry.path()).unwrap().count()).collect()
}

#[tokio::test]
async fn version_1_takes_parts_by_their_offsets_and_serves_ranges() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({})).await;
    let cache = Cache { world: &world, runner: &runner };
    assert_eq!(cache.get(&format!("{V1}/cache?keys=key&version=v")).await.status, 204);
    let upload = cache.begin("key").await;
    let unplaced = cache.send("PATCH", &upload, &[], "0").await;
    assert_eq!(refusal(&unplaced), "400 a part needs `Content-Range: bytes FIRST-LAST/*`");
    for (range, part) in [("bytes 4-9/*", "456789"), ("bytes 0-3/*", "0123")] {
        assert_eq!(cache.send("PATCH", &upload, &[("content-range", range)], part).await.json(), json!({}));
    }
    assert_eq!(
        refusal(&cache.post(&upload, json!({ "size": 9 })).await),
        "400 parts of the archive are missing or overlap"
    );
    assert_eq!(cache.post(&upload, json!({ "size": 10 })).await.json(), json!({}));
    assert_eq!(refusal(&cache.post(&upload, json!({})).await), "400 there is no such upload");
    assert_eq!(cache.get(&format!("{V1}/cache?keys=key&version=other")).await.status, 204);

    let address = cache.find("other,ke").await.unwrap();
    for (range, status, place, text) in [
        ("bytes=2-4", 206, Some("bytes 2-4/10"), "234"),
        ("bytes=8-", 206, Some("bytes 8-9/10"), "89"),
        ("bytes=9-20", 206, Some("bytes 9-9/10"), "9"),
        ("bytes=10-", 200, None, "0123456789"),
        ("bytes=4-2", 200, None, "0123456789"),
    ] {
        let answer = cache.send("GET", &address, &[("range", range)], "").await;
        assert_eq!((answer.status.as_u16(), answer.header("content-range"), &*answer.text()), (status, place, text));
    }
    cache.save("key", "replaced").await;
    assert_eq!(cache.restore("key").await.unwrap(), "replaced");

    cache.begin("unfinished").await;
    assert_eq!(uploads(&world), [1]);
    world.finish(job, &runner, "failure").await;
    assert!(uploads(&world).is_empty());
    world.check_and_stop().await;
}

#[tokio::test]
async fn version_2_takes_blocks_or_one_piece_and_replaces_only_an_expired_entry() {
    let world = World::start(Dialect::Gitea).await;
    let (_, runner) = world.begin(json!({})).await;
    world.until_busy(1).await;
    let cache = Cache { world: &world, runner: &runner };
    let call = async |name: &str, body: Value| cache.post(&format!("{V2}/{name}"), body).await.json();
    let name = json!({ "key": "key", "version": "v" });
    assert_eq!(call("GetCacheEntryDownloadURL", name.clone()).await, json!({ "ok": false }));
    let upload = call("CreateCacheEntry", name.clone()).await["signed_upload_url"].as_str().unwrap().to_owned();
    for (query, body, status) in [
        ("comp=block&blockid=a", "end", 201),
        ("comp=block&blockid=b", "start ", 201),
        ("comp=block", "", 400),
        ("comp=blocklist", "<BlockList> <Latest>b</Latest> <Latest>a</Latest> </BlockList>", 201),
    ] {
        assert_eq!(cache.send("PUT", &format!("{upload}?{query}"), &[], body).await.status, status, "{query}");
    }
    let finish = async |bytes: &str| {
        call("FinalizeCacheEntryUpload", json!({ "key": "key", "version": "v", "size_bytes": bytes })).await
    };
    assert_eq!(finish("8").await["msg"], "parts of the archive are missing or overlap");
    assert_eq!(finish("9").await, json!({ "ok": true, "entry_id": upload.rsplit('/').next() }));
    let found = call("GetCacheEntryDownloadURL", json!({ "key": "other", "restoreKeys": ["k"], "version": "v" })).await;
    assert_eq!(found["matched_key"], "key");
    assert_eq!(cache.get(found["signed_download_url"].as_str().unwrap()).await.text(), "start end");
    assert_eq!(call("CreateCacheEntry", name.clone()).await, json!({ "ok": false }));

    world.overwrite("actions_cache_entry", "used_at_ms", 1).await;
    assert_eq!(cache.find("key").await, None);
    assert_eq!(call("CreateCacheEntry", name).await["ok"], true);
    cache.send("PUT", &upload, &[], "whole").await.ok();
    finish("5").await;
    assert_eq!(cache.restore("key").await.unwrap(), "whole");
    world.check_and_stop().await;
}

#[tokio::test]
async fn the_size_in_the_policy_limits_each_job_and_evicts_what_was_not_restored_lately() {
    let world = World::start(Dialect::Gitea).await;
    let archive = "a".repeat(400_000);
    let (job, runner) = world.begin(json!({})).await;
    let cache = Cache { world: &world, runner: &runner };
    let declare = async |bytes: u64| {
        cache.post(&format!("{V1}/caches"), json!({ "key": "key", "version": "v", "cacheSize": bytes })).await
    };
    assert!(refusal(&declare((10 << 30) + 1).await).starts_with("400 a job can save at most 10737418240 bytes"));
    cache.save("restored", &archive).await;
    cache.save("unused", &archive).await;
    cache.find("restored").await.unwrap();
    world.set_policy(&json!({ "cache_size": "2MiB" })).await;
    declare(2 << 20).await.ok();
    assert!(refusal(&declare((2 << 20) + 1).await).starts_with("400 a job can save at most 2097152 bytes"));
    world.finish(job, &runner, "failure").await;

    let (_, runner) = world.begin(json!({})).await;
    let cache = Cache { world: &world, runner: &runner };
    cache.save("new", &"a".repeat(1_500_000)).await;
    assert_eq!(cache.find("unused").await, None);
    assert_eq!(cache.restore("restored").await.unwrap().len(), archive.len());
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_runner_without_a_job_has_no_cache() {
    let world = World::start(Dialect::Gitea).await;
    world.queue(json!({})).await;
    let runner = world.runner().await;
    let answer = Cache { world: &world, runner: &runner }.get(&format!("{V1}/cache?keys=key&version=v")).await;
    assert_eq!(refusal(&answer), "503 the cache is unavailable; see the coordinator's log");
    world.check_and_stop().await;
}
