//! What the tests of all topics share.

use std::io::Write as _;

use flate2::write::GzEncoder;
use longshore_memory_fleet::{Builder, Fleet, Sandbox, Scope};
use longshore_protocol::process::wall_ms;
use longshore_supervisor::calls::{Call, Cause, Entry, EntryKind, Place, Reply};
use serde_json::{Value, json};

pub(crate) const DAY_MS: u64 = 86_400_000;

/// A fleet with one worker. The key `other` belongs to a second tenant, and is only for sandboxes.
pub(crate) fn builder() -> Builder {
    Fleet::builder().sandboxes().token("other", "other", &[Scope::Sandbox])
}

pub(crate) async fn start() -> Fleet {
    builder().start().await
}

pub(crate) async fn start_with_sandbox() -> (Fleet, Sandbox) {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({})).await;
    (fleet, sandbox)
}

/// The last call that a supervisor has got, apart from the pings with which the leader greets a worker.
pub(crate) fn last_call(fleet: &Fleet) -> Call {
    let received = fleet.engine(0).take_received_calls().into_iter();
    received.map(|received| received.call).rfind(|call| *call != Call::Ping).unwrap()
}

/// Scripts the answer to the next call of a client.
pub(crate) fn reply(fleet: &Fleet, replies: impl Into<Vec<Reply>>) {
    fleet.engine(0).reply_next(|call| !matches!(call, Call::Ping | Call::Once { .. }), replies);
}

pub(crate) fn fail(fleet: &Fleet, cause: Cause) {
    reply(fleet, [Reply::Failed(cause.because("scripted"))]);
}

pub(crate) fn place(user: Option<&str>, path: &str) -> Place {
    Place { user: user.map(str::to_owned), path: path.to_owned() }
}

/// A file with one piece of metadata, and one attribute that is none.
pub(crate) fn entry() -> Entry {
    Entry {
        path: "/d/f".to_owned(),
        kind: EntryKind::File,
        bytes: 12,
        mode: 0o4751,
        owner: "o".to_owned(),
        group: "g".to_owned(),
        modified_ms: 1500,
        target: None,
        attributes: [("user.e2b.k", "v"), ("user.else", "w")].map(|(name, value)| (name.into(), value.into())).into(),
    }
}

/// A sandbox's record in the store.
pub(crate) async fn record(fleet: &Fleet, sandbox: &Sandbox) -> Value {
    let mut all = fleet.documents("sandbox").await.into_iter().map(|document| document.value);
    all.find(|record| record["id"] == sandbox.id).unwrap()
}

/// One field of each item of a list.
pub(crate) fn column(list: &Value, key: &str) -> Vec<Value> {
    list.as_array().unwrap_or_else(|| panic!("{list} is no list")).iter().map(|item| item[key].clone()).collect()
}

/// A timestamp of the API in ms since the Unix epoch.
pub(crate) fn millis(timestamp: &Value) -> u64 {
    timestamp.as_str().unwrap().parse::<jiff::Timestamp>().unwrap().as_millisecond().try_into().unwrap()
}

/// Asserts that a time is `ahead_ms` from now. The slack is for the time that the test has taken since it was set.
#[track_caller]
pub(crate) fn assert_ahead(at_ms: u64, ahead_ms: u64) {
    let left_ms = at_ms.saturating_sub(wall_ms());
    assert!((ahead_ms - 30_000..=ahead_ms).contains(&left_ms), "{left_ms} ms are left instead of {ahead_ms}");
}

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}
