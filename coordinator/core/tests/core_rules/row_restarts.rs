//! P32: a row whose files are lost runs again as a whole, and the restart does not change its chance to pass.

use longshore_pipeline::Pipeline;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{InfraStage, Outcome, RunId};

use crate::harness::{Batch, FAILED, ending, parsed};

const ANSWER_AND_TEST: &str = "- {name: answer, for_each: {range: 1, min_passed: 0%}}
- {name: test, from: answer, env: {SAW: '${{ steps.answer.execution }}'}}";

fn files_not_found() -> Outcome {
    Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost)
}

#[test]
fn p32_a_row_whose_files_are_lost_shows_the_answer_that_was_scored() {
    let mut batch = Batch::new();
    let run = batch.submit(ANSWER_AND_TEST);
    let ran = batch.finish_by_turn(run, |name, turn| match (name, turn) {
        ("test#1", 0) => files_not_found(),
        ("test#1", _) => FAILED,
        _ => Outcome::Passed,
    });
    assert_eq!(ran, ["answer#1", "test#1", "answer#1", "test#1"]);
    assert_eq!((batch.verdicts(run, "answer"), batch.verdicts(run, "test")), ("p".into(), "f".into()));
    let answer = batch.results(run, "answer")[0];
    let shown = &answer.view.outputs.as_ref().unwrap().values["execution"];
    assert_eq!([shown, &batch.ran[3].spec.env["SAW"]], [&batch.ran[2].execution.to_string(); 2]);
    assert_eq!((answer.earlier_attempts, answer.flaky, answer.tried_again), (1, false, false));
}

#[test]
fn p32_a_step_that_had_passed_does_not_fail_by_a_restart_and_restarts_are_limited() {
    for (failures, expected) in [(2, "p"), (3, "i")] {
        let mut batch = Batch::new();
        let run = batch.submit(ANSWER_AND_TEST);
        let ran = batch.finish_by_turn(run, |name, turn| match (name, turn) {
            ("test#1", 0) => files_not_found(),
            ("answer#1", 1..) if turn <= failures => FAILED,
            _ => Outcome::Passed,
        });
        assert_eq!(ran.iter().filter(|name| *name == "answer#1").count(), 4);
        assert_eq!((batch.verdicts(run, "answer"), batch.verdicts(run, "test")), (expected.into(), expected.into()));
    }
}

#[test]
fn p32_a_step_that_had_passed_does_not_take_the_failure_of_another_run() {
    let file = "- {name: answer, cache: true, for_each: {range: 1}}\n- {name: test, from: answer}";
    for is_cached_before_restart in [true, false] {
        let mut batch = Batch::new();
        let run = batch.submit(file);
        batch.step(|_| Outcome::Passed);
        let test = batch.jobs.pop_front().unwrap();
        let other = RunId::new();
        let again = Pipeline { no_cache: true, ..parsed(&format!("steps:\n{file}")) };
        batch.does(|core| core.submit_pipeline(other, "t", again));
        if is_cached_before_restart {
            batch.finish(other, |_| FAILED);
        }
        batch.does(|core| core.end(&test, files_not_found()));
        batch.finish(run, |job| if job.run == other { FAILED } else { Outcome::Passed });
        assert_eq!((batch.verdicts(run, "test"), batch.verdicts(other, "test")), ("p".into(), "f".into()));
    }
}

#[test]
fn p32_a_failure_that_is_not_scored_leaves_no_snapshot() {
    let mut batch = Batch::new();
    let run = batch.submit(&format!("{ANSWER_AND_TEST}\n- {{name: report, from: answer, when: always}}"));
    batch.finish_by_turn(run, |name, turn| match (name, turn) {
        ("test#1", 0) => files_not_found(),
        ("answer#1", 1..) => FAILED,
        _ => Outcome::Passed,
    });
    assert_eq!(batch.verdicts(run, "answer"), "i");
    let committed = batch.results(run, "answer")[0].view.attempts[0].snapshot.as_ref().unwrap();
    assert!(batch.removed.contains(committed), "{committed} is not among {:?}", batch.removed);
}

#[test]
fn p32_a_restart_keeps_the_retry_rule_and_remembers_a_second_try() {
    for failing in [0..1, 1..6] {
        let mut batch = Batch::new();
        let run = batch.submit(&ANSWER_AND_TEST.replace("name: answer,", "name: answer, retry: 5,"));
        batch.finish_by_turn(run, |name, turn| match (name, turn) {
            ("test#1", 0) => files_not_found(),
            ("answer#1", _) if failing.contains(&turn) => FAILED,
            _ => Outcome::Passed,
        });
        assert_eq!(batch.verdicts(run, "test"), "p");
        assert!(batch.results(run, "test")[0].tried_again);
    }
}

#[test]
fn p32_a_cached_test_judges_the_new_answer_of_a_restarted_row() {
    let mut batch = Batch::new();
    let run = batch.submit(
        "- {name: answer, for_each: {range: 1}}
         - {name: lint, from: answer, cache: true}
         - {name: test, from: answer, needs: [lint], when: always}",
    );
    batch.finish_by_turn(run, |name, turn| match (name, turn) {
        ("lint#1", 0) => FAILED,
        ("test#1", 0) => files_not_found(),
        _ => Outcome::Passed,
    });
    assert_eq!(batch.verdicts(run, "lint"), "p");
}

#[test]
fn p32_a_cached_answer_without_its_files_is_replaced() {
    let file = |test| {
        format!("- {{name: answer, cache: true, for_each: {{range: 1}}}}\n- {{name: test, from: answer, run: {test}}}")
    };
    let shown = |batch: &Batch, run| batch.results(run, "answer")[0].view.outputs.clone().unwrap().values;
    let mut batch = Batch::new();
    let first = batch.submit(&file("a"));
    batch.finish(first, |_| Outcome::Passed);

    let second = batch.submit(&file("b"));
    batch.ran.clear();
    while batch.core.run_outcome(second).is_none() {
        let has_answered = batch.ran.iter().any(|job| job.step.as_str() == "answer#1");
        batch.step(
            |job| if has_answered || job.step.as_str() == "answer#1" { Outcome::Passed } else { files_not_found() },
        );
    }
    assert_eq!(batch.verdicts(second, "test"), "p");
    assert_ne!(shown(&batch, second), shown(&batch, first));

    let third = batch.submit(&file("c"));
    assert_eq!(batch.finish(third, |_| Outcome::Passed), ["test#1"]);
    assert_eq!(shown(&batch, third), shown(&batch, second));
}

#[test]
fn p32_a_restart_repeats_neither_an_exclusive_step_nor_a_failure() {
    for (keys, answer) in [("exclusive: true", Outcome::Passed), ("exclusive: false", FAILED)] {
        let mut batch = Batch::new();
        let run = batch.submit(&format!(
            "- {{name: answer, {keys}, for_each: {{range: 1}}}}\n- {{name: test, from: answer, when: always}}"
        ));
        assert_eq!(
            batch.finish(run, ending([("answer#1", answer), ("test#1", files_not_found())])),
            ["answer#1", "test#1"]
        );
        assert_eq!(batch.verdicts(run, "test"), "i");
    }
}
