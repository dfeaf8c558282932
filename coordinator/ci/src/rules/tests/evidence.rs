//! What an earlier run proves about its steps.

use longshore_core::view::RunView;
use longshore_protocol::process::ordered_id;
use longshore_protocol::{Outcome, RunId};
use serde_json::json;

use crate::rules::evidence::passed_steps;

/// The verdict on each step of a run, in the order of the steps. `outcomes` has the same order.
fn verdicts(steps: &str, run_outcome: &str, outcomes: &[Option<Outcome>]) -> Vec<Option<bool>> {
    let text = format!("{{name: p, defaults: {{image: i}}, steps: [{steps}]}}");
    let pipeline = longshore_pipeline::parse("ci.yaml", &text).unwrap_or_else(|errors| panic!("{errors:#}"));
    let views = pipeline.steps.iter().zip(outcomes).map(|(step, outcome)| {
        json!({
            "step": step.name, "execution": ordered_id(), "phase": "settled", "outcome": outcome,
            "cached": false, "attempts": [],
        })
    });
    let run = json!({
        "run": RunId::new(), "name": "p", "tenant": "", "submitted_at_ms": 0, "outcome": run_outcome,
        "cancelling": false, "steps_total": 0, "steps_settled": 0, "steps": views.collect::<Vec<_>>(),
    });
    let passed = passed_steps(&pipeline, &serde_json::from_value::<RunView>(run).unwrap());
    pipeline.steps.iter().map(|step| passed.get(&step.name).copied()).collect()
}

#[test]
fn a_skipped_step_proves_nothing_unless_it_is_for_a_failure_that_did_not_happen() {
    let steps = "{name: a, run: x}, {name: b, run: x}, {name: c, run: x, when: false}, {name: d, run: x, when: failed}";
    let skipped = Some(Outcome::Skipped { because: String::new() });
    let outcomes = [Some(Outcome::Passed), skipped.clone(), skipped.clone(), skipped];
    assert_eq!(verdicts(steps, "passed", &outcomes), [Some(true), None, None, Some(true)]);
    assert_eq!(verdicts(steps, "failed", &outcomes), [Some(true), Some(false), None, Some(false)]);
    assert_eq!(verdicts("{name: unfinished, run: x}", "cancelled", &[None]), [Some(false)]);
}

#[test]
fn one_failed_part_fails_all_parts_of_its_step_but_an_instance_of_a_matrix_fails_alone() {
    let split = r#"run: 'x "$@"', split: {parts: 2, list: x}"#;
    let steps = format!("{{name: a, {split}}}, {{name: b, {split}}}, {{name: c, run: x, matrix: {{n: [1, 2]}}}}");
    let outcomes = [true, false, true, true, true, false].map(|passed| passed.then_some(Outcome::Passed));
    assert_eq!(verdicts(&steps, "failed", &outcomes), [false, false, true, true, true, false].map(Some));
}
