//! P32: only a limited number of rows is open at a time, and each row gets one result. After every input the harness
//! replays a journal without the closed rows, and must get the same state.

use longshore_core::journal::{Input, NotPassed, RowsAnswer, RunOutcome, Verdict};
use longshore_protocol::event::{AttemptResult, Event, Finished};
use longshore_protocol::job::Handover;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{InfraStage, Outcome};

use crate::harness::{Batch, FAILED, TestCore, claim_of, ending, engine_failure, names};

#[test]
fn p32_neither_state_nor_journal_grows_with_the_rows() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 1000000, parallel: 5}}");
    let of_run = |core: &TestCore| core.journal.iter().filter(|(entry, _)| entry.run().is_some()).count();
    for _ in 0..60 {
        batch.step(|_| Outcome::Passed);
        assert!(of_run(&batch.core) < 20 && batch.core.view(run, "s").rows.unwrap().open <= 5);
    }
    batch.does(TestCore::restart);
    batch.step(|_| Outcome::Passed);
    let rows = batch.core.view(run, "s").rows.unwrap();
    assert_eq!((rows.counts.of(Verdict::Passed), rows.left), (61, 1_000_000 - 61));
    let ran: Vec<_> = batch.ran.iter().map(|job| job.step.to_string()).collect();
    assert_eq!(ran, (1..=61).map(|n| format!("s#{n}")).collect::<Vec<_>>());
}

#[test]
fn the_window_grows_with_the_pool() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 1000}}");
    let open = |batch: &Batch| batch.core.view(run, "s").rows.unwrap().open;
    assert_eq!(open(&batch), 72);
    batch.does(|core| core.join_newest("b", 5));
    batch.step(|_| Outcome::Passed);
    assert!(open(&batch) > 84, "{}", open(&batch));
}

#[test]
fn a_job_has_its_row_and_the_rows_fields_stay_text() {
    let mut batch = Batch::new();
    batch.core.rows.edited.insert(1, r#"{"n":"${{ 7 }}","image":"other","time":"5s"}"#.to_owned());
    batch.submit(
        "- {name: make, outputs: [rows]}
         - {name: s, for_each: {step: make, file: rows, repeat: 2}, image: '${{ row.image }}', timeout: '${{ row.time }}', \
         env: {N: '${{ row.n }}'}}",
    );
    batch.step(|_| Outcome::Passed);
    let job = &batch.jobs[1];
    let row = job.spec.features.row.as_ref().unwrap();
    assert_eq!((job.step.as_str(), row.repeat, &row.json), ("s#1.2", 2, &batch.core.rows.edited[&1]));
    assert_eq!((job.spec.env["N"].as_str(), job.spec.timeout_ms), ("${{ 7 }}", 5000));
    assert!(matches!(&job.base, longshore_protocol::job::Base::Image { reference, .. } if reference == "other"));
}

#[test]
fn an_error_before_the_command_is_no_wrong_answer() {
    let mut batch = Batch::new();
    batch.core.rows.edited.insert(1, r#"{"n":""}"#.to_owned());
    let run = batch.submit(
        "- {name: s, for_each: {range: 3, min_passed: 0%}, timeout: '${{ row.n }}s'}
         - {name: t, from: s}",
    );
    let started = claim_of(&batch.jobs[1]);
    let error = || Outcome::Error { reason: "no".to_owned() };
    batch.does(|core| core.start_in("a", &started, "c"));
    batch.finish(run, |_| error());
    assert_eq!((batch.verdicts(run, "s"), batch.verdicts(run, "t")), ("iif".into(), "iif".into()));
    assert_eq!(batch.core.run_outcome(run), Some(RunOutcome::Infra));
    batch.core.rows.edited.clear();
    batch.does(|core| core.retry(run, &[NotPassed::Infra, NotPassed::Failed]));
    batch.finish(run, |_| Outcome::Passed);
    assert_eq!(batch.results(run, "s").iter().map(|row| row.flaky).collect::<Vec<_>>(), [false, false, true]);
}

#[test]
fn a_row_expires_only_if_no_row_gets_a_worker() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 12}, queue_timeout: 10s}");
    for _ in 0..5 {
        for job in batch.jobs.clone() {
            batch.does(|core| core.accept("a", &claim_of(&job)));
        }
        batch.core.now += 11_000;
        batch.does(|core| core.input(&Input::WakeUp));
        batch.step(|_| Outcome::Passed);
    }
    assert_eq!(batch.core.view(run, "s").rows.unwrap().counts.verdicts, [(Verdict::Passed, 5)].into());
    batch.step(|_| Outcome::Passed);
    batch.does(TestCore::restart);
    assert_eq!(batch.core.view(run, "s").rows.unwrap().open, 6);
    batch.core.now += 11_000;
    batch.does(|core| core.input(&Input::WakeUp));
    assert_eq!(batch.verdicts(run, "s"), "ppppppiiiiii");
}

