//! Long chains: a thousand steps in one container, and steps that are each restored from an image with no more layers
//! than the Engine can mount.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use longshore_core::view::{RunOutcome, RunView};
use longshore_tests::Fleet;
use longshore_tests::engine::{docker, layers};

/// Steps of the chain that stays in one container.
const PARKED_STEPS: usize = 1_000;

/// Once a chain's commands have run this long in total, a commit is worthwhile. The value is twenty times the shortest
/// checkpoint (`docs/internals/decisions/snapshots.md`).
const COMMIT_WORTH_MS: u64 = 20 * (90 + 250);

/// The length of the chain that is committed at each step. It is long enough for its image to be flattened twice.
/// `LONGSHORE_CHAIN_STEPS=1000` runs a thousand steps, but at 0.5 s or more per start and commit, that would take a
/// third of the whole test suite's time.
const RESTORED_STEPS: usize = 260;

/// overlay2 mounts at most 128 layers, and a container needs some besides those of its image.
const LAYERS_MAX: usize = 100;

#[tokio::test]
#[ignore = "long: a chain of more than a hundred steps"]
async fn a_chain_of_a_thousand_steps_changes_its_container_only_at_checkpoints() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let began = Instant::now();
    let run = fleet.submit(&chain(PARKED_STEPS, "auto")).await;
    let view = run.settles_within(Duration::from_mins(15), RunOutcome::Passed).await;
    let took = began.elapsed();
    println!("{PARKED_STEPS} steps: {took:?}, {:?} a step", took / 1_000);

    assert_eq!(run.log(&format!("s{}", PARKED_STEPS - 1)).await, expected(PARKED_STEPS));
    let containers: BTreeSet<_> = attempts(&view).filter_map(|attempt| attempt.container.clone()).collect();
    // The steps are short, so there may be only as many commits as their total running time justifies.
    let commits = attempts(&view).filter(|attempt| attempt.snapshot.is_some()).count() as u64;
    let ran_ms: u64 = attempts(&view).filter_map(|attempt| attempt.phases).map(|phases| phases.exec_ms).sum();
    assert!(commits <= 1 + ran_ms / COMMIT_WORTH_MS, "{commits} commits of {ran_ms} ms");
    assert_eq!(containers.len() as u64, 1 + commits, "{containers:?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: a chain of more than a hundred steps"]
async fn a_chain_that_is_committed_at_every_step_has_at_most_a_hundred_layers() {
    let steps = std::env::var("LONGSHORE_CHAIN_STEPS");
    let steps: usize = steps.map_or(RESTORED_STEPS, |text| text.parse().expect("a number"));
    // Use the second Docker Engine, which has few workers, because every worker on an Engine inspects each new snapshot
    // there.
    let fleet = Fleet::new().worker("one", 2).start().await;
    let began = Instant::now();
    let run = fleet.submit(&chain(steps, "always")).await;
    // Ten times the time of an idle machine.
    let patience = Duration::from_mins(1) + Duration::from_secs(10) * u32::try_from(steps).expect("thousands");
    let view = run.settles_within(patience, RunOutcome::Passed).await;
    let took = began.elapsed();
    println!("{steps} steps, each committed: {took:?}, {:?} a step", took / u32::try_from(steps).expect("thousands"));

    assert_eq!(run.log(&format!("s{}", steps - 1)).await, expected(steps));
    let engine = fleet.engine_of("one");
    let mut layer_counts = Vec::new();
    for step in &view.steps {
        let [attempt] = &step.attempts[..] else { panic!("{step:#?}") };
        let snapshot = attempt.snapshot.as_ref().unwrap_or_else(|| panic!("committed: {step:#?}"));
        layer_counts.push(layers(engine, snapshot.as_str()));
    }
    assert!(layer_counts.iter().all(|layers| *layers <= LAYERS_MAX), "{layer_counts:?}");
    let flattened = layer_counts.windows(2).filter(|pair| pair[1] < pair[0]).count();
    assert!(flattened >= steps / LAYERS_MAX - 1, "flattened {flattened} times: {layer_counts:?}");
    // The last snapshot has the configuration of the base image.
    let last = view.steps.last().and_then(|step| step.attempts[0].snapshot.clone()).expect("checked above");
    let config = |image: &str| docker(engine, &["image", "inspect", "--format", CONFIG, image]);
    assert_eq!(config(last.as_str()), config("longshore-test/configured:latest"));
    run.remove_snapshots().await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: a chain of more than a hundred steps"]
async fn a_chain_of_own_layers_continues_beyond_the_layers_that_the_engine_can_mount() {
    const STEPS: usize = 130;
    let fleet = Fleet::new().worker("one", 2).start().await;
    let run = fleet.submit(&chain(STEPS, "auto, fresh: true")).await;
    let view = run.settles_within(Duration::from_mins(15), RunOutcome::Passed).await;
    assert_eq!(attempts(&view).count(), STEPS);
    assert_eq!(run.log(&format!("s{}", STEPS - 1)).await, expected(STEPS));
    fleet.check_and_stop().await;
}

/// The template for an image's configuration.
const CONFIG: &str = "{{json .Config.Entrypoint}} {{json .Config.Cmd}} {{.Config.User}} {{.Config.WorkingDir}} \
                      {{json .Config.Env}} {{len .Config.Volumes}} {{len .Config.Labels}}";

/// Each step removes its parent's file, writes its own, and appends to a file that all share.
fn chain(steps: usize, snapshot: &str) -> String {
    let mut pipeline = "name: chain\ndefaults: {image: 'longshore-test/configured:latest'}\nsteps:\n".to_owned();
    for n in 0..steps {
        let (from, before) = match n {
            0 => (String::new(), "mkdir dir".to_owned()),
            n => (format!("from: s{}, ", n - 1), format!("test -e dir/of-{0}; rm dir/of-{0}", n - 1)),
        };
        let last = if n + 1 == steps { "; cat trail; ls dir" } else { "" };
        let run = format!("{before}; echo {n} >> trail; : > dir/of-{n}{last}");
        writeln!(pipeline, "  - {{name: s{n}, {from}snapshot: {snapshot}, run: '{run}'}}").expect("memory");
    }
    pipeline
}

/// The output of the last step of such a chain.
fn expected(steps: usize) -> String {
    let lines: Vec<_> = (0..steps).map(|n| format!("{n}\n")).collect();
    format!("{}of-{}\n", lines.concat(), steps - 1)
}

fn attempts(view: &RunView) -> impl Iterator<Item = &longshore_core::view::AttemptView> {
    view.steps.iter().flat_map(|step| &step.attempts)
}
