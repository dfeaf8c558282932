//! The cost of an input depends only on what it changes, even in a run of ten thousand steps. If the core scanned the
//! whole run for each input, these tests would take minutes.

use longshore_core::journal::RunOutcome;
use longshore_protocol::Outcome;

use crate::harness::{ReadDecision, TestCore, after, child, claim, keep_going, step};

const STEPS: usize = 10_000;

#[test]
#[ignore = "long: ten thousand steps"]
fn the_end_of_one_of_ten_thousand_steps_touches_two_of_them() {
    let mut core = TestCore::without_replay();
    let names: Vec<String> = (0..STEPS).map(|n| format!("t{n}")).collect();
    let fan = names.iter().map(|name| keep_going(after(name, &["s"])));
    let (run, _) = core.submit(std::iter::once(step("s")).chain(fan).collect());
    core.join("a", "e", 1);
    core.run("a", &claim(run, "s", 1), Outcome::Passed);
    let mut touched_max = 0;
    for name in &names {
        let end = core.run("a", &claim(run, name, 1), Outcome::Passed);
        touched_max = touched_max.max(end.touched.len());
    }
    assert_eq!(touched_max, 2, "the step that ended, and the one that is dispatched next");
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
#[ignore = "long: ten thousand steps"]
fn p20_a_chain_of_ten_thousand_steps_runs_in_one_container() {
    let mut core = TestCore::without_replay();
    let name = |n: usize| format!("t{n}");
    let steps = (0..STEPS).map(|n| if n == 0 { step(&name(0)) } else { child(&name(n), &name(n - 1)) });
    let (run, _) = core.submit(steps.collect());
    core.join("a", "e", 1);
    // The snapshot of the first step is kept until the end.
    core.park_and_commit("a", &claim(run, &name(0), 1), "c");
    for n in 1..STEPS - 1 {
        core.park("a", &claim(run, &name(n), 1), "c");
    }
    let last = core.run_in("a", &claim(run, &name(STEPS - 1), 1), "c", Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
    assert!(last.has("snapshot_dropped") && last.released().is_empty());
}