#[test]
fn the_child_of_a_row_always_starts_from_a_snapshot() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 1}, network: none}\n- {name: t, from: s, network: none}");
    batch.finish(run, |_| Outcome::Passed);
    assert_eq!(batch.ran[0].handover, Handover::Snapshot);
    assert!(batch.ran[1].spec.features.row.as_ref().unwrap().from_snapshot);
}

#[test]
fn p25_a_new_child_repeats_the_cached_failures_with_the_passes() {
    let answer = "- {name: s, cache: true, for_each: {range: 2}}";
    let mut batch = Batch::new();
    let run = batch.submit(answer);
    batch.finish(run, ending([("s#1", FAILED)]));
    let run = batch.submit(&format!("{answer}\n- {{name: t, from: s}}"));
    batch.finish(run, |_| Outcome::Passed);
    assert_eq!(batch.verdicts(run, "s"), "pp");
}

#[test]
fn a_failed_row_cancels_nothing_and_min_passed_decides() {
    let mut batch = Batch::new();
    let run = batch.submit(
        "- {name: s, matrix: {m: [a, b]}, for_each: {range: 4, min_passed: 75%}}
         - {name: after, needs: ['s[m=a]']}",
    );
    batch.finish(run, ending([("s[m=a]#1", FAILED), ("s[m=b]#1", FAILED), ("s[m=b]#2", FAILED)]));
    assert_eq!((batch.verdicts(run, "s[m=a]"), batch.verdicts(run, "s[m=b]")), ("fppp".into(), "ffpp".into()));
    assert_eq!(batch.core.outcome_text(run, "s[m=b]"), "error: 2 of 4 rows passed, and `min_passed` is 75%");
    assert_eq!(batch.core.outcome(run, "after"), Some(Outcome::Passed));
    assert_eq!(batch.core.run_outcome(run), Some(RunOutcome::Failed));
}

#[test]
fn a_child_continues_its_row_before_new_rows_and_counts_as_its_parent_if_skipped() {
    let mut batch = Batch::new();
    let run = batch.submit(
        "- {name: prepare}
         - {name: answer, from: prepare, for_each: {range: 8, min_passed: 0%}}
         - {name: check, from: answer, env: {BY: '${{ steps.answer.by }}'}}",
    );
    let ran = batch.finish(run, ending([("answer#2", FAILED), ("answer#3", engine_failure())]));
    let at = |name: &str| ran.iter().position(|it| it == name).unwrap();
    assert!(at("check#1") < at("answer#8"), "{ran:?}");
    assert_eq!(batch.ran[at("check#4")].spec.env["BY"], "answer#4");
    assert_eq!(batch.verdicts(run, "check"), "pfippppp");
    assert_eq!(batch.core.run_outcome(run), Some(RunOutcome::Infra));

    // The files of `prepare` are gone by now.
    batch.does(|core| core.retry(run, &[NotPassed::Infra]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["prepare", "answer#3", "check#3"]);
    assert_eq!(batch.core.run_outcome(run), Some(RunOutcome::Passed));
    assert_eq!(batch.core.retryable(run, &[], &[]), Err(longshore_core::NotRetried::RowsAreScored));
    batch.does(|core| core.retry(run, &[NotPassed::Failed]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["prepare", "answer#2", "check#2"]);
    assert_eq!(batch.verdicts(run, "check"), "pppppppp");
    let flaky: Vec<_> = batch.results(run, "answer").iter().map(|view| (view.flaky, view.earlier_attempts)).collect();
    assert_eq!(flaky[..3], [(false, 0), (true, 1), (false, 4)]);
}

#[test]
fn an_unscored_row_is_retried_and_counted_apart() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 2}}");
    let unscored = Outcome::infra(InfraStage::Exec, InfraCause::Unscored.with("429"));
    assert_eq!(batch.finish(run, ending([("s#1", unscored)])), ["s#1", "s#2", "s#1", "s#1", "s#1"]);
    assert_eq!(batch.verdicts(run, "s"), "up");
    assert_eq!(batch.core.outcome_text(run, "s"), "infra{exec, 0 infra and 1 unscored among 2 rows}");
}

