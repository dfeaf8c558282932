//! How long the committed files of a step are kept: as long as a step could still need them (P20).

use longshore_core::journal::{Entry, RunOutcome};
use longshore_pipeline::{PlannedStep, SnapshotRule};
use longshore_protocol::Outcome;
use longshore_protocol::control::Control;

use crate::harness::{
    ReadDecision, TestCore, child, claim, engine_failure, files_of, rebuild, running, snapshot, step,
};

#[test]
fn a_snapshot_is_removed_when_its_last_child_is_settled_unless_people_want_it() {
    for rule in [SnapshotRule::Auto, SnapshotRule::Always] {
        let mut core = TestCore::new();
        core.join("a", "e", 3);
        let parent = PlannedStep { snapshot: rule, ..step("s") };
        let (run, _) = core.submit(vec![parent, child("t", "s"), child("u", "s")]);
        core.commit("a", &claim(run, "s", 1));
        assert!(!core.run("a", &claim(run, "t", 1), Outcome::Passed).has("snapshot_dropped"));
        let last = core.run("a", &claim(run, "u", 1), Outcome::Passed);
        let removed = last.commands().iter().any(|(_, control)| matches!(control, Control::RemoveSnapshot { .. }));
        let unwanted = rule == SnapshotRule::Auto;
        assert_eq!((last.has("snapshot_dropped"), removed), (unwanted, unwanted));
    }
}

#[test]
fn p20_a_snapshot_in_a_chain_is_kept_until_a_later_step_is_committed() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s"), child("u", "t"), child("v", "u")]);
    let s = claim(run, "s", 1);
    core.park_and_commit("a", &s, "c");
    assert!(!core.park("a", &claim(run, "t", 1), "c").has("snapshot_dropped"));
    let committed = core.park_and_commit("a", &claim(run, "u", 1), "c");
    let dropped: Vec<_> = committed.entries.iter().filter(|entry| entry.word() == "snapshot_dropped").collect();
    assert!(matches!(dropped[..], [Entry::SnapshotDropped { execution, .. }] if *execution == s.execution));
}

/// The build takes ten minutes, so its worker commits it (the checkpoint rule), but not the short steps after it.
#[test]
fn p20_a_failure_late_in_a_chain_does_not_repeat_its_long_build() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let steps = vec![step("build"), child("one", "build"), child("two", "one"), child("three", "two")];
    let (run, _) = core.submit(steps);
    let build = claim(run, "build", 1);
    core.accept("a", &build);
    core.start_in("a", &build, "c");
    for _ in 0..60 {
        core.ticks(10);
        core.heartbeat("a", vec![running(&build)]);
    }
    core.finish_parked_and_committed("a", &build);
    core.park("a", &claim(run, "one", 1), "c");
    core.park("a", &claim(run, "two", 1), "c");
    core.run_in("a", &claim(run, "three", 1), "c", engine_failure());
    // All steps ran in one container, and it is gone. The snapshot of the build is still there.
    let retried = core.wake();
    assert_eq!(retried.dispatched(), [rebuild(run, "one", 1, 1)], "the build is not repeated");
    assert_eq!(retried.first_job().base, files_of(&build, Some(snapshot(&build))));
    core.park("a", &rebuild(run, "one", 1, 1), "c2");
    core.park("a", &rebuild(run, "two", 1, 1), "c2");
    let last = core.run("a", &claim(run, "three", 2), Outcome::Passed);
    assert!(last.has("snapshot_dropped"), "no later step can be lost any more");
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
    let build = core.view(run, "build");
    assert_eq!((build.attempts.len(), build.rebuilds.len()), (1, 0));
}
