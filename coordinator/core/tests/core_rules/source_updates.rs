//! If a cached snapshot was made from different source files, it is either updated or treated as a cache miss (P36).

use longshore_core::Decision;
use longshore_core::journal::{Entry, Input};
use longshore_core::view::WaitsFor;
use longshore_pipeline::{Pipeline, PlannedStep, SnapshotRule, SourceDir};
use longshore_protocol::capabilities::Capability;
use longshore_protocol::features::Outputs;
use longshore_protocol::job::{Delta, Job};
use longshore_protocol::{Blob, BlobHash, Outcome, RunId};

use crate::harness::{
    ReadDecision, TestCore, child, claim_of, engine_failure, image, names, pipeline, step, with_cache_key,
};

fn blob(content: &str) -> Blob {
    (BlobHash::of(content.as_bytes()), 1)
}

/// A cached `build` with these sources, and its child.
fn steps(content: &str) -> Vec<PlannedStep> {
    let source = SourceDir {
        target: "/src".to_owned(),
        blob: Some(blob(content)),
        manifest: Some(blob("manifest")),
        ..SourceDir::default()
    };
    vec![with_cache_key(PlannedStep { sources: vec![source], ..step("build") }), child("test", "build")]
}

fn pass_with_survey(core: &mut TestCore, job: &Job, survey: &str) -> Decision {
    assert!(job.spec.features.tracked_sources.as_ref().unwrap().survey);
    core.hand_out(job, Outcome::Passed, Outputs { survey: Some(blob(survey)), ..Outputs::default() })
}

/// A core that has cached `build` with the sources `old`.
fn filled() -> TestCore {
    let mut core = TestCore::new();
    core.join_newest("a", 4);
    let (_, first) = core.submit_resolved(steps("old"));
    let second = pass_with_survey(&mut core, &first.first_job(), "survey");
    core.pass_first("a", &second);
    core
}

fn answer(core: &mut TestCore, asked: &Decision, obstacle: Option<&str>) -> Decision {
    assert!(asked.jobs().is_empty());
    let comparison = Box::new(asked.comparisons[0].clone());
    core.input(&Input::Compared { comparison, obstacle: obstacle.map(str::to_owned) })
}

fn update_of(job: &Job) -> Option<Blob> {
    job.spec.features.tracked_sources.as_ref()?.update.clone()
}

#[test]
fn p36_only_other_sources_are_compared_and_a_restart_compares_again() {
    let mut core = filled();
    let (run, same) = core.submit_resolved(steps("old"));
    assert_eq!(names(&same), ["test"]);
    assert_eq!(update_of(&same.first_job()), None);

    core.submit_resolved(steps("new"));
    // P7: the new leader first waits for the list that shows the snapshot.
    assert!(core.restart().comparisons.is_empty());
    let snapshot = core.snapshot_of(run, "build");
    core.has_snapshot("a", snapshot);
    let asked = core.heartbeat("a", Vec::new());
    let job = answer(&mut core, &asked, None).first_job();
    assert_eq!(update_of(&job), Some(blob("survey")));
    assert!(job.needs.has(Capability::SourceUpdates));
}

#[test]
fn p36_an_obstacle_makes_the_step_run() {
    let mut core = filled();
    let (_, asked) = core.submit_resolved(steps("new"));
    assert_eq!(names(&answer(&mut core, &asked, Some("/src/a.c was deleted"))), ["build"]);
}

#[test]
fn p36_old_records_workers_and_clients_and_kept_snapshots_miss() {
    let cases: [fn(&mut TestCore, &mut PlannedStep); 4] = [
        |core, _| {
            for record in core.records.values_mut() {
                record.shared.sources = None;
                record.shared.result.outputs = None;
            }
        },
        |core, _| drop(core.join_host("old", 1, "default")),
        |_, build| build.sources[0].manifest = None,
        |_, build| build.snapshot = SnapshotRule::Always,
    ];
    for (n, case) in cases.into_iter().enumerate() {
        let mut core = filled();
        let mut steps = steps("new");
        case(&mut core, &mut steps[0]);
        assert_eq!(names(&core.submit_resolved(steps).1), ["build"], "case {n}");
    }
}

/// A core in which `build` is running with the sources `old`.
fn building() -> (TestCore, Job) {
    let mut core = TestCore::new();
    core.join_newest("a", 8);
    let job = core.submit_resolved(steps("old")).1.first_job();
    (core, job)
}

