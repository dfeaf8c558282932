//! Calls and commands, also while connections break and workers restart.

use longshore_memory_fleet::{Frame, Scripted, frames, output_of, until};
use longshore_supervisor::calls::{Call, Cause, Reply, Which};
use serde_json::json;

use crate::support::{builder, calls, failed, is_start, plain, start, starts};

const HANG_UP: Scripted = Scripted::Frames(Vec::new());

fn is_once(call: &Call) -> bool {
    matches!(call, Call::Once { .. })
}

fn is_make_dir(call: &Call) -> bool {
    matches!(call, Call::File(..))
}

#[tokio::test]
async fn a_command_runs_once_and_loses_no_output_while_its_worker_restarts() {
    let mut fleet = start().await;
    let sandbox = plain(&fleet).await;
    let script = "echo one; echo started >> /tmp/starts; await go; echo two; echo oops >&2";
    let command = tokio::spawn(frames(sandbox.starting(script)));
    until("the command has started", async || sandbox.read("/tmp/starts").await.status == 200).await;
    fleet.stop_worker(0).await;
    let waiting = tokio::spawn(frames(sandbox.starting("echo waited")));
    fleet.engine(0).raise("go");
    fleet.start_worker(0).await;

    let all = command.await.unwrap();
    assert_eq!((output_of(&all, "stdout").as_str(), output_of(&all, "stderr").as_str()), ("one\ntwo\n", "oops\n"));
    assert_eq!(output_of(&waiting.await.unwrap(), "stdout"), "waited\n");
    assert_eq!(sandbox.read("/tmp/starts").await.text(), "started\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_broken_stream_continues_behind_its_output_and_its_gaps() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let started = Frame::Reply(Reply::Started { pid: 7, has_terminal: false });
    let output = [Frame::Data(b"abc".to_vec()), Frame::Reply(Reply::Gap(200 << 20)), Frame::Stderr(b"de".to_vec())];
    fleet.engine(0).script_next(is_start, Scripted::Frames([&[started], &output[..]].concat()));
    let all = frames(sandbox.starting("true")).await;
    assert_eq!(all.last().unwrap()["error"]["message"], "no such process");
    assert_eq!(calls(&fleet).last(), Some(&Call::Attach { process: Which::Pid(7), from: (200 << 20) + 5 }));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_command_is_tried_again_with_the_same_key_and_the_next_one_gets_another() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    fleet.engine(0).script_next(is_start, HANG_UP);
    assert_eq!(sandbox.run("echo first").await, "first\n");
    assert_eq!(sandbox.run("echo second").await, "second\n");
    let [first, again, second] = &starts(&fleet)[..] else { panic!("three tries") };
    assert_eq!(first, again);
    assert_ne!(first.key, second.key);
    assert_eq!(first.logged_max, None);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_call_that_is_not_idempotent_is_repeated_only_under_its_key() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let engine = fleet.engine(0);
    let make_dir = async |path: &str| sandbox.rpc("filesystem.Filesystem/MakeDir", &json!({ "path": path })).await;
    calls(&fleet);
    engine.script_next(is_make_dir, HANG_UP);
    make_dir("/a").await.ok();
    let keyed: Vec<_> = calls(&fleet).into_iter().filter(is_once).collect();
    assert!(keyed.len() == 2 && keyed[0] == keyed[1], "{keyed:?}");

    // An older supervisor knows no keys.
    engine.reply_next(is_once, failed(Cause::Invalid));
    make_dir("/b").await.ok();
    engine.reply_next(is_once, failed(Cause::Invalid));
    engine.script_next(is_make_dir, HANG_UP);
    make_dir("/c").await.assert_error(500, "the connection to its worker was lost (w0)");

    engine.reply_next(is_once, failed(Cause::TooMany));
    make_dir("/d").await.assert_error(429, "scripted");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_call_is_repeated_only_after_a_failure_that_may_pass() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let dozing = fleet.e2b().create(&json!({ "autoPause": true, "autoResume": { "enabled": true } })).await;
    for (target, cause, status, tries) in [
        (&sandbox, Cause::Gone, 200, 2),
        (&sandbox, Cause::Paused, 502, 1),
        (&sandbox, Cause::Denied, 403, 1),
        (&dozing, Cause::Paused, 200, 2),
        (&dozing, Cause::Denied, 403, 1),
    ] {
        let is_meant = |call: &Call| *call == Call::Processes;
        calls(&fleet);
        fleet.engine(0).reply_next(is_meant, failed(cause));
        let answer = target.rpc("process.Process/List", &json!({})).await;
        let got = answer.status.as_u16();
        assert_eq!((got, calls(&fleet).into_iter().filter(is_meant).count()), (status, tries), "{cause:?}");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_reply_that_does_not_fit_its_call_is_an_error() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let started = Reply::Started { pid: 0, has_terminal: false };
    for replies in [vec![Reply::Done], vec![started, Reply::Done]] {
        fleet.engine(0).reply_next(is_start, replies);
        let all = frames(sandbox.starting("true")).await;
        assert_eq!(all.last().unwrap()["error"]["message"], "the sandbox's response does not match the request");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_command_says_that_its_sandbox_was_killed() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let holding = fleet.engine(0).hold("started");
    let command = tokio::spawn(frames(sandbox.starting("await never")));
    holding.reached().await;
    sandbox.kill().await.ok();
    let all = command.await.unwrap();
    assert!(all[0]["error"]["message"].as_str().unwrap().ends_with("(killed)"), "{all:?}");
    drop(holding);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn only_the_main_container_records_its_commands() {
    let fleet = builder().sandboxes_with(|config| config.history = 5).start().await;
    let sandbox = fleet.e2b().create(&json!({ "longshore": { "services": { "db": { "image": "db" } } } })).await;
    sandbox.run("true").await;
    sandbox.service("db").run("true").await;
    assert_eq!(starts(&fleet).iter().map(|start| start.logged_max).collect::<Vec<_>>(), [Some(5), None]);
    fleet.check_and_stop().await;
}
