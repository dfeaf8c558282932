//! Rows on this machine: `batch`, `results`, and `retry`.

use std::process::Stdio;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{BUSYBOX, Process, Sandbox, ends_with, exit_code, finish, objects, run_id, stderr, stdout};

/// A CSV file as a spreadsheet saves it. One field would clear a terminal.
const TASKS: &str = "\u{feff}id;kind;want\r\na;sum;1\r\nb;sum;2\r\nc;\u{1b}[2J;3\r\nd;\u{1b}[2J;4\r\n";

/// A script that passes for numbers below `$1`.
const CHECK: &str = r#"echo "chatter"; echo "score=$WANT" >> "$LONGSHORE_OUTPUT"
[ "$WANT" -lt "$1" ] || { printf 'too \033[31mlarge\n' >&2; exit 1; }"#;

fn batch(sandbox: &Sandbox, flags: &[&str], below: &str) -> std::process::Command {
    let own = ["batch", "tasks.csv", "--image", BUSYBOX, "--key", "id", "--source", "eval:/eval"];
    let command = ["-e", "WANT=${{ row.want }}", "--", "sh", "/eval/check", below];
    sandbox.with_docker(&[&own, flags, &command].concat())
}

fn records(sandbox: &Sandbox) -> Vec<Value> {
    let lines = stdout(&finish(sandbox.longshore(&["results", "--format", "jsonl"])));
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn column(records: &[Value], field: &str) -> Value {
    records.iter().map(|record| record[field].clone()).collect()
}

/// Whether the text has a line of these words, however they are aligned.
fn has_line(text: &str, words: &str) -> bool {
    text.lines().any(|line| line.split_whitespace().eq(words.split_whitespace()))
}

#[test]
fn a_batch_ends_with_its_summary_and_its_rows_can_be_retried_and_compared() {
    let sandbox = Sandbox::new();
    sandbox.file("tasks.csv", TASKS);
    sandbox.file("eval/check", CHECK);
    let printed = ends_with(0, batch(&sandbox, &["--by", "kind"], "4"));
    let first = run_id(&printed);
    for line in [
        "✓ batch 4 rows: 3 passed, 1 failed",
        "batch 4 3 1 0 75.0% 30.1% to 95.4%",
        "sum 2 2 0 0 100.0% 34.2% to 100.0% 1.5",
        "d exit code 1: too large",
    ] {
        assert!(has_line(&printed, line), "{line}:\n{printed}");
    }
    assert!(!printed.contains("chatter") && !printed.contains('\u{1b}'), "{printed:?}");
    assert_eq!(ends_with(0, sandbox.longshore(&["logs", "--row", "a"])), "chatter\n");
    assert!(ends_with(2, sandbox.longshore(&["logs", "last", "batch"])).contains("--row KEY"));
    assert!(ends_with(2, sandbox.longshore(&["why", "last", "batch#9"])).contains("no row `batch#9` has begun"));
    assert!(ends_with(0, sandbox.longshore(&["show"])).contains("reused"));

    // The run passed, but a row did not.
    assert!(ends_with(2, sandbox.with_docker(&["retry"])).contains("--only failed"));
    ends_with(0, sandbox.with_docker(&["retry", "--only", "failed"]));
    assert_eq!(column(&records(&sandbox), "attempts"), json!([1, 1, 1, 2]));

    let printed = ends_with(1, batch(&sandbox, &["--rows", "b,c,d", "--min-passed", "50%"], "3"));
    assert!(printed.contains("1 of 3 rows passed") && !printed.contains("full log"), "{printed}");
    let changes = objects(&ends_with(0, sandbox.longshore(&["results", "--against", &first, "--output", "json"])));
    assert_eq!(column(&changes, "type"), json!(["change", "compared"]));
    assert_eq!((&changes[0]["now"]["key"], &changes[1]["still_fail"]), (&json!("c"), &json!(1)));

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let unread = sandbox.longshore(&["results", "--format", "csv"]).stdout(Stdio::from(writer)).output().unwrap();
    assert_eq!((exit_code(&unread), stderr(&unread).as_str()), (0, ""));
    assert_eq!((sandbox.all_containers(), sandbox.snapshots()), (Vec::new(), Vec::new()));
}

#[test]
fn a_bad_flag_or_row_is_named_before_anything_runs() {
    let sandbox = Sandbox::new();
    sandbox.file("tasks.csv", "id,want\na,1\nb,2\na,3\n");
    sandbox.file("eval/check", CHECK);
    for (flags, said) in [
        (&["--timeout", "soon"][..], "longshore: --timeout: "),
        (&["--memory", "lots"], "longshore: --memory: "),
        (&["--min-passed", "1"], "longshore: --min-passed: "),
        (&[], "line 4"),
    ] {
        let printed = ends_with(2, batch(&sandbox, flags, "9"));
        assert!(printed.contains(said) && printed.lines().count() == 1, "{printed}");
    }
    assert!(!sandbox.state().exists());
}

#[test]
fn a_row_does_not_wait_for_gpus_that_this_machine_lacks() {
    let sandbox = Sandbox::new();
    sandbox.file("tasks.csv", "id,want\na,0\nb,2\n");
    sandbox.file("eval/check", CHECK);
    let gpus = ["--gpus", "${{ row.want }}"];
    assert!(ends_with(2, batch(&sandbox, &gpus, "9")).contains("this machine was given 0"));
    let printed = ends_with(3, batch(&sandbox, &[&gpus[..], &["--host-gpus", "0"]].concat(), "9"));
    assert!(printed.contains("it has `gpus: 2`, and this machine was given 1"), "{printed}");
    assert_eq!(column(&records(&sandbox), "outcome"), json!(["passed", "infra"]));
}

#[test]
#[ignore = "long: stops a run and waits for the next one"]
fn a_killed_run_goes_on_where_it_was() {
    let sandbox = Sandbox::new();
    // A restarted row counts its attempts from 1 again, so a cache remembers that the test has begun before.
    let key = longshore_protocol::RunId::new();
    let pipeline = format!(
        r#"
name: killed
steps:
  - name: answer
    image: {BUSYBOX}
    for_each: {{range: 6, parallel: 1}}
    run: echo "$LONGSHORE_ROW_KEY" > /key
  - name: test
    from: answer
    caches: [{{path: /seen, key: {key}}}]
    run: |
      if [ "$LONGSHORE_ROW_KEY" = 4 ] && mkdir /seen/4; then sleep 600; fi
      test "$(cat /key)" = "$LONGSHORE_ROW_KEY"
"#
    );
    sandbox.file("p.yaml", &pipeline);
    let mut killed = Process::start(sandbox.with_docker(&["run", "p.yaml", "--output", "json"]));
    // The fourth row has its answer, and its test has begun.
    while !killed.wait_for(r#""step":"test""#).contains(r#""done":3"#) {}
    let has_begun = || stdout(&finish(sandbox.longshore(&["why", "last", "test#4"]))).starts_with("test#4  running");
    assert!((0..2_000).any(|_| has_begun()), "{}", killed.printed);
    killed.signal(Signal::KILL);
    killed.child.wait().unwrap();
    let before = records(&sandbox);
    for command in ["ls", "show", "results"] {
        assert!(ends_with(0, sandbox.longshore(&[command])).contains("longshore retry"), "{command}");
    }

    // Remove the run's containers, to simulate a reboot of the machine.
    ends_with(0, sandbox.with_docker(&["gc"]));
    ends_with(0, sandbox.with_docker(&["retry"]));
    let after = records(&sandbox);
    assert_eq!(column(&after, "outcome"), json!(vec!["passed"; 12]));
    assert!(before.len() >= 6 && before.iter().all(|record| after.contains(record)), "{before:#?}\n{after:#?}");
    assert_eq!((sandbox.all_containers(), sandbox.snapshots()), (Vec::new(), Vec::new()));
}
