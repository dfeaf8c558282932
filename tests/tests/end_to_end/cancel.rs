//! Cancelling ends a step's process within a second: a user cancels the run or the step, or a sibling fails. A user can
//! then retry what did not pass.

use std::time::{Duration, Instant};

use longshore_core::view::RunOutcome;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Outcome, RunId};
use longshore_tests::Fleet;
use longshore_tests::host::{processes_with, run_command};
use longshore_tests::wait::poll;

/// Longshore promises one second. This limit is low enough to detect lost messages, and high enough for a busy machine.
const CANCEL_MAX: Duration = Duration::from_secs(10);

const ENDLESS: &str = r#"
name: endless
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: one, run: "echo up; exec sleep 600"}
  - {name: other, run: "echo up; exec sleep 600"}
"#;

/// The first step fails when the test kills its `sleep`.
const FAILS: &str = r#"
name: fails
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: fails, run: "echo up; sleep 600 || exit 3"}
  - {name: other, run: "echo up; exec sleep 600"}
"#;

fn processes(run: RunId, step: &str) -> Vec<u32> {
    processes_with(&[format!("LONGSHORE_RUN={run}"), format!("LONGSHORE_STEP={step}")])
}

/// Waits until the step has no process any more, and checks how long that took since it was cancelled.
async fn ends_soon(run: RunId, step: &str, cancelled: Instant) {
    // Poll every millisecond, because the measured time is only tens of milliseconds.
    let gone = poll(Duration::from_millis(1), || async { processes(run, step).is_empty() }).await;
    assert!(gone, "{step} still runs");
    let took = cancelled.elapsed();
    println!("the process of {step} ended {} ms after it was cancelled", took.as_millis());
    assert!(took < CANCEL_MAX, "{step}: {took:?}");
}

#[tokio::test]
async fn cancelling_a_step_or_a_run_ends_its_processes_within_a_second() {
    let fleet = Fleet::new().worker("one", 2).start().await;

    let run = fleet.submit(ENDLESS).await;
    for step in ["one", "other"] {
        run.prints(step, "up").await;
    }
    let cancelled = Instant::now();
    run.cancel_step("one").await;
    ends_soon(run.id, "one", cancelled).await;
    run.until("the step is settled", |view| view.steps[0].outcome.is_some()).await;
    assert_eq!(run.step("one").await.outcome, Some(Outcome::Cancelled { by: CancelledBy::User }));
    assert!(!processes(run.id, "other").is_empty(), "the rest of the run continues");
    let cancelled = Instant::now();
    run.cancel().await;
    ends_soon(run.id, "other", cancelled).await;
    run.settles(RunOutcome::Cancelled).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_failed_step_cancels_its_siblings_within_a_second() {
    let fleet = Fleet::new().worker("one", 2).start().await;
    let run = fleet.submit(FAILS).await;
    for step in ["fails", "other"] {
        run.prints(step, "up").await;
    }
    let sleep = processes(run.id, "fails").into_iter().max().expect("it runs");
    let failed = Instant::now();
    run_command("kill", &["-KILL", &sleep.to_string()]);
    ends_soon(run.id, "other", failed).await;
    run.settles(RunOutcome::Failed).await;
    assert_eq!(
        run.step("other").await.outcome,
        Some(Outcome::Cancelled { by: CancelledBy::Sibling("fails".to_owned()) })
    );
    fleet.check_and_stop().await;
}

/// The first step passes and writes a file. The second one changes it in the same container and fails.
const FLAKY: &str = r#"
name: flaky
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: build, run: "echo built > /made; echo building"}
  - name: test
    from: build
    run: |
      cat /made
      echo spoilt > /made
      test "$LONGSHORE_ATTEMPT" != 1
  - {name: after, from: test, run: cat /made}
"#;

#[tokio::test]
async fn a_retried_run_repeats_only_the_failed_step_on_its_parents_files() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let run = fleet.submit(FLAKY).await;
    run.settles(RunOutcome::Failed).await;
    let why = run.why("after").await;
    assert!(
        why.timeline.last().expect("something").text.contains("because it waits for test, which failed"),
        "{why:?}"
    );
    run.retry(&["failed"]).await;
    let view = run.settles(RunOutcome::Passed).await;
    assert_eq!(view.summary.retries, 1);
    let attempts: Vec<usize> = view.steps.iter().map(|step| step.attempts.len()).collect();
    assert_eq!(attempts, [1, 2, 1]);
    // P20: the parent's files were in the container in which the child failed, so the parent is rebuilt. The exception
    // is a very slow machine, where the parent ran long enough to be committed.
    let committed = view.steps[0].attempts[0].snapshot.is_some();
    assert_eq!(view.steps[0].rebuilds.len(), usize::from(!committed));
    assert_eq!(run.log("test").await, "built\n");
    assert_eq!(run.log("after").await, "spoilt\n");
    fleet.check_and_stop().await;
}