#[test]
fn p25_only_edited_rows_run_again() {
    let file = "- {name: s, cache: true, for_each: {range: 4, repeat: 2}}";
    let mut batch = Batch::new();
    let run = batch.submit(file);
    assert_eq!(batch.finish(run, ending([("s#2.2", FAILED)])).len(), 8);
    // The first row and the last row swap places.
    batch.core.rows.edited = [(1, r#"{"n":4}"#.into()), (3, r#"{"n":33}"#.into()), (4, r#"{"n":1}"#.into())].into();
    let run = batch.submit(file);
    let mut ran = batch.finish(run, |_| Outcome::Passed);
    ran.sort();
    assert_eq!(ran, ["s#3", "s#3.2"]);
    assert_eq!(batch.core.view(run, "s").rows.unwrap().counts.cached, 6);
    assert_eq!(batch.verdicts(run, "s"), "pppfpppp");
}

#[test]
fn p25_a_cached_test_judges_each_new_answer() {
    let file = "- {name: answer, for_each: {range: 1}}\n- {name: test, from: answer, cache: true}";
    let mut batch = Batch::new();
    let [first, concurrent] = [batch.submit(file), batch.submit(file)];
    batch.finish(concurrent, |job| {
        if job.run == concurrent && job.step.as_str() == "test#1" { FAILED } else { Outcome::Passed }
    });
    assert_eq!((batch.verdicts(first, "test"), batch.verdicts(concurrent, "test")), ("p".into(), "f".into()));
    let later = batch.submit(file);
    assert_eq!(batch.finish(later, |_| Outcome::Passed), ["answer#1", "test#1"]);
}

#[test]
fn p25_rows_stay_cached_behind_an_uncached_step_without_rows() {
    let file = "- {name: prepare}
                - {name: answer, from: prepare, cache: true, for_each: {range: 1}}
                - {name: test, from: answer, cache: true}";
    let mut batch = Batch::new();
    for expected in [&["prepare", "answer#1", "test#1"][..], &["prepare"]] {
        let run = batch.submit(file);
        assert_eq!(batch.finish(run, |_| Outcome::Passed), expected);
    }
}

#[test]
fn p25_a_failure_is_cached_with_its_limits_and_its_tries() {
    let file = |timeout| format!("- {{name: s, cache: true, retry: 1, timeout: {timeout}, for_each: {{range: 4}}}}");
    let mut batch = Batch::new();
    let run = batch.submit(&file("5s"));
    batch.finish(run, ending([("s#1", FAILED), ("s#2", Outcome::TimedOut), ("s#3", engine_failure())]));
    let run = batch.submit(&file("5s"));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["s#3"]);
    assert_eq!(batch.verdicts(run, "s"), "ffpp");
    let tried_again: Vec<_> = batch.results(run, "s").iter().map(|row| row.tried_again).collect();
    assert_eq!(tried_again, [true, true, false, false]);
    batch.does(|core| core.retry(run, &[NotPassed::Failed]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed).len(), 2);
    let run = batch.submit(&file("6s"));
    assert_eq!(batch.finish(run, |_| Outcome::Passed).len(), 4);
}

#[test]
fn a_cancel_opens_no_more_rows_and_a_retry_goes_on() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 6, parallel: 2}}\n- {name: other, keep_going: true}");
    batch.jobs.retain(|job| job.step.as_str() != "other");
    batch.step(|_| FAILED);
    let steps = vec![batch.core.view(run, "s").execution];
    batch.does(|core| core.input(&Input::CancelSteps { run, steps }));
    assert_eq!(
        (batch.core.outcome_text(run, "s"), batch.verdicts(run, "s")),
        ("cancelled by the user".into(), "fcc".into())
    );
    batch.does(|core| core.cancel(run));
    batch.jobs.clear();
    batch.does(|core| core.retry(run, &[]));
    let ran = batch.finish(run, |_| Outcome::Passed);
    assert_eq!(ran.iter().filter(|name| *name != "other").collect::<Vec<_>>(), ["s#2", "s#3", "s#4", "s#5", "s#6"]);
    assert_eq!(batch.verdicts(run, "s"), "fppppp");
}

#[test]
fn rows_that_cannot_be_had_end_the_step_and_skip_its_children() {
    let mut batch = Batch::new();
    let run = batch.submit(
        "- {name: make, outputs: [rows.jsonl]}
         - {name: s, for_each: {step: make, file: rows.jsonl}}
         - {name: child, from: s}",
    );
    batch.core.rows.fault = Some(RowsAnswer::Failed(Outcome::Error { reason: "line 3 is no JSON".to_owned() }));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["make"]);
    assert_eq!(batch.core.outcome_text(run, "s"), "error: line 3 is no JSON");
    assert_eq!(batch.core.outcome_text(run, "child"), "skipped because of s");
    assert_eq!(names(&batch.core.retry(run, &[])), ["s#1", "s#2"]);
}

