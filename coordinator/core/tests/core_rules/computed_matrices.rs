//! A matrix whose list a step computes.

use longshore_core::Decision;
use longshore_core::journal::RunOutcome;
use longshore_protocol::{Outcome, RunId};

use crate::harness::{FAILED, ReadDecision, TestCore, names, orders, outputs};

/// Returns the run, and what the core decided when the step `find` ended.
fn compute(core: &mut TestCore, dirs: &str) -> (RunId, Decision) {
    let (run, submitted) = core.submit_file(
        "steps:
        - {name: find}
        - {name: test, from: find, keep_going: true, matrix: {dir: '${{ steps.find.dirs }}'}, env: {DIR: '${{ matrix.dir }}'}, outputs: [out]}
        - {name: collect, inputs: [{from: test, target: /all}]}",
    );
    (run, core.hand_out(&submitted.first_job(), Outcome::Passed, outputs("", &[("dirs", dirs)])))
}

#[test]
fn one_entry_appends_the_instances_and_what_waits_gets_the_outputs_of_each() {
    let mut core = TestCore::with_current_worker();
    let (run, computed) = compute(&mut core, r#"["api", "web"]"#);
    assert_eq!(computed.entry_types().iter().filter(|word| **word == "evaluated").count(), 1);
    assert_eq!(names(&computed), ["test[dir=api]", "test[dir=web]"]);
    assert_eq!(core.run_summary(run).unwrap().steps, 5);
    let jobs = computed.jobs();
    assert_eq!(jobs[1].1.spec.env["DIR"], "web");
    core.restart();
    core.hand_out(&jobs[0].1, Outcome::Passed, outputs("api", &[]));
    assert!(core.explained(run, "test").ends_with("it waits for test[dir=web], which is in a queue"));
    assert!(core.explained(run, "test[dir=api]").contains("the matrix of test was computed, with this instance"));
    let last = core.hand_out(&jobs[1].1, Outcome::Passed, outputs("web", &[]));
    assert_eq!(orders(&last), ["a: remove"], "no step needs the files of find any more");
    let targets: Vec<_> = last.first_job().spec.features.inputs.into_iter().map(|input| input.target).collect();
    assert_eq!(targets, ["/all/dir=api", "/all/dir=web"]);
}

#[test]
fn ids_of_tests_and_objects_are_values_and_a_name_may_have_a_dash() {
    let mut core = TestCore::with_current_worker();
    let (_, computed) = compute(&mut core, r#"["t.py::test[1-a,b]"]"#);
    assert_eq!(names(&computed), ["test[dir=t.py::test[1-a,b]]"]);
    assert_eq!(computed.first_job().spec.env["DIR"], "t.py::test[1-a,b]");

    let mut core = TestCore::with_current_worker();
    let (_, submitted) = core.submit_file(
        "steps:
        - {name: find}
        - {name: test, matrix: {py-version: [3.10], case: '${{ steps.find.cases }}'}, \
           env: {ALL: '${{ matrix.py-version }} ${{ matrix.case.dir }} ${{ matrix.case.n | default(0) | int + 1 }}'}}",
    );
    let cases = r#"[{"dir": "api", "n": 1}, {"dir": "web", "n": null}]"#;
    let computed = core.hand_out(&submitted.first_job(), Outcome::Passed, outputs("", &[("cases", cases)]));
    assert_eq!(names(&computed), ["test[py-version=3.10,case.dir=api,case.n=1]", "test[py-version=3.10,case.dir=web]"]);
    let values: Vec<_> = computed.jobs().into_iter().map(|(_, job)| job.spec.env["ALL"].clone()).collect();
    assert_eq!(values, ["3.10 api 2", "3.10 web 1"]);
}

#[test]
fn an_empty_list_gives_no_instances_and_what_waits_goes_on() {
    let mut core = TestCore::with_current_worker();
    let (run, computed) = compute(&mut core, "[]");
    assert_eq!(names(&computed), ["collect"]);
    assert_eq!(core.outcome(run, "test"), Some(Outcome::Passed));
}

#[test]
fn what_is_no_list_of_fit_values_is_the_steps_own_error() {
    let too_many = format!("{:?}", (0..9_998).collect::<Vec<_>>());
    for (dirs, says) in
        [("api", "list"), (r#"["a", "a"]"#, "twice"), ("[{}]", "no fields"), (&too_many, "the limit is 10000")]
    {
        let mut core = TestCore::with_current_worker();
        let (run, _) = compute(&mut core, dirs);
        let outcome = core.outcome_text(run, "test");
        assert!(outcome.starts_with("error: ") && outcome.contains(says), "{outcome}");
        assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
    }
}

#[test]
fn a_retry_runs_only_the_failed_instance_from_rebuilt_files() {
    let mut core = TestCore::with_current_worker();
    let (run, computed) = compute(&mut core, r#"["api", "web"]"#);
    core.hand_out(&computed.jobs()[0].1, Outcome::Passed, outputs("api", &[]));
    core.end(&computed.jobs()[1].1, FAILED);
    assert_eq!(core.outcome_text(run, "test"), "skipped because of test[dir=web]");
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));

    let rebuild = core.retry(run, &[]).first_job();
    let web = core.hand_out(&rebuild, Outcome::Passed, outputs("", &[("dirs", r#"["other"]"#)]));
    assert_eq!(names(&web), ["test[dir=web]"]);
    let collect = core.hand_out(&web.first_job(), Outcome::Passed, outputs("web", &[])).first_job();
    core.end(&collect, Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
fn a_retry_that_no_longer_computes_the_matrix_still_settles() {
    let mut core = TestCore::with_current_worker();
    let (run, submitted) = core.submit_file(
        "steps:
        - {name: test, keep_going: true}
        - {name: pick, when: failed, needs: [test]}
        - {name: again, matrix: {case: '${{ steps.pick.list }}'}}
        - {name: debug, from: pick, keep_going: true, matrix: {case: '${{ steps.pick.list }}'}}",
    );
    let pick = core.end(&submitted.first_job(), FAILED).first_job();
    for (_, job) in core.hand_out(&pick, Outcome::Passed, outputs("", &[("list", "[1]")])).jobs().iter().rev() {
        core.end(job, FAILED);
    }
    let retried = core.retry(run, &[]);
    assert_eq!(names(&retried), ["test", "again[case=1]"]);
    core.end(&retried.jobs()[1].1, FAILED);
    core.end(&retried.first_job(), Outcome::Passed);
    assert_eq!(core.outcome_text(run, "debug[case=1]"), "skipped because of pick");
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
}
