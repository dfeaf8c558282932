//! P32: a retry scores a row's answer again, and draws a new one only if the answer's files are lost.

use longshore_core::CoreConfig;
use longshore_core::journal::{Entry, Input, NotPassed};
use longshore_core::view::RowView;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptResult, Event, Finished};
use longshore_protocol::job::Base;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{InfraStage, Outcome, RunId, SnapshotId};

use crate::harness::{Batch, FAILED, ReadDecision, TestCore, claim_of, ending, engine_failure};

const ANSWER_AND_TEST: &str = "- {name: answer, for_each: {range: 1, min_passed: 0%}}
- {name: test, from: answer, env: {SAW: '${{ steps.answer.execution }}'}}";

fn unscored() -> Outcome {
    Outcome::infra(InfraStage::Exec, InfraCause::Unscored.with("429"))
}

fn answer(batch: &Batch, run: RunId) -> RowView {
    batch.results(run, "answer")[0].clone()
}

fn snapshot(view: &RowView) -> SnapshotId {
    view.view.attempts.last().unwrap().snapshot.clone().unwrap()
}

fn restarted(batch: &Batch, run: RunId) -> u64 {
    batch.core.view(run, "test").rows.unwrap().counts.restarted
}

/// Runs one row whose test gets no score.
fn without_score(file: &str) -> (Batch, RunId) {
    let mut batch = Batch::new();
    let run = batch.submit(file);
    batch.finish(run, ending([("test#1", unscored())]));
    (batch, run)
}

#[test]
fn p32_a_retry_scores_the_same_answer_until_it_has_a_score() {
    let from_parent =
        format!("- {{name: prepare}}\n{}", ANSWER_AND_TEST.replace("for_each", "from: prepare, for_each"));
    let cached = ANSWER_AND_TEST.replace("name: answer,", "name: answer, cache: true,");
    for file in [ANSWER_AND_TEST, &from_parent, &cached] {
        let (mut batch, run) = without_score(file);
        let first = answer(&batch, run);
        for (outcome, verdict) in [(engine_failure(), "i"), (unscored(), "u"), (FAILED, "f")] {
            assert!(!batch.removed.contains(&snapshot(&first)));
            batch.does(|core| core.retry(run, &[NotPassed::Infra]));
            batch.core.restart();
            let ran = batch.finish(run, |_| outcome.clone());
            assert!(ran.iter().all(|name| name == "test#1"), "{ran:?}");
            assert!(matches!(&batch.ran[0].base, Base::Parent { snapshot: Some(id), .. } if *id == snapshot(&first)));
            assert_eq!(batch.ran[0].spec.env["SAW"], first.view.execution.to_string());
            assert_eq!((answer(&batch, run), batch.verdicts(run, "test")), (first.clone(), verdict.into()));
        }
        assert_eq!(batch.removed.contains(&snapshot(&first)), file != cached);
        assert_eq!((batch.verdicts(run, "answer"), restarted(&batch, run)), ("p".into(), 0));
    }
}

#[test]
fn p32_only_the_steps_without_a_score_and_their_dependents_run_again() {
    let mut batch = Batch::new();
    let run = batch.submit(
        "- {name: answer, for_each: {range: 1, min_passed: 0%}}
         - {name: build, from: answer}
         - {name: test, from: build}
         - {name: lint, from: build}
         - {name: both, from: build, needs: [test, lint]}
         - {name: report, from: answer, needs: [test], when: always}",
    );
    batch.finish(run, ending([("test#1", unscored()), ("lint#1", FAILED)]));
    let lint = batch.results(run, "lint")[0].clone();
    batch.does(|core| core.retry(run, &[]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["test#1", "report#1"]);
    assert_eq!(batch.results(run, "lint"), [&lint]);
    assert_eq!(["test", "both", "report"].map(|step| batch.verdicts(run, step)), ["p", "f", "p"]);
    assert!(["answer", "build"].iter().all(|step| batch.removed.contains(&snapshot(batch.results(run, step)[0]))));
}

#[test]
fn p32_a_row_whose_kept_files_are_lost_restarts_and_is_counted() {
    for keys in ["name: answer,", "name: answer, exclusive: true,"] {
        let (mut batch, run) = without_score(&ANSWER_AND_TEST.replace("name: answer,", keys));
        batch.does(|core| core.retry(run, &[NotPassed::Infra]));
        let ran = batch.finish_by_turn(run, |name, turn| match (name, turn) {
            ("test#1", 0) => Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost),
            ("test#1", _) => unscored(),
            _ => Outcome::Passed,
        });
        assert_eq!(ran[..3], ["test#1", "answer#1", "test#1"]);
        assert_eq!((restarted(&batch, run), answer(&batch, run).earlier_attempts), (1, 1));
        batch.does(|core| core.retry(run, &[NotPassed::Infra]));
        assert_eq!(batch.finish(run, |_| Outcome::Passed), ["test#1"]);
        assert!(restarted(&batch, run) == 1 && batch.results(run, "test")[0].restarted);
    }
}