#[test]
fn a_false_condition_skips_the_step_once() {
    let mut batch = Batch::new();
    let run = batch.submit(
        "- {name: first}
         - {name: s, when: steps.first.by == 'nobody', for_each: {range: 1000}}
         - {name: child, from: s}",
    );
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["first"]);
    assert!(batch.results(run, "s").is_empty());
    assert_eq!(batch.core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
fn rows_behind_a_step_that_runs_again_run_again_unless_it_gave_them() {
    let first =
        "- {name: first, for_each: {range: 1, min_passed: 0%}}\n- {name: collect, needs: [first], outputs: [rows]}";
    let mut batch = Batch::new();
    let run = batch.submit(&format!("{first}\n- {{name: s, needs: [collect], for_each: {{range: 2}}}}"));
    batch.finish(run, ending([("first#1", FAILED)]));
    batch.does(|core| core.retry(run, &[NotPassed::Failed]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["first#1", "collect", "s#1", "s#2"]);

    let run = batch.submit(&format!("{first}\n- {{name: s, for_each: {{step: collect, file: rows}}}}"));
    batch.finish(run, ending([("first#1", FAILED)]));
    assert_eq!(batch.core.retryable(run, &[NotPassed::Failed], &[]), Err(longshore_core::NotRetried::RowsAreRead));
}

#[test]
fn each_pool_has_a_window_of_its_own() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: a, pool: empty, for_each: {range: 1000}}\n- {name: b, for_each: {range: 1000}}");
    assert_eq!(["a", "b"].map(|step| batch.core.view(run, step).rows.unwrap().open), [64, 72]);
}

#[test]
fn a_value_that_the_answer_lacks_is_a_wrong_answer() {
    for (expression, answer, expected) in [
        ("steps.answer.missing", Outcome::Passed, "f"),
        ("steps.answer.by | int", Outcome::Passed, "f"),
        ("steps.prepare.by ~ steps.answer.missing", Outcome::Passed, "f"),
        ("row.n ~ (steps.answer.by | split)[1]", Outcome::Passed, "f"),
        ("steps.answer.missing", FAILED, "f"),
        ("steps.answer.missing", engine_failure(), "i"),
        ("steps.prepare.missing ~ steps.answer.by", Outcome::Passed, "i"),
        ("row.missing ~ steps.answer.missing | default(1)", Outcome::Passed, "i"),
    ] {
        let mut batch = Batch::new();
        let run = batch.submit(&format!(
            "- {{name: prepare, outputs: [rows]}}
             - {{name: answer, for_each: {{step: prepare, file: rows}}}}
             - {{name: test, from: answer, when: always, env: {{V: '${{{{ {expression} }}}}'}}}}"
        ));
        let ran = batch.finish(run, ending([("answer#1", answer.clone()), ("answer#2", answer)]));
        assert!(!ran.iter().any(|name| name.starts_with("test")), "{expression}: {ran:?}");
        assert_eq!(batch.verdicts(run, "test"), expected.repeat(2), "{expression}");
    }
}

#[test]
fn a_file_that_the_answer_lacks_is_a_wrong_answer() {
    for (from, expected) in [("answer", "f"), ("prepare", "i")] {
        let mut batch = Batch::new();
        let run = batch.submit(&format!(
            "- {{name: prepare, outputs: [out]}}
             - {{name: answer, from: prepare, outputs: [out], for_each: {{range: 1}}}}
             - {{name: test, from: answer, inputs: [{{from: {from}, path: out/file, target: /in}}]}}"
        ));
        batch.step(|_| Outcome::Passed);
        batch.step(|_| Outcome::Passed);
        let test = batch.jobs.pop_front().unwrap();
        let result = AttemptResult {
            lacks_input_from: Some(Box::new(test.spec.features.inputs[0].from.clone())),
            ..AttemptResult::bare(Outcome::Error { reason: "no such input".to_owned() })
        };
        batch.does(|core| core.accept("a", &claim_of(&test)));
        batch.does(|core| core.event("a", Event::Finished(Finished { claim: claim_of(&test), result })));
        assert_eq!(batch.verdicts(run, "test"), expected, "{from}");
    }
}
