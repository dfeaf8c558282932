//! Unusual submissions: the same run twice, and a run without steps.

use longshore_core::journal::RunOutcome;

use crate::harness::{ReadDecision, TestCore, pipeline, step};

#[test]
fn a_run_that_is_submitted_twice_runs_once() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, first) = core.submit(vec![step("s")]);
    assert_eq!(first.jobs().len(), 1);
    let second = core.submit_pipeline(run, "t", pipeline(vec![step("s")]));
    assert_eq!((second.entries.len(), second.effects.len()), (0, 0));
}

#[test]
fn an_empty_pipeline_passes_at_once() {
    let mut core = TestCore::new();
    let (run, submitted) = core.submit(Vec::new());
    assert_eq!(submitted.entry_types(), ["submitted", "run_settled"]);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}
