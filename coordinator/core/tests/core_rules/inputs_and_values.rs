//! Files and values that go from one step to another.

use longshore_core::Decision;
use longshore_core::journal::RunOutcome;
use longshore_protocol::Outcome;
use longshore_protocol::features::Outputs;

use crate::harness::{FAILED, NOTHING, ReadDecision, TestCore, claim_of, image, names, outputs};

#[test]
fn a_value_that_looks_like_a_template_stays_text() {
    let mut core = TestCore::with_current_worker();
    let (_, submitted) = core.submit_file(
        "steps:
        - {name: build}
        - {name: publish, env: {V: 'v${{ steps.build.version }}'}}",
    );
    let values = outputs("", &[("version", "${{ steps.build.other }}"), ("other", "2")]);
    let publish = core.hand_out(&submitted.first_job(), Outcome::Passed, values).first_job();
    assert_eq!(publish.spec.env["V"], "v${{ steps.build.other }}");
}

#[test]
fn a_missing_value_is_the_steps_own_error() {
    let mut core = TestCore::with_current_worker();
    let (run, submitted) = core.submit_file(
        "steps:
        - {name: build}
        - {name: publish, retry: 3, env: {V: '${{ steps.build.verison }}'}}",
    );
    core.hand_out(&submitted.first_job(), Outcome::Passed, outputs("", &[("version", "1")]));
    let outcome = core.outcome_text(run, "publish");
    assert!(outcome.starts_with("error: ") && outcome.ends_with("the values of build are version"), "{outcome}");
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
}

#[test]
fn a_fan_in_gets_what_passed_and_failed_instances_handed_out_and_keeps_it_apart() {
    let mut core = TestCore::with_current_worker();
    let (_, submitted) = core.submit_file(
        "steps:
        - {name: test, matrix: {v: [1, 2, 3]}, keep_going: true, outputs: [junit.xml]}
        - {name: collect, when: always, inputs: [{from: test, target: /reports}]}",
    );
    let jobs = submitted.jobs();
    core.hand_out(&jobs[0].1, Outcome::Passed, outputs("one", &[]));
    core.hand_out(&jobs[1].1, FAILED, outputs("two", &[]));
    let inputs = core.end(&jobs[2].1, FAILED).first_job().spec.features.inputs;
    let inputs: Vec<_> = inputs.iter().map(|input| (&*input.target, input.optional)).collect();
    assert_eq!(inputs, [("/reports/v=1", false), ("/reports/v=2", true)]);
}

#[test]
fn p20_a_rebuild_gets_the_same_values_and_replaces_no_outputs() {
    let mut core = TestCore::with_current_worker();
    let (run, submitted) = core.submit_file(
        "steps:
        - {name: version}
        - {name: build, env: {V: '${{ steps.version.v }}'}, outputs: [dist]}
        - {name: test, from: build}",
    );
    let build = core.hand_out(&submitted.first_job(), Outcome::Passed, outputs("", &[("v", "7")])).first_job();
    let test = core.hand_out(&build, Outcome::Passed, outputs("first", &[])).first_job();
    core.restart();
    let rebuild = core.files_not_found("a", &claim_of(&test)).first_job();
    assert_eq!((&*rebuild.spec.env["V"], rebuild.spec.features.outputs.len()), ("7", 0));
    core.hand_out(&rebuild, Outcome::Passed, outputs("second", &[]));
    assert_eq!(core.view(run, "build").outputs.as_deref(), Some(&outputs("first", &[])));
}

/// Runs `version` with these outputs. `build` is cached, and takes them through an uncached parent.
fn after_version(core: &mut TestCore, handed_out: Outputs) -> Decision {
    let (run, _) = core.submit_file(
        "steps:
        - {name: version, outputs: [v]}
        - {name: fetch, env: {V: '${{ steps.version.v }}'}, inputs: [{from: version, target: /in}]}
        - {name: build, from: fetch, cache: true, outputs: [dist]}
        - {name: publish, env: {ID: '${{ steps.build.id }}'}, inputs: [{from: build, target: /app}]}",
    );
    let version = core.resolve("a", run, Some(image())).first_job();
    let fetch = core.hand_out(&version, Outcome::Passed, handed_out).first_job();
    core.end(&fetch, Outcome::Passed)
}

