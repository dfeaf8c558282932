//! The cache and the cleanup of `longshore run`, with a real Docker Engine.

use longshore_engine::prelude::*;
use longshore_protocol::SnapshotId;

use crate::harness::{BUSYBOX, Sandbox, exit_code, finish, objects, on_engine, run_id, stderr, stdout};

/// `build` prints a new id each time that it runs, and `use` prints the one in its files.
fn project(cache: &str, lines: u32) -> Sandbox {
    let sandbox = Sandbox::new();
    std::fs::create_dir(sandbox.path("src")).unwrap();
    sandbox.file("src/lock", "1");
    sandbox.file("src/code", "1");
    let text = format!(
        "name: t
steps:
  - name: build
    image: {BUSYBOX}
    sources: [{{path: src, target: /src}}]
    cache: {cache}
    run: tee /id </proc/sys/kernel/random/uuid; seq {lines}
  - {{name: use, from: build, run: cat /id}}
"
    );
    sandbox.file("p.yaml", &text);
    sandbox
}

fn text(sandbox: &Sandbox, args: &[&str]) -> String {
    let output = finish(sandbox.with_docker(args));
    assert_eq!(exit_code(&output), 0, "{args:?}: {}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

/// Runs the pipeline, and returns the id in the files of `build`.
fn built(sandbox: &Sandbox, flags: &[&str]) -> String {
    text(sandbox, &[&["run", "p.yaml"], flags].concat());
    text(sandbox, &["logs", "last", "use", "--tail", "1"])
}

fn snapshots(sandbox: &Sandbox) -> Vec<SnapshotId> {
    let all = objects(&text(sandbox, &["--output", "json", "snapshots"]));
    let own = all.iter().filter(|snapshot| snapshot["kept_by"]["step"] == "build");
    own.map(|snapshot| SnapshotId(snapshot["snapshot"].as_str().unwrap().to_owned())).collect()
}

fn delete_all(sandbox: &Sandbox) -> String {
    text(sandbox, &["gc", "--keep", "0s"])
}

#[test]
fn a_step_runs_again_when_its_sources_change_or_with_no_cache() {
    let sandbox = project("true", 1);
    let first = built(&sandbox, &[]);
    std::fs::File::open(sandbox.path("src/code")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(built(&sandbox, &[]), first, "times do not count");
    sandbox.file("src/code", "2");
    let changed = built(&sandbox, &[]);
    assert_ne!(changed, first);
    let forced = built(&sandbox, &["--no-cache"]);
    assert_ne!(forced, changed);
    assert_eq!(built(&sandbox, &[]), forced);
    delete_all(&sandbox);
}

#[test]
fn with_files_only_those_count() {
    let sandbox = project("{files: [src/lock], ttl: 1d}", 1);
    let first = built(&sandbox, &[]);
    sandbox.file("src/code", "2");
    assert_eq!(built(&sandbox, &[]), first);
    sandbox.file("src/lock", "2");
    assert_ne!(built(&sandbox, &[]), first);
    delete_all(&sandbox);
}

#[test]
fn a_hit_has_the_whole_log_also_after_the_run_that_made_it_is_deleted() {
    let sandbox = project("true", 400_000);
    let first = run_id(text(&sandbox, &["run", "p.yaml"]).lines().next().unwrap());
    let log = text(&sandbox, &["logs", "last", "build"]);
    built(&sandbox, &[]);
    assert!(text(&sandbox, &["gc", "--keep-bytes", "1KiB"]).contains(&first));
    assert!(!sandbox.state().join("blobs/logs").join(&first).exists());

    assert!(log.starts_with(&built(&sandbox, &[])));
    assert!(text(&sandbox, &["logs", "last", "build"]) == log, "the logs differ");
    assert!(text(&sandbox, &["show"]).contains(&format!("from run {first}")));
    assert!(text(&sandbox, &["why", "last", "build"]).contains(&format!("build of run {first} is an equal step")));
    text(&sandbox, &["replay"]);
    delete_all(&sandbox);
}

#[test]
fn a_cached_snapshot_that_was_removed_is_rebuilt_once() {
    let sandbox = project("true", 1);
    let first = built(&sandbox, &[]);
    let snapshot = snapshots(&sandbox).remove(0);
    on_engine(async |engine| engine.remove_snapshot(&snapshot).await.unwrap());
    let rebuilt = built(&sandbox, &[]);
    assert_ne!(rebuilt, first);
    assert_eq!(built(&sandbox, &[]), rebuilt);
    delete_all(&sandbox);
}

#[test]
fn a_run_and_its_snapshot_stay_while_it_is_pinned_and_after_a_dry_run() {
    let sandbox = project("true", 1);
    built(&sandbox, &[]);
    text(&sandbox, &["pin", "last"]);
    assert!(delete_all(&sandbox).ends_with("nothing to delete\n"));
    text(&sandbox, &["unpin", "last"]);
    assert!(text(&sandbox, &["gc", "--keep", "0s", "--dry-run"]).contains("would delete 1 run"));
    let snapshot = snapshots(&sandbox).remove(0);

    assert!(delete_all(&sandbox).contains("1 snapshot"));
    assert!(!on_engine(async |engine| engine.snapshot_exists(&snapshot).await.unwrap()));
    for dir in ["runs", "cache", "locks"] {
        assert_eq!(std::fs::read_dir(sandbox.state().join(dir)).unwrap().count(), 0, "{dir}");
    }
}

#[test]
fn the_state_directory_cleans_itself() {
    let sandbox = project("false", 1);
    for _ in 0..3 {
        built(&sandbox, &["--keep", "0s"]);
    }
    assert_eq!(objects(&text(&sandbox, &["--output", "json", "ls"])).len(), 1);
}

#[test]
fn a_record_whose_outputs_are_gone_is_a_miss() {
    let sandbox = Sandbox::new();
    let steps = "[{name: a, cache: true, outputs: [/id], run: 'cat /proc/sys/kernel/random/uuid > /id'}, \
                 {name: b, inputs: [{from: a, target: /in}], run: cat /in/id}]";
    sandbox.file("p.yaml", &format!("{{name: p, defaults: {{image: '{BUSYBOX}'}}, steps: {steps}}}"));
    let seen = || {
        text(&sandbox, &["run", "p.yaml"]);
        text(&sandbox, &["logs", "last", "b"])
    };
    let first = seen();
    assert_eq!(seen(), first);
    let shown = objects(&text(&sandbox, &["--output", "json", "show"]));
    let blob = shown[0]["steps"][0]["outputs"]["files"]["blob"].as_str().unwrap();
    std::fs::remove_file(sandbox.state().join("blobs").join(&blob[..2]).join(blob)).unwrap();
    let second = seen();
    assert_ne!(second, first);
    assert_eq!(seen(), second);
}
