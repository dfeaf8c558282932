//! A step whose files were lost is rebuilt (P20), and only as many of its ancestors as necessary: retrying a test never
//! repeats a long build.

use std::time::Duration;

use longshore_core::view::{RunOutcome, RunView, StepView};
use longshore_protocol::{ExecutionId, Outcome};
use longshore_tests::engine::{docker, remove_images, snapshots};
use longshore_tests::wait::poll;
use longshore_tests::{Fleet, Run};

#[tokio::test]
async fn retrying_a_test_does_not_repeat_the_build() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let run = fleet
        .submit(
            r#"
name: retry
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: build
    run: |
      sleep 3
      echo built > /built
      echo "built"
  - name: test
    from: build
    retry: 2
    run: |
      cat /built
      echo "written by attempt $LONGSHORE_ATTEMPT" >> /built
      test "$LONGSHORE_ATTEMPT" = 3
"#,
        )
        .await;
    let view = run.settles(RunOutcome::Passed).await;
    let build = step(&view, "build");
    let test = step(&view, "test");
    assert_eq!((build.attempts.len(), build.rebuilds.len()), (1, 0), "{build:#?}");
    assert_eq!(test.attempts.len(), 3, "{test:#?}");
    let failed = |n: usize| test.attempts[n].outcome == Some(Outcome::Failed { exit: 1 });
    assert!(failed(0) && failed(1), "{test:#?}");
    assert_eq!(run.log("test").await, "built\n", "each attempt starts with the files of the build");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: loses files and waits for their rebuild"]
async fn a_lost_container_costs_the_short_steps_since_the_last_commit_and_not_the_build() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    // Seven seconds are more than twenty checkpoints, so the build is committed. The short steps are not.
    let run = fleet
        .submit(
            r#"
name: lost
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: build, run: "sleep 7; echo build > /trail"}
  - {name: short, from: build, run: "echo short >> /trail"}
  - {name: shorter, from: short, run: "echo shorter >> /trail"}
  - name: last
    from: shorter
    run: |
      cat /trail
      echo last >> /trail
      test "$LONGSHORE_ATTEMPT" != 1 || { echo waits; sleep 600; }
"#,
        )
        .await;
    run.prints("last", "waits").await;
    kill_container(&fleet, &run, "last").await;
    let view = run.settles(RunOutcome::Passed).await;

    assert_eq!(run.log("last").await, "build\nshort\nshorter\n", "{view:#?}");
    let build = step(&view, "build");
    assert_eq!((build.attempts.len(), build.rebuilds.len()), (1, 0), "{build:#?}");
    assert!(build.attempts[0].snapshot.is_some(), "committed because it ran long: {build:#?}");
    let short = ["short", "shorter"].map(|name| step(&view, name));
    let ran_ms: u64 = short.iter().filter_map(|step| step.attempts[0].phases).map(|phases| phases.exec_ms).sum();
    // On a slow machine the short steps may run for 6.8 s, which is long enough to justify a commit.
    for step in short.iter().filter(|_| ran_ms < 6_800) {
        assert_eq!((step.attempts.len(), step.rebuilds.len()), (1, 1), "{step:#?}");
        assert!(step.attempts[0].snapshot.is_none(), "a short step is not committed: {step:#?}");
    }
    // The journal shows it too: the build was dispatched only once.
    let entries = fleet.journal_entries(&run.id.to_string()).await;
    let again = [build.execution, ExecutionId::of_rebuild(build.execution, 1)].map(|id| id.to_string());
    let dispatched = entries.iter().filter(|entry| {
        entry["type"] == "dispatched" && entry["execution"].as_str().is_some_and(|id| again.iter().any(|a| a == id))
    });
    assert_eq!(dispatched.count(), 1, "{entries:#?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: loses files and waits for their rebuild"]
async fn p20_the_files_of_a_lost_host_are_rebuilt_elsewhere_and_its_return_changes_nothing() {
    let mut fleet = Fleet::new().worker("one", 1).worker("two", 2).start().await;
    let one = fleet.worker_id("one").await;
    let run = fleet
        .submit(
            r#"
name: elsewhere
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: root, run: "echo root > /made; echo made"}
  - {name: middle, from: root, run: "echo middle >> /made"}
  - name: leaf
    from: middle
    run: |
      cat /made
      echo leaf >> /made
      test "$LONGSHORE_ATTEMPT" != 1 || { echo waits; sleep 600; }
"#,
        )
        .await
        .id;
    fleet.run(run).prints("leaf", "waits").await;
    let owner = fleet.run(run).step("leaf").await.attempts[0].worker.clone().expect("it runs somewhere");
    let victim = if owner == one { "one" } else { "two" };
    fleet.kill_worker(victim).await;

    let view = fleet.run(run).settles(RunOutcome::Passed).await;
    assert_eq!(fleet.run(run).log("leaf").await, "root\nmiddle\n");
    for name in ["root", "middle"] {
        let lost = step(&view, name);
        assert_eq!((lost.attempts.len(), lost.rebuilds.len()), (1, 1), "{lost:#?}");
        assert_eq!(lost.attempts[0].worker.as_ref(), Some(&owner), "its attempt does not change");
        assert_ne!(lost.rebuilds[0].attempts[0].worker.as_ref(), Some(&owner), "rebuilt elsewhere");
    }
    // The settled attempt keeps its log, and the rebuild has its own.
    assert_eq!(fleet.run(run).log("root").await, "made\n");
    let again = step(&view, "root").rebuilds[0].name.clone();
    assert_eq!(fleet.run(run).log_of_rebuild(again.as_str(), 1).await, "made\n");
    // When the old owner returns, it learns that nobody needs its containers: the checker finds none.
    fleet.start_worker(victim).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: loses files and waits for their rebuild"]