#[test]
fn p25_a_hit_needs_the_same_values_and_inputs_and_brings_its_outputs_back() {
    let mut core = TestCore::with_current_worker();
    let build = after_version(&mut core, outputs("a", &[("v", "1")])).first_job();
    core.hand_out(&build, Outcome::Passed, outputs("dist", &[("id", "42")]));

    let publish = after_version(&mut core, outputs("a", &[("v", "1")])).first_job();
    assert_eq!((publish.step.as_str(), &*publish.spec.env["ID"]), ("publish", "42"));
    assert_eq!(Some(&publish.spec.features.inputs[0].files), outputs("dist", &[]).files.as_ref());

    assert_eq!(names(&after_version(&mut core, outputs("a", &[("v", "2")]))), ["build"]);
    assert_eq!(names(&after_version(&mut core, outputs("b", &[("v", "1")]))), ["build"]);
}

#[test]
fn a_step_whose_input_failed_is_skipped() {
    let mut core = TestCore::with_current_worker();
    let (run, submitted) = core.submit_file(
        "steps:
        - {name: build, outputs: [dist]}
        - {name: publish, inputs: [{from: build, target: /app}]}",
    );
    assert_eq!(names(&core.hand_out(&submitted.first_job(), FAILED, outputs("half", &[]))), NOTHING);
    assert_eq!(core.outcome_text(run, "publish"), "skipped because of build");
    assert!(core.view(run, "build").outputs.is_some(), "people can still get them");
}

#[test]
fn p25_the_child_of_a_step_that_a_retry_gave_other_inputs_runs_again() {
    let mut core = TestCore::with_current_worker();
    let (run, _) = core.submit_file(
        "steps:
        - {name: test, keep_going: true, outputs: [junit.xml]}
        - {name: report, when: always, cache: true, inputs: [{from: test, target: /in}]}
        - {name: publish, from: report, cache: true}",
    );
    let mut test = core.resolve("a", run, Some(image()));
    for content in ["one failure", "another failure"] {
        let report = core.hand_out(&test.first_job(), FAILED, outputs(content, &[])).first_job();
        let publish = core.end(&report, Outcome::Passed);
        assert_eq!(names(&publish), ["publish"], "{content}");
        core.end(&publish.first_job(), Outcome::Passed);
        test = core.retry(run, &[]);
    }
}

#[test]
fn the_child_of_a_part_without_tests_is_skipped_and_holds_up_no_step_or_retry() {
    let mut core = TestCore::new();
    core.join_newest("a", 4);
    let (run, submitted) = core.submit_file(
        "steps:
        - {name: test, run: x $@, split: {parts: 2, list: ls}}
        - {name: report, from: test}
        - {name: deploy, needs: [report]}",
    );
    let jobs = submitted.jobs();
    assert_eq!(names(&core.hand_out(&jobs[1].1, Outcome::Passed, outputs("", &[("split_empty", "true")]))), NOTHING);
    let report = core.end(&jobs[0].1, Outcome::Passed).first_job();
    core.end(&report, FAILED);
    core.restart();
    let again = core.retry(run, &[]);
    assert!(names(&again).iter().all(|name| name.ends_with("[part=1]")), "{:?}", names(&again));
    let mut job = again.first_job();
    while job.step.as_str() != "deploy" {
        job = core.end(&job, Outcome::Passed).first_job();
    }
    core.end(&job, Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
fn a_part_with_tests_of_its_own_runs_although_its_input_is_from_a_part_without() {
    let mut core = TestCore::new();
    core.join_newest("a", 4);
    let (_, submitted) = core.submit_file(
        "steps:
        - {name: unit, run: x $@, split: {parts: 2, list: ls}, outputs: [/out]}
        - {name: e2e, run: x $@, split: {parts: 2, list: ls}, inputs: [{from: unit, target: /in}]}",
    );
    let empty = core.hand_out(&submitted.jobs()[1].1, Outcome::Passed, outputs("", &[("split_empty", "true")]));
    assert_eq!(names(&empty), ["e2e[part=2]"]);
}

#[test]
fn parts_that_have_listed_different_tests_do_not_both_pass() {
    for (matrix, checksums, expected) in
        [("[1]", &["a", "b"][..], RunOutcome::Failed), ("[1, 2]", &["a", "a", "b", "b"], RunOutcome::Passed)]
    {
        let mut core = TestCore::new();
        core.join_newest("a", 4);
        let (run, submitted) = core.submit_file(&format!(
            "steps:
            - {{name: test, run: x $@, matrix: {{v: {matrix}}}, split: {{parts: 2, list: ls}}}}"
        ));
        for ((_, job), checksum) in submitted.jobs().iter().zip(checksums) {
            assert!(job.spec.features.values);
            core.hand_out(job, Outcome::Passed, outputs("", &[("split_list", checksum)]));
        }
        assert_eq!(core.run_outcome(run), Some(expected));
    }
}
