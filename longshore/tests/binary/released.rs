//! A state directory that 0.1.0 wrote can be read in full: `tests/released/state`, made with its `longshore run` by
//! `tests/released/make.sh`. So can a directory in each later format.

use std::path::Path;
use std::process::Command;

use longshore_protocol::RunId;
use longshore_test_kit::services;

use crate::harness::{Daemon, Sandbox, exit_code, finish, stderr, stdout};

/// A sandbox with a copy of this fixture as its state directory.
fn opened(fixture: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let state = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(fixture).join("state/.");
    assert!(Command::new("cp").arg("-r").arg(state).arg(sandbox.state()).status().unwrap().success());
    sandbox
}

fn printed(sandbox: &Sandbox, args: &[&str]) -> String {
    let output = finish(sandbox.longshore(args));
    assert_eq!(exit_code(&output), 0, "{args:?}: {}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

#[test]
fn the_runs_of_the_first_release_are_listed_shown_and_replayed() {
    let sandbox = opened("released");
    let text = |args: &[&str]| printed(&sandbox, args);
    let listed = text(&["ls"]);
    assert_eq!(listed.matches("released").count(), 1, "{listed}");
    let shown = text(&["show", "last"]);
    for expected in ["build  ✓ passed", "fails  ✗ exit code 3", "clean  ✓ passed", "after  - skipped because of fails"]
    {
        assert!(shown.contains(expected), "{expected} in {shown}");
    }
    // The expected text is what version 0.1.0 itself printed.
    assert_eq!(text(&["logs", "last"]), include_str!("../released/logs.txt"));
    assert!(text(&["why", "last", "fails"]).contains("it failed with exit status 3"));
    let replayed = text(&["replay", "last"]);
    assert!(replayed.contains("released  same  28 entries"), "{replayed}");
    let id = listed.lines().last().unwrap().split(' ').next().unwrap();
    for name in [id, &id[..8], &id[id.len() - 8..]] {
        assert_eq!(text(&["replay", name]), replayed);
        assert_eq!(text(&["show", name]), shown);
    }
    assert!(text(&["gc", "--keep", "0s", "--dry-run"]).contains("would delete 1 run"));
}

#[test]
fn format_2_has_its_hits_its_pin_and_its_cache_records() {
    let sandbox = opened("format-2");
    assert!(printed(&sandbox, &["gc", "--keep", "0s"]).ends_with("pinned\n\nnothing to delete\n"));
    assert_eq!(std::fs::read_dir(sandbox.state().join("cache")).unwrap().count(), 2, "gc removes unreadable records");
    assert_eq!(printed(&sandbox, &["show"]).matches("✓ cached").count(), 2);
    assert_eq!(printed(&sandbox, &["logs", "last", "test"]), "built\n");
    assert!(printed(&sandbox, &["replay", "last"]).contains("format-2  same"));
}

#[test]
fn format_3_has_its_outputs_its_values_and_its_computed_instances() {
    let sandbox = opened("format-3");
    assert!(printed(&sandbox, &["gc", "--keep", "0s"]).ends_with("pinned\n\nnothing to delete\n"));
    let shown = printed(&sandbox, &["show"]);
    for expected in ["each[part=b]  ✓ passed", "skipped because of its condition", r#"parts=["a", "b"]"#] {
        assert!(shown.contains(expected), "{expected} in {shown}");
    }
    printed(&sandbox, &["get", "last", "each"]);
    assert_eq!(std::fs::read_to_string(sandbox.path("part=b/result")).unwrap(), "built b\n");
    assert!(printed(&sandbox, &["replay", "last"]).contains("format-3  same"));
}

#[test]
fn format_4_has_the_run_of_longshore_up_with_its_label() {
    let sandbox = opened("format-4");
    assert!(printed(&sandbox, &["ls", "--output", "json"]).contains(r#""labels":{"branch":"main"}"#));
    assert_eq!(printed(&sandbox, &["logs", "last", "test"]), "built\n");
    assert!(printed(&sandbox, &["replay", "last"]).contains("format-4  same"));
}

#[test]
fn a_hit_of_a_step_with_a_service_is_replayed_with_and_without_that_image_in_its_key() {
    for fixture in ["format-4/services", "format-5"] {
        let sandbox = opened(fixture);
        assert!(printed(&sandbox, &["show"]).contains("✓ cached"), "{fixture}");
        assert_eq!(printed(&sandbox, &["logs", "last", "test"]), "tested\n");
        assert!(printed(&sandbox, &["replay", "last"]).contains("services  same"), "{fixture}");
    }
}

#[test]
fn a_run_of_longshore_up_has_its_pin_its_output_and_its_log_in_its_own_blobs_and_in_shared_ones() {
    for fixture in ["format-4/up", "format-6"] {
        let sandbox = opened(fixture);
        let check = || {
            assert!(printed(&sandbox, &["gc", "--keep", "0s"]).ends_with("pinned\n\nnothing to delete\n"), "{fixture}");
            assert_eq!(printed(&sandbox, &["logs", "last", "build"]).lines().count(), 200_001, "{fixture}");
            printed(&sandbox, &["get", "last", "build"]);
            assert_eq!(std::fs::read_to_string(sandbox.path("built")).unwrap(), "built\n");
        };
        check();
        printed(&sandbox, &["pin", "last"]);
        assert!(!sandbox.state().join("up/blobs").exists());
        check();
        printed(&sandbox, &["unpin", "last"]);
        assert!(printed(&sandbox, &["gc", "--keep", "0s"]).contains("deleted 1 run"), "{fixture}");
    }
}

#[test]
fn a_run_with_rows_has_its_results_and_the_journal_log_and_outputs_of_each_row() {
    let sandbox = opened("format-7");
    // The outputs of finished rows are referenced only from those rows' packed journals.
    printed(&sandbox, &["pin", "last"]);
    assert!(printed(&sandbox, &["gc", "--keep", "0s"]).ends_with("nothing to delete\n"));
    let records = printed(&sandbox, &["results", "last", "check", "--format", "csv"]);
    let verdicts: Vec<_> = records.lines().map(|line| line.split(',').nth(6).unwrap()).collect();
    assert_eq!(verdicts, ["verdict", "passed", "failed", "passed"]);
    assert!(printed(&sandbox, &["why", "last", "check", "--row", "b"]).contains("it failed with exit status 1"));
    assert_eq!(printed(&sandbox, &["logs", "last", "check#2"]), "2\n");
    printed(&sandbox, &["get", "last", "answer", "--row", "b"]);
    assert_eq!(std::fs::read_to_string(sandbox.path("answer")).unwrap(), "2\n");
    assert!(printed(&sandbox, &["replay", "last"]).contains("rows  same"));
}

#[test]
fn format_8_has_what_was_observed_its_policy_and_its_audit_log() {
    let sandbox = opened("format-8");
    let shown = printed(&sandbox, &["show"]);
    assert!(shown.contains("pids: 8") && shown.contains("other.test:80"), "{shown}");
    assert!(printed(&sandbox, &["replay", "last"]).contains("guards  same"));
    let _up = Daemon::start(sandbox.with_docker(&["up", "--listen", "127.0.0.1:0", "--token", "token"]));
    assert!(printed(&sandbox, &["policy", "show", "--token", "token"]).contains("allow"));
    assert!(printed(&sandbox, &["audit", "--token", "token"]).contains("set_policy"));
}

#[test]
fn format_9_has_the_run_of_a_sandbox_and_its_snapshot() {
    let sandbox = opened("format-9");
    assert!(printed(&sandbox, &["replay", "last"]).contains("sandbox  same"));
    let _up = Daemon::start(sandbox.with_docker(&["up", "--listen", "127.0.0.1:0"]));
    let refused = stderr(&finish(sandbox.longshore(&["sandbox", "create", "kept:other"])));
    assert!(refused.contains("not found") && !refused.contains("image"), "only the tag is unknown: {refused}");
}

#[test]
fn format_10_has_a_repository_with_its_event_and_a_limited_secret() {
    let sandbox = opened("format-10");
    assert!(printed(&sandbox, &["replay", "last"]).contains("ci  same"));
    let _up = Daemon::start(sandbox.with_docker(&["up", "--listen", "127.0.0.1:0"]));
    let shown = printed(&sandbox, &["repo", "show", "format-10"]);
    assert!(shown.contains("ci.yaml  can be started") && shown.contains("ci.yaml: run "), "{shown}");
    assert!(printed(&sandbox, &["secret", "list"]).contains("branch main"));
}

#[test]
fn format_11_has_its_tests_its_allowed_failure_and_its_approval() {
    let sandbox = opened("format-11");
    assert!(printed(&sandbox, &["gc", "--keep", "0s"]).ends_with("nothing to delete\n"));
    let shown = printed(&sandbox, &["show"]);
    assert!(shown.contains("exit code 1, allowed") && shown.contains("app port") && shown.contains("taken"), "{shown}");
    assert!(printed(&sandbox, &["why", "last", "ship"]).contains("the user approved it"));
    assert!(printed(&sandbox, &["replay", "last"]).contains("format-11  same"));
}

#[test]
fn format_12_has_its_updated_sources_and_the_reason_for_its_miss() {
    let sandbox = opened("format-12");
    assert!(printed(&sandbox, &["gc", "--keep", "0s"]).ends_with("nothing to delete\n"));
    assert_eq!(printed(&sandbox, &["logs", "last", "test[n=1]"]), "old\nnew\n");
    assert!(printed(&sandbox, &["why", "last", "patch"]).contains("the new sources changed /src/code"));
    assert!(printed(&sandbox, &["results"]).contains("pass@2"));
    assert!(printed(&sandbox, &["results", "--format", "jsonl"]).contains(r#"{"task":"a","answer":1}"#));
    assert!(printed(&sandbox, &["replay", "last"]).contains("format-12  same"));
}

#[test]
fn format_12_has_its_run_numbers_its_split_step_its_chat_and_its_ended_sandbox() {
    let sandbox = opened("format-12/up");
    assert!(printed(&sandbox, &["replay"]).contains("ci  same"));
    let _up = Daemon::start(sandbox.with_docker(&["up", "--listen", "127.0.0.1:0"]));
    let shown = printed(&sandbox, &["show"]);
    assert!(shown.starts_with("ci #2 ") && shown.contains("test[part=2]  ✗ exit code 1"), "{shown}");
    assert!(printed(&sandbox, &["logs", "last", "test[part=1]"]).contains("0 have no known duration"));
    assert!(printed(&sandbox, &["webhook", "list", "--output", "json"]).contains(r#""format":"slack""#));
    let listed = printed(&sandbox, &["ls", "--sandboxes"]);
    let run = listed.lines().last().and_then(|line| line.split(' ').next()).unwrap();
    assert!(printed(&sandbox, &["logs", run]).contains("#1 $ echo recorded"), "{listed}");
}

#[test]
fn format_12_as_released_has_its_unanswered_rows_its_restart_and_its_large_row() {
    let sandbox = opened("format-12/release");
    let text = |args: &[&str]| printed(&sandbox, args);
    let listed = text(&["ls"]);
    let ids: Vec<_> = listed.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
    let [restart, rows, ci] = ids[..] else { panic!("{listed}") };
    assert_eq!(text(&["replay"]).matches("  same  ").count(), 4, "with the sandbox's run");
    for id in ids {
        text(&["pin", id]);
    }
    text(&["gc", "--keep", "0s"]);

    let shown = text(&["show", ci]);
    assert!(shown.starts_with("ci #1 ") && shown.contains("build  ✓ passed"), "{shown}");
    assert_eq!(text(&["logs", ci, "test"]), "built\n");
    assert_eq!(std::fs::read_dir(sandbox.state().join("cache")).unwrap().count(), 1, "gc removes unreadable records");
    assert_eq!(text(&["show", rows]).matches("skipped because of its condition").count(), 2);
    for (step, reason) in [("input", "is not among the outputs of"), ("value", "uses a value that does not exist")] {
        let record = text(&["results", rows, step, "--format", "jsonl"]);
        assert!(record.contains(r#""verdict":"failed""#) && record.contains(reason), "{record}");
        assert!(text(&["why", rows, step, "--row", "1"]).contains(reason));
    }
    assert!(text(&["results", rows, "large", "--format", "jsonl"]).contains(&"0".repeat(1_100_000)));
    assert!(text(&["why", restart, "test", "--row", "1"]).contains("again, because its files were lost"));
    assert!(text(&["results", restart, "test", "--format", "jsonl"]).contains(r#""attempts":2"#));
}

#[test]
fn format_13_has_its_exported_sources_and_its_part_without_tests() {
    let sandbox = opened("format-13");
    let text = |args: &[&str]| printed(&sandbox, args);
    assert!(text(&["replay", "last"]).contains("format-13  same"));
    assert!(text(&["why", "last", "build"]).contains("all its sources count"));
    let shown = text(&["show", "last"]);
    assert_eq!(shown.matches("skipped because of a part without tests").count(), 1, "{shown}");
    assert_eq!(text(&["logs", "last", "deploy"]), "deployed\n");
}

#[test]
fn format_13_has_its_controls_and_its_retried_row() {
    let sandbox = opened("format-13");
    let text = |args: &[&str]| printed(&sandbox, args);
    let listed = text(&["ls"]);
    let line = listed.lines().find(|line| line.contains("format-13-rows")).unwrap();
    let run = line.split_whitespace().next().unwrap();
    assert!(text(&["replay", run]).contains("format-13-rows  same"));
    assert!(text(&["why", run, "test#3"]).contains("with a control"));
    assert!(text(&["results", run]).contains("50.0% to 75.0%"));
}

#[test]
fn format_14_has_its_log_in_the_database_and_a_fleets_recorded_run() {
    let sandbox = opened("format-14");
    assert_eq!(printed(&sandbox, &["logs", "last", "count"]), "1\n2\n3\n4\n5\n");
    assert!(printed(&sandbox, &["replay", "last"]).contains("format-14  same"));

    let on_fleet = |limits: &[&str], commands: &[&[&str]]| {
        let mut command = sandbox.longshore(&["coordinator", "--listen", "127.0.0.1:0", "--keep-uploads", "0s"]);
        command.args(limits).arg("--state").arg(sandbox.state().join("fleet"));
        command.env("LONGSHORE_AMQP", services::env("LONGSHORE_TEST_AMQP"));
        command.env("LONGSHORE_PREFIX", format!("cli-{}", RunId::new()));
        let coordinator = Daemon::start(command);
        let address = coordinator.ready.split_whitespace().last().unwrap();
        let print = |args: &&[&str]| printed(&sandbox, &[args, &["--coordinator", address][..]].concat());
        commands.iter().map(print).collect::<String>()
    };
    let has_source = || {
        let files =
            Command::new("find").arg(sandbox.state().join("fleet/blobs")).args(["-path", "*/blobs/??/*"]).output();
        !files.unwrap().stdout.is_empty()
    };
    assert_eq!(on_fleet(&[], &[&["gc"], &["logs", "last", "count"]]), "nothing to delete\n1\n2\n3\n4\n5\n");
    assert!(has_source());
    on_fleet(&["--keep", "0s"], &[&["gc"]]);
    assert!(!has_source());
}

#[test]
fn a_missing_damaged_or_outdated_index_is_made_again() {
    let sandbox = opened("format-5");
    let listed = printed(&sandbox, &["ls"]);
    let index = sandbox.state().join("index.json");
    let saved = std::fs::read_to_string(&index).unwrap();
    std::fs::write(&index, saved.replace("services", "from-the-index")).unwrap();
    assert_eq!(printed(&sandbox, &["ls"]).matches("from-the-index").count(), 2, "no store is opened");
    for store in std::fs::read_dir(sandbox.state().join("runs")).unwrap() {
        std::fs::File::open(store.unwrap().path()).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    assert_eq!(printed(&sandbox, &["ls"]), listed);
    std::fs::write(&index, &saved[..saved.len() / 2]).unwrap();
    assert_eq!(printed(&sandbox, &["ls"]), listed);
}