async fn p20_a_step_is_rebuilt_when_somebody_removes_its_snapshot() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let run = fleet
        .submit(
            r#"
name: removed
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: parent, run: "echo parent > /made"}
  - {name: holds, run: "while test ! -e /go; do sleep 1; done"}
  - name: child
    from: parent
    needs: [holds]
    matrix: {n: [1, 2, 3]}
    run: cat /made
"#,
        )
        .await;
    // A parent of several children gets a snapshot, from which they start.
    run.until("the parent is committed", |view| step(view, "parent").outcome.is_some()).await;
    let engine = fleet.engine_of("one");
    let snapshot = run.step("parent").await.attempts[0].snapshot.clone().expect("a fork needs a commit");
    remove_images(engine, &[snapshot.as_str()]);
    docker(engine, &["exec", &run.container("holds").await, "touch", "/go"]);

    let view = run.settles(RunOutcome::Passed).await;
    for n in 1..=3 {
        assert_eq!(run.log(&format!("child[n={n}]")).await, "parent\n", "{view:#?}");
    }
    assert_eq!(step(&view, "parent").attempts.len(), 1);
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: loses files and waits for their rebuild"]
async fn p20_a_step_whose_parent_cannot_be_rebuilt_fails_with_infra() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970").as_secs();
    // The parent's command passes only before this time, so the later rebuild fails.
    let until = now + 45;
    let run = fleet
        .submit(&format!(
            r#"
name: once
defaults: {{image: "longshore-test/busybox:latest"}}
steps:
  - name: parent
    run: |
      test "$(date +%s)" -lt {until}
      echo parent > /made
  - name: child
    from: parent
    run: |
      while test "$(date +%s)" -le {until}; do sleep 1; done
      echo waits
      sleep 600
"#
        ))
        .await;
    run.prints("child", "waits").await;
    kill_container(&fleet, &run, "child").await;
    let view = run.settles(RunOutcome::Infra).await;
    let parent = step(&view, "parent");
    let child = step(&view, "child");
    let Some(Outcome::Infra { stage, reason, .. }) = &child.outcome else { panic!("{child:#?}") };
    assert_eq!((stage.to_string().as_str(), reason.contains("lineage")), ("prepare", true), "{child:#?}");
    // The parent passed; the failed rebuild does not change that.
    assert_eq!(parent.outcome, Some(Outcome::Passed), "{parent:#?}");
    assert_eq!(parent.rebuilds[0].outcome, Some(Outcome::Failed { exit: 1 }), "{parent:#?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_snapshot_is_removed_when_the_last_child_has_ended() {
    let mut fleet = Fleet::new().worker("one", 1).start().await;
    let worker = fleet.worker_id("one").await;
    let run = fleet
        .submit(
            r#"
name: fork
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - {name: parent, run: "echo parent > /made"}
  - {name: child, from: parent, matrix: {n: [1, 2, 3, 4]}, run: "cat /made; echo ${{ matrix.n }} > /made"}
"#,
        )
        .await
        .id;
    let view = fleet.run(run).settles(RunOutcome::Passed).await;
    for n in 1..=4 {
        assert_eq!(fleet.run(run).log(&format!("child[n={n}]")).await, "parent\n", "{view:#?}");
    }
    let engine = fleet.engine_of("one").to_owned();
    let repository = format!("longshore/{}:", worker.as_str().to_ascii_lowercase());
    // Workers remove snapshots in the background, and no event announces it.
    let removed = poll(Duration::from_millis(100), || async { snapshots(&engine, &repository).is_empty() }).await;
    assert!(removed, "{:?}", snapshots(&engine, &repository));
    fleet.check_and_stop().await;
}

fn step<'a>(view: &'a RunView, name: &str) -> &'a StepView {
    view.steps.iter().find(|step| step.step.as_str() == name).unwrap_or_else(|| panic!("no step {name} in {view:?}"))
}

/// Kills the container of a step's last attempt, as the kernel or an operator might.
async fn kill_container(fleet: &Fleet, run: &Run<'_>, name: &str) {
    docker(fleet.engine_of("one"), &["kill", &run.container(name).await]);
}
