//! Transfers of files, also across broken connections.

use std::collections::BTreeMap;

use longshore_memory_fleet::{Frame, Method, Scripted, frames};
use longshore_supervisor::calls::{Call, Cause, Change, ChangeKind, Entry, EntryKind, FileAction, Reply};
use serde_json::json;

use crate::support::{MIB, calls, failed, plain, start};

fn is_read(call: &Call) -> bool {
    matches!(call, Call::File(_, FileAction::Read))
}

fn is_write(call: &Call) -> bool {
    matches!(call, Call::File(_, FileAction::Write { .. }))
}

fn is_list(call: &Call) -> bool {
    matches!(call, Call::File(_, FileAction::List { .. }))
}

fn entry(bytes: u64) -> Reply {
    Reply::Entry(Entry {
        path: "/f".to_owned(),
        kind: EntryKind::File,
        bytes,
        mode: 0,
        owner: String::new(),
        group: String::new(),
        modified_ms: 0,
        target: None,
        attributes: BTreeMap::new(),
    })
}

/// Bytes in which a piece at the wrong offset is noticed.
fn content(bytes: u64) -> Vec<u8> {
    let period: Vec<u8> = (0..=250).collect();
    period.repeat(usize::try_from(bytes).unwrap() / period.len())
}

/// The offsets at which uploads were continued.
fn continued_at(calls: &[Call]) -> Vec<u64> {
    let offset =
        |call: &Call| if let Call::File(_, FileAction::WriteFrom { offset }) = call { Some(*offset) } else { None };
    calls.iter().filter_map(offset).collect()
}

#[tokio::test]
async fn a_broken_download_continues_only_if_the_file_still_begins_with_what_was_delivered() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let data = |text: &str| Frame::Data(text.into());
    for (again, expected) in [
        (vec![data("a"), data("bcde"), data("f")], Some("abcdef")),
        (vec![data("abc")], Some("abc")),
        (vec![data("abXdef")], None),
        (vec![data("abX")], None),
        (vec![data("ab")], None),
    ] {
        let head = vec![Frame::Reply(entry(6))];
        fleet.engine(0).script_next(is_read, Scripted::Frames([head.clone(), vec![data("abc")]].concat()));
        fleet.engine(0).script_next(is_read, Scripted::Frames([head, again, vec![Frame::Reply(Reply::Done)]].concat()));
        let download = async { sandbox.request(Method::GET, "/files?path=/f").send().await?.text().await };
        assert_eq!(download.await.ok().as_deref(), expected);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_broken_upload_sends_its_recent_bytes_again() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let small = content(MIB);
    fleet.engine(0).script_next(is_write, Scripted::BreakAfter(MIB / 2));
    sandbox.write("/small", small.clone()).await.ok();
    assert!(sandbox.read("/small").await.body == small);
    assert!(continued_at(&calls(&fleet)).is_empty(), "all of a small file is still in memory");

    let large = content(8 * MIB);
    fleet.engine(0).script_next(is_write, Scripted::BreakAfter(6 * MIB));
    sandbox.write("/large", large.clone()).await.ok();
    assert!(sandbox.read("/large").await.body == large);
    let [offset] = continued_at(&calls(&fleet))[..] else { panic!("one continuation") };
    assert!((MIB..=4 * MIB).contains(&offset), "{offset}");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_upload_that_cannot_be_continued_is_the_fleets_fault() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let is_continuation = |call: &Call| matches!(call, Call::File(_, FileAction::WriteFrom { .. }));
    fleet.engine(0).reply_next(is_write, failed(Cause::Invalid));
    sandbox.write("/f", "text").await.assert_error(400, "scripted");
    for (cause, status, words) in [(Cause::Invalid, 500, "a transfer broke off"), (Cause::NoSpace, 507, "scripted")] {
        let bytes = content(5 * MIB);
        // The connection breaks within the last frames, so the client has sent its whole request.
        fleet.engine(0).script_next(is_write, Scripted::BreakAfter(bytes.len() as u64));
        fleet.engine(0).reply_next(is_continuation, failed(cause));
        sandbox.write("/f", bytes).await.assert_error(status, words);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_listing_starts_anew_after_each_of_32_breaks_but_not_after_more_or_after_a_failure() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    sandbox.run("mkdir -p /d/a/b").await;
    let list = async || sandbox.rpc("filesystem.Filesystem/ListDir", &json!({ "path": "/d", "depth": 2 })).await;
    let break_off = |times| (0..times).for_each(|_| fleet.engine(0).reply_next(is_list, [entry(1)]));
    break_off(32);
    let listed = list().await.ok().json();
    let paths: Vec<_> = listed["entries"].as_array().unwrap().iter().map(|entry| &entry["path"]).collect();
    assert_eq!(paths, ["/d/a", "/d/a/b"]);
    break_off(33);
    list().await.assert_error(500, "cannot be reached");
    fleet.engine(0).reply_next(is_list, [[entry(1)], failed(Cause::Denied)].concat());
    list().await.assert_error(403, "scripted");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_file_has_at_most_16_gib() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    fleet.engine(0).reply_next(is_read, [entry(16 << 30), Reply::Done]);
    sandbox.read("/f").await.ok();
    fleet.engine(0).reply_next(is_read, [entry((16 << 30) + 1)]);
    sandbox.read("/f").await.assert_error(507, "at most 17179869184 bytes");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_watch_streams_changes_until_something_else_arrives() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let change = Change { name: "f".to_owned(), kind: ChangeKind::Created, entry: None };
    let replies = [Reply::Done, Reply::Changes(vec![change]), Reply::Done];
    fleet.engine(0).reply_next(|call| matches!(call, Call::Watch(_)), replies);
    let all = frames(sandbox.streaming("filesystem.Filesystem/WatchDir", &json!({ "path": "/" }))).await;
    assert_eq!(all[1]["filesystem"]["name"], "f");
    assert_eq!(all[2]["error"]["message"], "the sandbox's response does not match the request");
    fleet.check_and_stop().await;
}
