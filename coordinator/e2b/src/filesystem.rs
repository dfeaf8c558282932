//! Implements E2B's RPC service `filesystem.Filesystem`.

use std::collections::BTreeMap;

use axum::http::Method;
use axum::response::Response;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_supervisor::calls::{Call, Change, ChangeKind, Entry, EntryKind, FileAction, Reply, Watch};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::Refusal;
use crate::inside::Inside;
use crate::rpc::{self, Rpc};
use crate::timestamp;

/// A file's metadata is stored in extended attributes with this prefix.
pub(crate) const METADATA_PREFIX: &str = "user.e2b.";

/// The fields of all requests to this service.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Message {
    #[serde(alias = "source")]
    path: String,
    destination: String,
    depth: u32,
    recursive: bool,
    include_entry: bool,
    watcher_id: String,
}

pub(crate) async fn serve(inside: Inside, name: &str, rpc: Rpc) -> Result<Response, Refusal> {
    let Message { path, destination, depth, recursive, include_entry, watcher_id } = rpc.parse()?;
    let place = inside.place(path);
    let Inside { sandboxes, sandbox, .. } = inside;
    let watch = |place| Watch { place, recursive, entries: include_entry };
    // Map an invalid id to 0, which matches no watcher.
    let watcher = watcher_id.parse().unwrap_or(0);
    let call = match name {
        "Stat" => Call::File(place, FileAction::Stat),
        "MakeDir" => Call::File(place, FileAction::MakeDir),
        "Move" => Call::File(place, FileAction::Move { to: destination }),
        "Remove" => Call::File(place, FileAction::Remove),
        "CreateWatcher" => Call::AddWatcher(watch(place)),
        "GetWatcherEvents" => Call::TakeChanges(watcher),
        "RemoveWatcher" => Call::RemoveWatcher(watcher),
        "ListDir" => {
            let entries = sandboxes.list(&sandbox, place, depth.max(1)).await?;
            return Ok(rpc::answer(json!({ "entries": entries.iter().map(info).collect::<Value>() })));
        }
        "WatchDir" => {
            let events = sandboxes.watch(sandbox, watch(place)).await.map(|changes| {
                let each = changes.map_ok(|all| stream::iter(all).map(|it| Ok(json!({ "filesystem": event(&it) }))));
                let all = stream::iter([Ok(json!({ "start": {} }))]).chain(each.map_err(Refusal::from).try_flatten());
                rpc::within(rpc.timeout_ms, all)
            });
            return Ok(rpc::stream(events.map_err(Refusal::from), json!({ "keepalive": {} })));
        }
        _ => return Err(Refusal::not_served(&Method::POST, &format!("/filesystem.Filesystem/{name}"))),
    };
    Ok(rpc::answer(match sandboxes.call(&sandbox, &call).await? {
        Reply::Entry(entry) => json!({ "entry": info(&entry) }),
        Reply::Watcher(number) => json!({ "watcherId": number.to_string() }),
        Reply::Changes(changes) => json!({ "events": changes.iter().map(event).collect::<Value>() }),
        _ => json!({}),
    }))
}

fn info(entry: &Entry) -> Value {
    let (kind, letter) = match entry.kind {
        EntryKind::File => ("FILE_TYPE_FILE", '-'),
        EntryKind::Directory => ("FILE_TYPE_DIRECTORY", 'd'),
        // Report a broken link as a file, because SDKs leave out entries whose type they do not know.
        EntryKind::BrokenLink => ("FILE_TYPE_FILE", 'L'),
    };
    let bits = "rwxrwxrwx"
        .chars()
        .zip((0..9).rev())
        .map(|(letter, bit)| if entry.mode >> bit & 1 == 1 { letter } else { '-' });
    json!({
        "name": name_of(entry),
        "type": kind,
        "path": entry.path,
        "size": entry.bytes.to_string(),
        "mode": entry.mode & 0o777,
        "permissions": std::iter::once(if entry.target.is_some() { 'L' } else { letter }).chain(bits).collect::<String>(),
        "owner": entry.owner,
        "group": entry.group,
        "modifiedTime": timestamp(entry.modified_ms),
        "symlinkTarget": entry.target,
        "metadata": metadata_of(entry),
    })
}

pub(crate) fn name_of(entry: &Entry) -> &str {
    entry.path.rsplit('/').next().unwrap_or_default()
}

pub(crate) fn metadata_of(entry: &Entry) -> BTreeMap<&str, &str> {
    entry
        .attributes
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(METADATA_PREFIX)?, value.as_str())))
        .collect()
}

fn event(change: &Change) -> Value {
    let kind = match change.kind {
        ChangeKind::Created => "EVENT_TYPE_CREATE",
        ChangeKind::Written => "EVENT_TYPE_WRITE",
        ChangeKind::Removed => "EVENT_TYPE_REMOVE",
        ChangeKind::Renamed => "EVENT_TYPE_RENAME",
        ChangeKind::Attributes => "EVENT_TYPE_CHMOD",
    };
    json!({ "name": change.name, "type": kind, "entry": change.entry.as_ref().map(info) })
}
