//! Steps survive a killed worker: they run on under their supervisors, and the restarted worker adopts them (P10, P16).
//! Once a child step has started in its parent's container, that container no longer counts as a copy of the parent's
//! files (P19). If the worker never returns, its containers end by themselves (P17).

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use longshore_core::view::{RunOutcome, StepView};
use longshore_protocol::{Outcome, RunId};
use longshore_tests::actor::{self, Flavour};
use longshore_tests::engine::{belongs_to_worker, containers, docker, running_containers};
use longshore_tests::host::{processes_of, processes_with};
use longshore_tests::process::Process;
use longshore_tests::wait::poll;
use longshore_tests::{Fleet, Rng};

/// Longer than a killed worker is away in these tests. Otherwise its steps would be retried elsewhere.
const LONG_LEASE_SECS: u32 = 60;

#[tokio::test]
#[ignore = "long: kills a worker many times"]
async fn p10_p16_a_step_survives_twenty_kills_of_its_worker_and_its_log_has_every_line_once() {
    let mut rng = Rng::new(Rng::seed());
    let mut fleet = Fleet::new().worker("one", 1).lease_secs(LONG_LEASE_SECS).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let steps = format!("[{{name: counts, image: '{image}', command: [actor, count, '6000', '10']}}]");
    let run = fleet.submit(&format!("{{name: counts, steps: {steps}}}")).await.id;
    fleet.run(run).prints("counts", " 1\n").await;
    let first_seen = containers_of(&fleet, "one", &fleet.run(run).step("counts").await);

    for kill in 1..=20 {
        // Sleep so that the kill comes at a random moment. The worker may be starting, adopting its container,
        // reporting, publishing output, or idle.
        tokio::time::sleep(Duration::from_millis(rng.next() % 800)).await;
        let step = fleet.run(run).step("counts").await;
        assert_eq!(step.outcome, None, "over before kill {kill}: {step:?}");
        fleet.kill_worker("one").await;
        assert_eq!(containers_of(&fleet, "one", &step), first_seen, "after kill {kill}");
        fleet.spawn_worker("one");
    }
    fleet.worker("one").prints("longshore worker: ready").await;

    let run = fleet.run(run);
    run.settles(RunOutcome::Passed).await;
    assert_eq!(counted(&run.log("counts").await), (1..=6000).collect::<Vec<_>>());
    let step = run.step("counts").await;
    assert_eq!(step.attempts.len(), 1, "{step:?}");
    assert_eq!(Some(first_seen), step.attempts[0].container.clone().map(|name| BTreeSet::from([name])));
    let shown = show(&fleet, run.id).await;
    assert!(shown.iter().any(|line| line.contains("counts") && line.contains("passed")), "{shown:#?}");
    // `longshore show` lists the attempts only if there was more than one.
    assert!(!shown.iter().any(|line| line.contains("attempt 1") || line.contains("attempt 2")), "{shown:#?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p16_a_step_that_ends_while_its_worker_is_dead_keeps_its_outcome_and_log() {
    let mut fleet = Fleet::new().worker("one", 1).lease_secs(LONG_LEASE_SECS).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let run = fleet
        .submit(&format!(
            r#"
name: ends-alone
steps:
  - name: ends
    image: "{image}"
    run: |
      actor count 100 10
      echo made > /made
      exit 7
"#
        ))
        .await
        .id;
    fleet.run(run).prints("ends", " 1\n").await;
    fleet.kill_worker("one").await;
    until("the step has ended by itself", || processes_of(&[run]).is_empty()).await;
    fleet.start_worker("one").await;

    let run = fleet.run(run);
    run.settles(RunOutcome::Failed).await;
    let step = run.step("ends").await;
    assert_eq!(step.outcome, Some(Outcome::Failed { exit: 7 }), "{step:?}");
    assert_eq!(step.attempts.len(), 1, "{step:?}");
    assert_eq!(counted(&run.log("ends").await), (1..=100).collect::<Vec<_>>());
    fleet.check_and_stop().await;
}

/// Each step appends its number to a file and checks that its parent's number is the last one. If a child had already
/// run in the same container, the file would have one number too many.
fn chain_of_numbers(steps: usize, rng: &mut Rng) -> String {
    let mut pipeline = "name: trail\ndefaults: {image: 'longshore-test/busybox:latest'}\nsteps:\n".to_owned();
    for n in 0..steps {
        // `fresh` needs a snapshot of the parent, so that kills hit snapshots too.
        let from = if n == 0 { String::new() } else { format!("from: s{}, fresh: {}, ", n - 1, n % 5 == 0) };
        let before = if n == 0 { String::new() } else { (n - 1).to_string() };
        writeln!(
            pipeline,
            "  - {{name: s{n}, {from}run: 'test \"$(tail -n 1 /trail)\" = \"{before}\"; echo {n} >> /trail; \
             usleep {}000; cat /trail'}}",
            rng.below(200)
        )
        .expect("memory");
    }
    pipeline
}

#[tokio::test]
#[ignore = "long: kills a worker many times"]
async fn p19_a_step_sees_only_its_parents_files_when_its_worker_is_killed_at_random_moments() {
    const STEPS: usize = 30;
    let mut rng = Rng::new(Rng::seed());
    let mut fleet = Fleet::new().worker("one", 1).lease_secs(LONG_LEASE_SECS).start().await;
    let run = fleet.submit(&chain_of_numbers(STEPS, &mut rng)).await.id;
    let mut kills = 0;
    while fleet.run(run).view().await.summary.outcome.is_none() && kills < 20 {
        // Sleep so that the kill comes at a random moment.
        tokio::time::sleep(Duration::from_millis(rng.next() % 1_000)).await;
        fleet.kill_worker("one").await;
        kills += 1;
        fleet.spawn_worker("one");
    }
    fleet.worker("one").prints("longshore worker: ready").await;
    assert!(kills > 5, "the chain ended after only {kills} kills");

    let run = fleet.run(run);
    run.settles(RunOutcome::Passed).await;
    let whole: Vec<_> = (0..STEPS).map(|n| format!("{n}\n")).collect();
    assert_eq!(run.log(&format!("s{}", STEPS - 1)).await, whole.concat());
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p19_a_child_runs_once_although_its_worker_is_killed_at_its_first_instruction() {
    let mut fleet = Fleet::new().worker("one", 1).lease_secs(LONG_LEASE_SECS).start().await;
    let run = fleet
        .submit(
            r#"
name: first-instruction
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: parent
    run: echo parent > /made
  - name: child
    from: parent
    run: |
      cat /made
      echo child > /made
      sleep 2
      cat /made
"#,
        )
        .await
        .id;
    let of_child = [format!("LONGSHORE_RUN={run}"), "LONGSHORE_STEP=child".to_owned()];
    until("the child's first process", || !processes_with(&of_child).is_empty()).await;
    fleet.kill_worker("one").await;
    fleet.start_worker("one").await;

    let run = fleet.run(run);
    run.settles(RunOutcome::Passed).await;
    // The child was either adopted or restarted on its parent's rebuilt files. It never restarts on files that it has
    // already changed.
    assert_eq!(run.log("child").await, "parent\nchild\n", "{:#?}", run.view().await);
    assert_eq!(run.step("parent").await.attempts.len(), 1);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p19_a_child_that_died_in_a_parked_container_is_retried_on_its_parents_files() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let run = fleet
        .submit(
            r#"
name: dies
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: parent
    run: echo parent > /made
  - name: child
    from: parent
    run: |
      cat /made
      echo child > /made
      touch /only-the-childs
      ls /only-the-childs /made
      test "$LONGSHORE_ATTEMPT" != 1 || sleep 600
      rm /only-the-childs
"#,
        )
        .await;
    run.prints("child", "/only-the-childs").await;
    docker(fleet.engine_of("one"), &["kill", &run.container("child").await]);

    run.settles(RunOutcome::Passed).await;
    let parent = run.step("parent").await;
    let child = run.step("child").await;
    assert_eq!(run.log("child").await, "parent\n/made\n/only-the-childs\n", "{child:#?}");
    // The parent keeps its one attempt and its log; its files were rebuilt (P20).
    assert_eq!((parent.attempts.len(), parent.rebuilds.len()), (1, 1), "{parent:#?}");
    assert!(matches!(child.attempts[0].outcome, Some(Outcome::Infra { .. })), "{child:#?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: waits until orphaned containers end"]
async fn p17_the_containers_of_a_worker_that_never_returns_end_by_themselves() {
    let mut fleet = Fleet::new().worker("one", 1).args(&["--orphan", "3"]).start().await;
    let worker = fleet.worker_id("one").await;
    let run = fleet
        .submit(
            r#"
name: orphan
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: step
    run: |
      trap '' TERM
      echo started
      sleep 600
"#,
        )
        .await
        .id;
    fleet.run(run).prints("step", "started").await;
    // Wait for four network namespaces: two for the slots and two for kept containers. Until a namespace's container is
    // ready, it does not know how long it may outlive its worker.
    fleet.until_metric("one", "longshore_worker_namespaces", |held| held >= 4.0).await;
    let engine = fleet.engine_of("one").to_owned();
    let prefix = format!("longshore.{worker}.");
    assert!(running_containers(&engine, &prefix).iter().any(|name| !belongs_to_worker(name)), "the step's container");
    fleet.kill_worker("one").await;
    // The step's container must end, and so must the containers that only hold a network namespace.
    let ended = poll(Duration::from_millis(100), || async { running_containers(&engine, &prefix).is_empty() }).await;
    assert!(ended, "still running: {:?}", running_containers(&engine, &prefix));
    assert!(processes_of(&[run]).is_empty());

    // No worker is left to retry the step.
    fleet.run(run).until("its worker's lease has ended", |view| view.steps[0].attempts[0].outcome.is_some()).await;
    fleet.run(run).cancel().await;
    fleet.run(run).settles(RunOutcome::Cancelled).await;
    fleet.check_and_stop().await;
}

/// The containers of a step on the Engine beside a worker.
fn containers_of(fleet: &Fleet, worker: &str, step: &StepView) -> BTreeSet<String> {
    let all = containers(fleet.engine_of(worker), "longshore.");
    all.into_iter().filter(|name| name.contains(&step.execution.to_hex())).collect()
}

/// The numbers in a log of lines `PID NUMBER`, which must all come from one process.
fn counted(log: &str) -> Vec<u32> {
    let lines = log.lines().map(|line| line.split_once(' ').unwrap_or_else(|| panic!("not PID NUMBER: {line:?}")));
    let (pids, numbers): (BTreeSet<&str>, Vec<u32>) =
        lines.map(|(pid, number)| (pid, number.parse::<u32>().expect("a number"))).unzip();
    assert_eq!(pids.len(), 1, "one process: {pids:?}");
    numbers
}

/// The output of `longshore show`.
async fn show(fleet: &Fleet, run: RunId) -> Vec<String> {
    let args = ["show", &run.to_string(), "--coordinator", &fleet.url("")].map(str::to_owned);
    let (code, output) = Process::start("show", &args).exits().await;
    assert_eq!(code, 0, "{output:#?}");
    output
}

/// Polls a condition that has no event. The interval is short, because one test must act as soon as a process starts.
async fn until(what: &str, holds: impl Fn() -> bool) {
    assert!(poll(Duration::from_millis(2), || async { holds() }).await, "not reached: {what}");
}
