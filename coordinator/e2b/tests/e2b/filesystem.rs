//! The RPC service `filesystem.Filesystem`.

use longshore_memory_fleet::{Sandbox, frames};
use longshore_supervisor::calls::{Call, Cause, Change, ChangeKind, Entry, EntryKind, FileAction, Reply, Watch};
use serde_json::{Value, json};

use crate::support::{column, entry, last_call, place, reply, start_with_sandbox};

async fn rpc(sandbox: &Sandbox, name: &str, message: Value) -> Value {
    sandbox.rpc(&format!("filesystem.Filesystem/{name}"), &message).await.ok().json()
}

fn change(kind: ChangeKind) -> Change {
    Change { name: "f".to_owned(), kind, entry: None }
}

#[tokio::test]
async fn each_rpc_about_files_is_one_call() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let file = |action| Call::File(place(None, "/p"), action);
    let watch = |recursive, entries| Call::AddWatcher(Watch { place: place(None, "/p"), recursive, entries });
    for (name, message, call) in [
        ("Stat", json!({ "path": "/p" }), file(FileAction::Stat)),
        ("MakeDir", json!({ "path": "/p" }), file(FileAction::MakeDir)),
        ("Move", json!({ "source": "/p", "destination": "/q" }), file(FileAction::Move { to: "/q".to_owned() })),
        ("Remove", json!({ "path": "/p" }), file(FileAction::Remove)),
        ("ListDir", json!({ "path": "/p" }), file(FileAction::List { depth: 1 })),
        ("ListDir", json!({ "path": "/p", "depth": 3 }), file(FileAction::List { depth: 3 })),
        ("CreateWatcher", json!({ "path": "/p", "recursive": true }), watch(true, false)),
        ("CreateWatcher", json!({ "path": "/p", "includeEntry": true }), watch(false, true)),
        ("GetWatcherEvents", json!({ "watcherId": "4" }), Call::TakeChanges(4)),
        ("RemoveWatcher", json!({ "watcherId": "no number" }), Call::RemoveWatcher(0)),
    ] {
        reply(&fleet, [Reply::Done]);
        rpc(&sandbox, name, message).await;
        assert_eq!(last_call(&fleet), call);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_entry_has_its_permissions_as_ls_prints_them_and_only_e2bs_metadata() {
    let (fleet, sandbox) = start_with_sandbox().await;
    reply(&fleet, [Reply::Entry(entry())]);
    let expected = json!({
        "name": "f", "type": "FILE_TYPE_FILE", "path": "/d/f", "size": "12", "mode": 0o751, "permissions": "-rwxr-x--x",
        "owner": "o", "group": "g", "modifiedTime": "1970-01-01T00:00:01.5Z", "symlinkTarget": null,
        "metadata": { "k": "v" },
    });
    assert_eq!(rpc(&sandbox, "Stat", json!({})).await, json!({ "entry": expected }));

    let of = |kind, target: Option<&str>| Reply::Entry(Entry { kind, target: target.map(str::to_owned), ..entry() });
    let directory = EntryKind::Directory;
    reply(&fleet, [of(directory, None), of(directory, Some("t")), of(EntryKind::BrokenLink, Some("t")), Reply::Done]);
    let entries = rpc(&sandbox, "ListDir", json!({})).await["entries"].take();
    assert_eq!(column(&entries, "type"), ["FILE_TYPE_DIRECTORY", "FILE_TYPE_DIRECTORY", "FILE_TYPE_FILE"]);
    assert_eq!(column(&entries, "permissions"), ["drwxr-x--x", "Lrwxr-x--x", "Lrwxr-x--x"]);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_watcher_has_an_id_and_each_change_a_type() {
    use ChangeKind::{Attributes, Created, Removed, Renamed, Written};
    let (fleet, sandbox) = start_with_sandbox().await;
    reply(&fleet, [Reply::Watcher(4)]);
    assert_eq!(rpc(&sandbox, "CreateWatcher", json!({})).await, json!({ "watcherId": "4" }));
    reply(&fleet, [Reply::Changes([Created, Written, Removed, Renamed, Attributes].map(change).into())]);
    let events = rpc(&sandbox, "GetWatcherEvents", json!({})).await["events"].take();
    let types = ["CREATE", "WRITE", "REMOVE", "RENAME", "CHMOD"].map(|name| format!("EVENT_TYPE_{name}"));
    assert_eq!(column(&events, "type"), types);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_watch_streams_its_start_each_change_and_its_error() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let changes = vec![change(ChangeKind::Removed), Change { entry: Some(entry()), ..change(ChangeKind::Created) }];
    reply(&fleet, [Reply::Done, Reply::Changes(changes), Reply::Failed(Cause::NotFound.because("removed"))]);
    let all = frames(sandbox.streaming("filesystem.Filesystem/WatchDir", &json!({ "path": "/d" }))).await;
    let removed = json!({ "filesystem": { "name": "f", "type": "EVENT_TYPE_REMOVE", "entry": null } });
    assert_eq!(all[..2], [json!({ "start": {} }), removed]);
    assert_eq!(all[2]["filesystem"]["entry"]["path"], "/d/f");
    assert_eq!(all[3..], [json!({ "error": { "code": "not_found", "message": "removed" } })]);
    fleet.check_and_stop().await;
}
