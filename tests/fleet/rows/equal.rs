//! Identical steps run only once, whether they are submitted at the same time or one after the other.

use std::time::{Duration, Instant};

use longshore_core::view::RunOutcome;
use longshore_protocol::RunId;
use longshore_tests::fan_out::{BUSYBOX, FanOut, nothing_ran_twice, starts_by_worker};
use longshore_tests::gate::GATE;
use longshore_tests::host::processes_of;
use longshore_tests::process::Process;

use crate::engines;
use crate::scenario::{MOVE, Scenario, hosts};

/// Ten times the delay that a user would still consider immediate.
const AT_ONCE: Duration = Duration::from_secs(10);

/// A run and its `submit --watch`.
struct Watched {
    run: RunId,
    watch: Process,
}

pub(super) async fn at_once() -> String {
    let (scenario, leader, follower) = leader_and_follower().await;
    let executed = leader.run;
    let followed = follower.run;
    scenario.fleet.run(executed).open_gate("prepare").await;
    passes_with_the_log_of(&scenario, leader, executed).await;
    passes_with_the_log_of(&scenario, follower, executed).await;
    let why = scenario.why_says(followed, "prepare", &["equal step", &executed.to_string()]).await;
    scenario.finish(format!("one execution, both logs whole; {why}")).await
}

pub(super) async fn cancel_follower() -> String {
    let (scenario, leader, follower) = leader_and_follower().await;
    let executed = leader.run;
    let cancelled = cancel(&scenario, follower).await;
    scenario.fleet.run(executed).open_gate("prepare").await;
    passes_with_the_log_of(&scenario, leader, executed).await;
    scenario.finish(format!("{cancelled}; the other run passed")).await
}

pub(super) async fn cancel_leader() -> String {
    let (scenario, leader, follower) = leader_and_follower().await;
    let executed = leader.run;
    let cancelled = cancel(&scenario, leader).await;
    scenario.fleet.run(executed).open_gate("prepare").await;
    passes_with_the_log_of(&scenario, follower, executed).await;
    scenario.fleet.run(executed).settles(RunOutcome::Cancelled).await;
    let why = scenario.why_says(executed, "prepare", &["goes on"]).await;
    scenario.finish(format!("{cancelled}; the follower passed; {why}")).await
}

pub(super) async fn cache_elsewhere() -> String {
    let mut scenario = Scenario::start(hosts(&["default", "other", "default"], &[]).prepare(), &["one", "two"]).await;
    let cached = FanOut { keys: &["cache: true"], ..MOVE };
    let first = scenario.submit(cached).await;
    scenario.passes(first).await;
    scenario.fleet.terminate_worker("one").await;
    scenario.fleet.terminate_worker("two").await;
    scenario.join(&["three"]).await;
    assert_eq!(engines::snapshots(scenario.fleet.engine_of("three")), [""; 0]);

    let cached = FanOut { pool: "default", ..cached };
    let second = scenario.submit(cached).await;
    let view = scenario.passes(second).await;
    nothing_ran_twice(&view);
    assert!(starts_by_worker(&view).into_keys().eq([&scenario.ids["three"]]));
    assert_eq!(origin(&scenario, second).await, Some(first));
    let log = scenario.fleet.run(first).log("prepare").await;
    assert_eq!(scenario.fleet.run(second).log("prepare").await, log);
    let why = scenario.why_says(second, "child[n=1]", &["fetched"]).await;

    let third = scenario.submit_file(&cached.pipeline(), &["--no-cache"]).await;
    scenario.passes(third).await;
    assert_ne!(scenario.fleet.run(third).log("prepare").await, log, "--no-cache must run it again");
    scenario.finish(format!("the hit has the first run's log and files, --no-cache new ones; {why}")).await
}

/// Submits two identical runs. The second is submitted once the first has printed half of its log and is waiting for
/// the test to let it continue.
async fn leader_and_follower() -> (Scenario, Watched, Watched) {
    let scenario = Scenario::with_pools(&["default"; 3], &[]).await;
    let pipeline = format!(
        r"
name: equal
steps:
  - name: prepare
    image: {BUSYBOX}
    cache: true
    run: |
      echo $LONGSHORE_RUN | tee /made-by
      seq 1000
      {GATE}
      seq 1001 2000
  - name: child
    from: prepare
    run: cat /made-by
"
    );
    let file = scenario.fleet.write_pipeline("equal", &pipeline);
    let submit = || async {
        let (run, mut watch) = scenario.fleet.submit_and_watch(&file);
        watch.prints(" 1000").await;
        Watched { run, watch }
    };
    let leader = submit().await;
    let follower = submit().await;
    assert_eq!(origin(&scenario, follower.run).await, Some(leader.run));
    assert!(processes_of(&[follower.run]).is_empty(), "the follower runs its command too");
    (scenario, leader, follower)
}

/// The run whose result the step `prepare` reuses, if that is a different run.
async fn origin(scenario: &Scenario, run: RunId) -> Option<RunId> {
    Some(scenario.fleet.run(run).step("prepare").await.attempts.pop()?.origin?.run)
}

async fn passes_with_the_log_of(scenario: &Scenario, Watched { run, watch }: Watched, executed: RunId) {
    let run = scenario.fleet.run(run);
    nothing_ran_twice(&run.settles(RunOutcome::Passed).await);
    let expected = std::iter::once(executed.to_string()).chain((1..=2000).map(|n| n.to_string()));
    let log = run.log("prepare").await;
    assert!(log.lines().eq(expected), "not the whole log of {executed}:\n{log}");
    assert_eq!(run.log("child").await, format!("{executed}\n"));
    let (code, output) = watch.exits().await;
    assert!(code == 0 && output.iter().any(|line| line.ends_with(" 2000")), "watch: {code}, {output:?}");
}

/// Cancels a run. The run must settle and its `watch` must exit while the step's command is still blocked.
async fn cancel(scenario: &Scenario, Watched { run, watch }: Watched) -> String {
    let run = scenario.fleet.run(run);
    let asked = Instant::now();
    run.cancel().await;
    let (code, _) = watch.exits().await;
    let took = asked.elapsed();
    assert_eq!(run.view().await.summary.outcome, Some(RunOutcome::Cancelled));
    assert!(code != 0 && took < AT_ONCE, "watch ended with {code} after {took:?}");
    format!("settled and `watch` ended after {} ms", took.as_millis())
}
