//! What the tests of all topics share.

use longshore_core::view::RunSummary;
use longshore_driver::retention::Retention;
use longshore_engine::{ContainerName, Containers as _, Snapshots as _};
use longshore_memory_fleet::{Answer, Builder, E2b, Fleet, Method, Sandbox, Scope, until};
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_supervisor::calls::{Call, Cause, Reply, Start};
use serde_json::{Value, json};

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const HOUR_MS: u64 = 3_600_000;
pub(crate) const WEEK_SECS: u64 = 604_800;

/// A fleet with one worker. The key `other` belongs to a second tenant, and is only for sandboxes.
pub(crate) fn builder() -> Builder {
    Fleet::builder().sandboxes().token("other", "other", &[Scope::Sandbox])
}

pub(crate) async fn start() -> Fleet {
    builder().start().await
}

/// A fleet whose cleanup is on, so that runs can be pinned.
pub(crate) async fn start_with_cleanup() -> Fleet {
    builder().coordinator(|config, _| config.retention = Some(Retention::default())).start().await
}

pub(crate) async fn plain(fleet: &Fleet) -> Sandbox {
    fleet.e2b().create(&json!({})).await
}

/// The calls that the first worker's sandboxes have got since the last look.
pub(crate) fn calls(fleet: &Fleet) -> Vec<Call> {
    fleet.engine(0).take_received_calls().into_iter().map(|received| received.call).collect()
}

/// The processes among [`calls`].
pub(crate) fn starts(fleet: &Fleet) -> Vec<Start> {
    calls(fleet).into_iter().filter_map(|call| if let Call::Start(start) = call { Some(start) } else { None }).collect()
}

pub(crate) fn is_start(call: &Call) -> bool {
    matches!(call, Call::Start(_))
}

pub(crate) fn is_live(call: &Call) -> bool {
    matches!(call, Call::Live { .. })
}

pub(crate) fn failed(cause: Cause) -> [Reply; 1] {
    [Reply::Failed(cause.because("scripted"))]
}

pub(crate) async fn containers(fleet: &Fleet) -> Vec<ContainerName> {
    fleet.engine(0).containers().await.unwrap()
}

pub(crate) async fn until_containers(fleet: &Fleet, count: usize) {
    until(&format!("the Engine has {count} containers"), async || containers(fleet).await.len() == count).await;
}

pub(crate) async fn snapshot_count(fleet: &Fleet) -> usize {
    fleet.engine(0).snapshots().await.unwrap().len()
}

/// Deletes all snapshots behind the fleet's back, and waits until the coordinator knows that.
pub(crate) async fn lose_snapshots(fleet: &Fleet) {
    let known = async || fleet.get("/v1/workers").await.json()["workers"][0]["snapshots"].clone();
    let all = fleet.engine(0).snapshots().await.unwrap();
    until("the coordinator knows the snapshots", async || known().await == all.len()).await;
    for snapshot in &all {
        fleet.engine(0).remove_snapshot(snapshot).await.unwrap();
    }
    until("the coordinator knows that the snapshots are gone", async || known().await == 0).await;
}

/// The runs of sandboxes that have not settled.
pub(crate) async fn open_runs(fleet: &Fleet) -> Vec<RunSummary> {
    fleet.runs("sandboxes=true").await.into_iter().filter(|run| run.outcome.is_none()).collect()
}

pub(crate) async fn until_open_runs(fleet: &Fleet, count: usize) {
    until(&format!("{count} runs of sandboxes are open"), async || open_runs(fleet).await.len() == count).await;
}

/// A sandbox's record in the store.
pub(crate) async fn record(fleet: &Fleet, sandbox: &Sandbox) -> Value {
    let mut all = fleet.documents("sandbox").await.into_iter().map(|document| document.value);
    all.find(|record| record["id"] == sandbox.id).unwrap()
}

/// Waits until a sandbox's record has the state `running`, `stopped`, `stored` or `ended`.
pub(crate) async fn until_state(fleet: &Fleet, sandbox: &Sandbox, state: &str) {
    let has_state = async || record(fleet, sandbox).await["state"].get(state).is_some();
    until(&format!("the sandbox's record says `{state}`"), has_state).await;
}

/// The run of a running sandbox.
pub(crate) async fn run_of(fleet: &Fleet, sandbox: &Sandbox) -> RunId {
    record(fleet, sandbox).await["state"]["running"]["claim"]["run"].as_str().unwrap().parse().unwrap()
}

/// The times from which snapshots may be deleted.
pub(crate) async fn unwanted(fleet: &Fleet) -> Vec<u64> {
    fleet.documents("unwanted_snapshot").await.iter().map(|it| it.value["from_ms"].as_u64().unwrap()).collect()
}

/// Asserts that the only snapshot is due for deletion, unless the leader has already deleted it.
pub(crate) async fn assert_snapshot_released(fleet: &Fleet) {
    let due = unwanted(fleet).await;
    if due != [0] {
        assert!(due.is_empty(), "{due:?}");
        until("the snapshot is deleted", async || snapshot_count(fleet).await == 0).await;
    }
}

pub(crate) async fn pinned(fleet: &Fleet) -> Vec<Value> {
    let garbage = fleet.post("/v1/gc?dry_run=true", &json!({})).await.ok().json();
    garbage["pinned"].as_array().unwrap().iter().map(|run| run["run"].clone()).collect()
}

/// The actions in the audit log that concern a run, oldest first.
pub(crate) async fn audited(fleet: &Fleet, run: RunId) -> Vec<String> {
    let list = fleet.get("/v1/audit").await.ok().json();
    let entries = list["entries"].as_array().unwrap().iter().rev().filter(|entry| entry["run"] == json!(run));
    entries.map(|entry| entry["action"].as_str().unwrap().to_owned()).collect()
}

/// Gives every pool these rules, which are YAML.
pub(crate) async fn set_policy(fleet: &Fleet, rules: &str) {
    Answer::of(fleet.request(Method::PUT, "/v1/policy").body(format!("pools: {{'*': {rules}}}"))).await.ok();
}

/// Uploads a tar of files under a name, for a `COPY` or a project.
pub(crate) async fn upload(fleet: &Fleet, api: &E2b, name: &str, files: &[(&str, &str)]) {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, path, content.as_bytes()).unwrap();
    }
    let path = upload_path(fleet, api, name).await;
    Answer::of(fleet.anonymous(Method::PUT, &path).body(tar.into_inner().unwrap())).await.ok();
}

pub(crate) async fn upload_path(fleet: &Fleet, api: &E2b, name: &str) -> String {
    let allowed = api.get(&format!("/templates/t/files/{name}")).await.ok().json();
    allowed["url"].as_str().unwrap().strip_prefix(&fleet.url("")).unwrap().to_owned()
}

/// The plan of a template with one `RUN`.
pub(crate) fn running(script: &str) -> Value {
    json!({ "steps": [{ "type": "RUN", "args": [script] }] })
}

/// Asserts that a time is `ahead_ms` from now. The slack is for the time that the test has taken since it was set.
#[track_caller]
pub(crate) fn assert_ahead(at_ms: u64, ahead_ms: u64) {
    let left_ms = at_ms.saturating_sub(wall_ms());
    assert!((ahead_ms - 30_000..=ahead_ms).contains(&left_ms), "{left_ms} ms are left instead of {ahead_ms}");
}