#[test]
fn p32_a_row_that_cannot_be_restored_restarts_and_is_counted() {
    for is_damaged in [false, true] {
        let (mut batch, run) = without_score(ANSWER_AND_TEST);
        let first = answer(&batch, run);
        let execution = first.view.execution;
        let entries = batch.core.rows.archive.get_mut(&execution).unwrap();
        if is_damaged {
            entries.retain(|(_, entry)| !matches!(entry, Entry::Dispatched { .. }));
        } else {
            // Earlier releases removed the answer's files.
            entries.push((0, Entry::SnapshotDropped { run, execution, snapshot: snapshot(&first) }));
        }
        batch.does(|core| core.retry(run, &[NotPassed::Infra]));
        assert_eq!(batch.finish(run, |_| Outcome::Passed), ["answer#1", "test#1"]);
        assert_eq!((restarted(&batch, run), batch.removed.contains(&snapshot(&first))), (1, is_damaged));
    }
}

#[test]
fn p32_a_cancelled_retry_keeps_the_answer() {
    let (mut batch, run) = without_score(ANSWER_AND_TEST);
    let first = answer(&batch, run);
    batch.does(|core| core.retry(run, &[]));
    batch.does(|core| core.cancel(run));
    batch.jobs.clear();
    assert!(batch.verdicts(run, "test") == "c" && !batch.removed.contains(&snapshot(&first)));
    batch.does(|core| core.retry(run, &[]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed), ["test#1"]);
    assert_eq!(answer(&batch, run), first);
}

#[test]
fn p32_a_retry_of_failures_draws_a_new_answer_and_removes_the_kept_files() {
    let mut batch = Batch::new();
    let run = batch.submit(&format!("{ANSWER_AND_TEST}\n- {{name: lint, from: answer}}"));
    batch.finish(run, ending([("test#1", unscored()), ("lint#1", FAILED)]));
    let first = answer(&batch, run);
    batch.does(|core| core.retry(run, &[NotPassed::Failed]));
    assert_eq!(batch.finish(run, |_| Outcome::Passed).len(), 3);
    assert!(batch.removed.contains(&snapshot(&first)) && restarted(&batch, run) == 0);
}

#[test]
fn p27_kept_files_may_be_evicted_unless_their_row_is_open() {
    let (mut batch, run) = without_score(ANSWER_AND_TEST);
    let kept = snapshot(&answer(&batch, run));
    for is_open in [false, true] {
        if is_open {
            batch.does(|core| core.retry(run, &[]));
        }
        let mut heartbeat = batch.core.new_heartbeat("a", Vec::new());
        heartbeat.evictable = vec![kept.clone()];
        let commands = batch.core.input(&Input::Heartbeat(heartbeat)).commands();
        assert_eq!(commands.iter().any(|(_, it)| matches!(it, Control::Evict { .. })), !is_open);
    }
}

#[test]
fn p32_without_eviction_the_kept_files_are_limited() {
    let mut core = TestCore::with_config(CoreConfig { workers_evict: false, ..CoreConfig::default() });
    core.join_newest("a", 2);
    let mut batch = Batch::of(core);
    let run = batch.submit("- {name: answer, for_each: {range: 3}}\n- {name: test, from: answer}");
    while batch.core.run_outcome(run).is_none() {
        let Some(job) = batch.jobs.pop_front_if(|job| job.step.as_str().starts_with("answer")) else {
            batch.step(|_| unscored());
            continue;
        };
        let claim = claim_of(&job);
        let snapshot = Some(crate::harness::snapshot(&claim));
        let result = AttemptResult { snapshot, snapshot_bytes: Some(4 << 30), ..AttemptResult::bare(Outcome::Passed) };
        batch.core.accept("a", &claim);
        batch.does(|core| core.event("a", Event::Finished(Finished { claim, result })));
    }
    assert_eq!(batch.removed.len(), 1);
}
