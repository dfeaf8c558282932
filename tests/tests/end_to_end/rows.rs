//! Steps with `for_each` on a fleet: every row ends with exactly one result, whatever happens to the run.

use std::fmt::Write as _;

use longshore_core::view::{RunOutcome, RunView};
use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_tests::fan_out::BUSYBOX;
use longshore_tests::gate::GATE;
use serde_json::{Value, json};

/// A value that shows whether a row ran again.
const NONCE: &str = r#"echo "nonce=n$(cat /proc/sys/kernel/random/uuid)" >> "$LONGSHORE_OUTPUT""#;

/// A value that must not be interpreted as a template or as shell code.
const NASTY: &str = "${{ run.id }} $(echo 'x') \"y\"";

#[tokio::test]
async fn each_instance_has_all_rows_and_a_child_continues_each() {
    let fleet = Fleet::new().worker("one", 1).worker("two", 2).with_secrets().start().await;
    fleet.set_secret("TOKEN", "a-secret-token").await;
    let rows = [json!({"id": "a/1", "text": "plain"}), json!({"id": "b, 2", "text": NASTY})];
    let steps = r#"
  - {name: prepare, image: BUSYBOX, run: echo base > log}
  - name: answer
    from: prepare
    matrix: {model: [good, bad]}
    for_each: {file: rows.jsonl, key: id, repeat: 2, min_passed: 0%}
    env: {TEXT: "${{ row.text }}"}
    secrets: [TOKEN]
    outputs: [log]
    run: |
      echo "${{ matrix.model }} $LONGSHORE_ROW_KEY $LONGSHORE_REPEAT" >> log
      echo "token $TOKEN"
      echo "text=$TEXT" >> "$LONGSHORE_OUTPUT"
  - name: test
    from: answer
    run: |
      echo "log=$(xargs < log)" >> "$LONGSHORE_OUTPUT"
      echo "bytes=$(wc -c < log)" >> "$LONGSHORE_OUTPUT"
      if grep -q 'bad b, 2 2' log; then echo wrong answer >&2; exit 7; fi
"#;
    let run = fleet.run(submit(&fleet, steps, &rows, &[]).await);
    run.settles(RunOutcome::Passed).await;

    assert_eq!(
        column(&run.results("answer[model=good]").await, "/values/text"),
        json!(["plain", "plain", NASTY, NASTY])
    );
    let good = run.results("test[model=good]").await;
    let logs = ["base good a/1 1", "base good a/1 2", "base good b, 2 1", "base good b, 2 2"];
    assert_eq!(column(&good, "/values/log"), json!(logs));
    assert_eq!(column(&good, "/values/bytes"), json!([16, 16, 17, 17]));
    assert_eq!(column(&run.results("test[model=bad]").await, "/exit"), json!([0, 0, 0, 7]));

    let id = run.id.to_string();
    let row = ["--row", "b, 2", "--repeat", "2"];
    let cli = async |args: &[&str]| fleet.cli(&[&args[..1], &[id.as_str()], &row, &args[1..]].concat()).await;
    assert_eq!(cli(&["logs", "answer[model=bad]"]).await, "token ***");
    assert_eq!(fleet.cli(&["logs", &id, "test[model=bad]#2.2"]).await, "wrong answer");
    let why = cli(&["why", "test[model=bad]"]).await;
    assert!(why.contains("exit code 7") && why.contains("wrong answer"), "{why}");
    let dir = fleet.dir().join("outputs");
    cli(&["get", "answer[model=bad]", "-o", &dir.display().to_string()]).await;
    assert_eq!(std::fs::read_to_string(dir.join("log")).unwrap(), "base\nbad b, 2 2\n");
    // A failed row's container is reset for reuse instead of being kept. So a debug session has the files from before
    // the row ran, and the row's data.
    let files = cli(&["debug", "test[model=bad]", "--", "sh", "-c", "cat log $LONGSHORE_ROW"]).await;
    assert!(files.contains("base\n{") && files.contains(r#""id":"b, 2""#), "{files}");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn after_an_edit_of_three_rows_only_those_run() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    // Use unique cache keys, because all tests share the Docker Engines.
    let steps = format!(
        r#"
  - name: solve
    image: BUSYBOX
    cache: true
    for_each: {{file: rows.jsonl, key: id, min_passed: 0%}}
    env: {{OF: {}}}
    run: |
      {NONCE}
      test "$LONGSHORE_ROW_KEY" != 4
"#,
        fleet.prefix()
    );
    let mut rows: Vec<Value> = (1..=7).map(|id| json!({"id": id, "text": "old"})).collect();
    let first = fleet.run(submit(&fleet, &steps, &rows, &[]).await);
    first.settles(RunOutcome::Passed).await;
    for edited in [0, 2, 5] {
        rows[edited]["text"] = "new".into();
    }
    rows.reverse();
    let second = fleet.run(submit(&fleet, &steps, &rows, &[]).await);
    second.settles(RunOutcome::Passed).await;

    let before = first.results("solve").await;
    let mut ran = second.results("solve").await;
    ran.retain(|record| before.iter().all(|old| old["values"] != record["values"]));
    assert_eq!(column(&ran, "/key"), json!(["6", "3", "1"]));
    assert_eq!(second.step("solve").await.rows.unwrap().counts.cached, 4);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_unscored_row_is_retried_and_is_no_failure() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let steps = r#"
  - name: ask
    image: BUSYBOX
    for_each: rows.jsonl
    run: |
      if [ "$LONGSHORE_ROW_KEY $LONGSHORE_ATTEMPT" = "2 1" ]; then echo unscored=429 >> "$LONGSHORE_OUTPUT"; exit 1; fi
"#;
    let run = fleet.run(submit(&fleet, steps, &numbered(3), &["--limit", "2"]).await);
    run.settles(RunOutcome::Passed).await;
    assert_eq!(column(&run.results("ask").await, "/attempts"), json!([1, 2]));
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: interrupts a run of many rows"]
async fn a_cancel_leaves_one_result_for_each_row_and_a_retry_goes_on() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let steps = format!(
        r#"
  - name: list
    image: BUSYBOX
    run: printf 'id\na\nb\nc\nd\ne\n' > rows.csv
    outputs: [rows.csv]
  - name: solve
    image: BUSYBOX
    for_each: {{step: list, file: rows.csv, key: id, parallel: 1}}
    run: |
      if [ "$LONGSHORE_ROW_KEY" = c ]; then {GATE}; fi
      {NONCE}
"#
    );
    let run = fleet.run(submit(&fleet, &steps, &[], &[]).await);
    run.until("two results", |view| results(view) == 2).await;
    run.cancel().await;
    run.settles(RunOutcome::Cancelled).await;
    let cancelled = run.results("solve").await;
    assert_eq!(column(&cancelled, "/key"), json!(["a", "b", "c", "d", "e"]));
    assert_eq!(column(&cancelled, "/outcome"), json!(["passed", "passed", "cancelled", "cancelled", "cancelled"]));

    run.retry(&[]).await;
    run.open_gate("solve#3").await;
    run.settles(RunOutcome::Passed).await;
    let all = run.results("solve").await;
    assert_eq!((column(&all, "/outcome"), &all[..2]), (json!(vec!["passed"; 5]), &cancelled[..2]));
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: interrupts a run of many rows"]
async fn after_a_kill_of_the_coordinator_no_finished_row_runs_again() {
    let mut fleet = Fleet::new().worker("one", 1).lease_secs(60).start().await;
    let steps = format!(
        r#"
  - {{name: prepare, image: BUSYBOX, run: "true"}}
  - name: solve
    from: prepare
    for_each: {{file: rows.jsonl, parallel: 1}}
    run: |
      if [ "$LONGSHORE_ROW_KEY" = 5 ]; then {GATE}; fi
      {NONCE}
"#
    );
    let id = submit(&fleet, &steps, &numbered(10), &[]).await;
    fleet.run(id).until("four results", |view| results(view) == 4).await;
    let before = fleet.run(id).results("solve").await;
    fleet.kill_coordinator().await;
    fleet.start_coordinator().await;
    let run = fleet.run(id);
    run.open_gate("solve#5").await;
    run.settles(RunOutcome::Passed).await;

    let after = run.results("solve").await;
    assert_eq!((before.len(), &before[..]), (4, &after[..4]));
    assert_eq!(column(&after, "/attempts"), json!(vec![1; 10]));
    let replayed = fleet.cli(&["replay", "--state", &fleet.coordinator_state().display().to_string()]).await;
    assert!(replayed.contains("same"), "{replayed}");
    fleet.check_and_stop().await;
}

/// Runs `longshore submit` for these steps, with the rows in `rows.jsonl`.
async fn submit(fleet: &Fleet, steps: &str, rows: &[Value], flags: &[&str]) -> RunId {
    let mut lines = String::new();
    for row in rows {
        writeln!(lines, "{row}").unwrap();
    }
    std::fs::write(fleet.dir().join("rows.jsonl"), lines).unwrap();
    let pipeline = format!("name: rows\ndefaults: {{workdir: /work}}\nsteps:{steps}");
    let file = fleet.write_pipeline("rows", &pipeline.replace("BUSYBOX", &format!("{BUSYBOX:?}")));
    let (run, submit) = fleet.submit_by_command(&file, flags);
    let (code, output) = submit.exits().await;
    assert_eq!(code, 0, "longshore submit: {}", output.join("\n"));
    run
}

fn numbered(count: u32) -> Vec<Value> {
    (1..=count).map(|n| json!({ "n": n })).collect()
}

/// How many results the last step has.
fn results(view: &RunView) -> u64 {
    view.steps.last().and_then(|step| step.rows.as_ref()).map_or(0, |rows| rows.counts.results())
}

/// One field of each record.
fn column(records: &[Value], pointer: &str) -> Value {
    records.iter().map(|record| record.pointer(pointer).cloned().unwrap_or_default()).collect()
}