#[test]
fn p36_a_step_follows_one_with_the_same_sources_and_waits_for_one_with_others() {
    let (mut core, first) = building();
    assert!(core.submit_resolved(steps("old")).1.has("followed"));
    for content in ["second", "third", "fourth"] {
        let (run, submitted) = core.submit_resolved(steps(content));
        assert!(submitted.jobs().is_empty() && !submitted.has("followed"));
        assert_eq!(core.waits_for(run, 0), Some(WaitsFor::EqualStep(first.run)));
    }
    let passed = pass_with_survey(&mut core, &first, "survey");
    assert_eq!(names(&passed), ["test", "test"]);
    assert_eq!(passed.comparisons.len(), 3);
    for comparison in passed.comparisons {
        let answered = core.input(&Input::Compared { comparison: Box::new(comparison), obstacle: None });
        assert_eq!(names(&answered), ["test"]);
    }
}

#[test]
fn p36_the_waiting_steps_run_side_by_side_after_a_failure() {
    let (mut core, first) = building();
    core.submit_resolved(steps("second"));
    core.submit_resolved(steps("third"));
    assert_eq!(names(&core.end(&first, Outcome::Failed { exit: 1 })), ["build", "build"]);
}

#[test]
fn p36_a_step_that_hangs_holds_up_other_sources_for_ten_minutes() {
    let (mut core, _) = building();
    let began = core.now;
    core.submit_resolved(steps("new"));
    assert_eq!(names(&core.wake()), ["build"]);
    assert_eq!((core.now - began) / 60_000, 10);
}

#[test]
fn p36_a_run_with_a_timeout_does_not_wait_for_other_sources() {
    let (mut core, _) = building();
    let run = RunId::new();
    core.submit_pipeline(run, "t", Pipeline { timeout_ms: Some(600_000), ..pipeline(steps("new")) });
    assert_eq!(names(&core.resolve("a", run, Some(image()))), ["build"]);
}

#[test]
fn p25_a_step_that_waits_for_a_slot_looks_again_when_its_record_is_made() {
    let mut core = TestCore::new();
    core.join_newest("a", 1);
    let first = core.submit_resolved(steps("old")).1.first_job();
    let mut dispatched = 0;
    for content in ["second", "third", "fourth", "fifth"] {
        let mut steps = steps(content);
        steps[0].queue_timeout_ms = Some(1 << 30); // such a step does not wait for the first
        dispatched += core.submit_resolved(steps).1.jobs().len();
    }
    assert!(dispatched < 3);
    assert!(!pass_with_survey(&mut core, &first, "survey").comparisons.is_empty());
}

/// `steps`, but the image of the child is kept for people.
fn exported(content: &str) -> Vec<PlannedStep> {
    let mut steps = steps(content);
    steps[1].snapshot = SnapshotRule::Always;
    steps
}

#[test]
fn p36_exported_sources_count_in_a_key_of_their_own() {
    let mut core = filled();
    for content in ["old", "new"] {
        let (_, submitted) = core.submit_resolved(exported(content));
        assert_eq!(names(&submitted), ["build"], "{content}");
        let child = core.pass_first("a", &submitted);
        assert_eq!(child.first_job().spec.features.tracked_sources, None);
        core.pass_first("a", &child);
    }
    assert_eq!(names(&core.submit_resolved(exported("old")).1), ["test"]);
}

#[test]
fn p36_no_worker_stages_the_base_of_an_exported_source() {
    for (mut steps, is_fresh) in [(steps("old"), false), (exported("old"), true)] {
        let mut core = TestCore::new();
        core.join_newest("a", 1);
        steps[0].sources[0].deltas = vec![Delta { tar: blob("delta"), manifest: blob("its manifest") }];
        assert_eq!(core.submit_resolved(steps).1.first_job().spec.features.fresh, is_fresh);
    }
}

#[test]
fn p36_a_run_of_format_12_keeps_its_keys_and_its_update() {
    let mut core = filled();
    let (_, asked) = core.submit_resolved(steps("new"));
    let child = answer(&mut core, &asked, None).first_job();
    for (entry, _) in &mut core.journal {
        if let Entry::Submitted { pipeline, .. } = entry {
            pipeline.steps[1].snapshot = SnapshotRule::Always;
        }
    }
    core.restart();
    core.end(&child, engine_failure());
    let retried = core.wake().first_job();
    assert_eq!(update_of(&retried), Some(blob("survey")));
}

#[test]
fn p36_a_rebuild_needs_no_update_and_gives_the_record_its_sources() {
    let mut core = filled();
    let (_, asked) = core.submit_resolved(steps("new"));
    let child = answer(&mut core, &asked, None).first_job();
    let rebuild = core.files_not_found("a", &claim_of(&child)).first_job();
    let child = pass_with_survey(&mut core, &rebuild, "of the rebuild").first_job();
    assert_eq!(update_of(&child), None);
    assert_eq!(core.submit_resolved(steps("old")).1.comparisons[0].survey, blob("of the rebuild"));
}
