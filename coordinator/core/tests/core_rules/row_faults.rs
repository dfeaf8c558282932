//! P37: what goes wrong after a row's code has run is the row's fault, and a control decides about a step that does not
//! start.

use longshore_core::journal::NotPassed;
use longshore_protocol::Outcome;
use longshore_protocol::event::{AttemptResult, Event, Finished};
use longshore_protocol::features::RowFault;
use longshore_protocol::job::{Base, Job};

use crate::harness::{Batch, claim_of};

const PIPELINE: &str = "- {name: prepare, outputs: [out]}
- {name: answer, from: prepare, outputs: [out], for_each: {range: 1, min_passed: 0%}}
- {name: test, from: answer, inputs: [{from: answer, path: out, target: /own}, {from: prepare, path: out, target: /in}]}";

/// Ends the next job before its command starts.
fn fail_to_start(batch: &mut Batch, row_fault: Option<RowFault>) -> Job {
    let job = batch.jobs.pop_front().unwrap();
    let result = AttemptResult { row_fault, ..AttemptResult::bare(Outcome::Error { reason: "no program".to_owned() }) };
    batch.does(|core| core.accept("a", &claim_of(&job)));
    batch.does(|core| core.event("a", Event::Finished(Finished { claim: claim_of(&job), result })));
    job
}

#[test]
fn p37_a_step_that_does_not_start_gets_one_more_attempt_whose_control_decides() {
    for (of_control, verdict) in [(Some(RowFault::Certain), "f"), (None, "i"), (Some(RowFault::Possible), "i")] {
        let mut batch = Batch::new();
        let run = batch.submit(PIPELINE);
        batch.step(|_| Outcome::Passed);
        batch.step(|_| Outcome::Passed);
        let first = fail_to_start(&mut batch, Some(RowFault::Possible));
        let second = fail_to_start(&mut batch, of_control);
        assert!(first.control.is_none() && batch.jobs.is_empty());
        assert_eq!(second.base, first.base);
        assert_eq!(batch.verdicts(run, "test"), verdict);

        let control = second.control.unwrap();
        assert!(matches!(control.base, Base::Parent { execution, .. } if execution == batch.ran[0].execution));
        let [of_answer, of_test] = &control.copies[..] else { panic!("{control:?}") };
        assert!(of_answer.inputs.is_empty());
        assert_eq!(of_test.inputs.iter().map(|input| &*input.target).collect::<Vec<_>>(), ["/in"]);
        assert_eq!(of_test.empty_targets, ["/own"]);
    }
}

#[test]
fn p37_a_step_that_starts_in_its_second_attempt_is_scored_as_usual() {
    let mut batch = Batch::new();
    let run = batch.submit(PIPELINE);
    batch.step(|_| Outcome::Passed);
    batch.step(|_| Outcome::Passed);
    fail_to_start(&mut batch, Some(RowFault::Possible));
    batch.finish(run, |_| Outcome::Passed);
    assert_eq!(batch.verdicts(run, "test"), "p");
    assert!(!batch.results(run, "test")[0].tried_again);
}

#[test]
fn p37_a_retry_rebuilds_the_files_that_its_control_needs() {
    let mut batch = Batch::new();
    let run = batch.submit(PIPELINE);
    batch.step(|_| Outcome::Passed);
    batch.step(|_| Outcome::Passed);
    fail_to_start(&mut batch, None);
    batch.does(|core| core.retry(run, &[NotPassed::Infra]));
    fail_to_start(&mut batch, Some(RowFault::Possible));
    assert_eq!(batch.jobs[0].step.as_str(), "prepare");
    batch.step(|_| Outcome::Passed);
    assert!(fail_to_start(&mut batch, Some(RowFault::Certain)).control.is_some());
    assert_eq!(batch.verdicts(run, "test"), "f");
}

#[test]
fn p37_a_rows_first_step_has_no_control() {
    let mut batch = Batch::new();
    let run = batch.submit(PIPELINE);
    batch.step(|_| Outcome::Passed);
    fail_to_start(&mut batch, Some(RowFault::Possible));
    assert!(batch.jobs.is_empty());
    assert_eq!(batch.verdicts(run, "test"), "i");
}

#[test]
fn p37_a_field_that_no_argument_can_hold_fails_its_row_alone() {
    let mut batch = Batch::new();
    let texts = ["x".repeat(180_000), r"a\u0000".to_owned(), r"\ud83d".to_owned()];
    batch.core.rows.edited.extend((1..).zip(texts.map(|text| format!(r#"{{"n":"{text}"}}"#))));
    let run =
        batch.submit("- {name: s, for_each: {range: 4}, env: {N: '${{ row.n }}', SHORT: '${{ row.n | length }}'}}");
    batch.finish(run, |_| Outcome::Passed);
    assert_eq!(batch.verdicts(run, "s"), "fffp");
}

#[test]
fn p37_a_mistyped_field_for_the_program_fails_no_row() {
    let mut batch = Batch::new();
    let command = r#"['${{ row.porgram | default("") }}', '${{ row.n }}']"#;
    let run = batch.submit(&format!("- {{name: s, for_each: {{range: 1}}, command: {command}}} # no run: here"));
    assert_eq!(batch.verdicts(run, "s"), "i");
}
